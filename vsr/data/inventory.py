"""Record the files of a run's data sets in its training states, so that a resumed run can report changes."""

import base64
import functools
import hashlib
import json
import os
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vsr.data.file_list import FileList, file_list, marks_of, named_files
from vsr.data.files.listing import facts_of, without_garbage_collection
from vsr.data.files.roots import holds_lmdb
from vsr.utils.files import format_of
from vsr.utils.frame_indices import spread
from vsr.utils.progress import Progress

FORMAT = 3
UNKNOWN = -1
SHOWN = 3  # the number of example names in a message
OPENED = 256  # the number of files per set whose content is partly hashed
MOST_CLIPS = 20_000  # a large set gets a checksum per clip only up to this many clips

Inventory = str  # a ``Content`` as compressed JSON in base64


@dataclass(frozen=True, kw_only=True)
class Content:
    """The decoded content of a data set's inventory.

    Args:
        count: The number of its files.
        names: The SHA-256 of all their names; see ``FileList.digest_of_names``.
        files: The size of each file by its name, or UNKNOWN. A large set records only a sample of its files.
        clips: A checksum of the frame names of each clip. Only large sets have these.
        marks: For a user's data set, a hash of each file that its arguments name, or of a sample of those files.
        named: The number of files that the arguments of a user's data set name.
        sampled: Partial content hashes of some ``files``. They detect arrays that were regenerated with the same size.
    """

    format: int = FORMAT
    samples: int
    count: int
    names: str
    files: Mapping[str, int]
    clips: Mapping[str, int] = field(default_factory=dict)
    marks: Mapping[str, str] = field(default_factory=dict)
    named: int = 0
    sampled: Mapping[str, str] = field(default_factory=dict)

    @property
    def is_complete(self) -> bool:
        return len(self.files) == self.count


def inventories(datasets: Mapping[str, Any]) -> dict[str, Inventory]:
    """Return the inventory of each data set by its key in ``datasets``."""
    return {key: inventory(dataset) for key, dataset in datasets.items()}


@without_garbage_collection()
def inventory(dataset: Any) -> Inventory:
    """Return the number of samples of a data set, and the names and sizes of its files; see ``Content``.

    Names are relative to the roots, so that a data set may be moved. For an LMDB, the inventory has the names of its
    images and their total size. For a video, it has the size of the video file.
    """
    files = file_list(dataset)
    paths = files.sample()
    sizes = dict(sorted(zip(paths, _sizes(paths.values(), len(paths)), strict=True)))
    databases = _databases(path for name, path in paths.items() if sizes[name] == UNKNOWN)
    held = {f"data.mdb of LMDB {number}": _held(database) for number, database in enumerate(databases, start=1)}
    count, names = files.digest_of_names(list(held))
    named = named_files(dataset)
    separate = [name for name, size in sizes.items() if size != UNKNOWN]
    content = Content(
        samples=len(dataset),
        count=count + len(held),
        names=names,
        files=sizes | held,
        clips=_checksums_of_clips(files),
        marks=marks_of(named.sample()),
        named=len(named),
        sampled=marks_of({name: paths[name] for name in spread(separate, OPENED)}),
    )
    return base64.b64encode(zlib.compress(json.dumps(vars(content)).encode())).decode()


def content_of(found: Inventory) -> Content:
    """Decode an inventory."""
    return Content(**_upgraded(json.loads(zlib.decompress(base64.b64decode(found)))))


def _upgraded(stored: dict[str, Any]) -> dict[str, Any]:
    """Convert a stored inventory to the current format. Format 1 lists the name of every file."""
    if format_of(stored, FORMAT, "the record of the run's data") > 1:
        return stored
    names = hashlib.sha256(json.dumps(list(stored["files"])).encode()).hexdigest()
    return {"format": 1, "count": len(stored["files"]), "names": names, **stored}


