"""Lay out names and tables for messages and terminals, and detect pasted characters."""

import re
import unicodedata
from collections.abc import Collection, Sequence
from itertools import islice
from typing import Any

from vsr.registry import suggest

_ASCII = "".join(map(chr, range(128)))
QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb"
# Quotes, dashes and the minus sign; the full-width comma, colon and equals sign.
_LOOK_ALIKE = re.compile(f"[{QUOTES}\u2010-\u2015\u2212\uff0c\uff1a\uff1d]")


def some(names: Collection[object], count: int = 3) -> str:
    """Return the first names: 'a, b, c, ...'."""
    first = ", ".join(map(str, islice(names, count)))
    return f"{first}, ..." if len(names) > count else first


def and_more(names: Collection[object], count: int = 10) -> str:
    """Return the first names, and how many there are besides: 'a, b, c and 4 more'."""
    first = ", ".join(map(str, islice(names, count)))
    return f"{first} and {len(names) - count} more" if len(names) > count else first


def aligned(rows: Sequence[Sequence[str]], *, numbers: bool = False) -> list[str]:
    """Return the lines of a table for a terminal; with ``numbers``, all columns but the first align to the right."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    pad = str.rjust if numbers else str.ljust
    lines = []
    for first, *others in rows:
        cells = [first.ljust(widths[0]), *map(pad, others, widths[1:])]
        lines.append("  ".join(cells).rstrip())
    return lines


def markdown_table(rows: Sequence[Sequence[str]], *, numbers: bool = False) -> list[str]:
    """Return the table of ``aligned`` in Markdown. The first row is the head; the cells are Markdown already."""
    head, *body = rows
    rule = ["---"] + ["---:" if numbers else "---"] * (len(head) - 1)
    return [f"| {' | '.join(row)} |" for row in (head, rule, *body)]


def amount(number: int, noun: str) -> str:
    """Return '1 frame' or '2 frames'."""
    return f"{number} {noun}{'s' * (number != 1)}"


def require_known(argument: str, known: Collection[str], *values: str) -> None:
    """Raise ValueError, with the most similar name, if a value of an argument is unknown."""
    for value in values:
        if value not in known:
            raise ValueError(f"{argument}: expected {', '.join(known)}, got {value!r}.{suggest(value, known)}")


# --- text pasted from web pages: invisible characters, and look-alikes of ASCII --------------------


def hidden_in(text: str, *, ordinary: str = _ASCII) -> list[str]:
    """Return the characters that are invisible or look like a space, except those in ``ordinary``.

    These are control characters, spaces, the soft hyphen, characters without width, marks of the writing direction.
    """
    return [c for c in text if c not in ordinary and unicodedata.category(c) in ("Cc", "Cf", "Zs", "Zl", "Zp")]


def described(character: str) -> str:
    """Return 'U+00A0 (no-break space)'."""
    return f"U+{ord(character):04X} ({unicodedata.name(character, 'control').lower()})"


def pasted_hint(text: str) -> str:
    """Return a hint to append to an error if ``text`` has an invisible or look-alike character; else ''."""
    found = hidden_in(text) or _LOOK_ALIKE.findall(text)
    if not found:
        return ""
    return f" It has the character {described(found[0])}, as text pasted from a web page may: type it again."


def natural_key(text: str) -> tuple[list[Any], str]:
    """Sort key under which 'frame2' comes before 'frame10'; equal numbers fall back to the text."""
    parts: list[Any] = re.split(r"([0-9]+)", text)
    parts[1::2] = map(int, parts[1::2])
    return parts, text
