"""Run a training or a test. Read ``train.py`` first, which has the loop.

Before the first step: ``starting.py`` leads through these files.
    run_folder.py                  creates and locks the folder
    planning/, hours_to_steps.py   the number of steps, the rates and the sizes
    building.py, batch_fitting.py  the data sets, the model, and the batch that fits into memory
    resume.py, states.py           continue from a training state; basicsr_runs.py: from one of BasicSR
    given_weights.py, stages.py    the weights that a new run starts from
    same_run.py                    refuses to resume another experiment, by records.py and present.py
    checks.py, machines/           whether the run can learn, and whether all machines agree
In the loop
    steps.py                       the batches of each step
    guards/                        divergence, lack of memory, signals
    validating/, evaluation/       when to validate, and how a set is measured
    saver.py, checkpoint.py        when to save, and how
    watch.py                       shows the network and a batch; with --debug also shapes and gradients
After the last step
    ending.py                      completes the run folder
    finished.py                    a finished run is started again, with or without its training states
Other ways to run
    test.py                        a test, with test_report.py and seen_frames.py
    all_stages.py                  --all-stages
    debugging.py                   --debug, --overfit and --profile; with overfitting.py and profiling.py

The package may import ``reports``, ``models`` and all below them. It must not import ``tools`` or ``cli``.
"""
