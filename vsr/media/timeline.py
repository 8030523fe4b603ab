"""Find the frames of a video from its packets: their number, times and key frames, and how the video ends.

An interrupted recording or copy may end within a frame, or in zeros. Counting and decoding both take their packets from
``whole_packets``, so they agree on the last frame.
"""

import bisect
import functools
import logging
import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Any, NamedTuple

import av.error
from av import Packet, VideoFrame
from av.container import InputContainer
from av.stream import Stream
from av.video.stream import VideoStream

from vsr.media.colour import ONE_THREAD
from vsr.media.containers import SLACK, Extent, extent
from vsr.media.opening import MP4, fraction, holds_fields, is_recording, open_media, packets_of
from vsr.utils.files import file_version

log = logging.getLogger(__name__)


# Each packet of these codecs contains one frame. Other codecs have hidden (VP8), empty or half-frame (MPEG-4) packets.
_ONE_TO_ONE = {
    "h264", "hevc", "av1", "vp9", "prores", "dnxhd", "cfhd", "mjpeg", "jpeg2000", "ffv1", "png", "huffyuv", "ffvhuff",
    "utvideo", "magicyuv", "rawvideo", "v210", "qtrle", "dvvideo",
}  # fmt: skip
_FINE = 10000  # time units per second


@dataclass(frozen=True)
class Timeline:
    """The frames of a video in display order.

    Args:
        times: The time that the decoder returns with each frame, in units of the stream's time base. All differ. They
            ascend, except in AVI files, which only store the times of decoding.
        keys: Numbers of the key frames, the first one included.
    """

    times: tuple[int, ...]
    keys: tuple[int, ...]

    @functools.cached_property
    def numbers(self) -> dict[int, int]:
        """The number of each frame by its time."""
        return {time: number for number, time in enumerate(self.times)}

    def key_before(self, number: int, steps: int = 0) -> int:
        """Return the last key frame up to frame ``number``, or the key frame that is ``steps`` key frames earlier."""
        return self.keys[max(0, bisect.bisect_right(self.keys, number) - 1 - steps)]


def one_to_one(stream: VideoStream) -> bool:
    """Return whether each packet of a stream contains exactly one frame."""
    context = stream.codec_context
    palette = context.format is not None and context.format.has_palette  # only the first packet contains it
    return context.codec.canonical_name in _ONE_TO_ONE and not holds_fields(stream) and not palette


def every_packet_shows(stream: VideoStream) -> bool:
    """Return whether a packet without a frame must be damaged. H.264 may mix whole frames with single fields."""
    return one_to_one(stream) and stream.codec_context.codec.canonical_name != "h264"


def read_timeline(path: Path, container: InputContainer, stream: VideoStream) -> Timeline | None:
    """Read all packets of a stream without decoding; return None if they do not identify the frames."""
    if not one_to_one(stream):
        return None
    times = []
    keys = set()
    recording = is_recording(container)
    latest = -math.inf
    decoded = -math.inf
    for packet in whole_packets(path, stream, packets_of(container, [stream])):
        if packet.is_discard:  # removed by an edit list
            continue
        if packet.pts is None or (packet.is_keyframe and packet.pts < latest):  # the times start again
            return None
        if recording and packet.dts is not None:
            if packet.dts < decoded or (packet.pts - packet.dts) * fraction(packet.time_base) > 1:
                return None
            decoded = packet.dts
        latest = max(latest, packet.pts)
        times.append(packet.pts)
        if packet.is_keyframe:
            keys.add(packet.pts)
    times.sort()
    # Frames before the first key frame cannot be decoded, and frames with equal times cannot be distinguished.
    if not times or len(set(times)) < len(times) or times[0] not in keys:
        return None
    return Timeline(tuple(times), tuple(number for number, time in enumerate(times) if time in keys))


def in_decoding_order(container: InputContainer, stream: VideoStream) -> bool:
    """Return whether the packets may lack display times: AVI files only store the order of decoding."""
    return container.format.name == "avi" and bool(stream.codec_context.has_b_frames)


def regular_times(times: Sequence[int], unit: Fraction, rate: Fraction) -> tuple[tuple[int, ...], Fraction] | None:
    """Return exact times and their unit if the frames have this constant rate, else None.

    Args:
        times: Rounded to whole units, such as the milliseconds of Matroska.
        unit: The unit of the times, in seconds.
    """
    tick = unit.numerator * rate.numerator
    frame = unit.denominator * rate.denominator
    if any(abs((time - times[0]) * tick - number * frame) > tick for number, time in enumerate(times)):
        return None
    finer = -(-_FINE // rate.numerator)  # the first frame may start at a fraction of a frame
    exact = Fraction(1, finer * rate.numerator)
    start = round(times[0] * unit / exact)
    return tuple(start + number * finer * rate.denominator for number in range(len(times))), exact


# --- the end of a video -------------------------------------------------------------------------------

# These formats state the size of each packet, so ffmpeg drops or flags an incomplete packet.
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
        torn: How many of the last packets before any zeros form an incomplete frame. Two may be the frame's fields.
    """

    zeroed: bool = False
    torn: int = 0


def ending(path: Path, index: int) -> Ending:
    """Return the ending of the video stream with this index. It is cached until the file changes."""
    return _ending(path, index, file_version(path))


def whole_packets(path: Path, stream: VideoStream, packets: Iterable["Packet[Any]"]) -> Iterator["Packet[Any]"]:
    """Yield the packets of a file, but drop the incomplete or zeroed packets at the end of ``stream``."""
    size = extent(path)
    held: list[Packet[Any]] = []  # packets are held back until it is clear that they are not the last ones
    pictures: list[int] = []  # the indices of the video packets in ``held``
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
    """Return whether a packet lies in the file's trailing zeros, and its codec never makes all-zero packets."""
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
        # The zeros continue where the next packet should be.
        if not size.stated and size.total - size.written > zeros + SLACK:
            return 1
    context = stream.codec_context
    codec = context.codec.canonical_name
    if codec == "rawvideo":  # zeros are black in RGB and grey, but no real YUV picture ends in chroma values of zero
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
    # These decoders read past the end of an incomplete frame without an error. So append noise and decode again: only
    # a complete frame stays the same.
    data = packets[last].rstrip(b"\0")
    changed = data + _NOISE
    if (context.extradata or b"").startswith(b"\1"):  # the NAL units have length prefixes, as in MP4
        changed = changed.ljust(len(packets[last]), b"\0")[: len(packets[last])]
    other = _last_frames(stream, [*packets[:last], changed])[0].get(first)
    return 0 if other and _pixels(other) == _pixels(frame) else count


def _last_frames(stream: VideoStream, packets: Sequence[bytes]) -> tuple[dict[int | None, VideoFrame], bool]:
    """Decode packets; return the frames of the last two by their numbers, and whether the last one failed."""
    context = stream.codec_context
    wanted = (len(packets) - 2, len(packets) - 1)
    frames: dict[int | None, VideoFrame] = {}
    failed = False
    for number, data in enumerate([*packets, b""]):  # an empty packet flushes the decoder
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
