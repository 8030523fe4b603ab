"""Print results of runs as a table for a paper: PSNR, SSIM ... on each set, parameters, multiply-adds, time.

A RUN is the folder of a test (results/NAME), a sweep file, or the folder of a training run. For a training run, the
table uses the test of that run, or its newest validation if there is no test. Runs that differ only in their seed share
one row. That row shows their mean, and their difference from the baseline.

examples:
  vsr table results/edvr results/basicvsr --format latex > table.tex
  vsr table results/edvr results/basicvsr --names EDVR BasicVSR --size 180 320
  vsr table results/edvr results/ours --per-clip    a column for each clip, and their mean, as 30.53/0.8699
  vsr table results/* --columns params psnr/ssim --mean      a column for each set, and their mean
  vsr table results/edvr --device cuda              with the time per frame on this device
  vsr table rates.yml                               the variants of a sweep
  vsr table results/edvr --quote papers.yml         with rows from papers
"""

import argparse
import logging
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from vsr.runs.membership import Membership
    from vsr.tools.comparing.notes import Note
    from vsr.tools.comparing.runs import Run
    from vsr.tools.tables.ablation import Variant

Named = TypeVar("Named", "Run", "Variant")
log = logging.getLogger(__name__)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("runs", nargs="+", metavar="RUN", help="folders of tests or runs, or sweep files")
    parser.add_argument(
        "--format", choices=["latex", "markdown", "csv"], default="markdown",
        help="format of the table (default: %(default)s)",
    )  # fmt: skip
    parser.add_argument("--names", nargs="+", metavar="NAME", help="labels of the rows; default: the folders' names")
    parser.add_argument(
        "--size", nargs=2, type=int, metavar=("HEIGHT", "WIDTH"), help="input size for multiply-adds and time"
    )
    parser.add_argument(
        "--device",
        help="measure the time per frame on this device, such as cpu or cuda; by default the time is not measured",
    )  # fmt: skip
    parser.add_argument(
        "--baseline", metavar="NAME",
        help="the variant that the others are compared with; default: the baseline of the sweep, or the first variant",
    )  # fmt: skip
    parser.add_argument("--quote", type=Path, metavar="FILE", help="add the rows of this YAML file, marked as quoted")
    parser.add_argument(
        "--methods", action="store_true",
        help="rank the rows as different methods, whose schedules may differ, even if their networks have one class; "
        "seeds then give a mean without an interval",
    )  # fmt: skip
    layout = parser.add_argument_group("the layout")
    layout.add_argument(
        "--per-clip", action="store_true",
        help="show a column for each clip, and their mean; PSNR and SSIM share a cell, as in 30.53/0.8699",
    )  # fmt: skip
    layout.add_argument("--mean", action="store_true", help="add the mean over the sets")
    layout.add_argument(
        "--columns", nargs="+", default=(), metavar="NAME",
        help="show only these, in this order: metrics (psnr; psnr/ssim for both in one cell), sets, clips, and the "
        "costs params, macs, time and training; if no metric or no set is named, all of them are shown",
    )  # fmt: skip
    layout.add_argument("--transpose", action="store_true", help="give each method a column instead of a row")


def run(given: argparse.Namespace) -> int:
    from vsr.processes import logs
    from vsr.tools.tables.ablation import variants_of
    from vsr.tools.tables.columns import Choice
    from vsr.tools.tables.table import make_table

    logs.setup()
    runs, left_out = _read(given.runs)
    variants = variants_of(runs, given.baseline)
    if given.baseline and not variants:
        log.info("ignored: --baseline, as no two runs differ only in their seed")
    if given.names and variants and len(given.names) != len(runs):
        variants = renamed(variants, given.names, "variant, the baseline first")
    elif given.names:  # a row for each run
        runs = renamed(runs, given.names, "run")
        variants = []
    device = None
    if given.device is not None:
        from vsr.utils.devices import choose_device

        device = choose_device(given.device)
    table = make_table(
        runs,
        size=given.size,
        device=device,
        variants=variants,
        quoted=given.quote,
        left_out=left_out,
        choice=Choice(names=given.columns, per_clip=given.per_clip, mean=given.mean),
        methods=given.methods,
        transpose=given.transpose,
    )
    if given.format != "markdown":  # Markdown prints the doubts below the table
        for doubt in table.doubts:
            log.info("%s", doubt)
    print(table.text(given.format))
    if table.unranked and table.has_other_lengths and not (given.methods or variants):
        log.info("if these are different methods, each with a schedule of its own, add --methods")
    return 0


def _read(names: Sequence[str]) -> "tuple[list[Run], list[Note]]":
    """Read the runs in these folders and sweep files. Also return a note on each run of a sweep that is excluded."""
    from vsr.tools.comparing.runs import read_runs, without_archived

    folders = []
    memberships: dict[Path, Membership | None] = {}  # from the current sweep files, whose baseline may have changed
    left_out = []
    for path in map(Path, without_archived(names)):
        if not path.is_file():
            folders.append(path)
            continue
        from vsr.tools.sweep.sweep import counted_runs, how_to_finish

        counted, others = counted_runs(path)
        if not counted:
            lines = "".join(f"\n  {line}" for line in others)
            raise ValueError(f"{path}: expected its finished runs, found none:{lines}\n{how_to_finish(path)}")
        folders += [run.root for run in counted]
        memberships |= {run.root: run.membership for run in counted}
        left_out += others
    runs = [replace(run, membership=memberships.get(run.root, run.membership)) for run in read_runs(folders)]
    return runs, left_out


def renamed(rows: Sequence[Named], names: Sequence[str], what: str) -> list[Named]:
    """Return runs or variants with the names of ``--names``; ``what`` says which, for the error message."""
    if len(names) != len(rows):
        raise argparse.ArgumentError(None, f"--names: expected {len(rows)}, a name for each {what}, got {len(names)}.")
    return [replace(row, name=name) for row, name in zip(rows, names, strict=True)]
