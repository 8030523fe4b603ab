"""The log of a training run, and the trackers that get its values. Read ``log.py`` first."""
