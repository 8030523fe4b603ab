"""Restore many photos or stereo pairs from files to files."""

import errno
import hashlib
import json
import logging
import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Unpack

import torch
from torch import nn

from vsr.inference.tiles import Restorer
from vsr.interfaces import Network, with_defaults
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.photo_channels import PhotoOptions, check_options
from vsr.jobs.photo_channels import restore_pair as restore_pair
from vsr.jobs.photo_channels import restore_photo as restore_photo
from vsr.media.photo_files import (
    FORMATS,
    QUALITY,
    Photo,
    check_quality,
    check_room,
    encode_photo,
    losses,
    photo_header,
    read_photo,
)
from vsr.processes import dist
from vsr.utils.parallel_map import map_ahead
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)

Files = tuple[Path, ...]  # a photo, or the left and right view of a pair
_FATAL = (errno.ENOSPC, errno.EDQUOT, errno.EROFS)  # errors that would affect all other photos


@dataclass
class Job:
    """The state of one photo or pair.

    Args:
        sources: Its input files.
        names: Of the results, relative to their folder.
        photos: The pictures: first as read, then as restored.
        error: The error, if any; further steps are then skipped.
    """

    sources: Files
    names: tuple[str, ...]
    photos: tuple[Photo, ...] = ()
    error: Exception | None = None

    def results(self, folder: Path) -> list[tuple[Path, Path]]:
        """Return each source with its result."""
        return [(source, folder / name) for source, name in zip(self.sources, self.names, strict=True)]


@dataclass
class Outcome:
    """The outcome of restoring photos.

    Args:
        finished: Source and result of each restored photo, including those of an earlier run.
        failed: The reason by source; if there are any, the command exits with status 1.
    """

    finished: list[tuple[Path, Path]] = field(default_factory=list)
    failed: dict[Path, str] = field(default_factory=dict)


