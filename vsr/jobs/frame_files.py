"""Read a clip from numbered pictures in a folder, and write a restored one."""

import hashlib
import logging
import os
import re
import shutil
from collections import Counter
from collections.abc import Generator, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path

import numpy as np

from vsr.jobs.output_folder import ResultFolder
from vsr.media.images import IMAGE_SUFFIXES, MORE_IMAGE_SUFFIXES, UNREAD_IMAGE_SUFFIXES, natural_key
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
from vsr.processes.work_queue import claim_parts
from vsr.utils.files import temporary_beside
from vsr.utils.parallel_map import map_ahead

log = logging.getLogger(__name__)

THREADS = min(4, os.cpu_count() or 1)  # for decoding and encoding frames
_NUMBER = re.compile(r"%(0\d+)?d")


class FrameFolder:
    """A folder whose pictures are the frames of a clip, in natural order of their names.

    Args:
        path: The folder; subfolders are ignored.

    Attributes:
        frames: Number of frames.
        width, height: Of every frame.
        bits: Per channel, 8 or 16; if frames differ, all are read with 16.
        names: Of the files.
        icc_profile: Of the first frame.

    Raises:
        ValueError: The folder has no pictures, or they differ in size.
    """

    def __init__(self, path: str | Path) -> None:
        self.path = Path(path)
        self.names = _picture_names(self.path)
        files = [self.path / name for name in self.names]
        headers = list(map_ahead(photo_header, files, threads=THREADS))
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
        self.icc_profile = read_photo(files[0]).icc_profile

    def __len__(self) -> int:
        return self.frames

    @property
    def identity(self) -> str:
        """A hash that changes when the frames change."""
        return clip_identity(self.path)

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Pixels]:
        """Yield the frames from number ``first`` up to ``stop``, arrays (h, w, 3) in RGB, uint8 or uint16.

        Raises:
            ValueError: A file is damaged.
        """
        yield from map_ahead(self._frame, self.names[first:stop], threads=THREADS)

    def _frame(self, name: str) -> Pixels:
        pixels = read_photo(self.path / name).pixels
        pixels = pixels[..., :3] if pixels.shape[2] > 2 else pixels[..., [0, 0, 0]]
        return pixels.astype(np.uint16) * 257 if 8 * pixels.itemsize < self.bits else pixels


class FrameSequence:
    """Writes a restored clip as pictures, each atomically; parts that already exist can be skipped.

    Args:
        target: A folder, or a pattern such as ``out/frame_%06d.png``, with numbers from 1.
        source: The clip's frames, or their number: in a folder the results get the names of the source's files, or
            frame_000001.png and so on if there are none.
        made_by: Identifies the weights and options.
        quality: JPEG and WebP quality, 1 to 100.
        overwrite: Replace files that vsr did not write, including the source.
        wait: See ``claim_parts``: several processes may share the clip.

    Attributes:
        bits: Useful number of bits per channel: that of a source folder, as far as the format supports it.

    Raises:
        ValueError: A file of the user would be replaced, or the format is unknown.
    """

    def __init__(
        self,
        target: str | Path,
        source: FrameFolder | int,
        made_by: str,
        *,
        quality: int = QUALITY,
        overwrite: bool = False,
        wait: bool = True,
    ) -> None:
        check_quality(quality)
        files = source if isinstance(source, FrameFolder) else None
        count = source if isinstance(source, int) else source.frames
        folder, self.names = sequence_names(Path(target), files.names if files else None, count)
        self.bits = min(files.bits if files else 16, *(format_of(name).bits for name in self.names))
        self._profile, self._quality = files.icc_profile if files else None, quality
        made_by = f"{made_by} {files.identity} {quality}" if files else f"{made_by} {quality}"
        self._results = ResultFolder(folder, made_by, overwrite=overwrite)
        self._results.check(self.names, [files.path / name for name in files.names] if files else [])
        self._results.create()
        self._locks, self._wait = temporary_beside(folder / f"{self.names[0]}.locks"), wait
        self._complete: set[range] = set()

    def has(self, part: range) -> bool:
        """Return whether all frames of a part exist, written by any process with the same options."""
        if part not in self._complete and all(self._results.has(self.names[number], ()) for number in part):
            self._complete.add(part)
        return part in self._complete

    def free(self, parts: Sequence[range]) -> Iterator[range]:
        """Yield the parts that this process has to write, each locked for it."""
        yield from claim_parts(parts, self.has, self._locks, wait=self._wait)
        if all(map(self.has, parts)):
            shutil.rmtree(self._locks, ignore_errors=True)

    def write(self, part: range, frames: Iterable[Pixels]) -> None:
        """Write the frames of a part, arrays (h, w, 3) in RGB, uint8 or uint16."""
        encode = partial(_encode, profile=self._profile, quality=self._quality)
        named = ((self.names[number], frame) for number, frame in zip(part, frames, strict=True))
        for name, data in map_ahead(encode, named, threads=THREADS):
            self._results.write(name, data)


def clip_identity(path: Path) -> str:
    """Return a hash that changes when a video, or a frame in a folder, changes."""
    files = [path / name for name in _picture_names(path)] if path.is_dir() else [path]
    facts = [(file.name, (status := file.stat()).st_size, status.st_mtime_ns) for file in files]
    return hashlib.sha256(repr(facts).encode()).hexdigest()[:16]


def sequence_names(target: Path, known: Sequence[str] | None, count: int) -> tuple[Path, list[str]]:
    """Return the folder of a sequence and the names of its files; see ``FrameSequence``."""
    if "%" in target.name:
        if len(_NUMBER.findall(target.name)) != 1 or target.name.count("%") != 1:
            raise ValueError(f"{target}: expected one number in the pattern, such as frame_%06d.png.")
        format_of(target.name)
        return target.parent, [target.name % number for number in range(1, count + 1)]
    if known is None:
        return target, [f"frame_{number:06d}.png" for number in range(1, count + 1)]
    names = [name if _suffix(name) in FORMATS else f"{Path(name).stem}.png" for name in known]
    if twice := [name for name, times in Counter(names).items() if times > 1]:
        raise ValueError(f"{target}: expected one result for each frame, got {twice[0]} twice. Name a pattern.")
    return target, names


def _encode(named: tuple[str, Pixels], profile: bytes | None, quality: int) -> tuple[str, bytes]:
    name, frame = named
    return name, encode_photo(name, Photo(frame, profile), quality=quality)


def _picture_names(folder: Path) -> list[str]:
    if not folder.is_dir():
        raise ValueError(f"{folder}: expected a folder of frames, got {'a file' if folder.exists() else 'nothing'}.")
    names = [name for name in os.listdir(folder) if not name.startswith(".")]
    found = [name for name in names if _suffix(name) in (*IMAGE_SUFFIXES, *MORE_IMAGE_SUFFIXES)]
    if not found:
        other = next((name for name in names if _suffix(name) in UNREAD_IMAGE_SUFFIXES), None)
        way_out = f" It has {other}. {UNREAD_IMAGE_SUFFIXES[_suffix(other)]}" if other else ""
        raise ValueError(f"{folder}: expected pictures ({' '.join(IMAGE_SUFFIXES)}), got none.{way_out}")
    return sorted(found, key=natural_key)


def _suffix(name: str) -> str:
    return os.path.splitext(name)[1].lower()
