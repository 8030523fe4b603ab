"""List the files of a data set. They are grouped by clip, because a loop over millions of frames would be slow."""

import bisect
import contextlib
import functools
import hashlib
import itertools
import json
import os
import re
import weakref
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from vsr.data.files.extra_entries import Extras
from vsr.data.files.folders import is_litter, kind_of
from vsr.data.files.index import Index, Side, index_of, parts_of
from vsr.data.files.listing import once
from vsr.data.files.picture_files import file_and_side
from vsr.data.files.roots import Clip
from vsr.interfaces import EvaluationSet, with_defaults
from vsr.registry import DATASETS
from vsr.utils.frame_indices import spread
from vsr.utils.own_files import OwnFiles
from vsr.utils.progress import Progress
from vsr.utils.provenance import content_mark

SMALL = 5000  # a run checks all files of a set with at most this many
SAMPLED_FILES = 1000  # the number of files that a run checks in a larger set

MOST_FOLDERS = 2000  # limit per argument, because an argument may name a whole drive
MOST_FILES = 200_000  # no further folder is listed after this many files

# Arguments, folders and files with these words in their names are outputs, not data. Text files are ignored, too.
_WRITTEN = re.compile(
    r"cache|(?<![a-z])(logs?|tmp|temp|debug|save|lock|experiments|results|tb_logger|wandb|venv)(?![a-z])", re.IGNORECASE
)
_TEXTS = (".txt", ".csv", ".json", ".jsonl", ".yml", ".yaml", ".md", ".out", ".py", ".pyc", ".ipynb", ".sh")

_places: dict[int, list[str]] = {}  # the key is id(dataset), so that vsr adds no attribute to a user's object


class Group(NamedTuple):
    """Files whose names in the set begin with ``prefix``, such as the frames of a clip.

    Args:
        folder: The folder that the paths are relative to. None: the paths are used as they are.
        paths: The path of each file. If this is empty, the names serve as paths.
    """

    prefix: str
    names: tuple[str, ...]
    folder: Path | None = None
    paths: Sequence[str] = ()

    def file(self, index: int) -> tuple[str, str]:
        """Return the name of a file in the set, and the path that its storage uses."""
        path = (self.paths or self.names)[index]
        return self.prefix + self.names[index], path if self.folder is None else os.path.join(self.folder, path)


class FileList:
    """The files of a data set in its own order, as (name, path). Names are relative, so that the set may be moved."""

    def __init__(self, groups: Iterable[Group]) -> None:
        self.groups = [group for group in groups if group.names]
        self._ends = list(itertools.accumulate(len(group.names) for group in self.groups))

    def __len__(self) -> int:
        return self._ends[-1] if self._ends else 0

    def __iter__(self) -> Iterator[tuple[str, str]]:
        return (group.file(index) for group in self.groups for index in range(len(group.names)))

    @property
    def is_small(self) -> bool:
        return len(self) <= SMALL

    def sample(self) -> dict[str, str]:
        """Return {name: path} of all files of a small set, or of a fixed, evenly spaced sample of a large set."""
        if self.is_small:
            return dict(self)
        found = {}
        for position in spread(range(len(self)), SAMPLED_FILES):
            number = bisect.bisect_right(self._ends, position)
            name, path = self.groups[number].file(position - self._ends[number])
            found[name] = path
        return found

    def digest_of_names(self, further: Sequence[str] = ()) -> tuple[int, str]:
        """Return the number of distinct names, and the SHA-256 of a JSON list of the sorted names and ``further``.

        Runs have stored this digest, so it must not change.
        """
        in_order = functools.cache(lambda names: sorted(set(names)))
        as_json = functools.cache(lambda names: json.dumps(in_order(names), separators=("\n", ":")))
        groups = sorted(self.groups, key=lambda group: group.prefix + in_order(group.names)[0])
        ends = [group.prefix + in_order(group.names)[at] for group in groups for at in (0, -1)]
        if any(last >= first for last, first in zip(ends[1::2], ends[2::2], strict=False)):  # their names interleave
            groups = [Group("", tuple(name for name, _ in self))]

        digest = hashlib.sha256(b"[")
        for number, group in enumerate(groups):
            opening = json.dumps(group.prefix)[:-1]
            text = opening + as_json(group.names)[2:-1].replace('\n"', f", {opening}")
            digest.update(f"{', ' if number else ''}{text}".encode())
        rest = "".join(f", {json.dumps(name)}" for name in further)
        digest.update(f"{rest}]".encode())
        return sum(len(in_order(group.names)) for group in groups), digest.hexdigest()


def file_list(dataset: Any) -> FileList:
    """Return the files of a data set without disk access. The list is empty if the set does not list its files."""
    parts = parts_of(dataset).items()
    return FileList(group for name, part in parts for group in _groups(f"{name}/" if name else "", part))


def group_of(paths: Mapping[str, str], prefix: str = "") -> Group:
    """Return a ``Group`` for a mapping from names to paths."""
    return Group(prefix, tuple(paths), paths=list(paths.values()))


