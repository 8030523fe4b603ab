"""Distributed training: ranks, their rendezvous, their logs, and the watchdog for hangs.

Read ``dist.py`` first. ``launcher.py`` finds the rank of a process, and ``rendezvous.py`` connects it to the other
ranks. ``heartbeat.py`` then detects a lost process, and ``hangs.py`` a process that makes no progress.

The package may import ``interfaces``, ``utils`` and ``registry``.
"""
