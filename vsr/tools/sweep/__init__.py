"""Train the variants and seeds of a sweep file. Read ``sweep.py`` first.

``sweep_file.py`` lists the runs, ``folders.py`` finds their folders, and ``checking.py`` checks the stored runs.
Then ``processes.py`` trains the runs on this machine's GPUs, or ``slurm.py`` submits them.
"""
