"""Arguments and choices shared by the commands that prepare data.

The choices repeat those of vsr.data and vsr.tools.prepare, because importing these takes seconds;
tests/cli/test_data.py compares them.
"""

import argparse
import inspect
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, TypeVar

from vsr.utils.resources import processors

ENCODINGS = ("png", "tiles", "raw")  # of images in an LMDB
FLOW_METHODS = ("dis", "raft")
PATCH_SCALES = (2, 4)  # of stereo patches
CONTINUES = "interrupted; the same command continues"
Options = TypeVar("Options")


def add_work(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--workers",
        type=_count,
        default=processors(),
        help="parallel processes; 0: work in this process (default: one per core, %(default)s)",
    )
    parser.add_argument("--dry_run", "--dry-run", action="store_true", help="print the plan, write nothing")


def add_no_tiles(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--no_tiles", action="store_true",
        help="skip FOLDER.tiles, a copy of the training pictures from which crops are read several times as fast",
    )  # fmt: skip


def copy_as_tiles(given: argparse.Namespace, folders: Iterable[Path]) -> None:
    """Write a FOLDER.tiles copy of each folder of training images, unless --no_tiles or --lmdb is given."""
    from vsr.tools.prepare.tile_writer import make_copy

    if given.no_tiles or given.lmdb:
        return
    for folder in folders:
        make_copy(folder, workers=given.workers, dry_run=given.dry_run)


def work_of(given: argparse.Namespace) -> dict[str, Any]:
    """Return the values of --workers and --dry_run, and that of --lmdb if the command has it."""
    return {name: value for name, value in vars(given).items() if name in ("workers", "dry_run", "lmdb")}


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError(f"expected 0 or more, got '{text}'")
    return int(text)


def add_grid(parser: argparse.ArgumentParser, crop_size: int, step: int) -> None:
    """Add the arguments of vsr.tools.prepare.subimages.Grid with these defaults."""
    parser.add_argument("--crop_size", type=int, default=crop_size, help="side of a crop in pixels (%(default)s)")
    parser.add_argument("--step", type=int, default=step, help="distance between crops in pixels (%(default)s)")
    parser.add_argument(
        "--thresh_size", type=int, default=0,
        help="skip the last crop of a row or column if it adds at most this many pixels (%(default)s)",
    )  # fmt: skip


def add_frames(parser: argparse.ArgumentParser) -> None:
    """Add the arguments for the frames of a data set for prediction, and those of ``add_work``."""
    parser.add_argument("--quality", type=int, default=95, help="JPEG quality, 1 to 100 (%(default)s)")
    parser.add_argument(
        "--size", type=int, metavar="PIXELS",
        help="reduce the frames to this shorter side; the recipes need 64 (default: keep their size)",
    )  # fmt: skip
    parser.add_argument("--input_size", type=int, default=10, help="input frames per sample (%(default)s)")
    parser.add_argument("--frame_interval", type=int, default=50, help="distance between input frames (%(default)s)")
    add_work(parser)


def frames_of(given: argparse.Namespace) -> dict[str, Any]:
    """Return the arguments of vsr.tools.prepare.charades_humaneva.Settings."""
    shortest = given.input_size * given.frame_interval + 1
    return {"quality": given.quality, "size": given.size, "shortest": shortest, **work_of(given)}


def options_of(kind: Callable[..., Options], given: argparse.Namespace, **others: Any) -> Options:
    """Return a dataclass with the values of the flags that are named like its fields, and with ``others``."""
    names = inspect.signature(kind).parameters.keys() - others.keys()
    return kind(**{name: getattr(given, name) for name in names}, **others)


def check_outputs(outputs: Sequence[str] | None, roots: Sequence[str], noun: str = "roots") -> None:
    """Raise ArgumentError if --output is given, but not once per root."""
    if outputs is not None and len(outputs) != len(roots):
        raise argparse.ArgumentError(
            None, f"--output: expected one for each of {len(roots)} {noun}, got {len(outputs)}"
        )


def printing(work: Callable[[argparse.Namespace], Iterable[str]]) -> Callable[[argparse.Namespace], int]:
    """Turn a function that returns or yields lines into a command's ``run`` function, which prints them."""

    def run(given: argparse.Namespace) -> int:
        from vsr.processes import logs
        from vsr.utils.dataset_base import spare_pytorch

        logs.setup()
        spare_pytorch()
        for line in work(given):
            sys.stdout.write(f"{line}\n")
        return 0

    return run
