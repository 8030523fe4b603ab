"""The commands, run in this process. Each returns its exit status."""

from functools import partial

from vsr.cli.main import run_command

train_main = partial(run_command, "train")
run_test_main = partial(run_command, "test")
