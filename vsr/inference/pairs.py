"""Moved; this file goes when vsr/_moved.py has its line."""

from vsr.inference.tiles import average_flips  # noqa: F401
