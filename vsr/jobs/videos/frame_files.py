"""Read a clip from numbered pictures in a folder, and write a restored one."""

import contextlib
import copy
import dataclasses
import logging
from collections import Counter
from collections.abc import Container, Generator, Iterable, Iterator, Sequence
from fractions import Fraction
from functools import partial
from pathlib import Path
from typing import Self

import numpy as np

from vsr.jobs.chain import FLOAT_BITS
from vsr.jobs.forecast import Space
from vsr.jobs.job import RestoreJob
from vsr.jobs.names import NumberedNames, folded, frame_names, is_pattern, is_pipe, listed
from vsr.jobs.output_folder import ResultFolder, short_hash
from vsr.jobs.photos.channels import visible_colours, with_alpha_of
from vsr.jobs.picture_files import PictureFiles
from vsr.jobs.videos.segments import WorkFolder
from vsr.media.arrays import ArrayHeader
from vsr.media.colour import UNKNOWN, Colour
from vsr.media.photo_files import FORMATS, Photo, Pixels, check_quality, format_of
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.media.tiff_marks import TiffMarks
from vsr.processes.work_queue import claim_segments
from vsr.utils.files import temporary_beside
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_ahead
from vsr.utils.resources import processors
from vsr.utils.text import amount
from vsr.utils.trash import remove

log = logging.getLogger(__name__)

THREADS = min(4, processors())  # for decoding and encoding frames


