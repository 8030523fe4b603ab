"""The hash by which a result is known: of the networks, and of all options that affect it.

Results and segments on users' disks are named by these hashes, so their values must not change.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from vsr.inference.identity import NetworkIdentity, hash_parts
from vsr.jobs.job_record import JobRecord
from vsr.utils.provenance import short_digest

EXCERPT = "-excerpt"  # ends the hash of a result that has only some seconds of its source


@dataclass(frozen=True)
class JobHash:
    """Identifies everything besides the sources that affects a result.

    Args:
        value: What is recorded with new results.
        record: That of its networks. It shows an edit of their code, which does not change the value.
    """

    value: str
    record: JobRecord | None = None

    @property
    def is_excerpt(self) -> bool:
        return EXCERPT in self.value

    def extended(self, word: object) -> "JobHash":
        """Return the hash of the same job with one more option."""
        return replace(self, value=f"{self.value} {word}")


def hash_job(networks: Sequence[NetworkIdentity], changed: Mapping[str, Any]) -> str:
    """Return the hash of a job.

    Args:
        networks: The identities of its networks, whose code does not count here.
        changed: Its options that are not at their default, so that new options may be added.
    """
    first, *further = (replace(each, code=hash_parts([])).digest for each in networks)
    options = {name: _normalized(value) for name, value in changed.items()}
    rest = json.dumps([further, options], sort_keys=True, default=str)
    ending = EXCERPT if changed.get("start") or changed.get("duration") else ""
    return short_digest(first.encode()) + short_digest(rest.encode()) + ending


def _normalized(value: Any) -> Any:
    """Return 2.0 for 2: the command and a program that ask for the same get the same hash."""
    return float(value) if isinstance(value, int) else value
