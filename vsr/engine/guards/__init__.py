"""Checks during a run: divergence, offsets, memory, signals."""
