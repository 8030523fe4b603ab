"""List the files of a data set clip by clip, so that nothing has to be done for each of its millions of frames."""

import bisect
import contextlib
import functools
import hashlib
import itertools
import json
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from vsr.data.files.clips import ClipSet
from vsr.data.files.extras import Extras
from vsr.data.files.roots import Clip
from vsr.data.fingerprint import spread
from vsr.data.known_files import known_files, parts_of
from vsr.utils.progress import Progress
from vsr.utils.provenance import content_mark

SMALL = 5000  # files of a set of which the start of a run looks at all
SAMPLED_FILES = 1000  # of a larger set


class Group(NamedTuple):
    """Files whose names in the set begin with ``prefix``, such as the frames of a clip.

    Args:
        folder: The folder that the paths are relative to; None: they are complete.
        paths: The path of each file; empty: its name.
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
        """Return the paths by name of all files of a small set, or of a fixed sample from all over a large set."""
        if self.is_small:
            return dict(self)
        found = {}
        for position in spread(range(len(self)), SAMPLED_FILES):
            number = bisect.bisect_right(self._ends, position)
            name, path = self.groups[number].file(position - self._ends[number])
            found[name] = path
        return found

    def digest_of_names(self, further: Sequence[str] = ()) -> tuple[int, str]:
        """Return the number of different names, and the SHA-256 of their sorted list as JSON, followed by ``further``.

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
    """Return the files of a data set, without a call to the drive; none if it does not list them."""
    parts = parts_of(dataset).items()
    return FileList(group for name, part in parts for group in _groups(f"{name}/" if name else "", part))


def group_of(paths: Mapping[str, str], prefix: str = "") -> Group:
    """Return the group of files that are given by their names."""
    return Group(prefix, tuple(paths), paths=list(paths.values()))


def _groups(prefix: str, part: Any) -> Iterator[Group]:
    files = known_files(part)
    if isinstance(files.extras, Extras):
        yield group_of(files.extras.stored_files(), prefix)
    clips = files.clips
    if isinstance(clips, ClipSet):
        for pair in clips.clips:
            for kind, clip in (("gt", pair.gt), ("lq", pair.lq)):
                if clip is not None:
                    yield _of_clip(f"{prefix}{kind}/{pair.name}", clip, clips.videos)
    elif clips and all(isinstance(clip, Clip) for clip in clips):
        yield from (_of_clip(f"{prefix}gt/{clip.name}", clip, {}) for clip in clips)
    elif files.stored_files:
        yield group_of(files.stored_files(), prefix)
    else:
        pairs = zip(files.keys, files.gt_files, strict=False)
        named = [(f"{key}{os.path.splitext(path)[1]}", path) for key, path in pairs]
        yield group_of(dict(sorted(named)), prefix)  # a user's set may have another order in each process


def _of_clip(name: str, clip: Clip, videos: Mapping[Path, Path]) -> Group:
    if clip.numbered:  # cached frames, which other versions may write in other sizes
        is_array = clip.folder.is_file()
        return group_of({name: str(clip.folder if is_array else videos.get(clip.folder, ""))})
    return Group(f"{name}/", clip.files, clip.folder)


def marks_of(paths: Mapping[str, str]) -> dict[str, str]:
    """Return the ``content_mark`` of each file by its name, if it is a file of its own and can be read."""
    marks = {}
    progress = Progress("reading parts of files", len(paths), unit="files")
    for name, path in paths.items():
        progress.step()
        with contextlib.suppress(OSError):
            marks[name] = content_mark(Path(path))
    return marks
