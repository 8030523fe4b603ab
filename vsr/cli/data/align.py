"""Make true pairs from two editions, such as a DVD and a Blu-ray, a capture and its master, or two sets of photos.

    vsr data align dvd.mkv bluray.mkv datasets/film
    vsr data align photos/phone photos/camera datasets/phone --scale 2

The command finds the GT frame that belongs to each LQ frame, and transforms GT to the geometry and the colours of LQ.
It rejects pairs that still differ. The only change to LQ is a crop, which can also remove a logo. The command writes
OUT/lq, OUT/gt, pairs.csv and report.html, and prints the lines to put into an option file. If the command is
interrupted, run it again to continue. See docs/pairs.md.
"""

import argparse

from vsr.cli.data.shared import CONTINUES, options_of, printing

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("lq", metavar="LQ", help="the worse edition: a video, a folder of frames or photos, or a folder of such clips")
    add("gt", metavar="GT", help="the better edition, in any of these forms")
    add("output", metavar="OUT", help="folder for the pairs")
    add("--scale", type=int, help="GT size / LQ size of the pairs; default: the largest up to 4 that GT allows")
    add(
        "--tolerance", type=float, default=20, metavar="LEVELS",
        help="reject a pair if a part of the picture differs by more than this many levels (%(default)s)",
    )  # fmt: skip
    add(
        "--min_frames", type=int, default=7, metavar="N",
        help="write only clips that have at least N frames (%(default)s)",
    )  # fmt: skip
    add("--most", type=int, metavar="N", help="write only the first N frames of each shot; default: all")
    add(
        "--photos", action="store_true",
        help="align each image separately; vsr does this by default if the sizes or the scenes of the images differ",
    )  # fmt: skip
    modes = ("auto", "off", "frames", "fields", "film")
    add("--deinterlace", choices=modes, default="auto", help="how to deinterlace LQ, as in `vsr restore` (%(default)s)")


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.data.files.roots import absolute
    from vsr.tools.pages.pairs_page import write_pairs_page
    from vsr.tools.prepare.align.clip import Settings
    from vsr.tools.prepare.align.job import align, summary

    shots = align(given.lq, given.gt, given.output, options_of(Settings, given))
    write_pairs_page(absolute(given.output), shots)
    return summary(shots, given.output)
