"""Checks during a run: divergence and offsets, memory, signals. Read ``diverged.py`` first."""
