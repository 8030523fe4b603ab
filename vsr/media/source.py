"""A video to restore: its properties, and its frames in RGB by number."""

import contextlib
import functools
import logging
from collections.abc import Callable, Generator, Iterator, Mapping
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path

import av
from av import VideoFrame
from av.sidedata.sidedata import Type
from av.stream import Discard, Disposition, Stream
from av.video.stream import VideoStream

from vsr.media.colour import ONE_THREAD, Colour
from vsr.media.damaged import decode_all, mended_frames
from vsr.media.hdr import HdrLight
from vsr.media.opening import fraction, readable
from vsr.media.orientation import turning_filters
from vsr.media.pictures import Picture
from vsr.media.reader import check_whole, convert_frames, decode, frames_between, open_stream
from vsr.media.timeline import (
    Timeline,
    in_decoding_order,
    make_timeline,
    read_timeline,
    regular_times,
    rising_times,
)

log = logging.getLogger(__name__)

HDR_MODES = ("bt709", "keep")


@dataclass(frozen=True)
class Track:
    """A stream other than the main video.

    Args:
        index: Index of the stream in the file.
        kind: audio, subtitle, attachment, cover, video (a second one) or data.
        codec: ffmpeg's name; '': unknown.
        metadata: language, title and others.
        disposition: ffmpeg's flags: default, forced ...
    """

    index: int
    kind: str
    codec: str
    metadata: Mapping[str, str]
    disposition: Disposition

    @classmethod
    def of(cls, stream: Stream) -> "Track":
        cover = stream.type == "video" and stream.disposition & Disposition.attached_pic
        if stream.codec_context is not None:
            codec = stream.codec_context.codec.canonical_name
        else:
            codec = "" if stream.type == "attachment" else getattr(stream, "name", None) or ""
        kind = "cover" if cover else stream.type
        return cls(stream.index, kind, codec, readable(stream.metadata), stream.disposition)

    def __str__(self) -> str:
        facts = [self.codec, *(self.metadata.get(key, "") for key in ("language", "title", "filename"))]
        return f"{self.kind} track {self.index} ({', '.join(fact for fact in facts if fact) or 'unknown'})"


