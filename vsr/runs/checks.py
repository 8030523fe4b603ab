"""``checks.json`` in a run folder: what sweeps have found since the training, and what the user has decided."""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from vsr.runs import names
from vsr.runs.code import Sources, read_sources, write_sources
from vsr.runs.identity import Identity
from vsr.utils.files import atomic_write, read_json
from vsr.utils.formats import format_of

FORMAT = 1
MOST_ACCEPTED = 4  # the newest ones; after a sweep all its runs share the last


@dataclass(frozen=True, kw_only=True)
class Checks:
    """What is known of a run besides its identity. Tables read it, so they need no data and no device.

    Args:
        accepted: Later options, code and data for which the run counts, too; the newest first.
        refused: How the code differed that the last sweep has refused.
        refused_code: The digest of that code.
        overruled: The differences in spite of which ``vsr sweep --keep`` has kept the run.
        retrained: ``vsr sweep --retrain`` has replaced an earlier run by this one.
    """

    accepted: Sequence[Identity] = ()
    refused: Sequence[str] = ()
    refused_code: str = ""
    overruled: Sequence[str] = ()
    retrained: bool = False

    def versions(self, trained: Identity) -> list[Identity]:
        """Return all that the run counts for, the newest first."""
        if self.accepted and trained.probe is None:  # it would agree with anything
            return list(self.accepted)
        return [*self.accepted, trained]

    def accepting(self, version: Identity, overruled: Sequence[str] = ()) -> "Checks":
        """Return the checks with one more version."""
        accepted = (version, *self.accepted)[:MOST_ACCEPTED]
        overruled = tuple(dict.fromkeys((*self.overruled, *overruled)))
        return replace(self, accepted=accepted, overruled=overruled, refused=(), refused_code="")


def read_checks(root: Path) -> Checks:
    """Return the checks of a run; empty if it has none, or the file is damaged."""
    stored = read_json(root / names.CHECKS, dict)
    format_of(stored, FORMAT, root / names.CHECKS)
    try:
        return Checks(
            accepted=tuple(filter(None, map(Identity.from_json, stored["accepted"]))),
            refused=tuple(map(str, stored["refused"])),
            refused_code=str(stored["refused_code"]),
            overruled=tuple(map(str, stored["overruled"])),
            retrained=bool(stored["retrained"]),
        )
    except (KeyError, TypeError):
        return Checks()


def write_checks(root: Path, checks: Checks, sources: Sources | None = None) -> None:
    """Store the checks of a run, and the ``sources`` of its newest accepted version.

    Raises:
        OSError: The folder cannot be written.
    """
    content = {"format": FORMAT, **vars(checks), "accepted": [version.to_json() for version in checks.accepted]}
    with atomic_write(root / names.CHECKS, "w") as file:
        json.dump(content, file)
    if sources is not None:
        write_sources(root / names.ACCEPTED_SOURCE, sources)


def last_good_sources(root: Path) -> dict[str, str]:
    """Return the newest source for which a run has counted: its edits since then are those that matter."""
    return read_sources(root / names.ACCEPTED_SOURCE) or read_sources(root / names.SOURCE)
