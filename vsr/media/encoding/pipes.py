"""Read video from a pipe and write video to a pipe in a single pass, so that ffmpeg can run before or after vsr."""

import itertools
import logging
import sys
from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import replace
from fractions import Fraction
from pathlib import Path
from typing import IO, Any, Self, cast

import av.error
import numpy as np
from av import VideoFrame
from av.container import InputContainer
from av.video.stream import VideoStream

from vsr.media.clock import LONGEST_GAP
from vsr.media.encoding.plan import draft_plan
from vsr.media.encoding.writer import Converter, join, plan_output, write_segment
from vsr.media.opening import fraction, is_recording, open_pipe, packets_of, reason
from vsr.media.pictures import Picture, Pictures, deinterlacer
from vsr.media.source import VideoSource, check_options
from vsr.media.timeline import in_decoding_order
from vsr.utils.files import temporary_beside
from vsr.utils.trash import remove

log = logging.getLogger(__name__)

_Y4M_FORMATS = {  # y4m's name of each pixel format
    "yuv420p": "420jpeg",
    "yuv422p": "422",
    "yuv444p": "444",
    "yuv420p10le": "420p10",
    "yuv422p10le": "422p10",
    "yuv444p10le": "444p10",
}


class PipeSource(VideoSource):
    """A video from a stream of bytes, in y4m or another format that ffmpeg reads without seeking.

    Its frame rate is constant: a frame with a longer duration is repeated. Its length is unknown, so ``frames`` is
    ``sys.maxsize``. Each frame can be read only once.

    Args:
        name: The name of the source, for messages.
        hdr: See ``VideoSource``.
        deinterlace: auto: deinterlace what is marked as interlaced; or off, frames, fields.

    Raises:
        ValueError: The stream contains no video, or an option is unknown.
    """

    def __init__(
        self, stream: IO[bytes], name: str = "standard input", *, hdr: str = "bt709", deinterlace: str = "auto"
    ) -> None:
        check_options(hdr, deinterlace)
        if deinterlace == "film":
            raise ValueError(
                f"deinterlace: expected a file for 'film', got {name}. Use ffmpeg's -vf fieldmatch,decimate."
            )
        self.path = Path(name)
        self._stream = _GuardedStream(stream)
        try:
            container = open_pipe(cast(IO[bytes], self._stream))
            video = container.streams.video[0]
            self.rate = fraction(video.average_rate or video.guessed_rate, 25)
            frames = self._decoded(container, video)
            if not in_decoding_order(container, video):  # otherwise the timestamps are not display times
                frames = self._at_constant_rate(frames, self.rate, is_recording(container))
            first = next(frames)
        except (av.error.FFmpegError, LookupError, StopIteration) as error:
            self._stream.raise_error()
            cause = f" ({reason(error)})" if isinstance(error, av.error.FFmpegError) else ""
            raise ValueError(f"{name}: expected a video, got none{cause}. Give ffmpeg: -f yuv4mpegpipe -") from error
        if len(container.streams) > 1:
            log.warning("%s: sound and subtitles in a pipe are dropped", name)
        self._describe(video, first, hdr)
        self._choose_deinterlacer(video, first, deinterlace)
        self._pictures = Pictures(name, **self._conversion).convert(itertools.chain([first], frames))
        self.time_base = 1 / self.rate
        self.start = Fraction(0)
        self.frames = self.end = sys.maxsize
        self.times = range(sys.maxsize)
        self.tracks = ()
        self.chapters = []
        self.metadata = {}

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Picture]:
        """Yield the next frames; numbers count from the first frame that has not been read yet."""
        yield from itertools.islice(self._pictures, first, stop)

    def skip(self, count: int) -> int:
        """Drop frames; return the number of frames seen, which is ``count`` + 1 unless the pipe has ended."""
        seen = sum(1 for _ in self.read(0, count))
        following = list(self.read(0, 1))
        self._pictures = itertools.chain(following, self._pictures)
        return seen + len(following)

    def limited(self, count: int) -> Self:
        """Return a source that ends after at most ``count`` more frames."""
        return self.but(_pictures=self.read(0, count))

    def _choose_deinterlacer(self, video: VideoStream, first: VideoFrame, mode: str) -> None:
        arguments = "" if mode == "off" else deinterlacer(video)
        if arguments and mode != "auto":
            arguments = arguments.replace("deint=interlaced", "deint=all")
        if arguments and mode == "fields":
            arguments = arguments.replace("send_frame", "send_field")
            self.rate *= 2
        self._conversion["deinterlace"] = arguments
        if arguments and (first.interlaced_frame or "deint=all" in arguments):
            log.info("%s: deinterlaced to one picture per %s", self.path, "field" if mode == "fields" else "frame")

    def _decoded(self, container: InputContainer, video: VideoStream) -> Iterator[VideoFrame]:
        with container:
            used = 0  # bytes up to the end of the last packet
            for packet in packets_of(container, [video]):
                self._stream.raise_error()
                used = (packet.pos or 0) + packet.size
                yield from self._decode(video, packet)
            self._stream.raise_error()
            yield from self._decode(video, None)
            if container.format.name == "yuv4mpegpipe" and 0 < used < self._stream.bytes_read:
                log.warning("%s: ends within a frame. Has the program that writes it failed?", self.path)

    def _decode(self, video: VideoStream, packet: Any) -> list[VideoFrame]:
        try:
            return video.decode(packet)
        except av.error.FFmpegError as error:
            log.warning("%s: a damaged frame is dropped: %s", self.path, reason(error))
            return []

    def _at_constant_rate(self, frames: Iterable[VideoFrame], rate: Fraction, recording: bool) -> Iterator[VideoFrame]:
        """Repeat each frame until the time of the next one, so that a still scene keeps its length."""
        previous = None
        due = 0.0  # seconds at which the next frame is expected
        warned = False
        for frame in frames:
            time = due if frame.pts is None else float(frame.pts * fraction(frame.time_base))
            jumps = recording and abs(time - due) > LONGEST_GAP
            if previous is None or jumps:
                previous = frame
                due = time
            late = float((time - due) * rate)  # in frames
            repeats = max(0, int(late + 0.25))  # stored times are rounded
            if not warned and (repeats or late < -rate):
                warned = True
                log.info("%s: a pipe is read at a constant rate, %.3f fps; a file keeps its times", self.path, rate)
            yield from itertools.repeat(previous, repeats)
            yield frame
            previous = frame
            due += float((repeats + 1) / rate)