def _groups(prefix: str, part: Any) -> Iterator[Group]:
    if isinstance(extras := getattr(part, "extras", None), Extras):
        yield group_of(extras.stored_files(), prefix)
    index = _rooted_index(part)
    if index is None:
        own = with_defaults(part, EvaluationSet, keys=())
        named = [(f"{key}{os.path.splitext(path)[1]}", path) for key, path in zip(own.keys, own.gt_files, strict=False)]
        yield group_of(dict(sorted(named)), prefix)  # a user's set may have another order in each process
        return
    for pair in index.clips:
        for kind, clip in (("gt", pair.gt), ("lq", pair.lq)):
            if clip is not None:
                yield _of_clip(f"{prefix}{kind}/{pair.name}", clip, index.reader.videos)
    files = dict(index.others)
    for group in index.pictures:
        sides = [_named(kind, group.label, side) for kind, side in (("gt", group.gt), ("lq", group.lq)) if side]
        # Keep this order, because it determines the sample of a large set that runs have stored.
        # GT and LQ files alternate, but a stereo set lists all GT files first.
        files.update(itertools.chain.from_iterable(zip(*sides, strict=True) if index.views == 1 else sides))
    yield group_of(files, prefix)


def _rooted_index(part: Any) -> Index | None:
    """Return the index of a data set if the index holds paths relative to the set's roots, else None."""
    index = index_of(part)
    if index is None or any(group.lq and not group.lq.folder for group in index.pictures):
        return None
    return index


def _named(kind: str, label: str, side: Side) -> Iterator[tuple[str, str]]:
    """Yield the name and the path of each file; a picture that holds both views counts as one."""
    start = f"{kind}/{label}/" if label else f"{kind}/"
    is_packed = bool(side.files) and file_and_side(side.files[0])[1] is not None
    files = [file_and_side(file)[0] for file in side.files] if is_packed else side.files
    return ((start + file, side.folder + file) for file in files)


def _of_clip(name: str, clip: Clip, videos: Mapping[Path, Path]) -> Group:
    if clip.numbered:  # cached frames; their file sizes may differ between versions
        is_array = clip.folder.is_file()
        return group_of({name: str(clip.folder if is_array else videos.get(clip.folder, ""))})
    return Group(f"{name}/", clip.files, clip.folder)


def marks_of(paths: Mapping[str, str]) -> dict[str, str]:
    """Return {name: ``content_mark``}. Skip unreadable files and paths that are not files, such as LMDB entries."""
    marks = {}
    progress = Progress("reading parts of files", len(paths), unit="files")
    for name, path in paths.items():
        progress.step()
        with contextlib.suppress(OSError):
            marks[name] = content_mark(Path(path))
    return marks


# --- a user's data set need not list its files, so search the folders that its arguments name ---------


def note_places(dataset: Any, option: Mapping[str, Any]) -> None:
    """Record the paths in a data set's arguments, if the set contains a user's class that does not list its files."""
    if all(_rooted_index(part) is not None for part in parts_of(dataset).values()):
        return
    if places := list(dict.fromkeys(_paths_in(option, is_own=False))):
        with contextlib.suppress(TypeError):  # its class has __slots__
            weakref.finalize(dataset, _places.pop, id(dataset), None)
            _places[id(dataset)] = places


def named_files(dataset: Any) -> FileList:
    """Return the files at the paths that ``note_places`` recorded. Later paths prefix their names: '2:', '3:' ..."""
    places = enumerate(_places.get(id(dataset), ()), start=1)
    return FileList(_files_at(place)._replace(prefix="" if number == 1 else f"{number}:") for number, place in places)


def _paths_in(value: Any, *, is_own: bool) -> Iterator[str]:
    """Yield the existing files and folders that the arguments of a user's classes name, at any depth."""
    if isinstance(value, Mapping):
        is_own = is_own or ("type" in value and value["type"] not in DATASETS.table)
        for key, entry in value.items():
            if key not in ("type", "name", "degradations") and not _WRITTEN.search(str(key)):
                yield from _paths_in(entry, is_own=is_own)
    elif isinstance(value, list | tuple):
        for entry in value:
            yield from _paths_in(entry, is_own=is_own)
    elif is_own and isinstance(value, str) and value.strip("/\\"):  # a slash alone is a separator
        path = os.path.expanduser(value)
        if os.path.isdir(path) or (os.path.isfile(path) and _is_data(os.path.basename(path))):
            yield os.path.abspath(path)


def _is_data(name: str) -> bool:
    return not (name[0] == "." or name.lower().endswith(_TEXTS) or is_litter(name) or _WRITTEN.search(name))


def _files_at(place: str) -> Group:
    if not os.path.isdir(place):
        return group_of({f"the file{os.path.splitext(place)[1]}": place})  # the user may rename the file
    return once(("named files", place), lambda: group_of(_files_below(place)))


def _files_below(root: str) -> dict[str, str]:
    """Return {relative name: path} of the files below a folder, breadth first. Skip the files that vsr wrote."""
    found: dict[str, str] = {}
    own = OwnFiles(root, kind_of)
    pending = deque([""])
    progress = Progress(f"listing {root}", None, unit="folders")
    for _ in range(MOST_FOLDERS):
        if not pending or len(found) > MOST_FILES:
            break
        below = pending.popleft()
        progress.step()
        folder = os.path.normpath(os.path.join(root, below))
        with contextlib.suppress(OSError), os.scandir(folder) as listing:  # the data set reports errors
            entries = {entry.name: entry for entry in listing}
            names = sorted(filter(_is_data, entries)) if own.enter(folder, entries) else []
            pending += [f"{below}{name}/" for name in names if entries[name].is_dir()]
            files = [name for name in names if entries[name].is_file()]
            made = own.made_here(folder, files)
            found |= {below + name: entries[name].path for name in files if name not in made}
    strays = {os.path.join(folder, name) for folder in own.imported for name in own.strays(folder)}
    return {name: path for name, path in found.items() if path not in strays}
