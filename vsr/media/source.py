"""A video to restore: its properties, and its frames in RGB by number."""

import bisect
import contextlib
import copy
import itertools
import logging
import math
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from pathlib import Path
from typing import Any, Self

import av
from av import VideoFrame
from av.audio.stream import AudioStream
from av.container import InputContainer
from av.sidedata.sidedata import Type
from av.stream import Discard, Disposition, Stream
from av.video.stream import VideoStream

from vsr.media import interlacing
from vsr.media.clock import LONGEST_GAP, Clock, has_long_gap, steady_times
from vsr.media.colour import ONE_THREAD, Colour, HdrLight
from vsr.media.containers import unread_files
from vsr.media.frame_index import Bookmark, FrameIndex, mended_frames, warn_of_damage
from vsr.media.interlacing import CYCLE, Treatment
from vsr.media.opening import fraction, is_recording, open_media, readable
from vsr.media.pictures import Picture, Shape, deinterlacer
from vsr.media.reader import check_whole, convert_frames, first_frame, frames_between, open_stream, with_hardware
from vsr.media.timeline import Timeline, in_decoding_order, read_timeline, regular_times
from vsr.utils.progress import duration_text

log = logging.getLogger(__name__)

HDR_MODES = ("bt709", "keep")


@dataclass(frozen=True)
class Track:
    """A stream other than the main video.

    Args:
        kind: audio, subtitle, attachment, cover, video (a second one) or data.
        codec: ffmpeg's name; '': unknown.
        metadata: language, title and others.
        disposition: ffmpeg's flags: default, forced ...
        late: Whether the track begins too late for ffmpeg to find it, unless the file is opened with ``late_tracks``.
        empty: Whether the track is announced, but contains no sound.
    """

    index: int
    kind: str
    codec: str
    metadata: Mapping[str, str]
    disposition: Disposition
    late: bool = False
    empty: bool = False

    @classmethod
    def of(cls, stream: Stream) -> "Track":
        cover = stream.type == "video" and stream.disposition & Disposition.attached_pic
        codec = ""
        if stream.codec_context is not None:
            codec = stream.codec_context.codec.canonical_name
        elif stream.type != "attachment":
            codec = getattr(stream, "name", None) or ""
        kind = "cover" if cover else stream.type
        empty = (
            isinstance(stream, AudioStream) and stream.codec_context is not None and not stream.codec_context.channels
        )
        return cls(stream.index, kind, codec, readable(stream.metadata), stream.disposition, empty=empty)

    def __str__(self) -> str:
        facts = [self.codec, *(self.metadata.get(key, "") for key in ("language", "title", "filename"))]
        return f"{self.kind} track {self.index} ({', '.join(fact for fact in facts if fact) or 'unknown'})"


