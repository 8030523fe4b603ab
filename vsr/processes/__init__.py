"""Work in several processes: ranks, their rendezvous, their logs, and the watch for hangs.

Read ``dist.py`` first. A process learns its rank in ``launcher.py``, and meets the others in ``rendezvous.py``. Then
``heartbeat.py`` notices a lost process, and ``hangs.py`` one that makes no progress.

The package may import ``interfaces``, ``utils`` and ``registry``.
"""
