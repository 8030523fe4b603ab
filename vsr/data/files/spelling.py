"""Match names that are spelled differently, as in Unicode: 'é' is one character, or on macOS an 'e' and an accent.

Names keep their form on disk, because files are opened by them. Before names from two places are compared, those of one
place are converted to the spelling of the other.
"""

import os
import unicodedata
from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from typing import TypeAlias, TypeVar

from vsr.data.files.roots import stem
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.images import IMAGE_SUFFIXES, VIDEO_SUFFIXES

Value = TypeVar("Value")
Known: TypeAlias = Mapping[str, object] | AbstractSet[str]

_SUFFIXES = frozenset((*IMAGE_SUFFIXES, *VIDEO_SUFFIXES, *ARRAY_SUFFIXES))


def spelled_as(names: Iterable[str], known: Collection[str]) -> list[str]:
    """Return names in the spelling of ``known`` if it has them in another Unicode form, else unchanged."""
    given = list(names)
    if all(map(str.isascii, given)):  # fast path: ASCII names have only one form
        return given
    forms: dict[str, str] = {}
    for name in known:
        if not name.isascii():
            forms.setdefault(composed(name), name)
    there = searchable(known)
    return [name if name in there else forms.get(composed(name), name) for name in given]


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


def composed(name: str) -> str:
    return unicodedata.normalize("NFC", name)


def match_names(names: Iterable[str], known: Collection[str], *, roots: Iterable[str | None] = ()) -> list[str]:
    """Return names in the spelling of ``known``; unknown names unchanged.

    Ignored differences: Unicode form, '.\\a\\b' for 'a/b/', the suffix of an image or video, spaces at the ends, and
    folders up to one with the name of a root.
    """
    there = searchable(known)
    given = list(names)
    if not all(isinstance(name, str) for name in given):  # numbers from an option file
        return given
    given = spelled_as(given, there)
    if all(name in there for name in given):
        return given
    short_forms: dict[str, str] = {}  # the known names by the shorter forms that lists may have
    for name in there:
        if has_suffix(name):
            short_forms.setdefault(stem(name), name)
        if name != name.strip():
            short_forms.setdefault(name.strip(), name)
    plain = [_plain(name) for name in given]
    bare = [stem(name) if has_suffix(name) else name for name in plain]
    attempts = (  # for each name, from the most literal reading to the freest
        given,
        [name if name in there else short_forms.get(name, name) for name in spelled_as(plain, there)],
        spelled_as(bare, there),
        [short_forms.get(name, "") for name in spelled_as(bare, short_forms)],
    )
    matched = [next((name for name in tried if name in there), tried[0]) for tried in zip(*attempts, strict=True)]
    folders = {os.path.basename(os.path.abspath(root)) for root in roots if root is not None}
    if not folders or all(name in there for name in matched):
        return matched
    below = match_names([_below(name, folders) for name in matched], there)
    return [name if name in there or other not in there else other for name, other in zip(matched, below, strict=True)]


def _below(name: str, folders: Collection[str]) -> str:
    """Return the part of a path after the last of ``folders`` in it."""
    parts = _plain(name).split("/")
    last = max((i for i, part in enumerate(parts) if part in folders), default=-1)
    return "/".join(parts[last + 1 :])


def _plain(name: str) -> str:
    """Return a path in the form of lists: '.\\a\\b\\' becomes 'a/b'."""
    if len(name) > 1 and name[0] == name[-1] and name[0] in "\"'":  # quoted by a spreadsheet or shell
        name = name[1:-1]
    return "/".join(part for part in name.replace("\\", "/").split("/") if part not in ("", "."))


def has_suffix(name: str) -> bool:
    return name[name.rfind(".") :].lower() in _SUFFIXES


def searchable(names: Collection[str]) -> Known:
    return names if isinstance(names, Mapping | AbstractSet) else set(names)
