"""Arguments and choices shared by the commands that prepare data.

The choices repeat those of vsr.data and vsr.tools.prepare, because importing these takes seconds;
tests/cli/test_data.py compares them.
"""

import argparse
import sys
from collections.abc import Callable, Iterable, Sequence

from vsr.utils.cores import processors

ENCODINGS = ("png", "tiles", "raw")  # of images in an LMDB
FLOW_METHODS = ("dis", "raft")
PATCH_SCALES = (2, 4)  # of stereo patches
CONTINUES = "interrupted; the same command continues"


def add_work(parser: argparse.ArgumentParser) -> None:
    """Add --workers and --dry_run."""
    parser.add_argument(
        "--workers",
        type=_count,
        default=processors(),
        help="parallel processes; 0: work in this process (default: one per core, %(default)s)",
    )
    parser.add_argument("--dry_run", "--dry-run", action="store_true", help="print the plan, write nothing")


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"expected 0 or more, got '{text}'")
    return int(text)


def add_grid(parser: argparse.ArgumentParser, crop_size: int, step: int, thresh_size: int = 0) -> None:
    """Add the arguments of vsr.tools.prepare.subimages.Grid with these defaults."""
    parser.add_argument("--crop_size", type=int, default=crop_size, help="side of a crop in pixels (%(default)s)")
    parser.add_argument("--step", type=int, default=step, help="distance between crops in pixels (%(default)s)")
    parser.add_argument(
        "--thresh_size", type=int, default=thresh_size,
        help="skip the last crop of a row or column if it adds at most this many pixels (%(default)s)",
    )  # fmt: skip


def check_outputs(outputs: Sequence[str] | None, roots: Sequence[str], noun: str = "roots") -> None:
    """Raise ArgumentError if --output is given, but not once per root."""
    if outputs is not None and len(outputs) != len(roots):
        raise argparse.ArgumentError(
            None, f"--output: expected one for each of {len(roots)} {noun}, got {len(outputs)}"
        )


def printing(work: Callable[[argparse.Namespace], Iterable[str]]) -> Callable[[argparse.Namespace], int]:
    """Decorate a function that returns, or yields, the lines to print: make it a ``run`` function."""

    def run(given: argparse.Namespace) -> int:
        from vsr.processes import logs

        logs.setup()
        for line in work(given):
            sys.stdout.write(f"{line}\n")
        return 0

    return run
