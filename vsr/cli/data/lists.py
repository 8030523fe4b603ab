"""Write the list of images or clips that the option meta_info_file names, in BasicSR's format.

    vsr data lists datasets/DIV2K/DIV2K_train_HR_sub --output meta_info_DIV2K800sub_GT.txt
    vsr data lists datasets/REDS/train_sharp datasets/Vid4.lmdb videos/

ROOT is a folder of images or clips (image folders or videos, at any depth), a video, or an LMDB. The command reads only
the headers of the files, and writes the list to meta_info_ROOT.txt beside ROOT. A line has the form 'name (h,w,c)' for
an image, and 'clip n (h,w,c)' for a clip of n frames. You need a list only if you want to select some of the images or
clips. To do that, delete the lines of all others.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path

from vsr.cli.data.shared import check_outputs, printing

KINDS = ("auto", "images", "clips")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("roots", nargs="+", metavar="ROOT", help="folder, video or LMDB")
    parser.add_argument("--output", nargs="+", metavar="FILE", help="one per root; default: meta_info_ROOT.txt")
    parser.add_argument(
        "--kind",
        choices=KINDS,
        default="auto",
        help="content of ROOT; default: clips if all images are in subfolders",
    )
    parser.add_argument("--first", type=int, default=0, help="images: index of the first one to take per folder (0)")
    parser.add_argument("--every", type=int, default=1, help="images: take every Nth one in each folder (1)")
    parser.add_argument("--dry_run", "--dry-run", action="store_true", help="print the lists without writing them")


def beside(root: str) -> str:
    """Return the default name of a root's list."""
    path = Path(root).absolute()
    name = path.stem if path.is_file() else path.name.removesuffix(".lmdb")
    return str(path.with_name(f"meta_info_{name}.txt"))


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.prepare.meta_info import meta_info, write_meta_info

    check_outputs(given.output, given.roots)
    for root, output in zip(given.roots, given.output or map(beside, given.roots), strict=True):
        lines = meta_info(root, kind=given.kind, first=given.first, every=given.every)
        if given.dry_run:
            yield from lines
        else:
            write_meta_info(lines, Path(output))
            yield f"{output}: {len(lines)} lines"
