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

Runs train side by side if several GPUs are free, and wait if all are full.
The same command continues an interrupted sweep. The run folders in experiments/ are named after the differences.

examples:
  vsr sweep rates.yml
  vsr sweep rates.yml --list
  vsr table rates.yml                 means, differences to the baseline, and whether they are noise
  vsr sweep rates.yml --slurm="--gres=gpu:1 --time=24:00:00"
"""

import argparse
import shlex

from vsr.runs.names import OPTIONS

STOPPED = "stopped: the same command continues the sweep"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", help="the sweep file (YAML)")
    parser.add_argument("-o", "--output", metavar="PAGE", help="comparison page; default: FILE with .html")
    parser.add_argument("--fresh", action="store_true", help="archive and repeat runs whose options have changed")
    how = parser.add_mutually_exclusive_group()
    how.add_argument("--list", action="store_true", help="list the runs without training")
    how.add_argument("--only", type=int, metavar="N", help="train only run N, counted from 1")
    how.add_argument("--slurm", metavar="ARGUMENTS", help="submit an array of jobs, with these arguments for sbatch")


def run(given: argparse.Namespace) -> int:
    from pathlib import Path

    from vsr.cli.compare import show
    from vsr.cli.main import run_command
    from vsr.engine.sweeps.sweep import check_runs, read_sweep, submit, train_all
    from vsr.processes import logs
    from vsr.reports.pages.page import earlier_page
    from vsr.reports.runs import read_runs

    logs.setup()
    file = Path(given.file)
    runs, page = read_sweep(file), Path(given.output or file.with_suffix(".html"))
    if given.list:
        print(*(f"{number}  {run.root}" for number, run in enumerate(runs, start=1)), sep="\n")
        return 0
    if given.only is not None:
        if not 1 <= given.only <= len(runs):
            raise argparse.ArgumentError(None, f"--only: expected 1 to {len(runs)}, got {given.only}.")
        chosen = runs[given.only - 1]
        check_runs([chosen], fresh=given.fresh)
        chosen.store_membership()
        return run_command("train", chosen.arguments)
    earlier_page(page)  # refuse another file now, not after the training
    check_runs(runs, fresh=given.fresh)
    if given.slurm is not None:
        print("submitted: jobs", *submit(file, runs, page, shlex.split(given.slurm)))
        return 0
    failed = train_all(runs)
    found = read_runs([run.root for run in runs if (run.root / OPTIONS).is_file()])
    if found:
        show(found, page)
    return 1 if failed else 0
