"""Print results of runs as a table for a paper: PSNR, SSIM ... on each set, parameters, multiply-adds, time.

A RUN is a test folder (results/NAME), or the folder of a training run: then its test is used, or its newest validation.

examples:
  vsr table results/edvr results/basicvsr --format latex > table.tex
  vsr table results/edvr results/basicvsr --names EDVR BasicVSR --size 180 320
  vsr table results/edvr --device cuda              with the time per frame on this device
"""

import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("runs", nargs="+", metavar="RUN", help="folders of tests or runs")
    parser.add_argument("--format", choices=["latex", "markdown", "csv"], default="markdown", help="%(default)s")
    parser.add_argument("--names", nargs="+", metavar="NAME", help="labels of the rows; default: the folders' names")
    parser.add_argument(
        "--size", nargs=2, type=int, metavar=("HEIGHT", "WIDTH"), help="input size for multiply-adds and time"
    )
    parser.add_argument("--device", help="measure the time per frame on cpu, cuda ...; default: no time")


def run(given: argparse.Namespace) -> int:
    from dataclasses import replace

    from vsr.processes import logs
    from vsr.reports.runs import read_runs
    from vsr.reports.table import make_table
    from vsr.utils.devices import choose_device

    logs.setup()
    if given.names and len(given.names) != len(given.runs):
        expected = f"--names: expected {len(given.runs)}, a name for each run, got {len(given.names)}."
        raise argparse.ArgumentError(None, expected)
    runs = read_runs(given.runs)
    if given.names:
        runs = [replace(run, name=name) for run, name in zip(runs, given.names, strict=True)]
    device = None if given.device is None else choose_device(given.device)
    print(make_table(runs, size=given.size, device=device).text(given.format))
    return 0
