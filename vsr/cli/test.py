"""Test a network on every test set of an option file: metrics, pictures and a report in results/NAME.

A file with a section train tests its run, unless --set path.pretrain_network_g=FILE names other weights.

examples:
  vsr test -opt demo/edvr_bunny_x4
  vsr test -opt options/test/EDVR/edvr_l_x4_reds4.yml --set val.save_img=false
"""

import argparse

from vsr.cli.arguments import add_launch as add_arguments
from vsr.cli.arguments import names_weights
from vsr.cli.main import importing

__all__ = ["add_arguments", "run"]


def run(given: argparse.Namespace) -> int:
    with importing():
        from vsr.cli import launch
        from vsr.engine.test import test

    with launch.reporting() as outcome:
        test(launch.load(given), named=names_weights(given))
    return outcome.status
