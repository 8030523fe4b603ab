"""Measure a model on validation and test sets, and keep the best weights."""
