"""Convert GoPro into the layout that options/train/NAFNet/*_gopro.yml expect.

    vsr data prepare gopro ~/Downloads/GOPRO_Large.zip --root datasets/GoPro
    vsr data prepare gopro --root datasets/GoPro --lmdb tiles

SOURCE is GOPRO_Large (train/CLIP/{blur,blur_gamma,sharp}), or a copy with train/{input,target} as distributed by MPRNet
and NAFNet: a folder, or zip or tar archives, which are unpacked into ROOT. Without SOURCE, ROOT is searched.
The output is train/sharp_crops and train/blur_crops, 512x512 crops at step 256 as in NAFNet, and test/target and
test/input, whole images; --lmdb writes LMDBs of these names. The same command continues an interrupted run.
"""

import argparse
from collections.abc import Iterator

from vsr.cli.data.shared import (
    CONTINUES,
    ENCODINGS,
    add_grid,
    add_no_tiles,
    add_work,
    copy_as_tiles,
    options_of,
    printing,
    work_of,
)

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("sources", nargs="*", metavar="SOURCE", help="folder or archives of GoPro; default: ROOT")
    parser.add_argument("--root", default="datasets/GoPro", help="output folder (%(default)s)")
    parser.add_argument("--gamma", action="store_true", help="use blur_gamma instead of blur")
    parser.add_argument("--lmdb", choices=ENCODINGS, help="write LMDBs in this encoding instead of files")
    add_grid(parser, crop_size=512, step=256)
    add_no_tiles(parser)
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.prepare.gopro_sidd import gopro_crops, prepare_gopro
    from vsr.tools.prepare.subimages import Grid

    grid = options_of(Grid, given)
    yield from prepare_gopro(given.sources or [given.root], given.root, grid=grid, gamma=given.gamma, **work_of(given))
    copy_as_tiles(given, gopro_crops(given.root))
