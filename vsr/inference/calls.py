"""Moved; this file goes when vsr/_moved.py has its line."""

from vsr.inference.restore import infer  # noqa: F401
from vsr.inference.settings import Precision, computing  # noqa: F401
