"""Prepare Vimeo-90K's septuplets: unpack and verify them; optionally with LR frames and LMDBs.

    vsr data prepare vimeo90k --root datasets/vimeo90k --lr bicubic
    vsr data prepare vimeo90k --root datasets/vimeo90k --lr bicubic bd --lmdb tiles

The root has vimeo_septuplet.zip or its unpacked content, which is never changed: all output goes to OUTPUT. Lists by
motion (fast_testset.txt, medium_testset.txt, slow_testset.txt) are used if they exist. The same command continues an
interrupted run.
"""

import argparse
from collections.abc import Iterator

from vsr.cli.data.shared import CONTINUES, ENCODINGS, add_work, options_of, printing

LR = ("bicubic", "bd", "duf")
GT_LMDB = ("im4", "all")
STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--root", required=True, help="folder with vimeo_septuplet.zip or its content")
    parser.add_argument("--output", help="output folder (ROOT/prepared)")
    parser.add_argument("--download", action="store_true", help="download the archive (82 GB) if it is missing")
    parser.add_argument(
        "--lr",
        nargs="+",
        default=[],
        choices=LR,
        help="make LR frames: bicubic, antialiased as in MATLAB; bd, blurred and subsampled; duf, bd in DUF's layout",
    )
    parser.add_argument("--scale", type=int, default=4, help="GT size / LR size (%(default)s)")
    parser.add_argument("--lmdb", choices=ENCODINGS, help="also make LMDBs of the training septuplets")
    parser.add_argument(
        "--lmdb_gt", choices=GT_LMDB, default=GT_LMDB[0],
        help="which GT frames the LMDBs hold; recurrent networks need all (default: im4)",
    )  # fmt: skip
    parser.add_argument("--allow_incomplete", action="store_true", help="skip septuplets with missing frames")
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.prepare.vimeo90k import VimeoOptions, option_lines, prepare_vimeo90k

    made = prepare_vimeo90k(options_of(VimeoOptions, given), workers=given.workers, dry_run=given.dry_run)
    if not given.dry_run:
        yield option_lines(made).removesuffix("\n")
