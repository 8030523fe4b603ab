"""Read a clip from numbered pictures in a folder, and write a restored one."""

import copy
import logging
import os
from collections import Counter
from collections.abc import Generator, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path

import numpy as np

from vsr.jobs.forecast import Space
from vsr.jobs.names import folded, frame_names, is_pattern, numbered
from vsr.jobs.origins import clip_identity, file_id, short_hash
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.work_folder import WorkFolder
from vsr.media.photo_files import (
    FORMATS,
    QUALITY,
    Photo,
    Pixels,
    check_quality,
    encode_photo,
    format_of,
    photo_header,
    read_photo,
)
from vsr.media.source import VideoSource
from vsr.processes.work_queue import claim_segments
from vsr.utils.files import temporary_beside
from vsr.utils.parallel_map import map_ahead

log = logging.getLogger(__name__)

THREADS = min(4, os.cpu_count() or 1)  # for decoding and encoding frames


class FrameFolder:
    """A folder whose pictures are the frames of a clip, in natural order of their names.

    Args:
        path: The folder; subfolders are ignored.
        names: Of the frames; None: all pictures in the folder.
        limit: See ``read_photo``.

    Attributes:
        frames: Number of frames.
        width, height: Of every frame.
        bits: Per channel, 8 or 16; if frames differ, all are read with 16.
        names: Of the files.
        icc_profile: Of the first frame.

    Raises:
        ValueError: The folder has no pictures, or they differ in size.
    """

    def __init__(self, path: str | Path, names: Sequence[str] | None = None, *, limit: bool = True) -> None:
        self.path, self._limit = Path(path), limit
        self.names = list(names or frame_names(self.path))
        files = [self.path / name for name in self.names]
        headers = list(map_ahead(partial(photo_header, limit=limit), files, threads=THREADS))
        self.frames, (self.height, self.width) = len(files), headers[0].size
        for name, header in zip(self.names, headers, strict=True):
            if header.size != headers[0].size:
                height, width = header.size
                raise ValueError(
                    f"{self.path / name}: expected {self.width}x{self.height} like {self.names[0]}, got "
                    f"{width}x{height}. The frames of a clip must have one size: move others away, or restore pictures "
                    "one by one with an image network."
                )
        self.bits = 16 if any(header.bits > 8 for header in headers) else 8
        if transparent := sum(header.alpha for header in headers):
            log.warning("%s: the alpha channel of %d frames is ignored", self.path, transparent)
        self.icc_profile = read_photo(files[0], limit=limit).icc_profile

    def __len__(self) -> int:
        return self.frames

    @property
    def identity(self) -> str:
        """A hash that changes when the frames change."""
        return clip_identity(self.path)

    def cut(self, first: int, stop: int) -> "FrameFolder":
        """Return the frames from number ``first`` up to ``stop`` as a clip."""
        clip = copy.copy(self)
        clip.names, clip.frames = self.names[first:stop], stop - first
        return clip

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Pixels]:
        """Yield the frames from number ``first`` up to ``stop``, arrays (h, w, 3) in RGB, uint8 or uint16.

        Raises:
            ValueError: A file is damaged.
        """
        yield from map_ahead(self._frame, self.names[first:stop], threads=THREADS)

    def _frame(self, name: str) -> Pixels:
        pixels = read_photo(self.path / name, limit=self._limit).pixels
        pixels = pixels[..., :3] if pixels.shape[2] > 2 else pixels[..., [0, 0, 0]]
        return pixels.astype(np.uint16) * 257 if 8 * pixels.itemsize < self.bits else pixels


