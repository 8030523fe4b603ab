"""Train the variants and seeds of a sweep file. Read ``sweep.py`` first.

``sweep_file.py`` lists the runs, ``folders.py`` finds the folder of each, and ``checking.py`` checks what these hold.
Then ``processes.py`` trains the runs on this machine's GPUs, or ``slurm.py`` submits them.
"""
