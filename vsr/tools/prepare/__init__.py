"""Data preparation before training: one module per data set, LMDBs (lmdb_writer.py), flow, lists, checks (check.py).

The command lines are in vsr/cli/data/; jobs.py runs work in several processes, with output folders that can be resumed,
and outputs.py writes the images as files or LMDBs.
"""
