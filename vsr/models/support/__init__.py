"""Modules that support the model classes of ``vsr.models``: their base classes, checks and helpers."""
