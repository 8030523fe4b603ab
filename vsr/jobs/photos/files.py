"""Restore many photos or stereo pairs from files to files."""

import functools
import itertools
import logging
import math
import os
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Unpack

from vsr.inference import AnyNetwork
from vsr.jobs.extra_inputs import PhotoExtras
from vsr.jobs.feed import Feed
from vsr.jobs.forecast import Space, log_forecast
from vsr.jobs.job import FATAL, Outcome, RestoreJob
from vsr.jobs.names import absolute, distinct, folded, lengthened, listed
from vsr.jobs.options import check_units
from vsr.jobs.output_folder import InputFiles, ResultFolder, file_ids
from vsr.jobs.photos.channels import FLOAT_BYTES, PhotoOptions, PhotoRestorer
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.arrays import ArrayHeader
from vsr.media.image_headers import Header
from vsr.media.photo_files import FORMATS, QUALITY, Photo, check_quality, check_room, losses
from vsr.processes import dist
from vsr.utils.files import file_id, same_file
from vsr.utils.own_files import RECORD
from vsr.utils.parallel_map import map_ahead
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)

Files = tuple[Path, ...]  # a photo, or the left and right view of a pair
Source = str | Path | tuple[str | Path, str | Path]
SAMPLE = 256  # side in pixels of the part of a large photo on which time and size are measured
PHOTOS = 8  # the forecast is logged after this many small photos, or after SECONDS
SECONDS = 2.0  # the time of the first photo does not count
IN_MEMORY = 4  # photos that are in memory at once if threads read and write them


@dataclass
class PhotoTask:
    """The state of one photo or pair.

    Args:
        names: The names of the results, relative to their folder.
        photos: The pictures: first as read, then as restored.
        error: The error, if any; further steps are then skipped.
        headers: The headers of the sources.
        memory: The bytes that it needs.
        is_replaced: The job has restored the photo in place; further steps are then skipped.
    """

    sources: Files
    names: tuple[str, ...]
    photos: Sequence[Photo] = ()
    error: Exception | None = None
    headers: tuple[Header | ArrayHeader, ...] = ()
    memory: int = 0
    is_replaced: bool = False

    def is_done(self, results: ResultFolder) -> bool:
        try:
            return self.is_replaced or all(results.has(name, self.sources) for name in self.names)
        except OSError:  # reported when the source is read
            return False

    def results(self, folder: Path) -> list[tuple[Path, Path]]:
        """Return each source with its result."""
        return [(source, folder / name) for source, name in zip(self.sources, self.names, strict=True)]


def restore_photos(
    network: AnyNetwork,
    files: Iterable[Source],
    target: str | Path,
    *,
    root: str | Path | None = None,
    suffix: str = "",
    quality: int = QUALITY,
    overwrite: bool = False,
    **options: Unpack[PhotoOptions],
) -> Outcome:
    """Restore photos, keeping their names; files are read and written while the network runs.

    Existing results of the same weights, options and sources are skipped when the job runs again. A failed photo is
    logged and does not stop the others. Processes started by torchrun share the photos.

    Args:
        files: Photos, or pairs of a left and a right view.
        target: A folder, or the result's file if there is one photo.
        root: Results are named after their sources' paths below this folder; None: the common parent of all.
        suffix: The suffix of the results, such as '.png'; '': that of each source.
        quality: JPEG and WebP quality, 1 to 100.
        overwrite: See ``ResultFolder``.
        options: See ``restore_photo``.

    Raises:
        ValueError: There are no files, a result would replace a file of the user, or its format is unknown.
        OSError: The disk is full or not writable.
    """
    job = RestoreJob.of(network, quality=quality, overwrite=overwrite, **options)
    return restore_photo_files(job, files, Path(target), root=root, suffix=suffix)


