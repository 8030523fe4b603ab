"""Pipes as the source and as the sink of restored frames."""

import contextlib
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Literal

from vsr.media.encoding.pipes import PipeSource, Y4mWriter
from vsr.media.pictures import Picture
from vsr.utils.files import cache_root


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


class PipeBuffer:
    """Holds the frames of a pipe around the current segment, so that networks read them like those of a file.

    Args:
        context: Frames that are held before and after the segment.

    Attributes:
        frames: The number of frames that the pipe has delivered so far.
    """

    def __init__(self, pipe: PipeSource, context: int) -> None:
        self.frames = 0
        self._pipe = pipe
        self._context = context
        self._held: list[Picture] = []

    def segments(self, length: int) -> Iterator[range]:
        """Yield each segment when its frames and their context have arrived."""
        first = 0
        while True:
            arrived = list(self._pipe.read(0, first + length + self._context - self.frames))
            self.frames += len(arrived)
            if first >= self.frames:
                return
            needed = self.frames - max(0, first - self._context)
            self._held = [*self._held, *arrived][-needed:]
            yield range(first, min(first + length, self.frames))
            first += length

    def read(self, first: int, stop: int) -> Iterator[Picture]:
        dropped = self.frames - len(self._held)
        assert first >= dropped, "the context is too short"
        return iter(self._held[first - dropped : stop - dropped])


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
        cache_root().mkdir(parents=True, exist_ok=True)  # the temporary folder of the system may be in memory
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
