"""Helpers that know of no network and no data set: files, locks, downloads, devices, text.

Each file stands alone; ``files.py`` is the one that most code uses. The package may import only ``registry``.
"""
