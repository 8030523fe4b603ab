"""Examine built data sets: whether LQ matches GT, and whether training and validation overlap.

Read ``refusals.py`` first, which lists the checks. The package may import all of ``data``.
"""
