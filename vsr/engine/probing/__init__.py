"""Probe what the code of a run computes; ``vsr.runs.probe`` stores and compares it. Start at ``prober.py``."""