def compare_inventories(before: Inventory, now: Inventory) -> str:
    """Describe how two inventories differ, with examples; '' if they are equal."""
    if before == now:
        return ""
    old, new = content_of(before), content_of(now)
    sizes = {name: size for name, size in new.files.items() if size != UNKNOWN}
    resized = [name for name, size in old.files.items() if size != UNKNOWN and sizes.get(name, size) != size]
    parts = [f"{new.samples} samples now, {old.samples} before"] if old.samples != new.samples else []
    remade = [name for name, mark in old.sampled.items() if new.sampled.get(name, mark) != mark and name not in resized]
    parts += _other_names(old, new)
    parts += _described("file", {"of another size": resized, "of other content": remade})
    parts += _other_marks(old, new)
    return "; ".join(parts)


def _other_names(old: Content, new: Content) -> list[str]:
    if old.names == new.names:
        return []
    if old.is_complete and new.is_complete:
        return _described("file", _gone_and_new(old.files, new.files))
    if old.clips and new.clips:
        changed = [name for name, checksum in old.clips.items() if new.clips.get(name, checksum) != checksum]
        if parts := _described("clip", {**_gone_and_new(old.clips, new.clips), "made of other frames": changed}):
            return parts
    return ["the files have other names" if old.count == new.count else f"{new.count} files now, {old.count} before"]


def _other_marks(old: Content, new: Content) -> list[str]:
    if not old.named or not new.named:  # 0: no files are recorded
        return []
    parts = []
    if (old.named, new.named) == (len(old.marks), len(new.marks)):
        parts = _described("file", _gone_and_new(old.marks, new.marks))
    elif old.marks.keys() != new.marks.keys() or old.named != new.named:
        parts = [f"its folders have other files ({new.named} now, {old.named} before)"]
    changed = [name for name, mark in old.marks.items() if new.marks.get(name, mark) != mark]
    return parts + _described("file", {"changed": changed})


def _gone_and_new(old: Mapping[str, object], new: Mapping[str, object]) -> dict[str, list[str]]:
    return {"gone": [name for name in old if name not in new], "new": [name for name in new if name not in old]}


def _described(noun: str, found: Mapping[str, list[str]]) -> list[str]:
    """Return '2 files are gone (a, b)' for each kind of change that has names."""
    parts = []
    for what, names in found.items():
        if names:
            subject = f"{noun}s are" if len(names) > 1 else f"{noun} is"
            more = " ..." if len(names) > SHOWN else ""
            parts.append(f"{len(names)} {subject} {what} ({', '.join(names[:SHOWN])}{more})")
    return parts


def _checksums_of_clips(files: FileList) -> dict[str, int]:
    if files.is_small or len(files.groups) > MOST_CLIPS:
        return {}
    checksum = functools.cache(lambda names: zlib.crc32(json.dumps(names).encode()))
    return {group.prefix[:-1]: checksum(group.names) for group in files.groups if group.folder is not None}


def _sizes(paths: Iterable[str], count: int) -> Iterator[int]:
    """Yield the size of each file in bytes; UNKNOWN if it is not a separate file."""
    progress = Progress("reading the sizes of files", count, unit="files")
    for path in paths:
        progress.step()
        facts = facts_of(path)
        yield UNKNOWN if facts is None else facts.size


def _held(database: Path) -> int:
    """Return the total size of an LMDB's values without reading them. The file itself only grows in large steps."""
    from vsr.data.files.lmdb_reader import open_database  # the package lmdb is optional

    opened = open_database(database)
    return sum(len(opened.get(key) or b"") for key in opened.keys())  # noqa: SIM118 (it is not a dict)


def _databases(paths: Iterable[str]) -> list[Path]:
    """Return the LMDBs that contain some of the paths, in order."""
    found: dict[Path, None] = {}
    is_lmdb = functools.cache(holds_lmdb)
    for path in filter(None, paths):
        if not any(path.startswith(f"{root}{os.sep}") for root in found):
            found |= dict.fromkeys([above for above in Path(path).parents if is_lmdb(above)][:1])
    return list(found)
