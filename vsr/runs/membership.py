"""``variant.json`` in a run folder: the place of the run in its sweep."""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from vsr.utils import names
from vsr.utils.files import atomic_write, format_of, read_json

FORMAT = 2


@dataclass(frozen=True, kw_only=True)
class Membership:
    """The place of a run in a sweep. The run folder stores it, so that tables need no sweep file.

    Args:
        variant: The name of the variant.
        number: The number of the variant in the sweep, from 0.
        baseline: Whether the other variants are compared with this one.
        varied: The key paths that the sweep file sets for any of its variants; None: unknown.
        equal_time: Whether the sweep has asked for the same time instead of the same steps.
    """

    variant: str
    number: int
    baseline: bool
    varied: Sequence[str] | None = None
    equal_time: bool = False


def write_membership(root: Path, membership: Membership) -> None:
    """Store the variant of the run in the folder ``root``."""
    with atomic_write(root / names.MEMBERSHIP, "w") as file:
        json.dump({"format": FORMAT, **asdict(membership)}, file, indent=1)


def read_membership(root: Path) -> Membership | None:
    """Return the stored variant of a run; None if it is missing or damaged."""
    stored = _upgraded(read_json(root / names.MEMBERSHIP, dict))
    try:
        varied = stored["varied"]
        return Membership(
            variant=str(stored["variant"]),
            number=int(stored["number"]),
            baseline=stored["baseline"],
            varied=None if varied is None else tuple(map(str, varied)),
            equal_time=bool(stored["equal_time"]),
        )
    except (KeyError, TypeError, ValueError):
        return None


def _upgraded(stored: dict[str, Any]) -> dict[str, Any]:
    """Return a stored membership in today's format."""
    if format_of(stored, FORMAT, names.MEMBERSHIP) == FORMAT:
        return stored
    return {"varied": None, "equal_time": False, **stored}
