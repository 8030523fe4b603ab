"""Make test sets or training patches from Middlebury, KITTI 2012 and 2015, or any stereo pairs.

    vsr data prepare stereo kitti2012 datasets/KITTI2012 --list kitti2012_20.txt
    vsr data prepare stereo kitti2015 datasets/KITTI2015 --list kitti2015_20.txt
    vsr data prepare stereo middlebury datasets/MiddleburyTest
    vsr data prepare stereo pairs my/pictures --train --scale 2 4

KITTI's ROOT has testing/colored_0 and colored_1 (2012) or testing/image_2 and image_3 (2015) with NNNNNN_10.png; --list
selects the 20 test pairs. Other roots have a folder per scene (im0.png and im1.png, view1 and view5, im2 and im6), or
the images themselves (NAME_L.png and NAME_R.png). The output is OUTPUT/test/NAME with hr, lr_x2 and lr_x4, HR cropped
to multiples of 20, KITTI's to multiples of 4. It includes disparity for scenes with disp0.pfm (.npy, 16-bit .png) and
for KITTI's training images with disp_noc. With --train the output is OUTPUT/patches_x4 as in
`vsr data prepare flickr1024`, with Middlebury's images at half size. The same command continues an interrupted run.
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
    from vsr.prepare.stereo_sets import prepare_stereo

    return prepare_stereo(
        given.kind,
        given.root,
        given.output,
        names_file=given.list,
        name=given.name,
        train=given.train,
        scales=given.scale,
        lmdb=given.lmdb,
        workers=given.workers,
        dry_run=given.dry_run,
    )