class FrameFolder:
    """A folder whose pictures are the frames of a clip, in natural order of their names.

    Args:
        path: The folder; subfolders are ignored.
        names: The names of the frames; None: all pictures in the folder.
        limit: See ``read_photo``.
        files: The reader of the frames; None: a reader with default ``ArraySettings``.

    Attributes:
        frames: Number of frames.
        width, height: The size of every frame.
        bits: The bits per channel, 8 or 16; if frames differ, all are read with 16.
        grey: Whether all frames are stored without colours.
        names: The names of the files.
        icc_profile, array: The colour profile and array header of the first frame, see ``Photo``.

    Raises:
        ValueError: The folder has no pictures, or they differ in size.
    """

    # fill transparent or missing pixels from their neighbours; off if the result would show the filling
    fills_gaps = True
    _with_alpha: Container[str] = ()  # the names of the frames that have an alpha channel

    def __init__(
        self, path: Path, names: Sequence[str] | None = None, *, limit: bool = True, files: PictureFiles | None = None
    ) -> None:
        self._files = files or PictureFiles()
        self.path = path
        self._limit = limit
        self.names = list(names or frame_names(self.path))
        paths = [self.path / name for name in self.names]
        headers = list(map_ahead(partial(self._files.header, limit=limit), paths, threads=THREADS))
        self.frames = len(paths)
        self.height, self.width = headers[0].size
        for name, header in zip(self.names, headers, strict=True):
            if header.size != headers[0].size:
                height, width = header.size
                raise ValueError(
                    f"{self.path / name}: expected {self.width}x{self.height} like {self.names[0]}, got "
                    f"{width}x{height}. The frames of a clip must have one size: move others away, or restore pictures "
                    "one by one with an image network."
                )
        self.bits = 16 if any(header.bits > 8 for header in headers) else 8
        self.grey = all(header.bands == 1 if isinstance(header, ArrayHeader) else header.grey for header in headers)
        first = self._files.read(paths[0], limit=limit)
        self.icc_profile = first.icc_profile
        self.array = first.array
        if self.array is None:
            self._with_alpha = {name for name, header in zip(self.names, headers, strict=True) if header.alpha}

    def marks(self, number: int) -> TiffMarks | None:
        """Return the georeferencing and the calibration of a frame. They may differ between frames."""
        return self._files.marks(self.path / self.names[number])

    def shared_marks(self) -> TiffMarks:
        """Return the marks that all frames share, for writing the clip as one file.

        Raises:
            ValueError: The frames differ in their georeferencing, value calibration or no-data value.
        """
        first, *others = (self.marks(number) or TiffMarks() for number in range(self.frames))
        for name, marks in zip(self.names[1:], others, strict=True):
            meanings = [(each.geo, each.value_function, str(each.no_data)) for each in (first, marks)]
            if meanings[0] != meanings[1]:
                raise ValueError(
                    f"{self.path / name}: expected the georeferencing, the calibration of values and the mark for "
                    f"missing data of {self.names[0]}, as one file has only one of each, got others. Name a folder as "
                    "the output, or a pattern such as restored/%06d.tif."
                )
        if all(marks == first for marks in others):
            return first
        unit = {"vunit": first.calibration["vunit"]} if first.value_function else {}
        return dataclasses.replace(first, resolution=None, calibration=unit)

    def with_gaps(self, number: int) -> Photo | None:
        """Return the stored frame if it may have transparent or no-data pixels, which its result keeps; else None."""
        marks = self.marks(number)
        may_have_gaps = self.names[number] in self._with_alpha or (marks and marks.no_data is not None)
        return self._photo(number) if may_have_gaps else None

    def sampled_values(self, count: int) -> Iterator[Pixels]:
        """Yield the values of ``count`` evenly spaced frames, without missing data."""
        return (self._photo(number).present_values for number in spread(range(self.frames), count))

    @property
    def is_transparent(self) -> bool:
        """Whether any pixel is not opaque. Many programs save an alpha channel without using it."""
        numbers = [number for number, name in enumerate(self.names) if name in self._with_alpha]
        alphas = (photo.pixels[..., -1] for photo in map_ahead(self._photo, numbers, threads=THREADS))
        return any(alpha.min() < np.iinfo(alpha.dtype).max for alpha in alphas)

    def cut(self, first: int, stop: int) -> Self:
        """Return the frames from number ``first`` up to ``stop`` as a clip."""
        clip = copy.copy(self)
        clip.names = self.names[first:stop]
        clip.frames = stop - first
        return clip

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Pixels]:
        """Yield the frames from number ``first`` up to ``stop``, arrays (h, w, 3) in RGB, uint8 or uint16.

        If ``array`` is set, the frames have the file's bands, as ``read_array`` returns them.

        Raises:
            ValueError: A file is damaged, or has other bands than the first.
        """
        yield from map_ahead(self._frame, range(self.frames)[first:stop], threads=THREADS)

    def _photo(self, number: int) -> Photo:
        path = self.path / self.names[number]
        photo = self._files.read(path, limit=self._limit)
        if _kind(photo.array) != _kind(self.array):
            raise ValueError(
                f"{path}: expected {_kind(self.array)} like the first frame, got {_kind(photo.array)}. "
                "The frames of a clip must have one form: move the others away."
            )
        return photo

    def _pixels(self, photo: Photo) -> Pixels:
        return visible_colours(photo) if self.fills_gaps else photo.pixels

    def _frame(self, number: int) -> Pixels:
        pixels = self._pixels(self._photo(number))
        if self.array:
            return pixels
        is_grey = pixels.shape[2] <= 2
        pixels = pixels[..., [0, 0, 0]] if is_grey else pixels[..., :3]
        if 8 * pixels.itemsize < self.bits:
            return pixels.astype(np.uint16) * 257  # 255 becomes 65535
        return pixels


Clip = VideoSource | FrameFolder


def check_opaque(clip: Clip, target: Path, *, to_video: bool) -> None:
    """Raise ValueError for a clip with transparent parts, which a result such as a video or one array would lose."""
    if not clip.is_transparent:
        return
    advice = "Name a folder as the output, or a pattern such as restored/%06d.png"
    if not isinstance(clip, FrameFolder | FrameVideo):
        advice = "Save its frames with `ffmpeg -i VIDEO frames/%06d.png`, and restore that folder"
    dropping = " To drop the transparency, state a --pix-fmt, such as yuv420p." * to_video
    raise ValueError(
        f"{clip.path}: expected opaque frames for {target}, got transparent parts. {advice}: pictures keep their "
        f"alpha channel.{dropping}"
    )


def _kind(array: ArrayHeader | None) -> str:
    return amount(array.bands, "band") if array else "an ordinary picture"


