"""Find out how a video ends: complete, within a frame, or in zeros. Counting and decoding share this answer."""

import functools
import logging
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import av.error
from av import Packet, VideoFrame
from av.stream import Stream
from av.video.stream import VideoStream

from vsr.media.colour import ONE_THREAD
from vsr.media.containers import SLACK, Extent, extent
from vsr.media.opening import MP4, holds_fields, open_media, packets_of
from vsr.utils.files import file_version

log = logging.getLogger(__name__)

# These formats state the size of each packet, so ffmpeg drops or marks a part of one.
_SIZED_PACKETS = (MP4, "matroska,webm", "avi", "flv", "asf", "yuv4mpegpipe")
# A packet of these codecs may be all zeros: black, or silence.
_PLAIN = ("rawvideo", "v210", "r210", "r10k", "huffyuv", "ffvhuff", "pcm_", "adpcm_")
_MOST_HEADER = 32  # bytes between the position of a packet and its data
_MOST_LEADING = 16  # frames after a key frame that may refer to frames before it
_NOISE = bytes(range(160, 224))


class Ending(NamedTuple):
    """The end of a video stream.

    Args:
        zeroed: Whether the file's index has frames or sound where there are only zeros.
        torn: The number of packets before those that make up only a part of a frame; two may be its fields.
    """

    zeroed: bool = False
    torn: int = 0


def ending(path: Path, index: int) -> Ending:
    """Return the ending of the video stream with this index. It is kept until the file changes."""
    return _ending(path, index, file_version(path))


def whole_packets(path: Path, stream: VideoStream, packets: Iterable["Packet[Any]"]) -> Iterator["Packet[Any]"]:
    """Yield the packets of a file without those of ``stream`` that a cut has torn or zeroed."""
    size = extent(path)
    held: list[Packet[Any]] = []  # until it is known that they are not the last ones
    pictures: list[int] = []  # the places of the video's packets among them
    for packet in packets:
        if packet.size and packet.stream.index == stream.index:
            if _is_zeroed(stream, packet.pos, size):
                continue
            if pictures and not held[pictures[-1]].is_corrupt:
                yield from held[: pictures[-1]]
                held, pictures = held[pictures[-1] :], [0]
            pictures.append(len(held))
        held.append(packet)
    is_plainly_whole = _has_sized_packets(stream) and not size.has_zeros and not any(each.is_corrupt for each in held)
    if pictures and not is_plainly_whole and (torn := ending(path, stream.index).torn):
        for place in pictures:
            held[place].is_corrupt = False  # ffmpeg marks every frame that it completes from the torn piece of the file
        held = [packet for place, packet in enumerate(held) if place not in pictures[-torn:]]
    yield from held


@functools.lru_cache(1 << 12)
def _ending(path: Path, index: int, version: tuple[int, ...]) -> Ending:
    size = extent(path)
    if size.stated and not size.has_zeros:
        return Ending()
    with open_media(path) as container:
        stream = container.streams[index]
        assert isinstance(stream, VideoStream)
        zeroed = size.has_zeros and any(
            entry.size and _is_zeroed(each, entry.pos, size)
            for each in container.streams
            for entry in each.index_entries
        )
        torn = _torn(stream, _last_packets(packets_of(container, [stream]), size), size)
    if size.has_zeros and not size.stated:
        log.info("%s: its last %d bytes are zeros; the recording is read up to them", path, size.total - size.written)
    if torn and not size.stated:
        log.info("%s: the recording ends within a frame, which is dropped", path)
    return Ending(zeroed, torn)


def _has_sized_packets(stream: VideoStream) -> bool:
    return stream.container.format.name in _SIZED_PACKETS


def _is_zeroed(stream: Stream, position: int | None, size: Extent) -> bool:
    """Return whether a packet lies in the zeros at the end of its file, and cannot consist of zeros."""
    if not size.has_zeros or position is None or position < size.written or stream.type not in ("video", "audio"):
        return False
    return stream.codec_context is not None and not stream.codec_context.codec.canonical_name.startswith(_PLAIN)


def _last_packets(packets: Iterable["Packet[VideoStream]"], size: Extent) -> list["Packet[VideoStream]"]:
    """Return the packets that are needed to decode the last one."""
    before: list[Packet[VideoStream]] = []
    group: list[Packet[VideoStream]] = []
    for packet in packets:
        if not _is_zeroed(packet.stream, packet.pos, size):
            if packet.is_keyframe:
                before, group = group, []
            group.append(packet)
    return group if len(group) > _MOST_LEADING else before + group


