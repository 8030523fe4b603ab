"""Work in place. Only a single photo may be replaced by its result: no job may read a file that it has replaced."""

import functools
import os
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from vsr.jobs.job import RestoreJob
from vsr.jobs.names import absolute, frame_names, is_pattern, is_pipe
from vsr.jobs.origins import file_ids
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.picture_files import NPY
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.utils.files import file_id, same_file
from vsr.utils.own_files import RECORD


def refuse_clips_in_place(results: Mapping[Path, Path]) -> None:
    """Raise ValueError if a result, given by its source, would replace a video or lie among the frames of a clip."""
    sources = file_ids(source for source in results if not is_pipe(source))
    for result in results.values():
        place = result.parent if is_pattern(result) else result
        if file_id(place) in sources:
            kind = "folder" if place.is_dir() else "file"
            raise ValueError(
                f"{result}: expected another {kind} than the input. A clip is not restored in place, because a stopped "
                "job needs its original frames. Choose another output."
            )
        suffix = result.suffix.lower()
        is_beside_frames = suffix in ARRAY_SUFFIXES and file_id(result.parent) in sources
        if is_beside_frames and (suffix != NPY or frame_names(result.parent)[0].lower().endswith(NPY)):
            raise ValueError(f"{result}: expected a file outside the input, where it would be a frame. Choose another.")


class PhotosInPlace:
    """The photos of a job whose results replace them.

    Args:
        results: For each photo or stereo pair, each view with its result.

    Raises:
        ValueError: The job would read one of them after it has replaced it.
    """

    def __init__(self, job: RestoreJob, results: Sequence[Sequence[tuple[Path, Path]]]) -> None:
        self._record = functools.cache(lambda folder: ResultFolder(folder, job.photo_hash))
        self._views: dict[Path, int] = {}  # by photo: 2 for a view of a pair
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
        """Return each record that may list the files of a folder, and the way from there: a job may name any parent."""
        paths = dict.fromkeys([absolute(folder), folder.resolve()])
        return [
            (self._record(above), path.relative_to(above))
            for path in paths
            for above in (path, *path.parents)
            if os.access(above / RECORD, os.R_OK)
        ]
