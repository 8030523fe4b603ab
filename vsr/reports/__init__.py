"""The logs and results that a training or a test writes, and ``read_run``, which reads them.

Read ``results.py`` first, which has the results of one set. The package may import ``models`` and all lower layers.
"""
