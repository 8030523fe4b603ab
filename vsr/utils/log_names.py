"""Keep a user's loss terms and metrics from clashing with vsr's names in logs and tables, and escape CSV formulas."""

import re
from collections.abc import Collection, Mapping
from typing import TypeVar

Value = TypeVar("Value")

PREFIX = "own_"
_FORMULA = tuple("=+-@\uff1d\uff0b\uff0d\uff20")  # the last four are full-width forms from East Asian keyboards


class Entries:
    """The names that vsr itself writes into one kind of file, as regular expressions."""

    def __init__(self, *names: str) -> None:
        # 'own_lr' is stored as 'own_own_lr'. So stored names never collide, and ``stated`` can undo ``stored``.
        self._taken = re.compile(f"({PREFIX})*({'|'.join(names)})")

    def stored(self, name: str) -> str:
        """Return the name of a term or a metric in this file: 'own_lr' for 'lr', and most names as they are."""
        return PREFIX + name if self._taken.fullmatch(name) else name

    def stated(self, stored: str) -> str:
        """Undo ``stored``: return 'lr' for 'own_lr'."""
        return stored.removeprefix(PREFIX) if self._taken.fullmatch(stored) else stored


IN_LOG = Entries("step", "lr", "lr/.*", "time", "data_time", "memory", "samples", "keys", "val", "origin", "best_again")
IN_TABLES = Entries("key", "clip", "frame", "set", "disparity reference", "fingerprint")


def apart_from(taken: Collection[str], values: Mapping[str, Value]) -> dict[str, Value]:
    """Return the values, with 'own_' before each name that is in ``taken``."""
    return {PREFIX + name if name in taken else name: value for name, value in values.items()}


# --- names that a spreadsheet would execute as formulas --------------------------------------------


def to_cell(name: str) -> str:
    """Return a name as a csv cell that stays text: ``./-clip/0001`` for ``-clip/0001``, which is the same path.

    Names that start with a tab or a line end get ``./``, too, because spreadsheets drop these. Others stay unchanged.
    """
    return f"./{name}" if name[:1] in ("\t", "\r", "\n") or name.lstrip().startswith(_FORMULA) else name


def from_cell(cell: str) -> str:
    """Return the original name from a cell written by ``to_cell``."""
    name = cell.removeprefix("./")
    return name if to_cell(name) == cell else cell
