"""Copy a recipe into one complete file that you can edit.

    vsr recipes copy demo/edvr_bunny_x4
    vsr recipes copy train/EDVR/edvr_m_x4_reds mine.yml

Options that the recipe inherits through ``base`` are included.
"""

import argparse
import os
from pathlib import Path


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", help="a name from `vsr recipes list`, or the path of an option file")
    parser.add_argument("file", nargs="?", metavar="FILE", help="a new file or a folder; default: the recipe's name")
    parser.add_argument("--force", action="store_true", help="overwrite an existing file")


def run(given: argparse.Namespace) -> int:
    from vsr.cli.recipes.convert import convert_file
    from vsr.config.packaged import option_file
    from vsr.processes import logs

    logs.setup()
    source = option_file(given.name)
    target = Path(given.file or "")
    if given.file is None or target.is_dir() or given.file.endswith(("/", os.sep)):
        target /= f"{source.stem}.yml"
    convert_file(source, target, force=given.force)
    print(f"wrote {target}")
    return 0
