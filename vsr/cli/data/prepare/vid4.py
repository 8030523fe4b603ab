"""Convert Vid4 into the layout that the recipes expect, or download it.

    vsr data prepare vid4 --download
    vsr data prepare vid4 Vid4.zip

SOURCE is a folder, or a zip or tar archive, with the clips calendar, city, foliage and walk at any depth. Without
SOURCE, ROOT is searched. The output is GT, BIx4 (bicubic) and BDx4 (blurred and subsampled) in ROOT; such folders that
you have put there are kept. --download takes the copy of DUF's authors from GitHub, 114 MB, and verifies each frame.
Vid4 has no stated licence. The same command continues an interrupted run.
"""

import argparse

from vsr.cli.data.shared import CONTINUES, add_work, printing

STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", nargs="?", metavar="SOURCE", help="folder or archive of Vid4; default: ROOT")
    parser.add_argument("--root", default="datasets/Vid4", help="output folder (%(default)s)")
    parser.add_argument("--download", action="store_true", help="download the frames instead")
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.vid4 import prepare_vid4

    return prepare_vid4(given.source, given.root, fetch=given.download, workers=given.workers, dry_run=given.dry_run)