class FrameSequence:
    """Writes a restored clip as pictures, each atomically; segments that already exist can be skipped.

    Args:
        target: A folder, or a pattern such as ``out/frame_%06d.png``, with numbers from 1.
        source: The clip, or the number of its frames. In a folder the results get the names of the source's files,
            or frame_000001.png and so on if there are none.
        made_by: Identifies the weights and options.
        quality: JPEG and WebP quality, 1 to 100.
        overwrite: See ``ResultFolder``.
        wait: See ``claim_segments``: several processes may share the clip.

    Attributes:
        bits: Useful number of bits per channel: that of a source folder, as far as the format supports it.
        work: For locks and features; removed when all frames are there.

    Raises:
        ValueError: A file of the user would be replaced, or the format is unknown.
    """

    def __init__(
        self,
        target: str | Path,
        source: FrameFolder | VideoSource | int,
        made_by: str,
        *,
        quality: int = QUALITY,
        overwrite: bool = False,
        wait: bool = True,
    ) -> None:
        check_quality(quality)
        files = source if isinstance(source, FrameFolder) else None
        count = source if isinstance(source, int) else source.frames
        self._sources = [] if isinstance(source, int) else [source.path]
        self._target = Path(target)
        folder, self.names = sequence_names(self._target, files.names if files else None, count)
        self.bits = min(files.bits if files else 16, *(format_of(name).bits for name in self.names))
        self._profile, self._quality, self._wait = files.icc_profile if files else None, quality, wait
        self._results = results = ResultFolder(folder, f"{made_by} {quality}", overwrite=overwrite)
        missing = [name for name in self.names if not results.has(name, self._sources)]
        results.check(missing, self._sources)
        if files and file_id(folder) == file_id(files.path) and self.names != files.names:
            raise ValueError(f"{target}: expected another folder than that of the frames. Choose another output.")
        if missing and results.is_outdated(missing[0], self._sources):
            log.warning("%s: replacing the frames of an earlier content of %s", target, self._sources[0])
        results.create()
        origin = results.origin(self._sources[0]) if self._sources and missing else None
        identity = short_hash((results.made_by, origin and origin.stored()["sha256"]))
        self.work = WorkFolder(temporary_beside(folder / f"{self.names[0]}.locks"), identity, None)
        self._complete: set[range] = set()

    def has(self, segment: range) -> bool:
        """Return whether all frames of a segment exist, written by any process with the same options."""
        if segment not in self._complete and self.exists(segment):
            self._complete.add(segment)
        return segment in self._complete

    def exists(self, frames: range) -> bool:
        """Return whether frames are there now, even if they were seen before."""
        return all(self._results.has(self.names[number], self._sources) for number in frames)

    def free(self, segments: Sequence[range]) -> Iterator[range]:
        """Yield the segments that this process has to write, each locked for it."""
        if not all(map(self.has, segments)):
            with self.work.running(self._target):
                yield from claim_segments(segments, self.has, self.work.path, wait=self._wait)
        if all(map(self.has, segments)):
            self.work.remove()

    def space(self, sample: Sequence[Pixels], left: int) -> Space:
        """Return the disk space of all frames, by encoding one."""
        size = len(_encode((self.names[0], sample[-1]), self._profile, self._quality)[1])
        return Space(self._results.folder, size * len(self.names), size * left)

    def write(self, segment: range, frames: Iterable[Pixels]) -> None:
        """Write the frames of a segment, arrays (h, w, 3) in RGB, uint8 or uint16."""
        encode = partial(_encode, profile=self._profile, quality=self._quality)
        named = ((self.names[number], frame) for number, frame in zip(segment, frames, strict=True))
        for name, data in map_ahead(encode, named, threads=THREADS):
            self._results.write(name, data, self._sources)


def sequence_names(target: Path, known: Sequence[str] | None, count: int) -> tuple[Path, list[str]]:
    """Return the folder of a sequence and the names of its files; see ``FrameSequence``."""
    if is_pattern(target):
        format_of(target.name)
        return target.parent, numbered(target, count)
    if known is None:
        return target, [f"frame_{number:06d}.png" for number in range(1, count + 1)]
    names = [name if Path(name).suffix.lower() in FORMATS else f"{Path(name).stem}.png" for name in known]
    if twice := [name for name, times in Counter(map(folded, names)).items() if times > 1]:
        raise ValueError(f"{target}: expected one result for each frame, got {twice[0]} twice. Name a pattern.")
    return target, names


def _encode(named: tuple[str, Pixels], profile: bytes | None, quality: int) -> tuple[str, bytes]:
    name, frame = named
    return name, encode_photo(name, Photo(frame, profile), quality=quality)
