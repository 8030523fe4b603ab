"""Detect characters in text pasted from web pages and word processors: invisible ones, and look-alikes of ASCII."""

import re
import unicodedata

# Spaces other than ASCII's, the soft hyphen, characters without width, marks of the writing direction.
INVISIBLE = re.compile("[\u00a0\u00ad\u2000-\u200f\u202a-\u202f\u2060-\u2069\u3000\ufeff]")
QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb"
# Quotes, dashes and the minus sign; the full-width comma, colon and equals sign.
_LOOK_ALIKE = re.compile(f"[{QUOTES}\u2010-\u2015\u2212\uff0c\uff1a\uff1d]")


def pasted_hint(text: str) -> str:
    """Return a sentence for an error about ``text``, after a space, if the text has such a character; else ''."""
    match = INVISIBLE.search(text) or _LOOK_ALIKE.search(text)
    if match is None:
        return ""
    name = unicodedata.name(match[0], "invisible").lower()
    return f" It has the character U+{ord(match[0]):04X} ({name}), as text pasted from a web page may: type it again."
