"""Extract the frames of HumanEva's videos, and write lists of training, validation and test clips.

    vsr data prepare humaneva --root datasets/HumanEva

ROOT/video/S1/Box_1_(C1).avi becomes ROOT/image/S1_Box_1_(C1)/000000.jpg ...; without a folder named video, all videos
below ROOT are used, including S1/Image_Data/Box_1_(C1).avi of the official archives. Existing ROOT/train_list.csv,
val_list.csv and test_list.csv are checked; missing ones are written with 80, 10 and 10 % of the scenes, keeping the
cameras of a scene together. Existing clips are kept, and the same command continues an interrupted run. --input_size
and --frame_interval only determine which clips count as too short in the final summary. The videos of the empty room,
in Background, are skipped.
"""

import argparse

from vsr.cli.data.shared import CONTINUES, add_frames, frames_of, printing

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--root", default="datasets/HumanEva", help="folder of HumanEva (%(default)s)")
    add_frames(parser)


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.charades_humaneva import prepare_humaneva

    return prepare_humaneva(given.root, **frames_of(given))
