"""Examine built data sets: whether LQ matches GT (``pairing/``), and whether training and validation overlap.

Read ``refusals.py`` first, which lists the checks and says how to add one. ``overlap.py`` finds shared frames.
``copies.py`` finds resized copies and overlapping crops of a training picture. The package may import all of ``data``.
"""
