"""Find the frames of videos that are damaged, or whose times are missing, repeated or out of order."""

import bisect
import contextlib
import itertools
import logging
import math
from collections import deque
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import av.error
from av import Packet, VideoFrame
from av.codec.hwaccel import HWAccel
from av.container import InputContainer
from av.video.stream import VideoStream

from vsr.media.opening import fraction, is_recording, packets_of
from vsr.media.reader import open_stream
from vsr.media.timeline import Timeline, whole_packets

log = logging.getLogger(__name__)

_MOST_MISSING = 64  # consecutive frames that a decoder may lose after a seek
_FAR = 240  # a read that starts this many frames after a key frame keeps its decoder for the next read
_MOST_KEPT = 128  # a kept decoder caches up to this many recent frames
_KEPT_PIXELS = 1 << 28


class _Place(NamedTuple):
    """A packet's byte offset, size and time. The offset is None if the packet shares it with the previous packet."""

    byte: int | None
    size: int
    time: int | None


class FrameIndex:
    """Decodes a video once to index its frames, even damaged ones. Later reads start at the preceding key frame.

    Attributes:
        packets: The number of each frame's packet, in display order.
        times: The stored time of each frame, in units of the stream's time base; None: unknown.
        length: The stored duration of the last packet, in the same units; 0: unknown.
        heard: For each video packet, the duration and end time in seconds of the sound since the previous packet.

    Raises:
        ValueError: The file is not a video, or no frame can be decoded.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.damaged = False
        self.length = 0
        self.packets: list[int] = []
        self.times: list[int | None] = []
        self.heard: list[tuple[float, float]] = []
        self._places: list[_Place] = []
        self._keys = [0]
        with open_stream(path) as (container, stream):
            recording = is_recording(container)
            palette = stream.codec_context.format is not None and stream.codec_context.format.has_palette
            for frame in _numbered(stream, enumerate(self._noted(container, stream))):
                if (frame is None or frame.is_corrupt) and self.packets and not self.damaged:
                    self.damaged = True
                    warn_of_damage(path, len(self.packets))
                if frame is None or frame.pts is None or not 0 <= frame.pts < len(self._places):
                    continue
                if frame.key_frame and self.packets and not palette:  # only the first packet contains the palette
                    self._keys.append(len(self.packets))
                self.packets.append(frame.pts)
                self.times.append(self._places[frame.pts].time)
        if not self.packets:
            raise ValueError(f"{path}: expected a video, but no frame can be decoded. Copy the file again.")
        keys = [self.times[key] or 0 for key in self._keys]
        by_time = not recording and keys == sorted(keys)
        self._ways = ("time", "byte", "") if by_time else ("byte", "")  # seek methods to try; '' reads from the start

    def _noted(self, container: InputContainer, stream: VideoStream) -> Iterator["Packet[VideoStream]"]:
        length = 0.0
        end = -math.inf
        packets = packets_of(container, [stream, *container.streams.audio[:1]])
        for packet in whole_packets(self.path, stream, packets):
            if packet.stream.index != stream.index:
                unit = float(fraction(packet.time_base))
                ticks = packet.duration or 0
                length += ticks * unit
                end = max(end, ((packet.pts or 0) + ticks) * unit)
                continue
            self._places.append(_Place(packet.pos, packet.size, packet.dts if packet.pts is None else packet.pts))
            self.heard.append((length, end))
            self.length = packet.duration or 0
            length = 0.0
            end = -math.inf
            yield packet

    def key_before(self, number: int) -> int:
        """Return the number of the last key frame up to frame ``number``."""
        return self._keys[bisect.bisect_right(self._keys, number) - 1]

    def frames(self, start: int, stop: int | None, hardware: HWAccel | None = None) -> Generator[VideoFrame]:
        """Yield the frames from ``start`` up to ``stop``. A lost frame is replaced by the previous frame."""
        stop = len(self.packets) if stop is None else min(stop, len(self.packets))
        key = self.key_before(start)
        for first, seek in [*((key, way) for way in self._ways if key), (0, "")]:
            if start >= stop:
                return
            with open_stream(self.path, hardware) as (container, stream):
                packets = self._from(container, stream, self.packets[first] if first else 0, seek)
                for frame in itertools.islice(self._in_order(stream, packets, first), start - first, stop - first):
                    yield frame
                    start += 1
        if start < stop and hardware:
            raise ValueError(f"frame {start} cannot be decoded")

    def _in_order(
        self, stream: VideoStream, packets: Iterator[tuple[int, "Packet[VideoStream]"]], number: int
    ) -> Iterator[VideoFrame]:
        """Yield the frames from the key frame ``number`` on."""
        latest = None
        for frame in _numbered(stream, packets):
            coming = self.packets[number : number + _MOST_MISSING]
            if frame is not None and frame.pts in coming:
                missing = coming.index(frame.pts)
                if missing and latest is None and number:  # decoding from this key frame needs earlier frames
                    return
                yield from [latest or frame] * missing
                latest = frame
                number += missing + 1
                yield frame

    def _from(
        self, container: InputContainer, stream: VideoStream, first: int, seek: str
    ) -> Iterator[tuple[int, "Packet[VideoStream]"]]:
        """Yield (number, packet) from packet ``first`` on. Yield nothing if the method ``seek`` misses that packet."""
        packets = whole_packets(self.path, stream, packets_of(container, [stream]))
        if not seek:
            yield from itertools.islice(enumerate(packets), first, None)
            return
        # The first packets after a seek may be incomplete, so seek to a few packets earlier.
        located = list(itertools.islice((n for n in range(first, -1, -1) if self._places[n].byte is not None), 4))
        if not located:
            return
        wanted = self._places[located[0]]
        earlier = self._places[located[-1]]
        try:
            if seek == "time":
                container.seek(earlier.time or 0, stream=stream)
            else:
                container.seek(earlier.byte or 0, unsupported_byte_offset=True)
        except av.error.FFmpegError:
            return
        for packet in packets:
            if (packet.pos, packet.size) == (wanted.byte, wanted.size):
                numbered = enumerate(itertools.chain([packet], packets), located[0])
                yield from itertools.islice(numbered, first - located[0], None)
            elif (packet.pos or 0) > (wanted.byte or 0):
                return


def _numbered(stream: VideoStream, packets: Iterator[tuple[int, "Packet[VideoStream]"]]) -> Iterator[VideoFrame | None]:
    """Yield frames whose pts is the number of their packet, and None for each damaged packet."""
    context = stream.codec_context
    context.options = {}  # remove the option that makes some decoders stop at damage
    for number, packet in itertools.chain(packets, [(0, None)]):
        if packet is not None:
            packet.pts = packet.dts = number
            if packet.is_corrupt:
                yield None
        try:
            yield from context.decode(packet)
        except (av.error.FFmpegError, MemoryError):  # dav1d reports damaged data as MemoryError
            yield None


def warn_of_damage(path: Path, number: int) -> None:
    log.warning(
        "%s is damaged near frame %d: frames are decoded as far as possible, and the one before a missing one is "
        "shown in its place", path, number,
    )  # fmt: skip


@dataclass
class _Decoder:
    frames: Generator[VideoFrame]
    number: int  # the number of the next frame that it will yield
    recent: deque[VideoFrame] = field(default_factory=deque)


class Bookmark:
    """Keeps a decoder open between reads if key frames are rare, so that a read can continue where the last ended."""

    def __init__(self) -> None:
        self._idle: deque[_Decoder] = deque(maxlen=1)
        self._far_reads = 0

    def frames(
        self, take: Callable[[int, int | None], Generator[VideoFrame]], key: int, start: int, stop: int | None
    ) -> Generator[VideoFrame]:
        """Yield the frames of ``take(start, stop)``, where ``key`` is the last key frame up to ``start``."""
        far = start - key >= _FAR
        self._far_reads += far
        if stop is None or not far or self._far_reads == 1:  # a single read leaves no open file or threads behind
            yield from take(start, stop)
            return
        decoder = None
        with contextlib.suppress(IndexError):  # another thread may have taken it
            decoder = self._idle.pop()
        if decoder is None or decoder.number < key or start < decoder.number - len(decoder.recent):
            decoder = _Decoder(take(start, None), start)
        with contextlib.suppress(GeneratorExit):  # a reader that stops early leaves the decoder usable
            for number in range(start, stop):
                while decoder.number <= number:
                    frame = next(decoder.frames, None)
                    if frame is None:
                        return
                    decoder.recent.append(frame)
                    decoder.number += 1
                    if len(decoder.recent) > min(_MOST_KEPT, 1 + _KEPT_PIXELS // (frame.width * frame.height)):
                        decoder.recent.popleft()
                yield decoder.recent[number - decoder.number]
        self._idle.append(decoder)


# --- damaged videos whose packets identify the frames ----------------------------------------------


def _decoded_despite_damage(path: Path, key_time: int) -> Generator[VideoFrame]:
    """Yield all frames that the decoder returns from the key frame at ``key_time`` on, including damaged frames."""
    with open_stream(path) as (container, stream):
        stream.codec_context.options = {}  # remove the option that makes some decoders stop at damage
        container.seek(key_time, stream=stream)
        for packet in itertools.chain(whole_packets(path, stream, packets_of(container, [stream])), [None]):
            with contextlib.suppress(av.error.FFmpegError, MemoryError):  # dav1d reports damaged data as MemoryError
                yield from stream.decode(packet)


def mended_frames(path: Path, start: int, stop: int | None, timeline: Timeline) -> Generator[VideoFrame]:
    """Yield the frames from number ``start`` up to ``stop``, replacing missing ones with the frame before."""
    number, stop = start, min(len(timeline.times) if stop is None else stop, len(timeline.times))
    latest: VideoFrame | None = None
    for frame in _decoded_despite_damage(path, timeline.times[timeline.key_before(start, 1)]):
        found = None if frame.pts is None else timeline.numbers.get(frame.pts)
        if found is None:
            continue
        while number < min(found, stop):
            yield latest or frame
            number += 1
        if number == stop:
            return
        latest = frame
        if found == number:
            yield frame
            number += 1
    while latest and number < stop:
        yield latest
        number += 1