class FrameVideo(VideoSource):
    """A folder of frames as a video in sRGB, without other tracks."""

    def __init__(self, folder: FrameFolder, rate: float) -> None:
        self.folder = copy.copy(folder)
        self.folder.fills_gaps = False
        self.path = folder.path
        self.frames = folder.frames
        self.bits = folder.bits
        self.grey = folder.grey
        self.width = folder.width
        self.height = folder.height
        self.rate = Fraction(rate).limit_denominator(1001)  # 23.976 is 24000 / 1001
        self.time_base = 1 / self.rate
        self.times = tuple(range(self.frames))
        self.start = Fraction(0)
        self.end = self.frames
        self.pixel_aspect = Fraction(1)
        self.rotation = 0
        self.colour = Colour(UNKNOWN, 0, UNKNOWN, UNKNOWN)
        self.hdr = self.light = None
        self.interlaced = self.captions = self.alpha = False
        self.tracks = ()
        self.chapters = []
        self.metadata = {}
        self.track_metadata = {}

    @property
    def is_transparent(self) -> bool:
        return self.folder.is_transparent

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Picture]:
        yield from self.folder.read(first, stop)


class FrameSequence:
    """The ``Sink`` for pictures: writes each frame atomically; segments that already exist are skipped.

    Args:
        target: A folder, or a pattern such as ``out/frame_%06d.png``, with numbers from 1.
        source: In a folder the results get the names of its files, or frame_000001.png and so on if there are none.
        inputs: See ``ResultFolder``.
        wait: See ``claim_segments``: several processes may share the clip.
        grey: Store only one channel, because the channels of the frames are equal.

    Attributes:
        bits: The bits per channel: 16 if the source has more than 8, and the format supports them; FLOAT_BITS for
            arrays.
        work: The folder for locks and features; removed when all frames are there.

    Raises:
        ValueError: A file of the user would be replaced, or the format is unknown.
    """

    def __init__(
        self,
        job: RestoreJob,
        source: Clip,
        target: Path,
        inputs: Container[object] = (),
        *,
        wait: bool = True,
        grey: bool = False,
    ) -> None:
        check_quality(job.options.quality)
        self.name = str(target)
        self._job = job
        self._target = target
        self._wait = wait
        self._grey = grey
        self._complete: set[range] = set()
        self._is_finished = False
        self._sources = [source.path]
        self._frames = frames = source if isinstance(source, FrameFolder) else None
        self._profile = frames.icc_profile if frames else None
        self._array = frames.array if frames else None
        folder, self.names = sequence_names(job, source, target)
        of_all_formats = self.names if frames else self.names[:1]
        self.bits = min(16 if source.bits > 8 else 8, *(format_of(name).bits for name in of_all_formats))
        if self._array:
            self.bits = FLOAT_BITS
        job_hash = job.clip_hash.extended(job.options.quality)
        self._results = ResultFolder(folder, job_hash, overwrite=job.options.overwrite, inputs=inputs)
        self._has_work = self._check_missing()
        self._results.create()
        content = self._results.origin(source.path).stored()["sha256"] if self._has_work else None
        identity = short_hash((self._results.job_hash.value, content))
        root = temporary_beside(folder / f"{self.names[0]}.locks")
        self.work = WorkFolder(root, identity, None, self._results.job_hash)
        self.features: Path | None = self.work.path / "features"

    def _check_missing(self) -> bool:
        """Return whether frames are missing; raise ValueError if one of them may not be written."""
        results = self._results
        if any(map(is_pipe, self._sources)):  # a pipe's length is unknown, so any number may be written
            assert isinstance(self.names, NumberedNames)
            results.check(self.names.existing(results.folder), self._sources)
            return True
        missing = [name for name in self.names if not results.has(name, self._sources)]
        results.check(missing, self._sources)
        if missing and results.is_outdated(missing[0], self._sources):
            log.info("%s: replacing the frames of an earlier content of %s", self.name, self._sources[0])
        return bool(missing)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with self.work.running(self._target) if self._has_work else contextlib.nullcontext():
            yield
        if self._is_finished:
            self.work.remove()

    def has(self, segment: range) -> bool:
        """Return whether all frames of a segment exist, written by any process with the same options."""
        if segment not in self._complete and self.exists(segment):
            self._complete.add(segment)
        return segment in self._complete

    def exists(self, frames: range) -> bool:
        """Return whether the frames exist now. Unlike ``has``, this uses no cache."""
        return all(self._results.has(self.names[number], self._sources) for number in frames)

    def free(self, segments: Sequence[range]) -> Iterator[range]:
        """Yield the segments that this process has to write, each locked for it."""
        return claim_segments(segments, self.has, self.work.path, wait=self._wait)

    def space(self, sample: Sequence[Pixels], left: int) -> Space:
        """Return the disk space of all frames, by encoding one."""
        _, data = self._encode((0, sample[-1]))
        return Space(self._results.folder, len(data) * len(self.names), len(data) * left, files=left)

    def write(self, segment: range, frames: Iterable[Pixels]) -> None:
        """Write the frames of a segment, as ``Chain.pictures`` yields them for ``bits``."""
        for name, data in map_ahead(self._encode, zip(segment, frames, strict=True), threads=THREADS):
            self._results.write(name, data, self._sources)

    def finish(self, segments: Sequence[range]) -> bool:
        """Return whether all frames are there. If so, remove or report the frames of other jobs beside them."""
        count = segments[-1].stop
        if not self.exists(range(count)):
            return False
        if self._has_work:
            self._results.origin(self._sources[0]).check_unchanged()
        self._is_finished = True
        leftovers = self._remove_surplus(count) if isinstance(self.names, NumberedNames) else self._other_results()
        if leftovers:
            log.info("%s: also holds %s, which this job did not write", self._results.folder, listed(leftovers))
        return True

    def _encode(self, numbered: tuple[int, Pixels]) -> tuple[str, bytes]:
        number, frame = numbered
        name = self.names[number]
        marks = self._frames.marks(number) if self._frames else None
        array = self._array and dataclasses.replace(self._array, marks=marks or TiffMarks())
        source = self._frames.with_gaps(number) if self._frames else None
        is_calibrated = marks and marks.value_function and not array  # ImageJ cannot calibrate RGB
        pixels = frame[..., :1] if self._grey or is_calibrated else frame
        if source and source.has_alpha:
            pixels = with_alpha_of(source, pixels)
        photo = Photo(pixels, self._profile, array=array, marks=marks, missing=source.missing if source else None)
        return name, self._job.files.encode(name, photo, quality=self._job.options.quality)

    def _remove_surplus(self, count: int) -> list[str]:
        """Remove the surplus frames of a longer sequence that this job replaces. Return the surplus files that stay."""
        assert isinstance(self.names, NumberedNames)
        folder = self._results.folder
        kept, removed = [], []
        for name in self.names.existing(folder, after=count):
            if self._results.is_replaceable(name, self._sources):
                remove(folder / name)
                removed.append(name)
            elif (folder / name).exists():  # unless another process has just removed it
                kept.append(name)
        if removed:
            log.info("%s: removed %s, the rest of the longer sequence that this job replaces", folder, listed(removed))
        return kept

    def _other_results(self) -> list[str]:
        """Return the results in the folder that have no frame in the source, or lie outside its excerpt."""
        own = set(self.names)
        return [name for name in frame_names(self._results.folder) if name not in own and self._results.knows(name)]


def sequence_names(job: RestoreJob, source: Clip, target: Path) -> tuple[Path, Sequence[str]]:
    """Return the folder of a sequence and the names of its files; see ``FrameSequence``."""
    if is_pattern(target):
        format_of(target.name)
        return target.parent, NumberedNames(target, source.frames)
    if not isinstance(source, FrameFolder):
        return target, NumberedNames(Path("frame_%06d.png"), source.frames)
    names = [name if Path(name).suffix.lower() in FORMATS else f"{Path(name).stem}.png" for name in source.names]
    if suffix := job.result_suffix(source.path / source.names[0]):
        names = [Path(name).stem + suffix for name in names]
    twice = [name for name, times in Counter(map(folded, names)).items() if times > 1]
    if twice:
        raise ValueError(f"{target}: expected one result for each frame, got {twice[0]} twice. Name a pattern.")
    return target, names
