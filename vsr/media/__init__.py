"""Read and write images, arrays and videos.

Read ``images.py`` first, which reads training images. ``arrays.py`` reads .npy files and TIFFs with any bands, and
``photo_files.py`` photos with their metadata. Videos use PyAV: ``reader.py`` for training data, ``source.py`` for
inputs to restore, and ``encoding/`` for results. The package may import ``processes``, ``interfaces``, ``utils`` and
``registry``.
"""
