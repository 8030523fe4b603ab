"""The weights of runs: which checkpoint a run folder stands for, and whether today's network still fits it.

Read ``load.py`` first. ``vsr.weights`` reads the files, and knows of no run.
"""
