"""Record names and sizes of a run's data files in its states, so that a resumed run can report changes."""

import base64
import json
import os
import time
import zlib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from vsr.data.files.clips import ClipSet
from vsr.data.files.extras import Extras
from vsr.data.files.roots import Clip, holds_lmdb
from vsr.data.known_files import known_files, parts_of

SECONDS = 3.0  # time limit for reading the sizes of a set; sizes that are unknown by then are not compared
UNKNOWN = -1
SHOWN = 3  # names in a message

Inventory = str  # {"samples": number, "files": {name: bytes}} as JSON, compressed, in base64


class Change(NamedTuple):
    """Difference between two states of a data set: a description, and whether the number of samples has changed."""

    text: str
    resized: bool


def inventories(datasets: Mapping[str, Any]) -> dict[str, Inventory]:
    """Return the inventory of each data set by its key in ``datasets``."""
    return {key: inventory(dataset) for key, dataset in datasets.items()}


def inventory(dataset: Any) -> Inventory:
    """Return the number of samples of a data set, and the names and sizes of its files, without opening them.

    Names are relative to the roots, so that a data set may be moved. For an LMDB it is the names of its images and
    their total size, for a video its own size. If a data set does not list its files, only the samples are counted.
    """
    files = dict(files_of(dataset))
    names = sorted(files)
    sizes = dict(zip(names, sizes_of(files[name] for name in names), strict=True))
    for number, database in enumerate(_databases(path for name, path in files.items() if sizes[name] == UNKNOWN)):
        sizes[f"data.mdb of LMDB {number + 1}"] = _held(database)
    text = json.dumps({"samples": len(dataset), "files": sizes})
    return base64.b64encode(zlib.compress(text.encode())).decode()


def compare_inventories(before: Inventory, now: Inventory) -> Change | None:
    """Describe how two inventories differ, with examples; None if they are equal."""
    if before == now:
        return None
    (old_count, old), (new_count, new) = unpacked(before), unpacked(now)
    resized = [name for name, size in old.items() if UNKNOWN != size != new.get(name, UNKNOWN) != UNKNOWN]
    found = {
        "gone": [name for name in old if name not in new],
        "new": [name for name in new if name not in old],
        "of another size": resized,
    }
    parts = [f"{len(names)} {_noun(len(names))} {what} ({_some(names)})" for what, names in found.items() if names]
    if old_count != new_count:
        parts.insert(0, f"{new_count} samples now, {old_count} before")
    return Change("; ".join(parts), old_count != new_count) if parts else None


def _noun(count: int) -> str:
    return "files are" if count > 1 else "file is"


def _some(names: list[str]) -> str:
    return ", ".join(names[:SHOWN]) + (" ..." if len(names) > SHOWN else "")


def unpacked(found: Inventory) -> tuple[int, dict[str, int]]:
    """Return the number of samples, and the size of each file by its name."""
    content = json.loads(zlib.decompress(base64.b64decode(found)))
    return content["samples"], content["files"]


def files_of(dataset: Any) -> Iterator[tuple[str, str]]:
    """Yield (name, path) of the files of a data set, with the path used by its storage."""
    for part_name, part in parts_of(dataset).items():
        prefix = f"{part_name}/" if part_name else ""
        files = known_files(part)
        if isinstance(files.extras, Extras):
            yield from ((prefix + name, path) for name, path in files.extras.stored_files().items())
        clips = files.clips
        if isinstance(clips, ClipSet):
            for pair in clips.clips:
                for kind, clip in (("gt", pair.gt), ("lq", pair.lq)):
                    if clip is not None:
                        yield from _of_clip(f"{prefix}{kind}/{pair.name}", clip, clips.videos)
        elif clips and all(isinstance(clip, Clip) for clip in clips):
            for clip in clips:
                yield from _of_clip(f"{prefix}gt/{clip.name}", clip, {})
        elif files.stored_files:
            yield from ((prefix + name, path) for name, path in files.stored_files().items())
        else:
            for key, path in zip(files.keys, files.gt_files, strict=False):
                yield f"{prefix}{key}{os.path.splitext(path)[1]}", path


def _of_clip(name: str, clip: Clip, videos: Mapping[Path, Path]) -> Iterator[tuple[str, str]]:
    if clip.numbered:  # cached frames, which other versions may write in other sizes
        is_array = clip.folder.is_file()
        yield name, str(clip.folder if is_array else videos.get(clip.folder, ""))
        return
    folder = str(clip.folder)
    yield from ((f"{name}/{file}", os.path.join(folder, file)) for file in clip.files)


def sizes_of(paths: Iterable[str]) -> Iterator[int]:
    """Yield the size of each file in bytes; UNKNOWN if it is not a separate file, or the time limit is exceeded."""
    end, missing = time.monotonic() + SECONDS, ""
    for path in paths:
        folder = os.path.dirname(path)
        if not path or folder == missing or time.monotonic() > end:
            yield UNKNOWN
            continue
        try:
            yield os.stat(path).st_size
        except OSError:
            if not os.path.isdir(folder) or holds_lmdb(folder):
                missing = folder  # it is in an LMDB
            yield UNKNOWN


def _held(database: Path) -> int:
    """Return the total size of all values in an LMDB. None is read; the file's own size only grows in large steps."""
    from vsr.data.files.lmdb_reader import open_database  # the package lmdb is optional

    opened = open_database(database)
    return sum(len(opened.get(key) or b"") for key in opened.keys())  # noqa: SIM118 (it is not a dict)


def _databases(paths: Iterable[str]) -> list[Path]:
    """Return the LMDBs that contain some of the paths, in order."""
    found: dict[Path, None] = {}
    known: dict[str, None] = {}
    for path in paths:
        folder = os.path.dirname(path)
        if not path or folder in known or any(path.startswith(f"{root}{os.sep}") for root in found):
            continue
        known[folder] = None
        above = next((above for above in Path(path).parents if holds_lmdb(above)), None)
        if above is not None:
            found[above] = None
    return list(found)