def restore_photo_files(
    job: RestoreJob,
    files: Iterable[Source],
    target: Path,
    *,
    root: str | Path | None = None,
    suffix: str = "",
    inputs: InputFiles | None = None,
) -> Outcome:
    """Restore photos as a part of a job, which reads ``inputs``; see ``restore_photos``."""
    check_quality(job.options.quality)
    sources = list(dict.fromkeys(map(_files_of, files)))
    if sources and not suffix:
        suffix = job.result_suffix(sources[0][0])
    folder, names = result_names(sources, target, suffix, root)
    extras = PhotoExtras(job.extras, list(itertools.chain(*sources)), root)
    restorer = PhotoRestorer(job, views=min(map(len, sources)))
    inputs = inputs or InputFiles(itertools.chain(*sources, job.extras.files))
    results = ResultFolder(folder, job.photo_hash, overwrite=job.options.overwrite, inputs=inputs, in_place=True)
    tasks = [PhotoTask(*pair) for pair in zip(sources, names, strict=True)]
    in_place = PhotosInPlace(job, [task.results(folder) for task in tasks])
    for task in tasks:
        task.is_replaced = in_place.is_restored(task.sources[0])
    tasks = tasks[dist.rank() % dist.world_size() :: dist.world_size()]

    todo = _missing(tasks, results)
    skipped = len(tasks) - len(todo)
    if skipped:
        log.info("%s: skipped %d of %d photos, which are already restored", target, skipped, len(tasks))
    if todo:
        results.create()
    outcome = Outcome()
    progress = Progress(str(target), len(tasks), unit="photo" if len(tasks) == 1 else "photos", done=skipped)
    for task in _Steps(job, restorer, extras, results, in_place, str(target)).run(todo):
        if task.error is not None:
            outcome.fail(task.sources[0], task.error)
        progress.step()

    for task in (task for task in tasks if task.error is None):
        if task.is_done(results):
            outcome.finished += task.results(folder)
        else:
            outcome.fail(task.sources[0], ValueError(f"{folder / task.names[0]} was moved or changed during the job"))
    outcome.failed = dict(sorted(outcome.failed.items()))
    if todo:
        progress.end(f" ({len(outcome.failed)} failed)" if outcome.failed else "")
    return outcome


def _files_of(source: Source) -> Files:
    return tuple(map(Path, source)) if isinstance(source, tuple) else (Path(source),)


def _missing(tasks: Iterable[PhotoTask], results: ResultFolder) -> list[PhotoTask]:
    """Return the tasks whose results do not exist yet; raise ValueError if such a result may not be written."""
    todo = [task for task in tasks if not task.is_done(results)]
    there = [task for task in todo if all(map(os.path.exists, task.sources))]  # missing sources fail when they are read
    for task in there:
        results.check(task.names, task.sources)
    outdated = [task.names[0] for task in there if results.is_outdated(task.names[0], task.sources)]
    if outdated:
        log.info("%s: replacing the result of an earlier content of its source", listed(outdated))
    return todo


@dataclass
class _Steps:
    """Reads, restores and writes each photo or pair."""

    job: RestoreJob
    restorer: PhotoRestorer
    extras: PhotoExtras
    results: ResultFolder
    in_place: "PhotosInPlace"
    name: str

    def __post_init__(self) -> None:
        self._forecast = _PhotoForecast(self.name, self.restorer, self.results.folder, self._encode)

    def run(self, tasks: Sequence[PhotoTask]) -> Iterator[PhotoTask]:
        """Yield each task when it is finished or has failed. Tasks whose headers fail the checks come first.

        Threads read and write while the network runs, if the memory holds several photos.

        Raises:
            OSError: The disk is full or not writable.
        """
        yield from (task for task in map(_tried(self.inspect), tasks) if task.error)
        tasks = [task for task in tasks if task.error is None]
        if not tasks:
            return
        self._forecast.tasks = tasks
        _report_losses(tasks)
        self.job.files.warn_of_lost_place(
            [source for task in tasks for source in task.sources], [name for task in tasks for name in task.names]
        )
        has_room = IN_MEMORY * max(task.memory for task in tasks) < self.restorer.free_memory
        each: Callable[..., Iterator[PhotoTask]] = map_ahead if has_room else map
        restored = map(_tried(self.restore), each(_tried(self.read), tasks))
        for task in each(_tried(self.write), restored):
            if isinstance(task.error, OSError) and task.error.errno in FATAL:
                raise task.error
            task.photos = ()
            yield task

    def inspect(self, task: PhotoTask) -> None:
        task.headers = tuple(map(self.job.files.header, task.sources))
        header = task.headers[0]
        if isinstance(header, ArrayHeader):
            self.job.bands_for(task.sources[0], header.bands, is_photo=True)
            bands, bytes_per_pixel = header.bands, FLOAT_BYTES * header.bands
        else:
            bands, bytes_per_pixel = 3, (3 + header.alpha) * math.ceil(header.bits / 8)
        task.memory = self.restorer.memory(*header.size, len(task.headers), bytes_per_pixel, bands)
        for name, view in zip(task.names, task.headers, strict=True):
            check_room(name, *self.restorer.size(*view.size))
        self.restorer.check_memory(task.memory)

    def read(self, task: PhotoTask) -> None:
        task.photos = tuple(map(self.job.files.read, task.sources))
        for path in task.sources:
            self.results.origin(path).stored()  # hash it now, since it may change while the network runs
        task.is_replaced = self.in_place.is_restored(task.sources[0])  # a second process may have been faster

    def restore(self, task: PhotoTask) -> None:
        array = task.photos[0].array
        if array:
            networks = [each.network for each in self.job.networks]
            check_units([task.photos[0].present_values], task.sources[0], self.job.options, networks, array.dtype)
        bands = self.job.bands_for(task.sources[0], array.bands if array else None, is_photo=True)
        task.photos = self._forecast.restore(task, self.extras.feed(task.sources, task.headers[0].size, bands))

    def write(self, task: PhotoTask) -> None:
        for name, photo in zip(task.names, task.photos, strict=True):
            self.results.write(name, self._encode(name, photo), task.sources)

    def _encode(self, name: str, photo: Photo) -> bytes:
        return self.job.files.encode(name, photo, quality=self.job.options.quality)


