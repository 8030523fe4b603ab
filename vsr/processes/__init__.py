"""Work in several processes: ranks, their rendezvous, their logs, and the watch for hangs.

Read ``dist.py`` first. The package may import ``interfaces``, ``utils`` and ``registry``.
"""
