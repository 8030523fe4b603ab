"""Probe what the code of a run computes; ``vsr.runs.probe`` stores and compares it.

Only sweeps take probes: start at ``prober.py``, which runs in the process of ``child.py``. ``recording.py`` has the
little that a training or a test records by itself.
"""
