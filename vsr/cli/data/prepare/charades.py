"""Extract the frames of Charades, and write lists of training, validation and test clips.

    vsr data prepare charades ~/Downloads/Charades_v1_480.zip --root datasets/Charades --size 64
    vsr data prepare charades ~/Downloads/Charades_v1_rgb.tar --root datasets/Charades

SOURCE is the zip of the videos, the tar of the frames, or a folder with the content of either. The output is
ROOT/Charades_v1_480_img/0A8CF/0000000.jpg ...; frames keep their names, and a folder of frames is linked, not copied.
During the work, ROOT also holds files of the archive that are not converted yet. Existing ROOT/train_list.csv,
val_list.csv and test_list.csv are checked; missing ones are written. If Charades_v1_train.csv and Charades_v1_test.csv
lie in ROOT or beside SOURCE, the test is the official one, and a tenth of the other people validate. Without them, the
lists have 80, 10 and 10 % of the clips, by a hash of the name, and mix people. The same command continues an
interrupted run. --input_size and --frame_interval only determine which clips count as too short in the final summary.

At their own size, the frames of all videos take some hundred GB. The command logs its estimate before it writes.
"""

import argparse

from vsr.cli.data.shared import CONTINUES, add_frames, frames_of, printing

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", metavar="SOURCE", help="zip, tar or folder")
    parser.add_argument("--root", default="datasets/Charades", help="output folder (%(default)s)")
    add_frames(parser)


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.charades_humaneva import prepare_charades

    return prepare_charades(given.source, given.root, **frames_of(given))
