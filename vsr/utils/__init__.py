"""Helpers that do not depend on networks or data sets: files, locks, downloads, devices, text."""
