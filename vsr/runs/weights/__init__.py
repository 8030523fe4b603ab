"""Choose the checkpoint of a run folder, load it, and check that the current network still matches it.

Read ``load.py`` first. ``vsr.weights`` reads the checkpoint files themselves, and does not depend on runs.
"""
