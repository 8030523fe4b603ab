"""Read video from a pipe and write it to one, in a single pass: ffmpeg before or after vsr."""

import itertools
import logging
import sys
import tempfile
from collections.abc import Generator, Iterable, Iterator
from dataclasses import replace
from fractions import Fraction
from pathlib import Path
from typing import IO, Any

import av.error
import numpy as np
from av import VideoFrame

from vsr.media.encoding.plan import draft_plan
from vsr.media.encoding.segments import Converter
from vsr.media.encoding.writer import join, plan_output, write_segment
from vsr.media.opening import fraction, open_pipe, packets_of, reason
from vsr.media.pictures import Picture, Pictures, deinterlacer
from vsr.media.source import VideoSource, check_options

log = logging.getLogger(__name__)

_Y4M = {"yuv420p": "420jpeg", "yuv422p": "422", "yuv444p": "444", "yuv420p10le": "420p10", "yuv422p10le": "422p10",
        "yuv444p10le": "444p10"}  # fmt: skip


class PipeSource(VideoSource):
    """A video from a stream of bytes, in y4m or another format that ffmpeg reads without seeking.

    Its rate is taken as constant, and its length is unknown: ``frames`` is ``sys.maxsize``. ``read`` works once.

    Args:
        name: For messages.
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
        try:
            container = open_pipe(stream)
            video = container.streams.video[0]
            frames = self._decoded(container, video)
            first = next(frames)
        except (av.error.FFmpegError, LookupError, StopIteration) as error:
            cause = f" ({reason(error)})" if isinstance(error, av.error.FFmpegError) else ""
            raise ValueError(f"{name}: expected a video, got none{cause}. Give ffmpeg: -f yuv4mpegpipe -") from error
        self._describe(video, first, hdr)
        self._frames = itertools.chain([first], frames)
        marks, each = deinterlacer(video), 2 if deinterlace == "fields" else 1
        if marks and deinterlace in ("frames", "fields"):
            marks = marks.replace("deint=interlaced", "deint=all").replace("send_frame", f"send_{deinterlace[:-1]}")
        self._how["deinterlace"] = marks = "" if deinterlace == "off" else marks
        if marks and (first.interlaced_frame or "deint=all" in marks):
            log.info("%s: deinterlaced to one picture per %s", name, "field" if each == 2 else "frame")
        if len(container.streams) > 1:
            log.warning("%s: sound and subtitles in a pipe are dropped", name)
        self.rate = fraction(video.average_rate or video.guessed_rate, 25) * (each if marks else 1)
        self.time_base, self.start = 1 / self.rate, Fraction(0)
        self.times, self.frames, self.end = range(sys.maxsize), sys.maxsize, sys.maxsize
        self.tracks, self.chapters, self.metadata = (), [], {}

    def _decoded(self, container: Any, video: Any) -> Iterator[VideoFrame]:
        with container:
            for packet in itertools.chain(packets_of(container, [video]), [None]):
                try:
                    yield from video.decode(packet)
                except av.error.FFmpegError as error:
                    log.warning("%s: a damaged frame is dropped: %s", self.path, reason(error))

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Picture]:
        yield from itertools.islice(Pictures(str(self.path), **self._how).convert(self._frames), first, stop)


def write_stream(
    source: VideoSource,
    frames: Iterable[Picture],
    target: Path | IO[bytes],
    *,
    size: tuple[int, int],
    pixel_aspect: Fraction | None = None,
    codec: str | None = None,
    crf: int | None = None,
    pix_fmt: str | None = None,
    lossless: bool = False,
) -> int:
    """Write the restored frames of a source as they come, to a video file or as y4m to a stream; return their number.

    For the other arguments and the errors see ``plan_output``; y4m takes only ``pix_fmt`` of the encoder's options.
    """
    if not isinstance(target, Path):
        if codec or crf is not None or lossless:
            raise ValueError(
                "codec, crf, lossless: expected none for a pipe, whose frames are not compressed. Remove it."
            )
        return _write_y4m(source.but(pixel_aspect=pixel_aspect or source.pixel_aspect), frames, target, size, pix_fmt)
    plan = plan_output(
        source, target, size=size, pixel_aspect=pixel_aspect, codec=codec, crf=crf, pix_fmt=pix_fmt, lossless=lossless
    )
    for note in plan.notes:
        log.info("%s: %s", target, note)
    segment = Path(tempfile.mkdtemp(prefix="vsr-frames-", dir=target.parent), f"frames{target.suffix}")
    try:
        count = write_segment(plan, frames, 0, segment)
    except BaseException:
        segment.parent.rmdir()
        raise
    try:
        join(plan if count == source.frames else replace(plan, source=plan.source.cut(0, count)), [segment])
    except BaseException:
        log.error("%s: the restored frames are kept in %s", target, segment)
        raise
    segment.unlink()
    segment.parent.rmdir()
    return count


def _write_y4m(
    source: VideoSource, frames: Iterable[Picture], target: IO[bytes], size: tuple[int, int], pix_fmt: str | None
) -> int:
    """Write y4m by hand: PyAV 18 cannot pass the shape of the pixels to ffmpeg's writer."""
    pix_fmt = pix_fmt or ("yuv420p10le" if source.hdr else "yuv420p")
    if pix_fmt not in _Y4M:
        raise ValueError(f"pix_fmt: expected one of {', '.join(_Y4M)} for a pipe, got {pix_fmt!r}.")
    plan = draft_plan(source, Path("pipe.mkv"), size, codec="ffv1", crf=None, pix_fmt=pix_fmt, lossless=False)
    log.info(
        "y4m has no sound, subtitles or colour tags; pass ffmpeg -colorspace %d -color_trc %d -color_primaries %d",
        plan.colour.matrix, plan.colour.transfer, plan.colour.primaries,
    )  # fmt: skip
    if source.end - source.times[0] != source.frames * plan.unit:
        log.warning("%s: y4m has a constant rate, so its frames are spaced evenly, at %.3f fps", source.path, plan.rate)
    rate, aspect = (f"{value.numerator}:{value.denominator}" for value in (plan.rate, source.pixel_aspect))
    target.write(
        f"YUV4MPEG2 W{size[0]} H{size[1]} F{rate} Ip A{aspect} C{_Y4M[pix_fmt]} XCOLORRANGE=LIMITED\n".encode()
    )
    convert, count, depth = Converter(plan), 0, 2 if "10" in pix_fmt else 1
    for picture in frames:
        target.write(b"FRAME\n")
        for plane in convert(picture).planes:
            rows = np.frombuffer(bytes(plane), np.uint8).reshape(plane.height, -1)
            target.write(rows[:, : depth * plane.width].tobytes())
        count += 1
    target.flush()
    return count