class _PhotoForecast:
    """Measures the first photos, and logs the time and disk space that all will take.

    The forecast uses the lowest time per pixel, since warm-up slows any photo, and call overhead slows tiny photos.
    """

    def __init__(self, name: str, restorer: PhotoRestorer, folder: Path, encode: Callable[[str, Photo], bytes]) -> None:
        self._name = name
        self._restorer = restorer
        self._folder = folder
        self._encode = encode
        self.tasks: Sequence[PhotoTask] = ()  # all tasks of the job; empty once the forecast is logged
        self._paces: list[float] = []  # seconds per pixel of each measured photo
        self._seconds = 0.0  # total time of the measured photos, without the first
        self._pixels = 0  # pixels of the largest measured photo, without the first

    def restore(self, task: PhotoTask, feed: Feed) -> list[Photo]:
        """Return the restored photo or pair of a task."""
        height, width = task.headers[0].size
        if self.tasks and height * width > 16 * SAMPLE**2:  # measure a crop of a large photo first
            top = max(0, height - SAMPLE) // 2
            left = max(0, width - SAMPLE) // 2
            part = slice(top, min(height, top + SAMPLE)), slice(left, min(width, left + SAMPLE))
            middle = [Photo(photo.pixels[part], array=photo.array) for photo in task.photos]
            self._measure(middle, feed.cropped(part))  # warms up
            self._log(self._measure(middle, feed.cropped(part))[0], task.names[0])
        if not self.tasks:
            return self._restorer(task.photos, feed)
        restored = self._measure(task.photos, feed)
        if task is self.tasks[-1] or self._has_measured_enough():
            self._log(restored[0], task.names[0])
        return restored

    def _has_measured_enough(self) -> bool:
        if len(self._paces) < PHOTOS and self._seconds < SECONDS:
            return False
        mean_pixels = sum(math.prod(task.headers[0].size) for task in self.tasks) / len(self.tasks)
        return self._pixels >= min(SAMPLE**2, mean_pixels / 2)

    def _measure(self, photos: Sequence[Photo], feed: Feed) -> list[Photo]:
        start = time.perf_counter()
        restored = self._restorer(photos, feed)
        seconds = time.perf_counter() - start
        if self._paces:
            self._seconds += seconds
            self._pixels = max(self._pixels, _pixels_of(photos[0]))
        self._paces.append(seconds / sum(map(_pixels_of, photos)))
        return restored

    def _log(self, restored: Photo, name: str) -> None:
        bytes_per_pixel = len(self._encode(name, restored)) / _pixels_of(restored)
        sizes = [header.size for task in self.tasks for header in task.headers]
        results = [self._restorer.size(*size) for size in sizes]
        height, width = max(results, key=math.prod)
        what = f"{width}x{height}" if len(sizes) == 1 else f"{len(sizes)} photos of up to {width}x{height}"
        seconds = min(self._paces) * sum(map(math.prod, sizes))
        space = round(bytes_per_pixel * sum(map(math.prod, results))) * dist.world_size()
        log_forecast(self._name, what, seconds, Space(self._folder, space, space, files=len(sizes)))
        self.tasks = ()


def _pixels_of(photo: Photo) -> int:
    return math.prod(photo.pixels.shape[:2])


def _tried(step: Callable[[PhotoTask], None]) -> Callable[[PhotoTask], PhotoTask]:
    """Wrap a step so that it stores its error in the task, and skips tasks that failed or were restored in place."""

    def run(task: PhotoTask) -> PhotoTask:
        if task.error is None and not task.is_replaced:
            try:
                step(task)
            except (ValueError, OSError, RuntimeError, MemoryError) as error:
                traceback.clear_frames(error.__traceback__)  # the traceback's frames would keep the pictures in memory
                task.error = error
        return task

    return run