class VideoSource:
    """The properties of a video, and its frames: upright, deinterlaced, in RGB.

    Args:
        path: The video file.
        hdr: bt709: convert HDR and wide gamuts to BT.709. keep: return the stored PQ or HLG values in BT.2020.

    Attributes:
        width, height: Of the upright frames, in pixels.
        frames: The exact number of frames.
        times: Display time of each frame, ascending, in units of ``time_base``. If a constant frame rate was rounded to
            the file's time units, these are the exact times.
        end: End of the last frame, in the same units.
        time_base: In seconds.
        rate: Average frame rate.
        start: Time of the file's first audio or video data, in seconds.
        pixel_aspect: Width / height of an upright pixel.
        rotation: Clockwise rotation, in degrees, that makes the stored frames upright.
        colour: The tags of the stored frames.
        hdr: PQ or HLG if ``read`` returns HDR; None if it returns SDR.
        light: HDR metadata, if HDR is kept.
        bits: Per stored value.
        interlaced: Whether the stored frames consist of two fields.
        captions: Whether the frames contain closed captions.
        alpha: Whether the first frame has transparent parts, or may have them in WebM. ``read`` ignores them.
        tracks: All other streams.
        chapters, metadata, track_metadata: From PyAV, for the file and for the video stream.

    Raises:
        ValueError: The file is not a video, or damaged; or ``hdr`` is unknown.
    """

    colour: Colour
    time_base: Fraction

    def __init__(self, path: str | Path, *, hdr: str = "bt709") -> None:
        if hdr not in HDR_MODES:
            raise ValueError(f"hdr: expected one of {', '.join(HDR_MODES)}, got {hdr!r}.")
        self.path = Path(path)
        check_whole(self.path)
        with contextlib.closing(decode(self.path)) as frames:
            first = next(frames)
        with open_stream(self.path) as (container, stream):
            self._describe(stream, first)
            self.start = max(Fraction(container.start_time or 0, av.time_base), Fraction(0))
            self.tracks = tuple(
                Track.of(other)
                for other in container.streams
                if other.index != stream.index and other.discard != Discard.all  # that would be an MP4's chapter names
            )
            self.chapters = container.chapters()
            for chapter in self.chapters:
                chapter["time_base"], chapter["metadata"] = (
                    fraction(chapter["time_base"]),
                    readable(chapter["metadata"]),
                )
            self.metadata, self.track_metadata = readable(container.metadata), readable(stream.metadata)
            rate = fraction(stream.average_rate or stream.guessed_rate, 25)
            end = (stream.start_time or 0) + (stream.duration or 0)
            timeline = None if in_decoding_order(container, stream) else read_timeline(container, stream)
        self.hdr = self.colour.hdr if hdr == "keep" else None
        self.light = HdrLight.of(first) if self.hdr else None
        self._timeline, times = (timeline, timeline.times) if timeline else self._decoded_times(rate)
        self.frames = len(times)
        if exact := regular_times(times, self.time_base, rate):
            (self.times, self.time_base), self.rate = exact, rate
            self.end = self.times[-1] + int(1 / rate / self.time_base)
        else:
            gap = (times[-1] - times[0]) // (len(times) - 1) if len(times) > 1 else round(1 / rate / self.time_base)
            self.times, self.end = times, end if end > times[-1] else times[-1] + max(gap, 1)
            self.rate = self.frames / ((self.end - times[0]) * self.time_base)

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Picture]:
        """Yield the frames from number ``first`` up to ``stop``, arrays (h, w, 3) in RGB.

        They are uint8, or uint16 from 0 to 65535 if stored values have more than 8 bits. Decoding starts at the
        key frame before ``first``: for consecutive parts, one long call is faster than many.

        Args:
            stop: Number of the frame after the last; None: read all.

        Raises:
            ValueError: The file has changed, or cannot be decoded. Damaged frames raise no error: they are decoded as
                far as possible, and the first one is logged.
        """
        stop = self.frames if stop is None else min(stop, self.frames)
        number = max(0, first)
        try:
            for picture in self._convert(number, stop, frames_between):
                yield picture
                number += 1
        except ValueError:
            if self._timeline is None:
                raise
            log.warning(
                "%s is damaged near frame %d: frames are decoded as far as possible, and a missing one "
                "repeats the one before it", self.path, number,
            )  # fmt: skip
            for picture in self._convert(number, stop, mended_frames):
                yield picture
                number += 1
        if number < stop:
            raise ValueError(
                f"{self.path}: expected {self.frames} frames, got {number}. The file has changed; start again."
            )

    def _convert(self, first: int, stop: int, take: Callable[..., Generator[VideoFrame]]) -> Iterator[Picture]:
        """Yield the frames that ``take`` returns for a video, in RGB."""
        if first < stop:
            kind = {"pixels": "rgb24" if self.bits <= 8 else "rgb48le", "keep_hdr": self.hdr is not None, "quiet": True}
            known = functools.partial(take, self.path, timeline=self._timeline)
            with contextlib.closing(convert_frames(self.path, first, stop, known, **kind)) as pictures:
                yield from pictures

    def _describe(self, stream: VideoStream, frame: VideoFrame) -> None:
        """Read the properties of the stream and its first frame."""
        self.index, self.time_base = stream.index, fraction(stream.time_base, Fraction(1, av.time_base))
        self.codec, self.pixel_format = stream.codec_context.codec.canonical_name, frame.format.name
        self.bits = max(part.bits for part in frame.format.components)
        self.colour, self.interlaced = Colour.of(frame), bool(frame.interlaced_frame)
        with_alpha = any(part.is_alpha for part in frame.format.components)
        self.alpha = with_alpha and bool(frame.to_ndarray(format="rgba", threads=ONE_THREAD)[..., 3].min() < 255)
        # VP8 and VP9 store it beside the frames, where ffmpeg's decoders ignore it
        self.alpha |= any(key.lower() == "alpha_mode" and value == "1" for key, value in stream.metadata.items())
        self.captions = Type.A53_CC in frame.side_data
        self.rotation = -frame.rotation % 360
        turned = any(name == "transpose" for name, _ in turning_filters(frame))
        self.width, self.height = (frame.height, frame.width) if turned else (frame.width, frame.height)
        aspect = fraction(stream.sample_aspect_ratio, 1)
        self.pixel_aspect = 1 / aspect if turned else aspect

    def _decoded_times(self, rate: Fraction) -> tuple[Timeline | None, tuple[int, ...]]:
        """Decode all frames; return their times, and a timeline if these are sufficient for finding frames."""
        log.info("%s: counting the frames by decoding them", self.path)
        try:
            shown = [_times_of(frame) for frame in decode(self.path)]
        except ValueError:  # read() will report the damage
            shown = [_times_of(frame) for frame in decode_all(self.path)]
        timeline = make_timeline([time for time, _, _ in shown], {time for time, _, key in shown if key})
        if timeline:
            return timeline, tuple(sorted(timeline.times))
        return None, rising_times([time for _, time, _ in shown], 1 / rate / self.time_base)


def _times_of(frame: VideoFrame) -> tuple[int | None, int | None, bool]:
    return frame.pts, frame.best_effort_timestamp, frame.key_frame
