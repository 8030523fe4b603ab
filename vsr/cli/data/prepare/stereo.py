"""Make test sets or training patches from Middlebury, KITTI 2012 and 2015, or any stereo pairs.

    vsr data prepare stereo kitti2012 datasets/KITTI2012 --list kitti2012_20.txt
    vsr data prepare stereo kitti2015 datasets/KITTI2015 --list kitti2015_20.txt
    vsr data prepare stereo middlebury datasets/MiddleburyTest
    vsr data prepare stereo pairs my/pictures --train --scale 2 4

For KITTI, ROOT has testing/colored_0 and colored_1 (2012), or testing/image_2 and image_3 (2015), with files named
NNNNNN_10.png. Use --list to select pairs. For other data sets, ROOT has one folder per scene (with im0.png
and im1.png, view1 and view5, or im2 and im6), or has the images themselves (NAME_L.png and NAME_R.png).

Published results need the test sets of iPASSR instead: see docs/stereo.md.

The command writes the folders hr, lr_x2 and lr_x4 into OUTPUT/test/NAME. It crops the HR images to multiples of 20
pixels, or of 4 pixels for KITTI. It also copies the disparities of scenes that have disp0.pfm, disp0.npy or a 16-bit
disp0.png, and of KITTI's training images that have disp_noc. With --train, the command writes OUTPUT/patches_x4 as
`vsr data prepare flickr1024` does, and first downscales Middlebury's images to half their size. If the command is
interrupted, run it again to continue.
"""

import argparse

from vsr.cli.data.shared import CONTINUES, ENCODINGS, PATCH_SCALES, add_work, printing

KINDS = ("middlebury", "kitti2012", "kitti2015", "pairs")
STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("kind", choices=KINDS, help="the data set; pairs: any other")
    parser.add_argument("root", metavar="ROOT", help="its folder or archive, or a folder of archives")
    parser.add_argument("--output", default="datasets/StereoSR", help="output folder (%(default)s)")
    parser.add_argument("--list", metavar="FILE", help="text file with the names of the pairs to use, one per line")
    parser.add_argument("--name", help="name of the test set; default: that of the data set or folder")
    parser.add_argument("--train", action="store_true", help="make training patches instead of a test set")
    parser.add_argument("--scale", type=int, nargs="+", choices=PATCH_SCALES, help="scales of the patches; default: 4")
    parser.add_argument("--lmdb", choices=ENCODINGS, help="write LMDBs in this encoding instead of files")
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.stereo_sets import prepare_stereo

    arguments = dict(vars(given))
    return prepare_stereo(names_file=arguments.pop("list"), scales=arguments.pop("scale"), **arguments)
