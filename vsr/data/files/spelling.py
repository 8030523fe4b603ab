"""Match names in different Unicode forms: 'é' is one character, or on macOS an 'e' and an accent.

Names keep their form on disk, because files are opened by them. Before names from two places are compared, those of one
place are converted to the spelling of the other.
"""

import unicodedata
from collections.abc import Collection, Iterable, Mapping
from typing import TypeVar

Value = TypeVar("Value")


def spelled_as(names: Iterable[str], known: Collection[str]) -> list[str]:
    """Return names in the spelling of ``known`` if it has them in another Unicode form, else unchanged."""
    given = list(names)
    if all(map(str.isascii, given)):  # fast path: ASCII names have only one form
        return given
    forms: dict[str, str] = {}
    for name in known:
        if not name.isascii():
            forms.setdefault(_form(name), name)
    there = known if isinstance(known, Mapping | set | frozenset) else set(known)
    return [name if name in there else forms.get(_form(name), name) for name in given]


def keyed_as(found: Mapping[str, Value], known: Collection[str]) -> dict[str, Value]:
    """Return a dict with its keys in the spelling of ``known``."""
    return dict(zip(spelled_as(found, known), found.values(), strict=True))


def check_listable(names: Iterable[str], root: object) -> None:
    """Raise ValueError for a name that cannot be a line of a text file: with a line break, or not in UTF-8."""
    for name in names:
        if not name.isprintable() and ("\n" in name or "\r" in name or _undecoded(name)):
            raise ValueError(
                f"{root}: expected names in UTF-8 and without line breaks, which a list can contain, got {name!a}. "
                "Rename the file or folder."
            )


def _undecoded(name: str) -> bool:
    """Return whether a name has bytes that are not UTF-8, which Python represents as surrogates."""
    return any("\ud800" <= character <= "\udfff" for character in name)


def _form(name: str) -> str:
    return unicodedata.normalize("NFC", name)
