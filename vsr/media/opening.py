"""Open video files with PyAV 18 or 19, and convert what the two versions return differently."""

import functools
import io
import os
from collections.abc import Iterator, Mapping, Sequence
from fractions import Fraction
from pathlib import Path
from typing import IO, Any

import av
import av.error
import numpy as np
from av import Packet
from av.codec.hwaccel import HWAccel
from av.container import InputContainer, OutputContainer
from av.stream import Stream
from av.video.stream import VideoStream
from PIL import Image, ImageSequence

from vsr.utils.files import file_version

PYAV_18 = av.__version__.startswith("18.")
# PyAV 19 always escapes bytes of metadata that are not UTF-8; PyAV 18 raises an error by default.
_ESCAPING: dict[str, Any] = {"metadata_errors": "surrogateescape"} if PYAV_18 else {}
MP4 = "mov,mp4,m4a,3gp,3g2,mj2"  # ffmpeg's name of the format
_RECORDINGS = ("mpegts", "mpeg", "mpegvideo", "h264", "hevc", "dv")
_SEARCH_ALL = {"probesize": str(1 << 60), "analyzeduration": str(1 << 60), "fflags": "+nobuffer"}
_PROGRESSIVE = (0, 1)  # AVFieldOrder: unknown, progressive
_MOST_GAPS = 1 << 20  # pieces of 64 kB in which ffmpeg finds no packet of a transport stream
_MOST_ERRORS = 100  # after this many errors in a row, the rest of a file counts as unreadable


def open_media(path: Path, hardware: HWAccel | None = None, *, late_tracks: bool = False) -> InputContainer:
    """Open a file for reading, even if ffmpeg would misread its name. Callers pass its metadata through ``readable``.

    Args:
        late_tracks: Read an MPEG program or transport stream to its end, to find tracks that begin late.

    Raises:
        av.error.FFmpegError: The file cannot be opened.
    """
    animation = _animation(path)  # by its name alone, ffmpeg takes 'a%d.gif' for a pattern of pictures
    if animation == "webp":
        return av.open(io.BytesIO(_webp_as_video(path, file_version(path))), "r")
    options = _SEARCH_ALL if late_tracks else {}
    return av.open(_address(path), "r", animation, container_options=options, hwaccel=hardware, **_ESCAPING)


def open_pipe(stream: IO[bytes]) -> InputContainer:
    """Open a stream of bytes for reading, like ``open_media``."""
    return av.open(stream, "r", **_ESCAPING)


def is_recording(container: InputContainer) -> bool:
    """Return whether a file is a "recording", such as MPEG-TS: it has no header, and may start or change anywhere."""
    return container.format.name in _RECORDINGS


def holds_fields(stream: VideoStream) -> bool:
    """Return whether the two fields of an interlaced frame may be separate packets."""
    context = stream.codec_context
    return context.codec.canonical_name in ("h264", "hevc") and int(context.field_order) not in _PROGRESSIVE


def demuxed(container: InputContainer, streams: Sequence[Stream]) -> Iterator["Packet[Any]"]:
    """Yield the packets of some streams as ffmpeg reads them, and an empty one for each stream at the end."""
    for _ in range(_MOST_GAPS):
        try:
            yield from container.demux(list(streams))
        except av.error.BlockingIOError:  # ffmpeg asks to be called again, such as after a stretch of zeros
            continue
        except IndexError:  # at the end, PyAV 18 fails on streams that appeared after it opened the file
            pass
        return


def packets_of(container: InputContainer, streams: Sequence[Stream]) -> Iterator["Packet[Any]"]:
    """Yield the packets of some streams, without empty ones, and continue after unreadable parts of the file."""
    errors = 0
    while errors < _MOST_ERRORS:
        try:
            for packet in demuxed(container, streams):
                if packet.size:
                    errors = 0
                    yield packet
        except av.error.InvalidDataError:
            errors += 1
        else:
            return


def is_animated(path: Path) -> bool:
    """Return whether a file is an animated PNG or WebP."""
    return _animation(path) in ("apng", "webp")


def _animation(path: Path) -> str | None:
    """Return apng, webp or gif for such an animation; None for all other files."""
    if not path.is_file():  # reading would take the bytes of a named pipe
        return None
    with path.open("rb") as file:
        head = file.read(21)
        if head[:4] == b"GIF8":
            return "gif"
        if head[8:16] == b"WEBPVP8X":
            return "webp" if int.from_bytes(head[20:], "big") & 2 else None
        file.seek(8)
        while head[:4] == b"\x89PNG" and len(chunk := file.read(12)) == 12 and chunk[4:8] != b"IDAT":
            if chunk[4:8] == b"acTL":
                return "apng" if int.from_bytes(chunk[8:], "big") > 1 else None
            file.seek(int.from_bytes(chunk[:4], "big"), os.SEEK_CUR)
    return None


@functools.lru_cache(1)
def _webp_as_video(path: Path, version: tuple[int, ...]) -> bytes:
    """Return an animated WebP as a lossless video: the ffmpeg of PyAV 18 cannot decode it."""
    data, time = io.BytesIO(), 0
    try:
        with Image.open(path) as image, av.open(data, "w", format="mov") as out:
            stream = out.add_stream("png", rate=1000)
            context = stream.codec_context
            context.width, context.height, context.pix_fmt, context.thread_count = *image.size, "rgba", 1
            context.options = {"compression_level": "1"}
            for picture in ImageSequence.Iterator(image):
                frame = av.VideoFrame.from_ndarray(np.asarray(picture.convert("RGBA")), format="rgba")
                (packet,) = stream.encode(frame)
                packet.pts = packet.dts = time
                packet.duration = duration = picture.info.get("duration") or 100  # milliseconds, as in browsers
                out.mux(packet)
                time += duration
    except (OSError, EOFError, Image.DecompressionBombError) as error:
        raise ValueError(str(error)) from error
    return data.getvalue()


def create_media(path: Path, container: str, options: Mapping[str, str] | None = None) -> OutputContainer:
    """Open a file for writing, even if ffmpeg would misread its name.

    Args:
        container: ffmpeg's name of the format.
    """
    return av.open(_address(path), "w", format=container, container_options=dict(options or {}))


def _address(path: Path) -> str:
    """Return an absolute path: in a relative one, ffmpeg takes the text before a colon for a protocol."""
    return os.fspath(path.absolute())


def reason(error: Exception) -> str:
    """Return the cause of an error without its number and file name, which may be that of a temporary file."""
    return str(error.strerror if isinstance(error, av.error.FFmpegError) else error)


def readable(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return the metadata of a file, stream or chapter with U+FFFD for bytes that are not UTF-8."""
    return {_unescaped(key): _unescaped(value) for key, value in metadata.items()}


def _unescaped(text: str) -> str:
    return text.encode(errors="surrogateescape").decode(errors="replace")


def fraction(value: Any, default: Fraction | int = 0) -> Fraction:
    """Return a time base, rate or aspect ratio of PyAV as a fraction; ``default`` if it is not set.

    PyAV 18 returns a Fraction or None, PyAV 19 its own class, which overflows at 32 bits.
    """
    return Fraction(value.numerator, value.denominator) if value else Fraction(default)
