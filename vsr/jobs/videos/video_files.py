"""Write a restored video: to a file, through segments that survive an interruption, or to a pipe."""

import contextlib
import dataclasses
import logging
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Literal

import av.error

from vsr.jobs.forecast import Space
from vsr.jobs.output_folder import OccupiedError, ResultFolder, short_hash
from vsr.jobs.videos.segments import JoinedSink, WorkFolder, folder_beside, has_segments, segments_of
from vsr.media.encoding.pipes import Y4mWriter
from vsr.media.encoding.plan import Plan
from vsr.media.encoding.writer import join, write_segment
from vsr.media.pictures import Picture
from vsr.media.reader import count_frames
from vsr.utils.files import cache_root
from vsr.utils.trash import remove

log = logging.getLogger(__name__)


class DamagedSegmentError(ValueError):
    """Segments were missing or damaged; the damaged ones have been removed."""


class Segments(JoinedSink):
    """The ``Sink`` for a video file, which gets the sound, subtitles, chapters and timing of its source."""

    def __init__(self, plan: Plan, results: ResultFolder, *, wait: bool = True, mark: str = "") -> None:
        super().__init__(plan.source.path, plan.target, results, plan.identity + mark, wait=wait)
        self.plan = plan
        self.bits = plan.bits
        self.folder = self.work.path

    def report_others(self) -> None:
        """Log why the segments of other jobs are not used."""
        for other in filter(has_segments, self.work.others()):
            fate = "removed when the video is complete" if self.work.replaces(other) else "kept"
            log.info(
                "%s: not continuing the segments in %s, because the network, options, input or vsr have changed. They "
                "are %s", self.plan.target, other, fate,
            )  # fmt: skip

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        try:
            with super().running():
                yield
        except BaseException:
            if self._origin.is_pipe:  # no job can continue these segments
                if has_segments(self.folder):
                    log.info("%s: the frames so far are kept in %s, as playable videos", self.name, self.folder)
                else:
                    self.work.remove(others=False)
            raise

    def write(self, segment: range, frames: Iterator[Picture]) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        write_segment(self.plan, frames, segment.start, self._path(segment))

    def space(self, sample: Sequence[Picture], left: int) -> Space:
        """Return the disk space of the video, without sound, by encoding one frame and some consecutive ones."""
        key_size = self._encoded_size(sample[:1])
        further_size = max(0, self._encoded_size(sample) - key_size) / max(1, len(sample) - 1)
        frames = self.plan.source.frames
        key_frames = len(segments_of(frames))
        size = round(key_frames * key_size + (frames - key_frames) * further_size)
        missing_segments = size * left // frames
        return Space(self.plan.target.parent, size, size + missing_segments)

    def finish(self, segments: Sequence[range]) -> bool:
        if self._origin.is_pipe:  # a pipe's length is only known now
            self.plan = dataclasses.replace(self.plan, source=self.plan.source.cut(0, segments[-1].stop))
        return super().finish(segments)

    def _is_written(self, segment: range) -> bool:
        return self._path(segment).exists()

    def _join(self, segments: Sequence[range]) -> None:
        source = self.plan.source.path
        target = self.plan.target
        try:
            self._results.check([target.name], [source])
            join(
                self.plan, list(map(self._path, segments)), record=lambda _: self._results.record(target.name, [source])
            )
        except (ValueError, FileNotFoundError, av.error.FFmpegError) as error:
            if self._origin.is_pipe:
                raise ValueError(f"{target}: joining has failed: {error}") from error
            if isinstance(error, OccupiedError):
                raise ValueError(f"{error} The restored frames are kept: the same command then joins them.") from error
            damaged = [self._path(segment) for segment in segments if not _holds(self._path(segment), segment)]
            for path in damaged:
                remove(path)
            if damaged:
                raise DamagedSegmentError(f"{', '.join(map(str, damaged))}: missing or damaged") from error
            raise ValueError(
                f"{target}: joining has failed: {error}. The restored frames are kept in {self.folder}, as videos that "
                "can be played; the same command tries again."
            ) from error

    def _encoded_size(self, pictures: Sequence[Picture]) -> int:
        self.folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self.folder) as folder:  # if killed, it is removed with the segments
            path = Path(folder, f"sample{self.plan.target.suffix}")
            write_segment(self.plan, pictures, 0, path)
            return path.stat().st_size

    def _path(self, segment: range) -> Path:
        return self.folder / f"{segment.start:08d}{self.plan.target.suffix}"


def _holds(path: Path, segment: range) -> bool:
    """Return whether a file is a whole video with the number of frames of a segment."""
    try:
        return count_frames(path) == len(segment)
    except (ValueError, OSError):
        return False


def remove_joined_parts(target: Path, source: Path, results: ResultFolder) -> None:
    """Remove the segments of a job that was killed after it joined the video. Keep the segments of any later job."""
    origin = results.origin(source)
    work = WorkFolder(folder_beside(target), short_hash(None), origin, results.job_hash, overwrite=results.overwrite)
    work.remove(target)


@contextlib.contextmanager
def opened_pipe(pipe: Path, mode: Literal["rb", "wb"]) -> Iterator[BinaryIO]:
    """Yield a named pipe, or for '-' the standard input or output."""
    if str(pipe) != "-":
        with pipe.open(mode) as file:
            yield file
        return
    stream = sys.stdin if mode == "rb" else sys.stdout
    if stream.isatty():
        example = "ffmpeg -i in.avi -f yuv4mpegpipe - | vsr restore - - | ffmpeg -i - out.mp4"
        raise ValueError(f"-: expected a pipe, got a terminal. For example: {example}")
    yield stream.buffer


class PipeSink:
    """Writes restored frames as y4m, and stores nothing; see ``Sink``."""

    def __init__(self, pipe: Path, writer: Y4mWriter, *, exact: bool) -> None:
        self.name = "standard output" if str(pipe) == "-" else str(pipe)
        self.bits = writer.plan.bits
        self.features: Path | None = None
        self._writer = writer
        self._exact = exact

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        if not self._exact:
            yield
            return
        cache_root().mkdir(parents=True, exist_ok=True)  # not the system's temporary folder, which may be in RAM
        with tempfile.TemporaryDirectory(prefix="features.", dir=cache_root()) as folder:
            self.features = Path(folder)
            yield

    def has(self, segment: range) -> bool:
        return False

    def free(self, segments: Sequence[range]) -> Iterator[range]:
        return iter(segments)

    def write(self, segment: range, frames: Iterator[Picture]) -> None:
        self._writer.write(frames)

    def space(self, sample: Sequence[Picture], left: int) -> None:
        return None

    def finish(self, segments: Sequence[range]) -> bool:
        return True
