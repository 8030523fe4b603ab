"""Checkpoints of any origin: download and read them, detect their network, and copy them into it.

``zoo.py`` downloads a checkpoint, ``read.py`` finds its tensors, ``detect.py`` deduces their network, ``build.py``
builds it, and ``fill.py`` copies the tensors into it. Read ``read.py`` first, and then ``fill.py``.

The package may import ``archs`` and all below it. It knows of no run: ``vsr.runs.weights`` has ``load_network``.
"""