def _torn(stream: VideoStream, packets: Sequence["Packet[VideoStream]"], size: Extent) -> int:
    """Return how many of the last packets make up only a part of a frame."""
    if not packets:
        return 0
    last = packets[-1]
    data = bytes(last)
    zeros = len(data) - len(data.rstrip(b"\0"))
    if _has_sized_packets(stream):
        reaches_zeros = zeros and size.has_zeros and (last.pos or 0) + last.size + _MOST_HEADER > size.written
        if last.is_corrupt or not reaches_zeros:
            return int(last.is_corrupt)
        if not size.stated and size.total - size.written > zeros + SLACK:  # they go on where the next packet belongs
            return 1
    context = stream.codec_context
    codec = context.codec.canonical_name
    if codec == "rawvideo":  # black is zero in RGB and grey, but no picture has zeros as the last colours of YUV
        return int(zeros > SLACK and (context.pix_fmt or "").startswith(("yuv4", "yuvj", "nv", "uyvy", "yuyv")))
    if codec == "mjpeg":
        return int(b"\xff\xd9" not in data[data.rfind(b"\xff\xda") :])  # the end mark after the last scan
    if codec == "gif":
        return int(_is_torn_gif(data))
    return _torn_when_decoded(stream, [bytes(packet) for packet in packets])


def _is_torn_gif(data: bytes) -> bool:
    """Return whether a packet of a GIF ends before the blocks of its picture do (GIF89a, sections 15 to 23)."""
    written = min(len(data), len(data.rstrip(b"\0")) + 1)  # a zero ends the blocks

    def palette(flags_at: int) -> int:
        flags = int.from_bytes(data[flags_at : flags_at + 1], "big")
        return 3 * 2 ** (flags % 8 + 1) if flags & 0x80 else 0

    at = 13 + palette(10) if data.startswith(b"GIF8") else 0
    while data[at : at + 1] in (b"!", b","):
        is_picture = data[at : at + 1] == b","
        at += 11 + palette(at + 9) if is_picture else 2
        while at < written and data[at]:
            at += 1 + data[at]
        at += 1
        if is_picture:
            return at > written or (at == written < len(data))
    return True


def _torn_when_decoded(stream: VideoStream, packets: Sequence[bytes]) -> int:
    """Return the result of ``_torn`` by decoding the packets."""
    context = stream.codec_context
    context.thread_type = "NONE"
    codec = context.codec.canonical_name
    last = len(packets) - 1
    frames, failed = _last_frames(stream, packets)
    first = last - 1 if last not in frames and last - 1 in frames and holds_fields(stream) else last
    frame = frames.get(first)
    count = len(packets) - first
    if failed or (frame.is_corrupt if frame else codec == "hevc"):  # HEVC drops a frame without an error
        return count
    if frame is None or codec not in ("h264", "hevc"):
        return 0
    # Their decoders read beyond the end of a torn frame without an error. Only a whole frame ignores what follows it.
    data = packets[last].rstrip(b"\0")
    changed = data + _NOISE
    if (context.extradata or b"").startswith(b"\1"):  # its units state their sizes, as in MP4
        changed = changed.ljust(len(packets[last]), b"\0")[: len(packets[last])]
    other = _last_frames(stream, [*packets[:last], changed])[0].get(first)
    return 0 if other and _pixels(other) == _pixels(frame) else count


def _last_frames(stream: VideoStream, packets: Sequence[bytes]) -> tuple[dict[int | None, VideoFrame], bool]:
    """Decode packets; return the frames of the last two by their numbers, and whether the last one failed."""
    context = stream.codec_context
    wanted = (len(packets) - 2, len(packets) - 1)
    frames: dict[int | None, VideoFrame] = {}
    failed = False
    for number, data in enumerate([*packets, b""]):  # an empty packet brings out the remaining frames
        packet: Packet[Any] = Packet(data) if data else Packet()
        packet.pts = packet.dts = number
        try:
            frames |= {frame.pts: frame for frame in context.decode(packet) if frame.pts in wanted}
        except (av.error.FFmpegError, MemoryError):  # dav1d reports damaged data as MemoryError
            failed = number >= wanted[-1]
    context.flush_buffers()
    return frames, failed


def _pixels(frame: VideoFrame) -> bytes:
    return frame.to_ndarray(format="yuv444p16le", threads=ONE_THREAD).tobytes()
