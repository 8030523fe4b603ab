"""Moved; this file goes when vsr/_moved.py has its line."""

from vsr.inference.settings import Tiling  # noqa: F401
