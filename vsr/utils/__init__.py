"""Helpers that depend on no network or data set: files, locks, downloads, devices, text.

Each file stands alone; ``files.py`` is the one that most code uses. The package may import only ``registry``.
"""
