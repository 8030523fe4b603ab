"""Moved; this file goes when vsr/_moved.py has its line."""

from vsr.inference.inputs import check_restores, device_of, stated_channels  # noqa: F401
