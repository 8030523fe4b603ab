"""Find the options of this process that differ from those of rank 0, and that matter."""

from collections.abc import Iterator, Mapping
from typing import Any

from vsr.config.dump import is_within
from vsr.config.traits import trait_at
from vsr.runs.differences import Difference, differences
from vsr.runs.origin import listed
from vsr.runs.record import FOLDER, Record

SHOWN = 100  # characters of a value in a message

_ONLY_FOR_TRAINING = ("train", "datasets.train", "network_d", "logger")


def option_differences(first: Record, own: Record, *, trains: bool) -> list[str]:
    """Describe each option that differs from rank 0's and would change the run."""
    found = [
        f"{change.key} is {_shown(change.now)}, but {_shown(change.before)} on rank 0"
        for change in differences(first, own)
        if change.part == "options" and _matters(change, trains=trains) and not _is_compared_later(change, own)
    ]
    return found or list(_other_orders(first.options, own.options))


def _matters(change: Difference, *, trains: bool) -> bool:
    if not trains and is_within(change.key, _ONLY_FOR_TRAINING):
        return False
    return change.affects not in ("speed", "logs", "place") or trait_at(change.key).in_step


def _is_compared_later(change: Difference, own: Record) -> bool:
    """Return whether an option names data or weights, whose content is compared when it has been loaded."""
    if None in (change.before, change.now):
        return False
    is_of_own_set = change.key.startswith("datasets.") and own.paths.get(change.key) == FOLDER
    return is_of_own_set or bool(trait_at(change.key, own.options).locates)


def _other_orders(first: Mapping[str, Any], own: Mapping[str, Any]) -> Iterator[str]:
    """Describe the sections whose entries the processes would work through in different orders."""
    sections = {
        "datasets": [[key for key in each["datasets"] if key != "train"] for each in (first, own)],
        "val.metrics": [list(each["val"]["metrics"]) for each in (first, own)],
    }
    for key, (before, now) in sections.items():
        if before != now:
            yield f"{key} has the order {', '.join(now)}, but {', '.join(before)} on rank 0"


def _shown(value: Any) -> str:
    text = "not set" if value is None else listed(value) or "empty"
    return text if len(text) <= SHOWN else f"{text[:SHOWN]} ..."
