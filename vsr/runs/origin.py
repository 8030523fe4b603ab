"""``Origin`` records which weights produced a stored result, and how the result was measured."""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any, cast

from vsr.config.dump import flatten

DIGITS = 16  # the number of hex digits in a digest
# All other fields are strings.
_STORED_TYPES: dict[str, Any] = {"definitions": dict, "uncounted": dict, "auto_tile": int | None}


@dataclass(frozen=True, kw_only=True)
class Origin:
    """Stored with the results of each set, in ``log.jsonl`` and ``measured.json``.

    Args:
        weights: The ``weights_digest`` of the measured weights.
        definitions: The definition of each metric, by its name.
        totals: val.totals.
        data: Fingerprint of the set's files; '': it has none.
        lq: The scale, and how LQ is made.
        method: The options of inference that change results, such as tiles; '': none is set.
        section: Digest of everything else that changes the values of the same network, such as the frames per window.
        uncounted: For each metric, the number of frames that the run's totals omit because of an infinite value.
        auto_tile: The tile size that val.auto_tile fell back to; 0: no fallback; None: unknown. ``definition`` omits
            it, because it depends on the free memory and is not known before a set is measured.
    """

    weights: str
    definitions: Mapping[str, str]
    totals: str = "clips"
    data: str = ""
    lq: str = ""
    method: str = ""
    section: str = ""
    uncounted: Mapping[str, int] = field(default_factory=dict)
    auto_tile: int | None = None

    @property
    def inference(self) -> str:
        """The inference method in words, including the tiling that running out of memory has forced."""
        forced = f"tiles of {self.auto_tile} pixels by val.auto_tile" if self.auto_tile else ""
        return ", ".join(filter(None, (self.method, forced)))

    def definition(self, metric: str) -> str:
        """Return a hash of how a metric was measured. Two values of a run are comparable if their hashes are equal."""
        of_metric = (self.definitions.get(metric), self.uncounted.get(metric, 0))
        return digest_of([*of_metric, self.totals, self.data, self.lq, self.method, self.section])


def read_origin(stored: Any) -> Origin | None:
    """Return the origin that ``asdict`` has stored; None if it is missing or damaged."""
    if not isinstance(stored, dict):
        return None
    values = {entry.name: stored.get(entry.name) for entry in fields(Origin)}
    if not all(isinstance(value, _STORED_TYPES.get(name, str)) for name, value in values.items()):
        return None
    return Origin(**cast(dict[str, Any], values))


def listed(options: Any) -> str:
    """Return an option, or a section of them, on one line."""
    return ", ".join(f"{key}: {text}" if key else text for key, text in flatten(None if options == {} else options))


def digest_of(value: Any) -> str:
    """Return a digest of plain data."""
    return hashlib.sha256(json.dumps(value, sort_keys=True, default=str).encode()).hexdigest()[:DIGITS]
