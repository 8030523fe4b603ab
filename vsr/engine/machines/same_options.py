"""Find the options of this process that differ from those of rank 0, and that matter."""

import os
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from vsr.config import Options, dump_options
from vsr.config.dump import stored_options
from vsr.config.effects import Difference, differences
from vsr.config.traits import trait_at
from vsr.processes import dist
from vsr.runs.origin import listed
from vsr.utils.provenance import content_mark

SHOWN = 100  # characters of a value in a message

_ONLY_FOR_TRAINING = ("train", "train.*", "datasets.train", "datasets.train.*", "network_d*", "logger.*")


def option_differences(options: Options, *, trains: bool) -> list[str]:
    """Describe each option that differs from rank 0's and would change the run. All processes call it."""
    text = dump_options(options)
    own = stored_options({"options": text})
    first_text = dist.broadcast_json(text)
    if not dist.any_process(text != first_text):
        return []
    first = stored_options({"options": first_text})
    first_places = dist.broadcast_json({name: place_mark(name) for name in _strings(own)})
    found = [
        f"{change.key} is {_shown(change.now)}, but {_shown(change.before)} on rank 0"
        for change in differences(first, own)
        if _matters(change, trains=trains) and not _is_other_place(change, own, first_places)
    ]
    return found or list(_other_orders(first, own))


def place_mark(name: str, *, may_be_missing: bool = True) -> str | None:
    """Return what stands for a path on any machine: a digest for a file, 'folder' for a folder; None for other text.

    Args:
        may_be_missing: Text that is written like a path stands for a folder, although that does not exist yet.
    """
    path = os.path.expanduser(name)
    try:
        if os.path.isfile(path):
            return content_mark(Path(path))
    except OSError:
        return None
    if not _has_separator(name):  # 'train' may be a word, too
        return None
    return "folder" if os.path.isdir(path) or (may_be_missing and _is_like_a_path(path)) else None


def _is_like_a_path(text: str) -> bool:
    """Return whether text begins at the root or in a folder that exists; 'google/vit' names a model on a hub."""
    first, *rest = text.replace(os.sep, "/").split("/")
    return any(rest) and "\n" not in text and (os.path.isabs(text) or os.path.isdir(first))


def _has_separator(name: str) -> bool:
    return "/" in name or os.sep in name


def _matters(change: Difference, *, trains: bool) -> bool:
    if not trains and _matches(change.key, _ONLY_FOR_TRAINING):
        return False
    return change.affects not in ("speed", "logs", "place") or trait_at(change.key).in_step


def _is_other_place(change: Difference, options: Mapping[str, Any], first_places: Mapping[str, str | None]) -> bool:
    """Return whether an option only names the same thing by another path."""
    before, now = (value if isinstance(value, list) else [value] for value in (change.before, change.now))
    if len(before) != len(now) or not all(isinstance(name, str) for name in (*before, *now)):
        return False
    if trait_at(change.key, options).locates:  # their content is compared when it has been loaded
        return True
    pairs = [(first, own) for first, own in zip(before, now, strict=True) if first != own]
    if change.key.startswith("datasets.") and ".degradations." not in change.key:  # the data are compared later
        return all(os.path.exists(own) or _has_separator(own) for _, own in pairs)
    return all(first_places.get(first) is not None and first_places[first] == place_mark(own) for first, own in pairs)


def _other_orders(first: Mapping[str, Any], own: Mapping[str, Any]) -> Iterator[str]:
    """Describe the sections whose entries the processes would work through in different orders."""
    sections = {
        "datasets": [[key for key in each["datasets"] if key != "train"] for each in (first, own)],
        "val.metrics": [list(each["val"]["metrics"]) for each in (first, own)],
    }
    for key, (before, now) in sections.items():
        if before != now:
            yield f"{key} has the order {', '.join(now)}, but {', '.join(before)} on rank 0"


def _matches(key: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(key, pattern) for pattern in patterns)


def _strings(value: Any) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, Mapping | list):
        for entry in value.values() if isinstance(value, Mapping) else value:
            yield from _strings(entry)


def _shown(value: Any) -> str:
    text = "not set" if value is None else listed(value) or "empty"
    return text if len(text) <= SHOWN else f"{text[:SHOWN]} ..."
