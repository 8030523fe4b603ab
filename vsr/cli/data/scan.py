"""Find the shots and the black bars of videos. Drop fades, and frames that are black, flat, blurred or repeated.

    vsr data scan film.mp4
    vsr data scan footage/ --keep blurred

ROOT is a video, a folder of frames, or a folder that contains videos or such folders. If you have pairs, scan the
ground truth. The command writes two files into the folder ROOT_scan. sheet.html shows the result. shots.txt is a list
for the option meta_info_file: with this list, no training sample spans a cut or shows bars. `vsr recipes new` uses that
list. If you run the command again, it continues an interrupted scan, and reads only new clips.
"""

import argparse
from pathlib import Path

from vsr.cli.data.shared import CONTINUES, add_work, printing, work_of

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("root", metavar="ROOT", help="video or folder")
    parser.add_argument("--output", type=Path, metavar="FOLDER", help="default: ROOT_scan")
    parser.add_argument(
        "--keep", nargs="+", default=[], choices=("blurred", "repeated"), help="keep these kinds of frames"
    )
    parser.add_argument(
        "--deinterlace", choices=("auto", "off", "frames", "fields", "film"),
        help="if the data set has the option deinterlace, give the same value here",
    )  # fmt: skip
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.scan.folder import scan, scan_folder

    folder = given.output or scan_folder(given.root)
    return scan(given.root, folder, deinterlace=given.deinterlace, keep=given.keep, **work_of(given))
