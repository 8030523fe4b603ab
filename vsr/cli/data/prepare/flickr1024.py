"""Convert Flickr1024 into the layout that options/train/NAFSSR/*.yml expect.

    vsr data prepare flickr1024 Flickr1024.zip --output datasets/StereoSR
    vsr data prepare flickr1024 datasets/Flickr1024 --middlebury datasets/Middlebury --scale 2 4 --lmdb tiles

ROOT has the downloaded folders Train, Validation and Test, with NNNN_L.png and NNNN_R.png. The command writes training
patches of 30x90 LQ pixels, as in iPASSR, to OUTPUT/patches_x4/NNNNNN/{hr0,hr1,lr0,lr1}.png. It writes the folders hr,
lr_x2 and lr_x4 into OUTPUT/val/Flickr1024 and OUTPUT/test/Flickr1024. With --lmdb, it writes LMDBs of these names
instead of hundreds of thousands of files.

ROOT may also be iPASSR's training set: its flat folder Flickr1024, or the folder that holds it and Middlebury.

--middlebury adds patches of Middlebury's 60 pairs, downscaled to half their size, before the patches of Flickr1024. The
result is NAFSSR's training set, with 49020 patches at x4 and 298143 at x2. If the command is interrupted, run it again
to continue.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path

from vsr.cli.data.shared import (
    CONTINUES,
    ENCODINGS,
    PATCH_SCALES,
    add_no_tiles,
    add_work,
    copy_as_tiles,
    printing,
    work_of,
)

PARTS = ("train", "val", "test")
STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("root", metavar="ROOT", help="folder or zip archive of Flickr1024")
    parser.add_argument("--output", default="datasets/StereoSR", help="output folder (%(default)s)")
    parser.add_argument("--middlebury", metavar="DIR", help="Middlebury's full-size training pairs, or archives")
    parser.add_argument("--scale", type=int, nargs="+", choices=PATCH_SCALES, default=[4], help="patch scales (4)")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=[], help="default: all that exist")
    parser.add_argument("--lmdb", choices=ENCODINGS, help="write LMDBs in this encoding instead of files")
    add_no_tiles(parser)
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.prepare.stereo_sets import prepare_flickr1024

    yield from prepare_flickr1024(
        given.root, given.output, middlebury=given.middlebury, scales=given.scale, parts=given.parts, **work_of(given)
    )
    if not given.parts or "train" in given.parts:
        copy_as_tiles(given, [Path(given.output) / f"patches_x{scale}" for scale in given.scale])
