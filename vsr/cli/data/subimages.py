"""Cut large images into overlapping parts, as BasicSR does with DIV2K: reading crops becomes several times faster.

    vsr data subimages datasets/DIV2K/DIV2K_train_HR \\
        --lq datasets/DIV2K/DIV2K_train_LR_bicubic/X2 datasets/DIV2K/DIV2K_train_LR_bicubic/X3 \\
             datasets/DIV2K/DIV2K_train_LR_bicubic/X4
    vsr data subimages datasets/DIV2K/DIV2K_train_HR --lmdb tiles

The parts of ROOT/0001.png are written as ROOT_sub/0001_s001.png and so on. LQ images are cut at the same places, and
their parts get the same names: the first part of 0001x4.png is X4_sub/0001_s001.png. --crop_size, --step and
--thresh_size are in pixels of the images in ROOT. A side that is shorter than --crop_size stays whole.
If the command is interrupted, run it again to continue.
"""

import argparse

from vsr.cli.data.shared import CONTINUES, ENCODINGS, add_grid, add_work, check_outputs, options_of, printing, work_of

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("root", metavar="ROOT", help="folder of images, in the highest resolution if there are several")
    parser.add_argument("--lq", nargs="+", default=[], metavar="FOLDER", help="the same images in lower resolutions")
    parser.add_argument("--output", nargs="+", metavar="FOLDER", help="one per ROOT and --lq folder; default: ..._sub")
    parser.add_argument(
        "--filename_tmpl", help="template for LQ names; {} is the name in ROOT; default: {} or {}x4, whichever fits"
    )
    parser.add_argument(
        "--multiscale", action="store_true",
        help="also cut four downscaled versions of each image: 3/4, 1/2 and 1/3 of its size, and one whose shorter "
        "side is --crop_size",
    )  # fmt: skip
    parser.add_argument("--lmdb", choices=ENCODINGS, help="write LMDBs (..._sub.lmdb) in this encoding, not files")
    add_grid(parser, crop_size=480, step=240)
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.subimages import Grid, extract_subimages

    folders = [given.root, *given.lq]
    check_outputs(given.output, folders, "folders")
    return extract_subimages(
        folders,
        given.output,
        grid=options_of(Grid, given),
        filename_tmpl=given.filename_tmpl,
        multiscale=given.multiscale,
        **work_of(given),
    )
