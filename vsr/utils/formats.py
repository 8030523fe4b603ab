"""The ``format`` number of a stored record. The reader of each record upgrades a lower one in memory."""

from collections.abc import Mapping
from typing import Any


class UnknownFormatError(RuntimeError):
    """A record has a higher format than its reader knows. It is no ValueError, as damaged records get replaced."""


def format_of(record: Mapping[str, Any], newest: int, source: object) -> int:
    """Return the format of a record, which is 1 if it states none.

    Raises:
        UnknownFormatError: It is above ``newest``. The message begins with ``source``.
    """
    number = record.get("format")
    if not isinstance(number, int):
        return 1
    if number > newest:
        raise UnknownFormatError(f"{source}: expected the format {newest} or lower, got {number}. Update vsr.")
    return number
