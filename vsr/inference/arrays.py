"""Moved; this file goes when vsr/_moved.py has its line."""

from vsr.inference.restore import Keywords as Settings  # noqa: F401
from vsr.inference.restore import restore  # noqa: F401
