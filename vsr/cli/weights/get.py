"""Download published weights, and verify them.

examples:
  vsr weights get basicvsr_reds4
  vsr weights get edvr_l_reds4 --folder weights
"""

import argparse
import sys


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", nargs="*", metavar="NAME", help="see `vsr weights list`")
    parser.add_argument("--folder", default="experiments/pretrained_models", help="target folder (%(default)s)")
    parser.add_argument("--list", action="store_true", help="print the list, like `vsr weights list`")


def run(given: argparse.Namespace) -> int:
    from vsr.processes import logs
    from vsr.weights.zoo import fetch, listing

    logs.setup()
    if given.list:
        print(listing())
    elif not given.names:
        raise argparse.ArgumentError(None, "expected names of weights or --list, got neither")
    failed = False
    for name in given.names:
        try:
            print(fetch(name, given.folder, report=_progress))
        except (RuntimeError, ValueError, OSError) as error:
            print("error:", error if name in str(error) else f"{name}: {error}", file=sys.stderr)
            failed = True
    return int(failed)


def _progress(come: int, total: int) -> None:
    """Print the progress on one line of the screen."""
    if sys.stderr.isatty():
        print(f"\r{come / 1e6:.1f} MB" + (f" of {total / 1e6:.1f}" if total else ""), end=" ", file=sys.stderr)