def restore_photos(
    network: Restorer,
    files: Iterable[str | Path | tuple[str | Path, str | Path]],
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
        network: See ``restore_photo``.
        files: Photos, or pairs of a left and a right view.
        target: A folder, or the result's file if there is one photo.
        root: Results are named after their sources' paths below this folder; None: the common parent of all.
        suffix: Of the results, such as '.png'; '': that of each source.
        quality: JPEG and WebP quality, 1 to 100.
        overwrite: Replace files that vsr did not write, including the sources.
        options: See ``restore_photo``.

    Raises:
        ValueError: There are no files, a result would replace a file of the user, or its format is unknown.
        OSError: The disk is full or not writable.
    """
    check_quality(quality)
    sources = list(
        dict.fromkeys(tuple(map(Path, part)) if isinstance(part, tuple) else (Path(part),) for part in files)
    )
    folder, names = result_names(sources, Path(target), suffix, root)
    check_options(network, options, views=min(map(len, sources)))
    results = ResultFolder(folder, fingerprint(network, {**options, "quality": quality}), overwrite=overwrite)
    jobs = [Job(*pair) for pair in zip(sources, names, strict=True)]
    jobs = jobs[dist.rank() % dist.world_size() :: dist.world_size()]
    results.check((name for job in jobs for name in job.names), (path for part in sources for path in part))
    outcome, todo = Outcome(), list[Job]()
    for job in jobs:
        if all(results.has(name, job.sources) for name in job.names):
            outcome.finished += job.results(folder)
        else:
            todo.append(job)
    if len(todo) < len(jobs):
        log.info("%s: skipped %d of %d photos, which are already restored", target, len(jobs) - len(todo), len(jobs))
    if todo:
        results.create()
    _report_losses(todo)
    unit = "photos" if len(jobs) != 1 else "photo"
    progress = Progress(str(target), len(jobs), unit=unit, done=len(jobs) - len(todo))
    for job in _Steps(network, options, results, quality).run(todo):
        if job.error is None:
            outcome.finished += job.results(folder)
        else:
            text = str(job.error)
            outcome.failed[job.sources[0]] = text
            log.error("%s", text if str(job.sources[0]) in text else f"{job.sources[0]}: {text}")
        progress.step()
    if todo:
        progress.end(f" ({len(outcome.failed)} failed)" if outcome.failed else "")
    return outcome


@dataclass
class _Steps:
    """Reads, restores and writes each photo or pair."""

    network: Restorer
    options: PhotoOptions
    results: ResultFolder
    quality: int

    def run(self, jobs: Iterable[Job]) -> Iterator[Job]:
        """Yield the jobs when they are finished or have failed; threads read and write while the network runs.

        Raises:
            OSError: The disk is full or not writable.
        """
        restored = map(_tried(self.restore), map_ahead(_tried(self.read), jobs))
        for job in map_ahead(_tried(self.write), restored):
            if isinstance(job.error, OSError) and job.error.errno in _FATAL:
                raise job.error
            job.photos = ()
            yield job

    def read(self, job: Job) -> None:
        job.photos = tuple(read_photo(path) for path in job.sources)
        scale = self.options.get("outscale") or with_defaults(self.network, Network, scale=1).scale
        for name, photo in zip(job.names, job.photos, strict=True):
            check_room(name, *(round(side * scale) for side in photo.pixels.shape[:2]))

    def restore(self, job: Job) -> None:
        if len(job.photos) == 2:
            job.photos = restore_pair(self.network, *job.photos, **self.options)
        else:
            job.photos = (restore_photo(self.network, job.photos[0], **self.options),)

    def write(self, job: Job) -> None:
        for name, photo in zip(job.names, job.photos, strict=True):
            self.results.write(name, encode_photo(name, photo, quality=self.quality), job.sources)


def _tried(step: Callable[[Job], None]) -> Callable[[Job], Job]:
    """Return a step that stores its error in the job, and skips failed jobs."""

    def run(job: Job) -> Job:
        if job.error is None:
            try:
                step(job)
            except (ValueError, OSError, RuntimeError, MemoryError) as error:
                job.error = error
        return job

    return run


def result_names(
    sources: Sequence[Files], target: Path, suffix: str = "", root: str | Path | None = None
) -> tuple[Path, list[tuple[str, ...]]]:
    """Return the folder and the names of the results.

    Args:
        sources: One photo or pair each.
        target: A folder, or a file if there is one photo.
        suffix: Of the results; '': that of each source, or .png if photos cannot be written in its format.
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
    paths = list(dict.fromkeys(Path(os.path.abspath(path)) for files in sources for path in files))
    common = Path(os.path.abspath(root) if root is not None else os.path.commonpath([path.parent for path in paths]))
    names = {}
    for path in paths:
        own = suffix or (path.suffix if path.suffix.lower() in FORMATS else ".png")
        names[path] = path.relative_to(common).with_suffix(own).as_posix()
    counts = Counter(name.casefold() for name in names.values())  # some file systems are not case-sensitive
    for path, name in names.items():
        if counts[name.casefold()] > 1:  # a.jpg and a.png as PNG: a.jpg.png and a.png.png
            names[path] = path.relative_to(common).as_posix() + Path(name).suffix
    return target, [tuple(names[Path(os.path.abspath(path))] for path in files) for files in sources]


def fingerprint(network: Restorer, options: PhotoOptions | dict[str, object]) -> str:
    """Return a hash of a network's weights and of the options that affect the results."""
    digest = hashlib.blake2b(type(network).__name__.encode(), digest_size=16)
    if isinstance(network, nn.Module):
        for name, tensor in network.state_dict().items():
            digest.update(f"{name} {tuple(tensor.shape)} {tensor.dtype}".encode())
            digest.update(tensor.detach().cpu().contiguous().flatten().view(torch.uint8).numpy())
    shown = {name: value for name, value in options.items() if name not in ("device", "tiling")}
    digest.update(json.dumps(shown, sort_keys=True, default=str).encode())
    return digest.hexdigest()


def _report_losses(jobs: Sequence[Job]) -> None:
    """Log what the formats of the results cannot store: one line for each kind of loss, before the work starts."""
    lines: dict[str, list[str]] = {}
    for job in jobs:
        for path, name in zip(job.sources, job.names, strict=True):
            try:
                header = photo_header(path)
            except (OSError, ValueError):  # reported later, when the file is read
                continue
            if text := losses(name, bits=header.bits, alpha=header.alpha):
                lines.setdefault(text.partition(": ")[2], []).append(name)
    for text, names in lines.items():
        others = f" and {len(names) - 1} more" if len(names) > 1 else ""
        log.warning("%s%s: %s", names[0], others, text)