class _GuardedStream:
    """Wrap a stream, and save Ctrl-C and errors for ``raise_error``. PyAV would print Ctrl-C and treat it as EOF."""

    def __init__(self, stream: IO[bytes]) -> None:
        self.bytes_read = 0
        self._stream = stream
        self._error: BaseException | None = None
        # Python raises a pending Ctrl-C on entering a function, before any `try`. A generator resumes inside its `try`.
        reads = self._reads()
        next(reads)
        self.read = reads.send

    def __getattr__(self, name: str) -> Any:  # a file that is redirected to the standard input can seek
        return getattr(self._stream, name)

    def raise_error(self) -> None:
        if self._error is not None:
            raise self._error from None

    def _reads(self) -> Generator[bytes, int]:
        data = b""
        try:
            while True:
                size = yield data
                data = self._stream.read(size)
                self.bytes_read += len(data)
        except (KeyboardInterrupt, OSError) as error:
            self._error = error
        while True:
            yield b""


class Y4mWriter:
    """Writes restored frames to a stream as y4m. PyAV 18 cannot pass the pixel aspect ratio to ffmpeg's y4m writer.

    For the arguments and the errors see ``plan_output``; y4m takes only ``pix_fmt`` of the encoder's options.
    """

    def __init__(
        self,
        source: VideoSource,
        target: IO[bytes],
        *,
        size: tuple[int, int],
        pixel_aspect: Fraction | None = None,
        codec: str | None = None,
        crf: int | None = None,
        pix_fmt: str | None = None,
        lossless: bool = False,
        keep_form: bool = False,
    ) -> None:
        if codec or crf is not None or lossless:
            raise ValueError(
                "codec, crf, lossless: expected none for a pipe, whose frames are not compressed. Remove it."
            )
        is_deep = source.hdr or (keep_form and source.bits > 8)
        pix_fmt = pix_fmt or ("yuv420p10le" if is_deep else "yuv420p")
        if pix_fmt not in _Y4M_FORMATS:
            raise ValueError(f"pix_fmt: expected one of {', '.join(_Y4M_FORMATS)} for a pipe, got {pix_fmt!r}.")
        source = source.but(pixel_aspect=pixel_aspect or source.pixel_aspect, tracks=())
        self.plan = draft_plan(source, Path("pipe.mkv"), size, codec="ffv1", crf=None, pix_fmt=pix_fmt, lossless=False)
        self._target = target
        self._convert = Converter(self.plan)
        self._has_header = False

    def write(self, frames: Iterable[Picture]) -> None:
        bytes_per_value = self.plan.bits // 8
        for picture in frames:
            if not self._has_header:
                self._write_header()
            self._target.write(b"FRAME\n")
            for plane in self._convert(picture).planes:
                rows = np.frombuffer(bytes(plane), np.uint8).reshape(plane.height, -1)
                self._target.write(rows[:, : bytes_per_value * plane.width].tobytes())
        self._target.flush()

    def _write_header(self) -> None:
        plan = self.plan
        source = plan.source
        # After `-i`, ffmpeg 8 takes these options as an order to convert the colours.
        log.info(
            "y4m has no sound, subtitles or colour tags; name the colours before the input: "
            "ffmpeg -colorspace %d -color_trc %d -color_primaries %d -i -",
            plan.colour.matrix, plan.colour.transfer, plan.colour.primaries,
        )  # fmt: skip
        length = source.end - source.times[0]
        rate = max((source.frames / (length * source.time_base)).limit_denominator(1001), Fraction(1, 1001))
        if length != source.frames * plan.unit:
            log.info("%s: y4m has a constant rate, so its frames are spaced evenly, at %.3f fps", source.path, rate)
        header = (
            f"YUV4MPEG2 W{plan.width} H{plan.height} F{_ratio(rate)} Ip A{_ratio(source.pixel_aspect)} "
            f"C{_Y4M_FORMATS[plan.encoding.pix_fmt]} XCOLORRANGE=LIMITED\n"
        )
        self._target.write(header.encode())
        self._has_header = True


def _ratio(value: Fraction) -> str:
    return f"{value.numerator}:{value.denominator}"


def write_stream(
    source: VideoSource, frames: Iterable[Picture], target: Path, *, record: Callable[[int], object], **encoding: Any
) -> None:
    """Write the frames of a source to a video file, in one piece; see ``plan_output`` and ``join``."""
    plan = plan_output(source, target, **encoding)
    # The name is fixed, so that the next run overwrites the file of a killed run.
    segment = temporary_beside(temporary_beside(target))
    count = write_segment(plan, frames, 0, segment)
    if count != source.frames:
        plan = replace(plan, source=plan.source.cut(0, count))
    try:
        join(plan, [segment], record=record)
    except BaseException:
        log.error("%s: the frames are kept in %s", target, segment)
        raise
    remove(segment)
