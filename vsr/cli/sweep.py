"""Train an option file with several overrides and seeds, and compare the runs.

A sweep file:
  opt: train/EDVR/edvr_m_x4_reds      an option file or a recipe
  grid:                               trains every combination of these values
    train.optim_g.lr: [1e-4, 2e-4]
    network_g.num_feat: [64, 128]
  runs:                               instead of a grid or with it: a list of overrides
    - {train.ema_decay: 0}
  seeds: [0, 1, 2]                    trains each variant with each seed, for error bars
  baseline: {train.optim_g.lr: 2e-4, network_g.num_feat: 64}      default: the first variant
  all_stages: true                    as --all-stages
  last_stage_only: [train.optim_g.lr] overrides that the earlier stages do not get
  test: true                          as --test

If several GPUs are free, several runs train at the same time. If all GPUs are full, the runs wait. Run the same command
again to continue a sweep that was interrupted, or whose file you have changed. The folder of a new run is named after
the options in which the runs differ.

examples:
  vsr sweep rates.yml
  vsr sweep rates.yml --all-stages --fraction 0.05 --fit-batch --test
  vsr sweep rates.yml --list
  vsr sweep rates.yml --keep          count the finished runs in spite of an edit that you know to be harmless
  vsr table rates.yml                 means, differences to the baseline, and whether they are noise
  vsr sweep rates.yml --slurm="--gres=gpu:1 --time=24:00:00"
"""

import argparse
import logging
import shlex
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # these import PyTorch
    from vsr.tools.sweep.flags import Flags
    from vsr.tools.sweep.sweep_run import SweepRun

log = logging.getLogger(__name__)

STOPPED = "stopped: the same command continues the sweep"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", help="the sweep file (YAML)")
    parser.add_argument("-o", "--output", metavar="PAGE", help="comparison page; default: FILE with .html")
    parser.add_argument("--curves", type=Path, metavar="FILE", help="also write the validation curves as PNG and PDF")
    parser.add_argument(
        "--fresh", action="store_true",
        help="if an existing run was trained differently from what the sweep now asks for, archive it and train it "
        "again",
    )  # fmt: skip
    parser.add_argument(
        "--keep", nargs="*", metavar="VARIANT",
        help="count the existing runs of these variants (default: all) although they differ",
    )  # fmt: skip
    parser.add_argument(
        "--retrain", nargs="+", default=[], metavar="VARIANT",
        help="archive the runs of these variants and train them again, although vsr finds no difference",
    )  # fmt: skip
    parser.add_argument(
        "--set", nargs="+", action="extend", default=[], metavar="KEY=VALUE", dest="overrides",
        help="override options of all runs, for example val.tile=256",
    )  # fmt: skip
    budget = parser.add_mutually_exclusive_group()
    budget.add_argument("--fraction", type=float, help="shorten or stretch the recipe by this factor (train.fraction)")
    budget.add_argument(
        "--hours", type=float,
        help="train each run for this many hours, instead of for the same number of steps (train.hours)",
    )  # fmt: skip
    parser.add_argument(
        "--fit-batch", action="store_true",
        help="fit the recipe's batch into the VRAM of your GPU by gradient accumulation (train.fit_batch)",
    )  # fmt: skip
    parser.add_argument("--fast", action="store_true", help="train each run as `vsr train --fast` does (train.fast)")
    parser.add_argument("--all-stages", action="store_true", help="train the earlier stages of each run, too")
    parser.add_argument("--test", action="store_true", help="test each run when it has finished, and print the table")
    how = parser.add_mutually_exclusive_group()
    how.add_argument("--list", action="store_true", help="list the runs without training")
    how.add_argument("--only", type=int, metavar="N", help="train only run N of --list, after the stages that it needs")
    how.add_argument(
        "--slurm", metavar="ARGUMENTS", help="submit the runs as a Slurm job array, and pass these arguments to sbatch"
    )


