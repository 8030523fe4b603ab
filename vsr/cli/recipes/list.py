"""List the option files that come with vsr, by the names that ``-opt`` takes.

examples:
  vsr recipes list
  vsr recipes list reds basicvsr
"""

import argparse
import re

from vsr.utils.text import aligned


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("words", nargs="*", metavar="WORD", help="list only recipes with all of these words")


def run(given: argparse.Namespace) -> int:
    from vsr.config.packaged import RECIPES, recipe_names
    from vsr.tools.recipes import header

    lines = {name: _first_sentence(header(RECIPES / f"{name}.yml")[0]) for name in recipe_names()}
    words = [word.lower() for word in given.words]
    found = {name: text for name, text in lines.items() if all(word in f"{name} {text}".lower() for word in words)}
    if not found:
        raise ValueError(f"expected recipes with '{' '.join(given.words)}', found none. `vsr recipes list` prints all.")
    print(*aligned(list(found.items())), sep="\n")
    return 0


def _first_sentence(text: str) -> str:
    return re.split(r"(?<=\.) |  ", text)[0]
