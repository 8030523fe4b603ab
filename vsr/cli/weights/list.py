"""List the published weights that vsr knows: names, networks, what each is for, sources, sizes, hashes and licences.

examples:
  vsr weights list --short
  vsr weights list real video
  vsr weights list basicvsr reds
"""

import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("words", nargs="*", metavar="WORD", help="list only entries with all of these words")
    parser.add_argument("--short", action="store_true", help="one line each, without files and sources")


def run(given: argparse.Namespace) -> int:
    from vsr.weights.zoo import invisible, listing

    found = listing(given.words, short=given.short)
    if not found:
        words = " ".join(given.words)
        raise ValueError(f"expected published weights with '{words}', found none.{invisible(words)}")
    print(found)
    return 0
