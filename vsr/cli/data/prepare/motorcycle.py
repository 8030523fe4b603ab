"""Make the stereo pairs for options/demo/*_motorcycle_*.yml from a picture that scikit-image includes.

    vsr data prepare motorcycle

The output in datasets/motorcycle (or --output) is train/{top,bottom} and val/middle, each with {hr0,hr1}.png: separate
horizontal strips of Middlebury's motorcycle; and disparity/middle.npy. Nothing is downloaded.
"""

import argparse

from vsr.cli.data.shared import printing


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--output", default="datasets/motorcycle", help="output folder (%(default)s)")


@printing
def run(given: argparse.Namespace) -> list[str]:
    from vsr.tools.prepare.motorcycle import prepare_motorcycle

    return prepare_motorcycle(given.output)
