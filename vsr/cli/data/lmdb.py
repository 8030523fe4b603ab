"""Write images, clips (image folders) or videos into LMDBs, for io_backend: {type: lmdb}.

    vsr data lmdb datasets/REDS/train_sharp datasets/REDS/train_sharp_bicubic/X4
    vsr data lmdb --gt DIV2K/HR --lq DIV2K/X4 --filename-tmpl '{}x4' --encoding tiles raw

For each ROOT, the command writes ROOT.lmdb beside it, unless you give --output. With --gt and --lq, it first checks
that the two sets of images match.

There are three encodings. png is the format of BasicSR. tiles has about the same size, and is several times faster for
training on crops. raw is the fastest encoding as long as the LMDB fits into RAM. `vsr data speed` measures how much
each encoding helps on this machine.
"""

import argparse
import os
from collections.abc import Iterator
from typing import TYPE_CHECKING

from vsr.cli.data.shared import ENCODINGS, check_outputs, printing

if TYPE_CHECKING:
    from vsr.tools.prepare.lmdb_writer import Recipe

VERIFY = ("sample", "all", "none")
STOPPED = "interrupted; the same command with --resume continues"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("roots", nargs="*", metavar="ROOT", help="folder of images, clips or videos, or a video")
    parser.add_argument("--gt", metavar="ROOT", help="high-quality images")
    parser.add_argument("--lq", metavar="ROOT", help="their low-quality versions")
    parser.add_argument("--filename-tmpl", default="{}", help="template for LQ names; {} is the name of the GT image")
    parser.add_argument("--output", nargs="+", metavar="X.lmdb", help="one per root; default: ROOT.lmdb")
    parser.add_argument(
        "--encoding", nargs="+", default=["png"], choices=ENCODINGS, help="one for all roots, or one per root (png)"
    )
    parser.add_argument("--tile", type=int, default=64, help="approximate side of a tile in pixels (%(default)s)")
    parser.add_argument(
        "--compress-level", type=int, metavar="0-9", help="PNG: 6 or more is smaller and slower; default: the fastest"
    )
    parser.add_argument(
        "--only", metavar="FILE", help="list of the clips or images to include, such as a meta_info file"
    )
    parser.add_argument("--workers", type=int, help="images encoded in parallel; default: one per core")
    going = parser.add_mutually_exclusive_group()
    going.add_argument("--resume", action="store_true", help="continue an interrupted run")
    going.add_argument("--fresh", action="store_true", help="discard the output of an interrupted run")
    parser.add_argument(
        "--verify", choices=VERIFY, default="sample",
        help="which images to compare with their source files at the end (%(default)s)",
    )  # fmt: skip
    parser.add_argument("--dry-run", action="store_true", help="print the plan and the estimated size, write nothing")


def beside(root: str) -> str:
    """Return the default name of a root's LMDB."""
    root = root.rstrip("/" + os.sep)
    if os.path.basename(root) in (os.curdir, os.pardir):
        root = os.path.abspath(root)
    return (os.path.splitext(root)[0] if os.path.isfile(root) else root) + ".lmdb"


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.prepare.lmdb_writer import make_lmdb, plan_lmdb

    for recipe in recipes(given):
        if given.dry_run:
            plan = plan_lmdb(recipe)
            yield (
                f"{recipe.root}: {plan.images} images in {plan.clips} folders or videos -> {recipe.folder}, "
                f"{recipe.encoding}: about {plan.estimate / 1e9:.3f} GB; {plan.free / 1e9:.1f} GB are free"
            )
        else:
            made = make_lmdb(recipe, workers=given.workers, resume=given.resume, fresh=given.fresh, verify=given.verify)
            yield str(made)


def recipes(given: argparse.Namespace) -> "list[Recipe]":
    """Return what to build from each root, after checking that GT and LQ fit together."""
    from vsr.tools.prepare.lmdb_sources import check_pair, find_sources
    from vsr.tools.prepare.lmdb_writer import Recipe

    roots = given.roots + [root for root in (given.gt, given.lq) if root is not None]
    if not roots:
        raise argparse.ArgumentError(None, "expected a folder or a video, or --gt and --lq")
    if (given.gt is None) != (given.lq is None):
        raise argparse.ArgumentError(None, "--gt and --lq must be given together; a single root needs neither")
    check_outputs(given.output, roots)
    if len(given.encoding) not in (1, len(roots)):
        raise argparse.ArgumentError(
            None, f"--encoding: expected one, or one for each of {len(roots)} roots, got {len(given.encoding)}"
        )
    encodings = given.encoding * (len(roots) if len(given.encoding) == 1 else 1)
    found = [
        Recipe(root, target, encoding, given.tile, given.compress_level, given.only)
        for root, target, encoding in zip(roots, given.output or map(beside, roots), encodings, strict=True)
    ]
    if given.gt is not None:
        gt, lq = (find_sources(root, only=given.only) for root in (given.gt, given.lq))
        check_pair(gt, lq, filename_tmpl=given.filename_tmpl)
    return found
