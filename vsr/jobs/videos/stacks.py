"""Read a clip from one array (t, h, w, c), and write a restored one through segments that survive an interruption."""

import dataclasses
import itertools
from collections.abc import Generator, Iterator, Sequence
from pathlib import Path
from typing import Self

import numpy as np

from vsr.interfaces import Array
from vsr.jobs.chain import FLOAT_BITS
from vsr.jobs.forecast import Space
from vsr.jobs.names import NumberedNames
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.picture_files import PictureFiles
from vsr.jobs.videos.frame_files import FrameFolder
from vsr.jobs.videos.segments import JoinedSink
from vsr.media.array_writing import write_into, write_stored
from vsr.media.arrays import ArrayHeader, ArrayRules, array_header, read_stored, stored_frames
from vsr.media.photo_files import Photo
from vsr.media.source import VideoSource
from vsr.media.tiff_marks import TIFF_SUFFIXES, TiffMarks
from vsr.utils.files import replacing
from vsr.utils.trash import remove

_OF_SEGMENTS = ArrayRules(axes="hwc")


class ArrayClip(FrameFolder):
    """A .npy or TIFF file whose frames are read one at a time. Results written to a folder are numbered from 1."""

    array: ArrayHeader

    def __init__(self, path: Path, files: PictureFiles) -> None:
        self.path = path
        self._files = files
        self._rules = files.arrays.input_rules
        self._first = 0
        self.array = array_header(path, self._rules)
        self.frames = self.array.frames or 1
        self.height, self.width = self.array.size
        self.names = list(NumberedNames(Path(f"frame_%06d{path.suffix}"), self.frames))
        self.bits = 8 if self.array.dtype == np.uint8 else 16
        self.grey = self.array.bands == 1
        self.icc_profile = None

    def marks(self, number: int) -> TiffMarks:
        return self.array.marks

    def shared_marks(self) -> TiffMarks:
        marks = self.array.marks
        # If the counts differ, the times cover several files of a recording.
        times = marks.times if len(marks.times) == self.array.frames else ()
        return dataclasses.replace(marks, times=times[self._first : self._first + self.frames])

    def cut(self, first: int, stop: int) -> Self:
        clip = super().cut(first, stop)
        clip._first += first
        return clip

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Array]:
        """Yield the frames from number ``first`` up to ``stop``, (h, w, c) as from ``read_array``."""
        numbers = range(self._first, self._first + self.frames)[first:stop]
        for number, values in zip(numbers, stored_frames(self.path, self._rules, numbers), strict=True):
            yield self._pixels(self._files.photo_of(values, f"{self.path}, frame {number}", self.array))

    def _photo(self, number: int) -> Photo:
        frame = self._first + number
        values = read_stored(self.path, self._rules, frame=frame)
        return self._files.photo_of(values, f"{self.path}, frame {frame}", self.array)


class ArraySegments(JoinedSink):
    """The ``Sink`` for one array of all frames. With ``grey``, it stores only the first of the equal channels."""

    bits = FLOAT_BITS

    def __init__(
        self,
        clip: FrameFolder | VideoSource,
        target: Path,
        files: PictureFiles,
        results: ResultFolder,
        *,
        wait: bool,
        grey: bool,
    ) -> None:
        self._clip = clip
        like = clip.array if isinstance(clip, FrameFolder) else None
        self._files = files if like else PictureFiles()  # no range was applied to ordinary frames
        levels = np.dtype(np.uint16 if clip.bits > 8 else np.uint8)
        self._like = like or ArrayHeader(clip.height, clip.width, 3, clip.frames, levels, "thwc")
        marks = TiffMarks()
        if isinstance(clip, FrameFolder):
            marks = clip.shared_marks() if target.suffix.lower() in TIFF_SUFFIXES else clip.marks(0) or marks
        self._like = dataclasses.replace(self._like, marks=marks)
        self._bands = slice(1 if grey or (marks.value_function and not like) else None)  # ImageJ cannot calibrate RGB

        results.create()
        form = ["marks"] if marks.value_function or marks.no_data is not None else []  # they change the stored values
        super().__init__(clip.path, target, results, *form, wait=wait)

    def write(self, segment: range, frames: Iterator[Array]) -> None:
        self.work.path.mkdir(parents=True, exist_ok=True)
        for leftover in self.work.path.glob(f".{self._path(segment).name}.*.tmp"):  # left by a killed process
            remove(leftover)
        values = itertools.starmap(self._values, zip(segment, frames, strict=True))
        as_segment = dataclasses.replace(self._like, layout="thwc")
        write_stored(self._path(segment), values, len(segment), as_segment)

    def _values(self, number: int, frame: Array) -> Array:
        has_mark = self._like.marks.no_data is not None
        source = self._clip.with_gaps(number) if has_mark and isinstance(self._clip, FrameFolder) else None
        return self._files.file_values(frame[..., self._bands], self._like, source.missing if source else None)

    def space(self, sample: Sequence[Array], left: int) -> Space:
        frame_bytes = self._files.file_values(sample[0][..., self._bands], self._like).nbytes
        size = frame_bytes * self._clip.frames
        return Space(self._target.parent, size, size + frame_bytes * left)

    def _join(self, segments: Sequence[range]) -> None:
        parts = (stored_frames(self._path(segment), _OF_SEGMENTS, range(len(segment))) for segment in segments)
        frames = itertools.chain.from_iterable(parts)
        with replacing(self._target) as temporary:
            with temporary.open("wb") as file:
                header, _ = self._files.result_form(self._like)
                write_into(file, self._target, frames, self._clip.frames, header, same_area=True)
            self._results.record(self._target.name, [self._clip.path])

    def _is_written(self, segment: range) -> bool:
        try:
            return array_header(self._path(segment), _OF_SEGMENTS).frames == len(segment)
        except (FileNotFoundError, ValueError):  # a damaged one is restored again
            return False

    def _path(self, segment: range) -> Path:
        return self.work.path / f"{segment.start:08d}.npy"
