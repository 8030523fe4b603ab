"""Read exact frames of video files as pictures, on the CPU or with the hardware decoder that $VSR_HWACCEL names.

All functions raise ValueError if the file is not a video. Functions that read frames also raise it for a damaged video.
"""

import contextlib
import functools
import itertools
import logging
import os
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import av
import av.error
import numpy as np
from av import Packet, VideoFrame
from av.codec.hwaccel import HWAccel, hwdevices_available
from av.container import InputContainer
from av.stream import Disposition
from av.video.stream import VideoStream
from numpy.typing import NDArray

from vsr.media.containers import extent, lacks_index, other_kind
from vsr.media.opening import MP4, demuxed, fraction, is_recording, open_media, packets_of, reason
from vsr.media.pictures import Picture, Pictures, Shape, deinterlacer
from vsr.media.timeline import Timeline, ending, every_packet_shows, one_to_one, read_timeline, whole_packets
from vsr.utils.drives import read_again
from vsr.utils.files import file_version

log = logging.getLogger(__name__)

# Version of everything that affects pixels. It is part of the names of cached frames: increase it when they change.
DECODING = 1

_STRICT = ("mjpeg", "ffv1")  # by default these decoders only log errors
_COVERS = Disposition.attached_pic | Disposition.timed_thumbnails
_Take = Callable[[int, int | None], Generator[VideoFrame]]
_MOST_HEADERS = 1 << 16  # size of the header cache; Vimeo-90K has 64612 training clips

_cpu_only: set[Path] = set()  # videos on which the hardware decoder has failed
EXACT_CODECS = ("h264", "hevc", "vp9")  # their standards define each bit of a frame, so all decoders agree


def read_pictures(
    path: Path, first: int = 0, last: int | None = None, *, deep: bool = False
) -> Generator[NDArray[np.unsignedinteger[Any]]]:
    """Yield the frames ``first`` to ``last`` of a video, arrays (h, w, 3) in BGR, identical to those of a full read.

    Each stored frame is returned once, whatever its duration: none is repeated or dropped to reach a constant rate.
    Frames are deinterlaced (one picture per frame), upright, in BT.709 or sRGB colours, and have the stored number
    of pixels, even if these are not square. Transparency is ignored.

    Args:
        first: Number of the first frame, from 0.
        last: Number of the last frame, inclusive; None: read to the end.
        deep: Return uint16 for videos with more than 8 bits per channel; False: always uint8.
    """
    check_whole(path)
    pixels = "bgr48le" if deep and is_deep(path) else "bgr24"
    yield from convert_frames(path, first, None if last is None else last + 1, pixels=pixels)


def is_deep(path: Path) -> bool:
    """Return whether a video has more than 8 bits per channel."""
    return read_header(path).deep


