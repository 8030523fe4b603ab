"""Detect truncated video files by the sizes in their headers, and files that are not videos."""

import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import IO

_SLACK = 16  # bytes by which writers may be off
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
    names = _box_names(path)
    return b"mdat" in names and b"moov" not in names


def unread_files(path: Path) -> int:
    """Return how many appended files ffmpeg ignores: it reads one MP4, or two Matroska files."""
    with path.open("rb") as file:
        if file.read(4) != _EBML:
            return max(0, _box_names(path).count(b"moov") - 1)
        return max(0, len(list(_matroska(file, path.stat().st_size))) - 2)


def _box_names(path: Path) -> list[bytes]:
    with path.open("rb") as file:
        names = []
        for start in (0, *_boxes(file, path.stat().st_size)):
            file.seek(start + 4)
            names.append(file.read(4))
    return names


def missing_bytes(path: Path) -> int:
    """Return the minimum number of bytes missing at the end of a file; 0: none, or the container has no size.

    MP4, MOV, AVI, Matroska, WebM and WMV store sizes in their headers; an interrupted live recording has none.
    """
    total = path.stat().st_size
    with path.open("rb") as file:
        head = file.read(12)
        if head[:4] == b"RIFF":
            ends = _riff(file, total)
        elif head[:4] == _EBML:
            ends = itertools.islice(_matroska(file, total), 1)
        elif head == _ASF[:12]:
            ends = _asf(file)
        elif head[4:8] in (b"ftyp", b"moov", b"mdat", b"wide", b"free", b"skip", b"pnot", b"styp"):
            ends = _boxes(file, total)
        else:
            return 0
        missing = max(ends, default=total) - total
    return missing if missing > _SLACK else 0


def _boxes(file: IO[bytes], total: int) -> Iterator[int]:
    """Yield the end of each top-level box of an MP4."""
    start = 0
    while start + 8 <= total:
        file.seek(start)
        head = file.read(16)
        size = int.from_bytes(head[:4], "big")
        if size == 1:  # a 64-bit size follows the name
            size = int.from_bytes(head[8:16], "big")
        if size < 8 or not all(32 <= byte < 127 or byte == 0xA9 for byte in head[4:8]):  # until the end, or not a box
            return
        start += size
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
        name, head = file.read(4), file.read(8)
        length = 9 - head[0].bit_length()  # of the size field: given by the leading zeros of its first byte
        if length > 8:
            return
        size = int.from_bytes(head[:length], "big") & ((1 << 7 * length) - 1)
        if size == (1 << 7 * length) - 1:  # unknown: a live recording
            return
        start += 4 + length + size
        if name == _SEGMENT:
            yield start


def _asf(file: IO[bytes]) -> Iterator[int]:
    """Yield the end of a WMV file."""
    file.seek(0)
    header = file.read(1 << 16)
    start = header.find(_ASF_FILE)
    if 0 <= start <= len(header) - 92 and not header[start + 88] & 1:  # the bit marks a live recording
        yield int.from_bytes(header[start + 40 : start + 48], "little")
