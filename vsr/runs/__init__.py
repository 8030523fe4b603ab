"""The stored data of a run: its folder, status, record and weights.

Read ``record.py`` first, and then ``differences.py``. The package may import ``weights`` and all below it.
"""
