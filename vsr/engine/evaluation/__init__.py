"""Measure a model and its baselines on a set, for validations and tests alike. Start at ``evaluate.py``."""