def result_names(
    sources: Sequence[Files], target: Path, suffix: str = "", root: str | Path | None = None
) -> tuple[Path, list[tuple[str, ...]]]:
    """Return the folder and the names of the results.

    Args:
        sources: One photo or pair each.
        target: A folder, or a file if there is one photo.
        suffix: The suffix of the results; '': that of each source, or .png if photos cannot be written in its format.
        root: Results are named after their sources' paths below this folder; None: the common parent of all.

    Raises:
        ValueError: There are no sources, or ``target`` is a file but there are several.
    """
    if not sources:
        raise ValueError("files: expected at least one photo, got none.")
    if target.suffix.lower() in FORMATS and not target.is_dir():
        if len(sources) > 1 or len(sources[0]) > 1:
            count = sum(map(len, sources))
            raise ValueError(f"{target}: expected a folder for {count} photos, got the name of a file. Name a folder.")
        return target.parent, [(target.name,)]
    if suffix and suffix.lower() not in FORMATS:
        raise ValueError(f"suffix: expected one of {', '.join(FORMATS)}, got '{suffix}'.")
    paths = list(dict.fromkeys(absolute(path) for files in sources for path in files))
    common = absolute(root if root is not None else os.path.commonpath([path.parent for path in paths]))
    below = [path.relative_to(common) for path in paths]
    endings = [suffix or (path.suffix if path.suffix.lower() in FORMATS else ".png") for path in paths]
    names = [lengthened(path, ending).as_posix() for path, ending in zip(below, endings, strict=True)]
    counts = Counter(map(folded, names))
    names = [  # a.jpg and a.png as PNG: a.jpg.png and a.png.png
        name if counts[folded(name)] == 1 else lengthened(path, ending, keep_suffix=True).as_posix()
        for name, path, ending in zip(names, below, endings, strict=True)
    ]
    by_path = dict(zip(paths, distinct(names), strict=True))
    return target, [tuple(by_path[absolute(path)] for path in files) for files in sources]


def _report_losses(tasks: Sequence[PhotoTask]) -> None:
    """Log what the formats of the results cannot store: one line for each kind of loss, before the work starts."""
    lines: dict[str, list[str]] = {}
    for task in tasks:
        for header, name in zip(task.headers, task.names, strict=False):
            if isinstance(header, ArrayHeader) and Path(name).suffix.lower() in ARRAY_SUFFIXES:
                continue
            text = losses(name, bits=header.bits, alpha=header.alpha)
            if text:
                _, _, loss = text.partition(": ")
                lines.setdefault(loss, []).append(name)
    for text, names in lines.items():
        log.warning("%s: %s", listed(names), text)


class PhotosInPlace:
    """The photos that a job restores in place. A job must never read a file that it has replaced.

    Args:
        results: For each photo or stereo pair, the (source, result) paths of its views.

    Raises:
        ValueError: The job would have to read a photo after replacing it.
    """

    def __init__(self, job: RestoreJob, results: Sequence[Sequence[tuple[Path, Path]]]) -> None:
        self._record = functools.cache(lambda folder: ResultFolder(folder, job.photo_hash))
        self._views: dict[Path, int] = {}  # photo -> number of views: 2 if it belongs to a pair
        for views in results:
            for view, path in views:
                if os.path.exists(path) and same_file(view, path):
                    self._views[view] = len(views)
        if self._views:
            self._refuse_second_reading(job, [view for views in results for view, _ in views])

    def is_restored(self, photo: Path) -> bool:
        """Return whether this job has replaced a photo; raise ValueError if another job has."""
        if photo not in self._views:
            return False
        for results, below in self._records_above(photo.parent):
            name = (below / photo.name).as_posix()
            if not results.has_replaced_its_source(name):
                continue
            if results.has(name, [photo]):
                return True
            raise ValueError(
                f"{photo}: expected an original, got a photo that was restored in place with other weights or options. "
                "Repeat that command to continue it, with --keep if the network was edited since. To restore the "
                "results once more, choose another output."
            )
        return False

    def _refuse_second_reading(self, job: RestoreJob, sources: Sequence[Path]) -> None:
        names = Counter(map(os.path.realpath, sources))
        extras = file_ids(job.extras.files)
        for photo, views in self._views.items():
            readers = {
                "the other view of its pair needs it": views > 1,
                "--compare needs it": job.options.compare,
                "it is an extra input, too": file_id(photo) in extras,
                "a link among the inputs leads to it, too": names[os.path.realpath(photo)] > 1,
            }
            if reason := next((reason for reason, applies in readers.items() if applies), ""):
                raise ValueError(f"{photo}: expected another output than this input, because {reason}. Name a folder.")

    def _records_above(self, folder: Path) -> list[tuple[ResultFolder, Path]]:
        """Return the records in a folder and in its parents, each with the relative path to the folder."""
        paths = dict.fromkeys([absolute(folder), folder.resolve()])
        return [
            (self._record(above), path.relative_to(above))
            for path in paths
            for above in (path, *path.parents)
            if os.access(above / RECORD, os.R_OK)
        ]
