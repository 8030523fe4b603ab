"""Detect truncated video files by the sizes in their headers, and files that are not videos."""

import functools
import os
import struct
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, NamedTuple

from vsr.media.zeros import SLACK, Part, asf_object, box, chunk, element, lacks_part, written_bytes
from vsr.utils.files import file_version

_FIRST_BOXES = (b"ftyp", b"moov", b"mdat", b"wide", b"free", b"skip", b"pnot", b"styp")
_EBML, _SEGMENT = b"\x1a\x45\xdf\xa3", b"\x18\x53\x80\x67"
_ASF = bytes.fromhex("3026b2758e66cf11a6d900aa0062ce6c")
_ASF_FILE = bytes.fromhex("a1dcab8c47a9cf118ee400c00c205365")  # the object with the file's properties
_OTHER_FILES = {  # by their first bytes
    (b"PK\3\4", b"Rar!", b"7z\xbc\xaf", b"\x1f\x8b"): "an archive. Unpack it, and name the video in it",
    (b"version https://git-lfs",): "a Git LFS pointer. Fetch the video with: git lfs pull",
    (b"<!doctype", b"<html"): "a web page. Download the video itself",
    (b"dvdvideo-",): "the index of a DVD. Join the title's VOB files, in their order, and name the result",
    (b"#extm3u", b"mpls0"): "a playlist. Name the video itself",
    (b"%pdf",): "a PDF document. Name a video",
}


def other_kind(path: Path) -> str | None:
    """Return what a file is, and what to do, if it is plainly not a video."""
    if path.is_dir():
        return "a folder. Name a video in it"
    if not path.is_file():
        return None
    with path.open("rb") as file:
        head = file.read(0x8006)
    if not head:
        return "an empty file. It was truncated; copy it again"
    if head[0x8001:] in (b"CD001", b"BEA01"):
        return "a disc image. Mount it, and name a video in it"
    start = head.lstrip().lower()
    return next(
        (kind for marks, kind in _OTHER_FILES.items() if start.startswith(tuple(map(bytes.lower, marks)))), None
    )


def lacks_index(path: Path) -> bool:
    """Return whether a file is an MP4 or MOV with frames but without their index, which a camera writes last."""
    with path.open("rb") as file:
        names = _box_names(file, path.stat().st_size)
    return b"mdat" in names and b"moov" not in names


def unread_files(path: Path) -> int:
    """Return how many appended files ffmpeg ignores: it reads one MP4, or two Matroska files."""
    with path.open("rb") as file:
        if file.read(4) != _EBML:
            return max(0, _box_names(file, path.stat().st_size).count(b"moov") - 1)
        return max(0, len(list(_matroska(file, path.stat().st_size))) - 2)


def _box_names(file: IO[bytes], total: int) -> list[bytes]:
    names = []
    for start in (0, *_boxes(file, total)):
        file.seek(start + 4)
        names.append(file.read(4))
    return names


class Extent(NamedTuple):
    """The sizes of a file, in bytes.

    Args:
        total: Its size.
        written: Its size without the zeros at its end.
        stated: The least size that its headers state; 0: none, as in a recording, which may end anywhere.
        hollow: Whether parts that the headers announce are zeros, or missing.
    """

    total: int
    written: int
    stated: int = 0
    hollow: bool = False

    @property
    def missing(self) -> int:
        """The least number of bytes that are missing at the end."""
        return self.stated - self.total if self.stated - self.total > SLACK else 0

    @property
    def has_zeros(self) -> bool:
        """Whether the content ends in zeros; padding after the stated size does not count."""
        return (self.stated or self.total) - self.written > SLACK


def extent(path: Path) -> Extent:
    """Return the sizes of a file. They are kept until it changes, because gigabytes may be zeros."""
    return _extent(path, file_version(path))


@functools.lru_cache(1 << 12)
def _extent(path: Path, version: tuple[int, ...]) -> Extent:
    with path.open("rb") as file:
        return _extent_of(file)


def _extent_of(file: IO[bytes]) -> Extent:
    """Return the sizes of an open file. MP4, MOV, AVI, Matroska, WebM and WMV state theirs."""
    head = file.read(12)
    size = Extent(file.seek(0, os.SEEK_END), written_bytes(file))
    part_of: Callable[[bytes], Part | None]
    if head[:4] == b"RIFF":
        stated, part_of = max(_riff(file, size.total), default=0), chunk
    elif head[:4] == _EBML:
        stated, part_of = next(_matroska(file, size.total), 0), element
    elif head[4:8] in _FIRST_BOXES and not _is_fragmented(file, size.total):
        stated, part_of = max(_boxes(file, size.total), default=0), box
    elif head == _ASF[:12]:
        stated, packet = _asf(file)
        lacks_packet = stated - size.written > packet  # zeros may fill the rest of the last one
        hollow = lacks_packet or lacks_part(file, asf_object, 0, stated, size.written)
        return size._replace(stated=stated, hollow=hollow)
    else:
        return size
    return size._replace(stated=stated, hollow=lacks_part(file, part_of, 0, stated, size.written))


def _is_fragmented(file: IO[bytes], total: int) -> bool:
    """Return whether an MP4 is written in fragments, as by a recorder; a download has one index of all of them."""
    names = _box_names(file, total)
    return b"moof" in names and names.count(b"sidx") != 1


def _boxes(file: IO[bytes], total: int) -> Iterator[int]:
    """Yield the end of each top-level box of an MP4."""
    start = 0
    while start + 8 <= total:
        file.seek(start)
        head = file.read(16)
        part = box(head)
        if part is None or not all(32 <= byte < 127 or byte == 0xA9 for byte in head[4:8]):  # to the end, or no box
            return
        start += part.header + part.content
        yield start


def _riff(file: IO[bytes], total: int) -> Iterator[int]:
    """Yield the end of each RIFF list of an AVI, which has several above 1 GB."""
    start = 0
    while start + 12 <= total:
        file.seek(start)
        head = file.read(12)
        size = int.from_bytes(head[4:8], "little")
        if head[:4] != b"RIFF" or size in (0, 0xFFFFFFFF):  # the writer was killed, or could not seek
            return
        start += 8 + size + size % 2
        yield start


def _matroska(file: IO[bytes], total: int) -> Iterator[int]:
    """Yield the end of each segment of a Matroska file."""
    start = 0
    while start + 12 <= total:
        file.seek(start)
        head = file.read(16)
        part = element(head)
        if part is None:
            return
        start += part.header + part.content
        if head.startswith(_SEGMENT):
            yield start


def _asf(file: IO[bytes]) -> tuple[int, int]:
    """Return the size of a WMV file, and of its packets; 0: unknown."""
    file.seek(0)
    header = file.read(1 << 16)
    start = header.find(_ASF_FILE)
    if not 0 <= start <= len(header) - 100 or header[start + 88] & 1:  # the bit marks a live recording
        return 0, 0
    size, packet = struct.unpack_from("<Q48xI", header, start + 40)
    return size, packet
