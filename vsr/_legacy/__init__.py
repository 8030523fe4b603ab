"""Bridges for the names of earlier versions.

``modules`` and ``names`` list what has moved, and ``finder`` makes ``import`` follow these lists. ``functions`` and
``jobs`` hold functions that vsr itself no longer calls; they are imported only when a program asks for one.
"""
