"""The hash by which a result is known: of the networks, and of all options that affect it.

Results and segments on users' disks are named by these hashes, so their values must not change.
"""

import functools
import hashlib
import itertools
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from torch import nn

from vsr.inference import AnyNetwork
from vsr.jobs.job_probe import JobProbe, StoredProbe
from vsr.utils.provenance import short_digest
from vsr.utils.tensor_bytes import tensor_bytes

EXCERPT = "-excerpt"  # ends the hash of a result that has only some seconds of its source

# For ``fingerprint``
_NO_EFFECT = ("device", "tiling", "compile", "overwrite", "compare", "weights")
_SKIPPED_IF_UNSET: dict[str, object] = {
    "height": None,
    "width": None,
    "start": None,
    "duration": None,
    "then": [],
    "deinterlace": "auto",
    "bands": False,
    "clip": False,
    **dict.fromkeys(("range", "lq_range", "axes", "extra", "frames_ahead", "frame_interval")),
}


@dataclass(frozen=True)
class JobHash:
    """Identifies everything besides the sources that affects a result.

    Args:
        value: What is recorded with new results.
        find_earlier: Returns ``earlier``. That takes time, so it is called only if a record has another value.
        probe: Detects an edit of vsr's own networks, which does not change the value; None: the job runs none of them.
    """

    value: str
    find_earlier: Callable[[], frozenset[str]] = frozenset
    probe: JobProbe | None = None

    @classmethod
    def of(cls, given: "JobHash | str") -> "JobHash":
        return given if isinstance(given, JobHash) else cls(given)

    @functools.cached_property
    def earlier(self) -> frozenset[str]:
        """The values under which earlier versions of vsr may have recorded the same job."""
        return self.find_earlier()

    @property
    def is_excerpt(self) -> bool:
        return EXCERPT in self.value

    def matches(self, recorded: str, probe: StoredProbe | None = None) -> bool:
        """Return whether the job that has recorded this value and this probe gives the results of this one."""
        if recorded != self.value:
            return recorded in self.earlier
        return self.probe is None or self.probe.agrees_with(probe)

    def extended(self, word: object) -> "JobHash":
        """Return the hash of the same job with one more option."""

        def find_earlier() -> frozenset[str]:
            return frozenset(f"{value} {word}" for value in self.earlier)

        return replace(self, value=f"{self.value} {word}", find_earlier=find_earlier)


def hash_job(digests: Sequence[str], changed: Mapping[str, Any]) -> str:
    """Return the hash of a job.

    Args:
        digests: Those of the identities of its networks.
        changed: Its options that are not at their default, so that new options may be added.
    """
    first, *further = digests
    options = {name: _normalized(value) for name, value in changed.items()}
    rest = json.dumps([further, options], sort_keys=True, default=str)
    return short_digest(first.encode()) + short_digest(rest.encode()) + _ending(changed)


def earlier_hashes(
    networks: Sequence[AnyNetwork], named: Mapping[str, Any], perhaps_named: Mapping[str, Any]
) -> frozenset[str]:
    """Return the ``fingerprint`` of a job with the ``named`` options and each choice of the others.

    It includes an option at its default only if the caller has named it, which ``Settings`` does not show.
    """
    first, *further = networks
    weights = _weights_digest(first)
    then = [fingerprint(network, {}) for network in further]
    hashes = set()
    for count in range(len(perhaps_named) + 1):
        for choice in itertools.combinations(perhaps_named.items(), count):
            hashes.add(_with_options(weights, {**dict(choice), **named}, then))
    return frozenset(hashes)


def fingerprint(network: AnyNetwork, options: Mapping[str, Any]) -> str:
    """Return the hash of a job as earlier versions computed it: it knows a network only by its name and tensors."""
    then = [fingerprint(further, {}) for further in options.get("then", ())]
    return _with_options(_weights_digest(network), options, then)


def _weights_digest(network: AnyNetwork) -> hashlib.blake2b:
    digest = hashlib.blake2b(type(network).__name__.encode(), digest_size=16)
    if isinstance(network, nn.Module):
        for heading, _, content in tensor_bytes(network.state_dict()):
            digest.update(heading.encode())
            digest.update(content)
    return digest


def _with_options(weights: hashlib.blake2b, options: Mapping[str, Any], then: Collection[str]) -> str:
    hashed = {}
    for name, value in {**options, "then": then}.items():
        is_unset = name in _SKIPPED_IF_UNSET and value == _SKIPPED_IF_UNSET[name]
        if name not in _NO_EFFECT and not is_unset:
            hashed[name] = value
    digest = weights.copy()
    digest.update(json.dumps(hashed, sort_keys=True, default=str).encode())
    return digest.hexdigest() + _ending(options)


def _ending(options: Mapping[str, Any]) -> str:
    return EXCERPT if options.get("start") or options.get("duration") else ""


def _normalized(value: Any) -> Any:
    """Return 2.0 for 2: the command and a program that ask for the same get the same hash."""
    return float(value) if isinstance(value, int) else value
