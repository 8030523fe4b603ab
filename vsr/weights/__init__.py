"""Checkpoints of any origin: download and read them, detect their network, and copy them into it.

Read ``read.py`` first, and then ``fill.py``. The package may import ``archs`` and all below it. It knows of no run:
``vsr.runs.weights`` has ``load_network``.
"""
