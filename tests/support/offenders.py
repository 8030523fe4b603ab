"""The failure of a rule that many files must keep."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

from kit import ROOT


def assert_no_offenders(rule: str, offenders: Iterable[str]) -> None:
    """Fail with the rule and every place that breaks it. ``assert offenders == []`` would show only the first.

    Args:
        rule: What is expected, as a sentence without its full stop.
        offenders: One text for each place, in the form ``file:line: what stands there``.
    """
    __tracebackhide__ = True
    lines = list(offenders)
    if lines:
        raise AssertionError("\n".join([f"{rule}. Offenders ({len(lines)}):", *lines]))


def place(path: Path, line: int) -> str:
    """Return 'vsr/api/calls.py:12' for a line of a file of the repository."""
    return f"{path.relative_to(ROOT).as_posix()}:{line}"


def numbered_lines(paths: Iterable[Path]) -> Iterator[tuple[str, str]]:
    """Yield the place and the text of each line of these files."""
    for path in paths:
        name = path.relative_to(ROOT).as_posix()
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), start=1):
            yield f"{name}:{number}", line


def dead_links(page: Path, pattern: str) -> list[str]:
    """Return the links of a page, the group of ``pattern``, that name no file."""
    return [
        f"{where}: {link}"
        for where, line in numbered_lines([page])
        for link in re.findall(pattern, line)
        if not (page.parent / link).exists()
    ]
