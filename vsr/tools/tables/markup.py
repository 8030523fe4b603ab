"""Escape names, so that they stay text in Markdown."""

import re

# An underscore between letters or digits means nothing in Markdown.
_MARKDOWN = re.compile(r"[\\`*\[\]<>|~$&#]|(?<![^\W_])_|_(?![^\W_])|^[-+=]")


def markdown(text: str) -> str:
    """Return text for Markdown, on one line."""
    return re.sub(r"^(\d+)([.)](?: |$))", r"\1\\\2", _MARKDOWN.sub(r"\\\g<0>", _line(text)))


def markdown_code(text: str) -> str:
    """Return text as a code span of Markdown."""
    fence = "`" * (1 + max(map(len, re.findall("`+", text)), default=0))
    return f"{fence} {_line(text)} {fence}" if "`" in text else f"`{_line(text)}`"


def _line(text: str) -> str:
    return " ".join(text.split())