def run(given: argparse.Namespace) -> int:
    from vsr.cli.train import overrides_of_flags
    from vsr.processes import logs
    from vsr.tools.sweep.flags import Flags, stored_flags

    logs.setup()
    file = Path(given.file)
    flags = Flags(overrides=(*given.overrides, *overrides_of_flags(given)), all_stages=given.all_stages)
    before = stored_flags(file).without_logins().arguments()
    if before and before != flags.without_logins().arguments():
        log.info("%s: was last started with other flags: %s", file, shlex.join(before))
    return _sweep(given, flags)


def _sweep(given: argparse.Namespace, flags: "Flags") -> int:
    """Check, list, submit or train the runs, as the flags say; return the exit status."""
    from vsr.tools.pages.page import earlier_page
    from vsr.tools.sweep.checking import check_names, check_runs
    from vsr.tools.sweep.flags import store_flags
    from vsr.tools.sweep.slurm import submit
    from vsr.tools.sweep.sweep import read_sweep, train_all
    from vsr.tools.sweep.sweep_run import numbered

    file = Path(given.file)
    runs = read_sweep(file, flags, with_code=not given.list)
    page = Path(given.output or file.with_suffix(".html"))
    check_names(runs, "--keep", given.keep)
    check_names(runs, "--retrain", given.retrain)
    check = partial(check_runs, fresh=given.fresh, keep=given.keep, retrain=given.retrain)
    if given.test:
        runs = [replace(each, tests=True) for each in runs]
    every = numbered(runs)
    if given.list:
        print(*(f"{number}  {each.root}" for number, each in enumerate(every, start=1)), sep="\n")
        return 0
    if given.only is not None:
        if not 1 <= given.only <= len(every):
            raise argparse.ArgumentError(None, f"--only: expected 1 to {len(every)}, got {given.only}.")
        chosen = every[given.only - 1]
        check([chosen], others=runs)
        store_flags(file, flags)
        return _train_here(chosen)

    earlier_page(page)  # fail before the training if another file is in the page's place
    if given.curves:
        from vsr.tools.pages.figure import figure_files  # matplotlib is slow to import

        figure_files(given.curves)
    check(runs)
    store_flags(file, flags)
    if any(each.membership and each.membership.equal_time for each in runs):
        log.info("the variants get the same time, not the same steps; all seeds of a variant get the same steps")
    if given.slurm is not None:
        repeated = [*flags.arguments(), *(["--test"] if given.test else [])]
        jobs = submit(file, runs, page, shlex.split(given.slurm), flags=repeated, curves=given.curves)
        print("submitted: jobs", *jobs)
        return 0
    failed = train_all(runs)
    status = _summarize(file, runs, page, given.curves)
    return 1 if failed else status


def _train_here(chosen: "SweepRun") -> int:
    """Run the remaining jobs of one run in this process, so that a scheduler's signals reach them; return a status."""
    from vsr.cli.main import run_command
    from vsr.tools.sweep.sweep import jobs_of, share_steps

    chosen.store_membership()
    jobs = jobs_of(chosen)
    if not jobs:
        log.info("%s is finished", chosen.root)
    for job in jobs:
        share_steps(job.run)
        status = run_command("test" if job.is_test else "train", job.arguments)
        if status or not job.run.finished():
            return status
    return 0


def _summarize(file: Path, runs: "Sequence[SweepRun]", page: Path, curves: Path | None) -> int:
    """Compare the runs that finished as the sweep asks, and print their test table; return the exit status."""
    from vsr.cli.compare import show
    from vsr.cli.main import run_command
    from vsr.tools.comparing.checks import below_baseline
    from vsr.tools.comparing.runs import read_runs
    from vsr.tools.sweep.sweep import split_counted

    counted, others = split_counted(runs)
    for note in others:
        log.info("%s", note)
    if not counted:
        return 0
    finished = read_runs([each.root for each in counted])
    show(finished, page, curves=curves)
    for line in below_baseline(finished):
        print(line)
    if not any(each.tests for each in counted):
        return 0
    print()
    return run_command("table", [str(file)])
