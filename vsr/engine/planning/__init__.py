"""Derive from the options what a run will do: its length, rates, sizes and batch. Read ``plan.py`` first.

Nothing here runs a network. The trials that do are in ``hours_to_steps.py`` and ``batch_fitting.py``, one folder up.
"""
