"""Validate during a training, and keep the best weights. Read ``validation.py`` first."""