class VideoSource:
    """The properties of a video, and its frames: upright, deinterlaced, in RGB.

    Args:
        hdr: bt709: convert HDR and wide gamuts to BT.709. keep: return the stored PQ or HLG values in BT.2020.
        deinterlace: auto: examine the frames, and choose one of the following. off: keep them as they are. frames: one
            picture per frame. fields: one per field. film: match the fields, and undo 3:2 pulldown.

    Attributes:
        width, height: The size of the upright frames, in pixels.
        frames: The exact number of frames that ``read`` returns.
        times: Display time of each frame, ascending, in units of ``time_base``. If a constant frame rate was rounded to
            the file's time units, these are the exact times.
        end: End of the last frame, in the same units.
        time_base: The unit of timestamps, in seconds.
        rate: Average frame rate.
        start: Time of the file's first audio or video data, in seconds.
        span: The start and end, in seconds, of the part of the other tracks that belongs to these frames.
        clock: Converts the stored times of the other tracks.
        pixel_aspect: Width / height of an upright pixel.
        rotation: Clockwise rotation, in degrees, that makes the stored frames upright.
        colour: The tags of the stored frames.
        hdr: PQ or HLG if ``read`` returns HDR; None if it returns SDR.
        light: HDR metadata, if HDR is kept.
        bits: The bits per stored value.
        grey: Whether the frames are stored without colours, as with the pixel format gray.
        interlaced: Whether the stored frames consist of two fields.
        treatment: What ``read`` does about fields; None: the video is progressive.
        damaged: Whether damaged frames have been met so far.
        captions: Whether the frames contain closed captions.
        alpha: Whether the first frame has transparent parts, or a WebM declares alpha. ``read`` ignores alpha.
        tracks: All other streams.
        chapters, metadata, track_metadata: The chapters and tags as PyAV reads them, for the file and for the video
            stream.

    Raises:
        ValueError: The file is not a video, or damaged; or an option is unknown.
    """

    colour: Colour
    time_base: Fraction
    times: Sequence[int]
    end: int
    rate: Fraction
    span = (-math.inf, math.inf)
    clock = Clock()
    treatment: Treatment | None = None
    damaged = False
    grey = False

    def __init__(self, path: str | Path, *, hdr: str = "bt709", deinterlace: str = "auto") -> None:
        check_options(hdr, deinterlace)
        self.path = Path(path)
        check_whole(self.path)
        first = first_frame(self.path)
        lost = unread_files(self.path)
        if lost:
            raise ValueError(
                f"{path}: expected one recording, got files that were appended to each other, of which FFmpeg ignores "
                f"{lost}. Use the single files, or join them with FFmpeg's concat demuxer."
            )
        with open_stream(self.path) as (container, stream):
            self._describe(stream, first, hdr)
            self._describe_file(container)
            self.rate = fraction(stream.average_rate or stream.guessed_rate, 25)
            self.end = (stream.start_time or 0) + (stream.duration or 0)
            marks = deinterlacer(stream)
            recording = is_recording(container)
            unordered = in_decoding_order(container, stream)
            timeline = None if unordered else read_timeline(self.path, container, stream)
        self._index: Timeline | FrameIndex
        if timeline and not (recording and has_long_gap(timeline.times, self.time_base)):
            self._index = timeline
            times = timeline.times
        else:
            times = self._decoded_times(recording=recording, unordered=unordered)
        self._bookmark = Bookmark()
        self._cycles: list[int] = []  # with pulldown: the number of the first frame of each cycle
        self._set_times(times)
        starts = interlacing.sample_starts(self.frames, self._index.key_before)
        self._treat(interlacing.choose_treatment(deinterlace, first, marks, starts, self._stored), deinterlace)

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
        number = max(0, first)
        stop = self.frames if stop is None else min(stop, self.frames)
        read = self._film if self._cycles else self._convert
        if number < stop:
            with contextlib.closing(read(number, stop)) as pictures:
                for picture in pictures:
                    yield picture
                    number += 1
        if number < stop:
            raise ValueError(
                f"{self.path}: expected {self.frames} frames, got {number}. The file has changed; start again."
            )

    def cut(
        self, first: int, stop: int, *, begin: Fraction | None = None, end: Fraction | None = None
    ) -> "VideoSource":
        """Return the frames from number ``first`` up to ``stop`` as a video, with their sound, subtitles and chapters.

        Args:
            begin, end: Seconds, on the clock of ``times``, at which the first frame appears and the last one ends, if
                they are shown for less than their whole time.

        Raises:
            ValueError: There are no such frames.
        """
        if not 0 <= first < min(stop, self.frames):
            raise ValueError(f"{self.path}: expected some of its {self.frames} frames, got {first} up to {stop}.")
        return _Cut(self, first, min(stop, self.frames), begin, end)

    def but(self, **properties: Any) -> Self:
        """Return a copy of this source with some attributes replaced, as in ``source.but(pixel_aspect=1)``."""
        other = copy.copy(self)
        vars(other).update(properties)
        return other

    def _film(self, first: int, stop: int) -> Generator[Picture]:
        """Yield frames like ``read``, from whole cycles of pulldown."""
        start = bisect.bisect_right(self._cycles, first) - 1
        end = bisect.bisect_left(self._cycles, stop)
        counts = (after - before for before, after in itertools.pairwise(self._cycles[start : end + 1]))
        with contextlib.closing(self._convert(max(0, CYCLE * start - 1), CYCLE * end)) as pictures:
            picture_before = next(pictures, None) if start else None
            film = interlacing.without_repeats(pictures, counts, picture_before)
            yield from itertools.islice(film, first - self._cycles[start], stop - self._cycles[start])

    def _convert(self, first: int, stop: int) -> Generator[Picture]:
        return convert_frames(self.path, first, stop, self._continued, **self._conversion)

    def _continued(self, start: int, stop: int | None) -> Generator[VideoFrame]:
        return self._bookmark.frames(self._stored, self._index.key_before(start), start, stop)

    def _stored(self, start: int, stop: int | None) -> Generator[VideoFrame]:
        """Yield the frames as the decoder returns them, with a substitute for each lost frame."""
        index = self._index
        if isinstance(index, FrameIndex):
            yield from with_hardware(self.path, start, lambda first, hardware: index.frames(first, stop, hardware))
            return
        try:
            for frame in frames_between(self.path, start, stop, index):
                yield frame
                start += 1
        except ValueError:
            if not self.damaged:
                warn_of_damage(self.path, start)
            self.damaged = True
            yield from mended_frames(self.path, start, stop, index)

    def _describe(self, stream: VideoStream, frame: VideoFrame, hdr: str) -> None:
        """Read the properties of the stream and its first frame."""
        self.index = stream.index
        self.time_base = fraction(stream.time_base, Fraction(1, av.time_base))
        self.codec = stream.codec_context.codec.canonical_name
        self.bits = max(part.bits for part in frame.format.components)
        self.grey = frame.format.name.startswith(("gray", "ya", "mono"))
        self.colour = Colour.of(frame)
        self.interlaced = bool(frame.interlaced_frame)
        self.hdr = self.colour.hdr if hdr == "keep" else None
        self.light = HdrLight.of(frame) if self.hdr else None
        with_alpha = any(part.is_alpha for part in frame.format.components)
        self.alpha = with_alpha and bool(frame.to_ndarray(format="rgba", threads=ONE_THREAD)[..., 3].min() < 255)
        # VP8 and VP9 store alpha as side data, which ffmpeg's decoders ignore
        self.alpha |= any(key.lower() == "alpha_mode" and value == "1" for key, value in stream.metadata.items())
        self.captions = Type.A53_CC in frame.side_data
        self.rotation = -frame.rotation % 360
        self.track_metadata = readable(stream.metadata)
        shape = Shape.of(frame)
        self.width, self.height = shape.size
        self.pixel_aspect = fraction(stream.sample_aspect_ratio, 1)
        if any(name == "transpose" for name, _ in shape.turn):
            self.height, self.width = shape.size
            self.pixel_aspect = 1 / self.pixel_aspect
        self._conversion: dict[str, Any] = {  # the arguments of ``Pictures``
            "pixels": "rgb24" if self.bits <= 8 else "rgb48le",
            "keep_hdr": self.hdr is not None,
            "quiet": True,
            "shape": shape,
        }

    def _describe_file(self, container: InputContainer) -> None:
        """Read the other tracks, the chapters and the metadata."""
        self.start = max(Fraction(container.start_time or 0, av.time_base), Fraction(0))
        # an MP4's chapter names are a discarded stream
        tracks = {stream.index: Track.of(stream) for stream in container.streams if stream.discard != Discard.all}
        if container.format.name in ("mpeg", "mpegts"):
            with open_media(self.path, late_tracks=True) as searched:
                for track in map(Track.of, searched.streams):
                    if track.index not in tracks or tracks[track.index].empty:
                        tracks[track.index] = replace(track, late=True)
        self.tracks = tuple(track for track in tracks.values() if track.index != self.index)
        self.chapters = container.chapters()
        self.metadata = readable(container.metadata)
        for chapter in self.chapters:
            chapter["time_base"] = fraction(chapter["time_base"])
            chapter["metadata"] = readable(chapter["metadata"])

    def _decoded_times(self, *, recording: bool, unordered: bool) -> tuple[int, ...]:
        """Decode all frames to index them; return their times without jumps."""
        log.info("%s: counting the frames by decoding them", self.path)
        index = self._index = FrameIndex(self.path)
        self.damaged = index.damaged
        stored = list(index.times)
        if unordered:
            stored.sort(key=lambda time: math.inf if time is None else time)
        step = 1 / self.rate / self.time_base
        times, self.clock = steady_times(stored, index.packets, index.heard, step, self.time_base, recording=recording)
        if self.clock.jumps or self.end <= times[-1]:
            self.end = times[-1] + index.length
        jumps = self.clock.jumps
        if jumps:
            if not 0 <= self.clock.times[0] - self.start < LONGEST_GAP:  # the sound begins after a jump
                self.start = times[0] * self.time_base
            self.span = float(self.start) - 0.1, math.inf
            when = "once, after" if len(jumps) == 1 else f"{len(jumps)} times, first after"
            log.info(
                "%s: the stored times jump %s %s; pictures and sound continue without a break",
                self.path, when, duration_text(jumps[0] - self.start),
            )  # fmt: skip
        return times

    @property
    def is_transparent(self) -> bool:
        """Whether the first frame shows transparent parts. A WebM only states that it may have some."""
        return self.alpha and self.codec not in ("vp8", "vp9")

    def _set_times(self, times: Sequence[int]) -> None:
        """Set the times of the frames, and replace the estimates of ``rate``, ``end`` and ``time_base``."""
        self.frames = len(times)
        exact = regular_times(times, self.time_base, self.rate)
        if exact:
            self.times, self.time_base = exact
            self.end = self.times[-1] + int(1 / self.rate / self.time_base)
        else:
            self.times = tuple(times)
            if self.end <= times[-1]:
                mean_gap = (times[-1] - times[0]) // (len(times) - 1)
                self.end = times[-1] + max(mean_gap, 1)
            self.rate = self.frames / ((self.end - times[0]) * self.time_base)

    def _treat(self, treatment: Treatment, mode: str) -> None:
        """Apply a treatment of fields to the times and to ``read``."""
        self._conversion |= {"deinterlace": treatment.deinterlace, "match": treatment.match}
        if treatment.note:
            self.treatment = treatment
            log.info("%s: %s", self.path, treatment.note)
        if treatment.doubled:
            pairs = itertools.pairwise([*self.times, self.end])
            times = [half for time, later in pairs for half in (2 * time, time + later)]
            self.time_base /= 2
            self.rate *= 2
            self.end *= 2
            self._set_times(times)
            return
        if mode in ("auto", "film") and (even := interlacing.even_film_times(self.times, self.time_base)):
            log.info("%s: found film that is marked for 3:2 pulldown; its frames are spaced evenly", self.path)
            self.rate = Fraction(24000, 1001)
            self._set_times(even)
        if treatment.pulldown:
            times, self.end, self._cycles = interlacing.film_times(self.times, self.end, self.time_base)
            self.time_base /= 4
            if len(times) < self.frames:  # one frame of each cycle is dropped
                self.rate *= Fraction(4, 5)
            self._set_times(times)


