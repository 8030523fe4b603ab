"""``variant.json`` in a run folder: the place of the run in its sweep."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from vsr.runs import names
from vsr.utils.files import atomic_write, read_json


@dataclass(frozen=True, kw_only=True)
class Membership:
    """The place of a run in a sweep with seeds. The run folder stores it, so that tables need no sweep file.

    Args:
        variant: Its name.
        number: Of the variant in the sweep, from 0.
        baseline: Whether the other variants are compared with this one.
    """

    variant: str
    number: int
    baseline: bool


def write_membership(root: Path, membership: Membership) -> None:
    """Store the variant of the run in the folder ``root``."""
    with atomic_write(root / names.MEMBERSHIP, "w") as file:
        json.dump(asdict(membership), file, indent=1)


def read_membership(root: Path) -> Membership | None:
    """Return the stored variant of a run; None if it is missing or damaged."""
    stored = read_json(root / names.MEMBERSHIP, dict)
    try:
        return Membership(variant=str(stored["variant"]), number=int(stored["number"]), baseline=stored["baseline"])
    except (KeyError, TypeError, ValueError):
        return None
