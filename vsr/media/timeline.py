"""Find the frames of a video from its packets: their number, times and key frames, without decoding."""

import bisect
import functools
import math
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path

from av.container import InputContainer
from av.video.stream import VideoStream

from vsr.media.ending import whole_packets
from vsr.media.opening import fraction, holds_fields, is_recording, packets_of

# Each packet of these codecs contains one frame. In others some are hidden (VP8), empty or half a frame (MPEG-4).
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
        """Return the number of the last key frame up to frame ``number``, or of the one ``steps`` before that."""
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