class _Cut(VideoSource):
    """Some consecutive frames of a video."""

    def __init__(self, whole: VideoSource, first: int, stop: int, begin: Fraction | None, end: Fraction | None) -> None:
        vars(self).update(vars(whole))
        self._whole = whole
        self._first = first
        self.frames = stop - first
        self.times = whole.times[first:stop]
        self.end = whole.times[stop] if stop < whole.frames else whole.end
        if begin is not None or end is not None:
            self._shorten(begin, end)
        self.start = self.times[0] * self.time_base
        self.span = float(self.start), float(self.end * self.time_base)

    def _shorten(self, begin: Fraction | None, end: Fraction | None) -> None:
        """Shorten the first and the last frame to ``begin`` and ``end``, with a precision of a millisecond."""
        finer = math.ceil(self.time_base * 1000)
        self.time_base /= finer
        times = [time * finer for time in self.times]
        self.end *= finer
        if begin is not None:
            times[0] = round(begin / self.time_base)
        if end is not None:
            self.end = max(round(end / self.time_base), times[-1] + 1)
        self.times = tuple(times)

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Picture]:
        stop = self.frames if stop is None else min(stop, self.frames)
        return self._whole.read(self._first + max(0, first), self._first + stop)


def check_options(hdr: str = "bt709", deinterlace: str = "auto") -> None:
    """Raise ValueError if an option of ``VideoSource`` is unknown."""
    for name, value, known in (("hdr", hdr, HDR_MODES), ("deinterlace", deinterlace, interlacing.DEINTERLACE_MODES)):
        if value not in known:
            raise ValueError(f"{name}: expected one of {', '.join(known)}, got {value!r}.")
