"""Convert SIDD Medium (sRGB) into the layout that options/train/NAFNet/*_sidd.yml expect.

    vsr data prepare sidd SIDD_Medium_Srgb.zip --root datasets/SIDD
    vsr data prepare sidd --root datasets/SIDD --lmdb tiles

SOURCE has Data/*/*_NOISY_*.PNG and *_GT_*.PNG, and for the validation set ValidationNoisyBlocksSrgb.mat and
ValidationGtBlocksSrgb.mat: folders, or zip or tar archives, which are unpacked into ROOT. Without SOURCE, ROOT is
searched. The output is train/gt_crops and train/input_crops, 512x512 crops at step 384 as in NAFNet, and val/gt_crops
and val/input_crops; --lmdb writes LMDBs of these names. The same command continues an interrupted run.
"""

import argparse

from vsr.cli.data.shared import CONTINUES, ENCODINGS, add_grid, add_work, options_of, printing, work_of

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("sources", nargs="*", metavar="SOURCE", help="folders or archives of SIDD; default: ROOT")
    parser.add_argument("--root", default="datasets/SIDD", help="output folder (%(default)s)")
    parser.add_argument("--lmdb", choices=ENCODINGS, help="write LMDBs in this encoding instead of files")
    add_grid(parser, crop_size=512, step=384)
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.gopro_sidd import prepare_sidd
    from vsr.tools.prepare.subimages import Grid

    return prepare_sidd(given.sources or [given.root], given.root, grid=options_of(Grid, given), **work_of(given))
