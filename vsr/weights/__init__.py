"""Checkpoints of any origin: download and read them, detect their network, and copy them into it.

``zoo.py`` downloads a checkpoint, ``read.py`` finds its tensors, ``detect.py`` deduces their network, ``build.py``
builds it, and ``fill.py`` copies the tensors into it. Read ``read.py`` first, and then ``fill.py``.

The package may import ``archs`` and lower layers. It does not handle runs; ``load_network`` is in ``vsr.runs.weights``.
"""
