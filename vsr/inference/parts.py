"""Moved; this file goes when vsr/_moved.py has its line."""

from vsr.inference.restore import restore_segment as restore_part  # noqa: F401
