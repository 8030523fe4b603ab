"""Make true pairs from two editions, such as a DVD and a Blu-ray, a capture and its master, or two sets of photos.

    vsr data align dvd.mkv bluray.mkv datasets/film
    vsr data align photos/phone photos/camera datasets/phone --scale 2

It finds the GT frame of each LQ frame, gives GT the geometry and colours of LQ, and rejects pairs that still differ.
LQ is only cropped, also to avoid a logo. It writes OUT/lq, OUT/gt, pairs.csv and report.html, and prints the lines for
an option file. The same command continues an interrupted run. See docs/pairs.md.
"""

import argparse
from dataclasses import fields

from vsr.cli.data.shared import CONTINUES, printing

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("lq", metavar="LQ", help="the worse edition: a video, a folder of frames or photos, or a folder of such clips")
    add("gt", metavar="GT", help="the better edition, in any of these forms")
    add("output", metavar="OUT", help="folder for the pairs")
    add("--scale", type=int, help="GT size / LQ size of the pairs; default: the largest up to 4 that GT allows")
    add(
        "--tolerance", type=float, default=20, metavar="LEVELS", help="largest local difference of a pair (%(default)s)"
    )
    add("--min_frames", type=int, default=7, metavar="N", help="shortest clip to write (%(default)s)")
    add("--most", type=int, metavar="N", help="write only the first N frames of each shot; default: all")
    add("--photos", action="store_true", help="align each image by itself; default: if sizes or scenes differ")
    modes = ("auto", "off", "frames", "fields", "film")
    add("--deinterlace", choices=modes, default="auto", help="for LQ, as in vsr restore (%(default)s)")


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.data.files.roots import absolute
    from vsr.prepare.align.job import align, summary
    from vsr.prepare.align.settings import Settings
    from vsr.reports.pages.pairs_page import write_pairs_page

    settings = Settings(**{field.name: getattr(given, field.name) for field in fields(Settings)})
    shots = align(given.lq, given.gt, given.output, settings)
    write_pairs_page(absolute(given.output), shots)
    return summary(shots, given.output)
