"""The calls from Python: ``vsr.train``, ``vsr.test`` and ``vsr.load_run``, and what they return.

Read ``calls.py`` first. The package may import the framework and its support, and neither ``jobs`` nor ``tools``.
"""
