"""Measure how fast this machine reads training samples from files and from LMDBs, and recommend a storage.

    vsr data speed -opt train/EDVR/edvr_m_x4_reds_wotsa

The command copies a part of the training set into a temporary folder, and removes that folder afterwards. Image files
are linked instead of copied. One process then reads samples as training does, from each kind of storage in turn. During
the measurement, all data is in the page cache of the operating system.
"""

import argparse
import tempfile
from pathlib import Path

from vsr.cli.arguments import add_option_file
from vsr.utils.resources import processors


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_option_file(parser, "an option file for training, or a recipe's name")
    parser.add_argument("--images", type=int, default=60, help="approximate number of images to copy (%(default)s)")
    parser.add_argument("--seconds", type=float, default=2.0, help="measuring time per storage (%(default)s)")
    parser.add_argument(
        "--folder", help="where to create the temporary folder; choose the disk that holds the training data"
    )


def run(given: argparse.Namespace) -> int:
    from vsr.config import load_options
    from vsr.tools.prepare.storage_speed import advice, compare
    from vsr.utils.resources import free_host_memory

    options = load_options(given.opt, given.overrides, kind="train")
    with tempfile.TemporaryDirectory(prefix="vsr-bench-", dir=given.folder) as folder:
        found = compare(options, Path(folder), images=given.images, seconds=given.seconds)
    print(f"{found.section.dataset.type}: {found.images} images, measured on {found.measured}, in one process")
    print(f"{'storage':<12}{'samples/s':>10}{'ms/sample':>11}{'times disk':>12}{'whole set, GB':>15}")
    for speed in found.speeds:
        print(
            f"{speed.storage:<12}{1 / speed.seconds:>10.1f}{1000 * speed.seconds:>11.2f}"
            f"{found.speeds[0].seconds / speed.seconds:>12.1f}{speed.set_bytes / 1e9:>15.2f}"
        )
    print(*advice(found, free_memory=free_host_memory(), cores=processors()), sep="\n")
    return 0
