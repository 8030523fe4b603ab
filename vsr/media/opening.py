"""Open video files with PyAV 18 or 19, and convert what the two versions return differently."""

import os
from collections.abc import Mapping
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
from av.codec.hwaccel import HWAccel
from av.container import InputContainer, OutputContainer

PYAV_18 = av.__version__.startswith("18.")
# PyAV 19 always escapes bytes of metadata that are not UTF-8; PyAV 18 raises an error by default.
_ESCAPING: dict[str, Any] = {"metadata_errors": "surrogateescape"} if PYAV_18 else {}


def open_media(path: Path, hardware: HWAccel | None = None) -> InputContainer:
    """Open a file for reading, whatever its name; pass its metadata through ``readable``.

    Raises:
        av.error.FFmpegError: The file cannot be opened.
    """
    return av.open(_address(path), "r", hwaccel=hardware, **_ESCAPING)


def create_media(path: Path, container: str, options: Mapping[str, str] | None = None) -> OutputContainer:
    """Open a file for writing, whatever its name.

    Args:
        container: ffmpeg's name of the format.
        options: Of the container.
    """
    return av.open(_address(path), "w", format=container, container_options=dict(options or {}))


def _address(path: Path) -> str:
    """Return an absolute path: in a relative one, ffmpeg takes the text before a colon for a protocol."""
    return os.fspath(path.absolute())


def as_text(data: bytes) -> str:
    """Decode UTF-8, or else Windows-1252, the most common code page of old subtitles and tags."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("cp1252", "replace")


def readable(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return the metadata of a file, stream or chapter without escaped bytes, which cannot be printed or written."""
    return {_unescaped(key): _unescaped(value) for key, value in metadata.items()}


def _unescaped(text: str) -> str:
    return as_text(text.encode(errors="surrogateescape"))


def fraction(value: Any, default: Fraction | int = 0) -> Fraction:
    """Return a time base, rate or aspect ratio of PyAV as a fraction; ``default`` if it is not set.

    PyAV 18 returns a Fraction or None, PyAV 19 its own class, which overflows at 32 bits.
    """
    return Fraction(value.numerator, value.denominator) if value else Fraction(default)