def convert_frames(
    path: Path, first: int, stop: int | None, take: _Take | None = None, **how: Any
) -> Generator[Picture]:
    """Yield the frames from ``first`` up to ``stop`` like ``read_pictures``, in any format.

    Args:
        take: Returns the decoded frames of a range of numbers; None: ``frames_between``.
        how: See ``Pictures``; by default, what is marked as interlaced is deinterlaced.
    """
    how = {"deinterlace": read_header(path).deinterlace, **how}
    around = bool(how["deinterlace"]) + bool(how.get("match"))  # number of neighbouring frames that affect a picture
    each = 2 if "send_field" in (how["deinterlace"] or "") else 1  # pictures per frame
    start = max(0, first // each - around)
    take = take or functools.partial(frames_between, path)
    if start and "shape" not in how:
        how["shape"] = Shape.of(first_frame(path))
    with contextlib.closing(take(start, None if stop is None else -(-stop // each) + around)) as frames:
        pictures = Pictures(str(path), **how).convert(frames)
        yield from itertools.islice(pictures, first - each * start, None if stop is None else stop - each * start)


def count_frames(path: Path) -> int:
    """Return the exact number of frames of a video. It is decoded only if counting its packets is not enough."""
    check_whole(path)
    timeline = _timeline(path)
    return len(timeline.times) if timeline else sum(1 for _ in decode(path))


def promised_frames(path: Path) -> int | None:
    """Return the number of frames in a video's header; None if the header has no exact count."""
    return read_header(path).promised


def estimated_frames(path: Path) -> int:
    """Return the approximate number of frames from a video's header; 0: unknown."""
    return read_header(path).estimated


class Header(NamedTuple):
    """The codec, size, format and number of frames of a file's video stream."""

    codec: str
    width: int
    height: int
    deep: bool  # see is_deep
    deinterlace: str | None  # see deinterlacer
    promised: int | None  # see promised_frames
    estimated: int  # see estimated_frames


def read_header(path: Path) -> Header:
    """Return the header of a video. It is cached until the file changes, since opening a video decodes a frame."""
    return _header(path, read_again(lambda: file_version(path), path))


@functools.lru_cache(_MOST_HEADERS)
def _header(path: Path, version: tuple[int, ...]) -> Header:
    with open_stream(path) as (container, stream):
        context = stream.codec_context
        promised = None
        if stream.frames and one_to_one(stream) and container.format.name in ("avi", MP4) and extent(path).stated:
            promised = sum(1 for entry in stream.index_entries if entry.size and not entry.is_discard)
        ticks = stream.duration
        base = fraction(stream.time_base)
        seconds = ticks * base if ticks and base else (container.duration or 0) / av.time_base
        return Header(
            codec=context.codec.canonical_name,
            width=context.width,
            height=context.height,
            deep=context.format is not None and max(part.bits for part in context.format.components) > 8,
            deinterlace=deinterlacer(stream),
            promised=promised,
            estimated=stream.frames or round(seconds * fraction(stream.average_rate)),
        )


def check_whole(path: Path) -> None:
    """Raise ValueError if a file is shorter than its header says, or has zeros in place of its end."""
    size = read_again(lambda: extent(path), path)
    if size.missing:
        lack = f"at least {size.missing} bytes are missing at its end"
    elif size.hollow and not size.has_zeros:
        lack = "its end is missing"
    elif size.stated and size.has_zeros and (size.hollow or _has_zeroed_frames(path)):
        lack = f"its last {size.total - size.written} bytes are zeros, as after an unfinished download or copy"
    else:
        return
    raise ValueError(f"{path}: expected a complete video, but {lack}. The file is truncated; copy it again.")


def _has_zeroed_frames(path: Path) -> bool:
    with open_stream(path) as (_, stream):
        return any(ending(path, stream.index))


@contextlib.contextmanager
def open_stream(path: Path, hardware: HWAccel | None = None) -> Iterator[tuple[InputContainer, VideoStream]]:
    """Open a file and its video stream: the default or largest one, ignoring covers.

    Raises:
        ValueError: The file cannot be opened, or contains no video.
    """
    kind = read_again(lambda: other_kind(path), path)
    if kind:
        raise ValueError(f"{path}: expected a video, but it is {kind}.")
    try:
        container = read_again(lambda: open_media(path, hardware), path)
    except (av.error.FFmpegError, ValueError) as error:
        if isinstance(error, OSError) and not isinstance(error, ValueError):
            raise
        if path.is_file() and lacks_index(path):
            cause = "its index is missing. The recording or the copy was not finished; copy it again, or repair it"
        else:
            cause = f"{reason(error)}. The file is truncated, damaged or in an unknown format; copy it again"
        raise ValueError(f"{path}: expected a video, but it cannot be opened: {cause}.") from error
    with container:
        videos = [stream for stream in container.streams.video if not stream.disposition & _COVERS]
        streams = [stream for stream in videos if stream.codec_context is not None]
        if videos and not streams:
            raise ValueError(f"{path}: expected a video that ffmpeg decodes, got an unknown codec. Convert it first.")
        if not streams or container.format.name == "tty":  # ffmpeg would render a text file as a video
            kind = " (it has only sound)" if container.streams.audio else ""
            raise ValueError(f"{path}: expected a video, got a file without one{kind}. Remove it, or name another.")
        stream = max(streams, key=_rank)
        # A hardware decoder has few buffers, and each thread would take one.
        stream.codec_context.thread_type = "NONE" if hardware else "AUTO"
        if stream.codec_context.name in _STRICT:
            stream.codec_context.options = {"err_detect": "explode"}
        yield container, stream


def _rank(stream: VideoStream) -> tuple[bool, int, int]:
    context = stream.codec_context
    return bool(stream.disposition & Disposition.default), context.width * context.height, -stream.index


def _timeline(path: Path) -> Timeline | None:
    with open_stream(path) as (container, stream):
        return read_timeline(path, container, stream)


def frames_between(path: Path, start: int, stop: int | None, timeline: Timeline | None = None) -> Generator[VideoFrame]:
    """Yield the frames from number ``start`` up to ``stop``, seeking to an earlier key frame if that is exact.

    Args:
        timeline: The timeline of the video, if known; None: read it if needed.
    """
    if start and not timeline:
        timeline = _timeline(path)
    yield from with_hardware(path, start, lambda first, hardware: _between(path, first, stop, timeline, hardware))


def with_hardware(
    path: Path, start: int, take: Callable[[int, HWAccel | None], Iterator[VideoFrame]]
) -> Generator[VideoFrame]:
    """Yield the frames of ``take`` from ``start`` on. Use the hardware decoder, if any, and the CPU once it fails."""
    hardware = _hardware_for(path)
    if hardware:
        try:
            for frame in take(start, hardware):
                yield frame
                start += 1
            return
        except (ValueError, RuntimeError, av.error.FFmpegError):  # the CPU will show whether the file is damaged
            _cpu_only.add(path)
            log.info("%s: the hardware decoder failed at frame %d; decoding on the CPU", path, start)
    yield from take(start, None)


def _hardware_for(path: Path) -> HWAccel | None:
    if path in _cpu_only or (hardware := hardware_decoder()) is None:
        return None
    return hardware if read_header(path).codec in EXACT_CODECS else None


def _between(
    path: Path, start: int, stop: int | None, timeline: Timeline | None, hardware: HWAccel | None
) -> Iterator[VideoFrame]:
    """Yield frames like ``frames_between``, from one decoder."""
    if timeline and start < len(timeline.times) and timeline.key_before(start):
        for frame in _after_jump(path, timeline, start, stop, hardware):
            yield frame
            start += 1
        if start == (len(timeline.times) if stop is None else min(stop, len(timeline.times))):
            return
        log.debug("%s: frame %d was not found where the packets indicate; decoding from the start", path, start)
    yield from itertools.islice(decode(path, hardware), start, stop)


def _after_jump(
    path: Path, timeline: Timeline, start: int, stop: int | None, hardware: HWAccel | None
) -> Iterator[VideoFrame]:
    """Yield frames like ``frames_between``; stop early if a frame's time differs from the timeline."""
    first = number = timeline.key_before(start)
    with open_stream(path, hardware) as (container, stream):
        # without an index, seeking ends a little too late
        earlier = timeline.key_before(start, 2 if is_recording(container) else 0)
        container.seek(timeline.times[earlier], stream=stream)
        try:
            for frame in _decoded(path, container, stream):
                if number == first and frame.pts is not None and timeline.numbers.get(frame.pts, -1) < first:
                    continue  # left over from before the seek
                if number == stop or number == len(timeline.times) or frame.pts != timeline.times[number]:
                    return
                if number >= start:
                    yield frame
                number += 1
        except ValueError:  # decoding from the start will show whether the file is damaged
            return


def first_frame(path: Path) -> VideoFrame:
    """Return the first frame that can be decoded, even if it is damaged.

    Raises:
        ValueError: The file is not a video, or has no such frame.
    """
    with open_stream(path) as (container, stream):
        stream.codec_context.options = {}
        stream.codec_context.thread_type = "NONE"
        for packet in itertools.chain(packets_of(container, [stream]), [None]):
            with contextlib.suppress(av.error.FFmpegError, MemoryError):
                for frame in stream.decode(packet):
                    return frame
    raise ValueError(f"{path}: expected a video, but no frame can be decoded. The file is damaged or copy-protected.")


def decode(path: Path, hardware: HWAccel | None = None) -> Generator[VideoFrame]:
    """Yield all frames of a video."""
    with open_stream(path, hardware) as (container, stream):
        yield from _decoded(path, container, stream)


def _decoded(path: Path, container: InputContainer, stream: VideoStream) -> Iterator[VideoFrame]:
    """Yield the frames of a stream from the container's current position.

    Raises:
        ValueError: Packets are missing or cannot be decoded, except at the cut ends of a recording.
    """
    number = 0
    begun = False
    times: list[int | None] = []
    first = None
    recording = is_recording(container)
    try:
        for packet in whole_packets(path, stream, _until_flushed(path, container, stream)):
            begun = begun or (packet.is_keyframe and not recording)
            frames, sound = _decode(packet)
            if not sound and (begun or number):  # a recording starts with the first frame that can be decoded
                raise ValueError(f"frame {number} cannot be decoded")
            if packet.size and not packet.is_discard:
                times.append(packet.pts)
            for frame in frames:
                first = frame.pts if number == 0 else first
                yield frame
                number += 1
        if number == 0:
            raise ValueError("no frame can be decoded")
        # the first frames may refer to frames before the start of the file
        lost = sum(time is None or first is None or time >= first for time in times) - number
        if lost > 0 and every_packet_shows(stream):
            raise ValueError(f"{lost} frames cannot be decoded")
    except (av.error.FFmpegError, ValueError) as error:
        raise ValueError(
            f"{path}: expected a complete video, but after {number} frames: {reason(error)}. "
            "The file is truncated or damaged; copy it again."
        ) from error


def _until_flushed(path: Path, container: InputContainer, stream: VideoStream) -> Iterator["Packet[VideoStream]"]:
    try:
        yield from demuxed(container, [stream])
    except av.error.FFmpegError:
        if extent(path).stated or next(packets_of(container, [stream]), None) is not None:
            raise
        flush: Packet[Any] = Packet()  # the cut end of a recording cannot be read
        flush.stream = stream
        yield flush


def _decode(packet: "Packet[VideoStream]") -> tuple[list[VideoFrame], bool]:
    """Return the undamaged frames of a packet, and whether the packet and all its frames were undamaged."""
    try:
        frames = packet.decode()
    except (av.error.FFmpegError, MemoryError):  # dav1d reports damaged data as MemoryError
        return [], False
    sound = [frame for frame in frames if not frame.is_corrupt]
    return sound, len(sound) == len(frames) and not (packet.is_corrupt and packet.size)


# --- hardware decoders --------------------------------------------------------------------------------

HARDWARE_VARIABLE = "VSR_HWACCEL"


def hardware_decoder() -> HWAccel | None:
    """Return the decoder that $VSR_HWACCEL names. Return None if it is unset, or unavailable, which is logged once.

    The value is 'auto', or a device type of ffmpeg with an optional device: 'cuda', 'cuda:1', 'videotoolbox'.
    """
    asked = os.environ.get(HARDWARE_VARIABLE)
    return _find_hardware(asked) if asked else None


@functools.cache
def _find_hardware(asked: str) -> HWAccel | None:
    name, _, device = asked.partition(":")
    for kind in hwdevices_available() if name == "auto" else [name]:
        own_gpu = os.environ.get("LOCAL_RANK") if kind == "cuda" else None
        try:
            decoder = HWAccel(kind, device=device or own_gpu, allow_software_fallback=False)
            decoder.create(av.Codec("h264"))  # opens the device
        except (ValueError, NotImplementedError, av.error.FFmpegError) as error:
            log.debug("%s: %s", kind, error)
        else:
            log.info("decoding videos with %s", kind)
            return decoder
    log.info(
        "%s=%s: found no such decoder on this machine (PyAV supports %s); decoding videos on the CPU",
        HARDWARE_VARIABLE, asked, ", ".join(hwdevices_available()) or "none",
    )  # fmt: skip
    return None
