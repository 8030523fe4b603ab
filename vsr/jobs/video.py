"""Restore a video file through segments that survive an interruption."""

import contextlib
import hashlib
import itertools
import logging
import shutil
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any

import av
import torch

from vsr.engine.reports.side_by_side import compare_frames
from vsr.inference.calls import infer
from vsr.inference.tiles import Restorer, frames_first
from vsr.interfaces import Network, temporal_of, with_defaults
from vsr.jobs.clips import Picture, Source, restore_clip
from vsr.jobs.output_folder import ResultFolder
from vsr.media.encoding.plan import Plan
from vsr.media.encoding.writer import join, plan_output, write_segment
from vsr.media.source import VideoSource
from vsr.processes.work_queue import SECONDS_BETWEEN_LOOKS as SECONDS_BETWEEN_LOOKS
from vsr.processes.work_queue import claim_parts
from vsr.utils.files import temporary_beside

log = logging.getLogger(__name__)


class VideoJob:
    """Restores a video file, including its audio, subtitles, chapters and timing.

    An interrupted job leaves its finished segments in ``TARGET.parts``, and a job with the same arguments continues
    from them. Several processes may share one video, on one machine or on several with a shared folder.

    Args:
        network: See ``vsr.restore``.
        source: The video.
        target: The output file; an existing one is replaced.
        made_by: Identifies the weights and options.
        scale: Output size / input size.
        encoding: See ``plan_output``: codec, crf, pix_fmt, lossless.
        exact: See ``restore_part``; its folder is beside the segments.
        results, wait: See ``Segments``.
        how: See ``restore_part``.

    Raises:
        ValueError: The options conflict with each other or with the source, or a track cannot be read.
    """

    def __init__(
        self,
        network: Restorer,
        source: VideoSource,
        target: Path,
        *,
        made_by: str,
        scale: float,
        encoding: Mapping[str, Any] = MappingProxyType({}),
        exact: bool = False,
        results: ResultFolder | None = None,
        wait: bool = True,
        **how: Any,
    ) -> None:
        self.network, self.source = network, source
        self.plan = plan_output(source, target, scale=scale, **encoding)
        for note in self.plan.notes:
            log.info("%s: %s", target, note)
        self.segments = Segments(self.plan, made_by, results=results, wait=wait)
        self.how = {**how, "exact": self.segments.folder / "features" if exact else None}

    def run(self) -> bool:
        """Restore the missing parts, and join all; return False if other processes still work on the video.

        Raises:
            ValueError: The source is damaged.
            OSError: The disk is full.
        """
        deep = av.VideoFormat(self.plan.encoding.pix_fmt).components[0].bits > 8
        parts = restore_clip(
            self.network, self.source, self.segments, name=str(self.plan.target), bits=16 if deep else 8,
            size=(self.plan.height, self.plan.width), **self.how,
        )  # fmt: skip
        return all(map(self.segments.has, parts)) and self.segments.finish(parts)


def compare_videos(source: VideoSource, restored: Source, target: Path) -> None:
    """Write a video with the enlarged source on the left and the restored frames on the right."""
    pictures = compare_frames(source.read(), restored.read(0, source.frames))
    first = next(pictures)
    plan = plan_output(source, target, size=(first.shape[1], first.shape[0]))
    segment = temporary_beside(target.with_name(f"segment.{target.name}"))
    try:
        write_segment(plan, itertools.chain([first], pictures), 0, segment)
        join(plan, [segment])
    finally:
        segment.unlink(missing_ok=True)


def scale_of(network: Restorer) -> int:
    """Return the network's output size / input size, by a test run if it does not state it."""
    scale: int | None = with_defaults(network, Network, scale=None).scale
    if scale is None:
        stated, side = with_defaults(frames_first(network), Network, num_frame=None), 64
        count = stated.num_frame or (5 if temporal_of(network) == "clip" else None)
        frames = torch.zeros(1, count, 3, side, side) if count else torch.zeros(1, 3, side, side)
        scale = infer(network, frames).shape[-1] // side
    return scale


class Segments:
    """The folder ``TARGET.parts`` with the segments of an unfinished video.

    Several processes may share one video, on one machine or on several with a shared folder: each takes the next free
    part, and one joins them.

    Args:
        plan: Of the video.
        made_by: Identifies the weights and options; segments with other ones are removed.
        results: The target's folder, in which the joined file is recorded.
        wait: See ``claim_parts``.
    """

    def __init__(self, plan: Plan, made_by: str, *, results: ResultFolder | None = None, wait: bool = True) -> None:
        self.plan, self._results, self._wait = plan, results, wait
        status = plan.source.path.stat()
        facts = (plan.identity, made_by, status.st_size, status.st_mtime_ns)
        self._root = folder_beside(plan.target)
        self.folder = self._root / hashlib.sha256(repr(facts).encode()).hexdigest()[:16]
        self._old = self._target()
        self._done = results is not None and results.has(plan.target.name, [plan.source.path])
        with contextlib.suppress(FileNotFoundError):
            for other in set(self._root.iterdir()) - {self.folder}:
                log.info("%s: removing restored parts, because the weights, options or input have changed", plan.target)
                shutil.rmtree(other, ignore_errors=True)

    def has(self, part: range) -> bool:
        return self._path(part).exists() or self._joined()

    def write(self, part: range, frames: Iterator[Picture]) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        write_segment(self.plan, frames, part.start, self._path(part))

    def free(self, parts: Sequence[range]) -> Iterator[range]:
        """Yield the parts to write, each locked for this process."""
        return claim_parts(parts, self.has, self.folder, wait=self._wait)

    def finish(self, parts: Sequence[range]) -> bool:
        """Join all parts to the target and remove them; return False if another process is still doing this."""
        joining = range(self.plan.source.frames, self.plan.source.frames)  # claimed like one more part
        for _ in claim_parts([joining], lambda _: self._joined(), self.folder, wait=self._wait):
            join(self.plan, [self._path(part) for part in parts], record=self._record)
            self._done = True
        if joined := self._joined():
            shutil.rmtree(self._root, ignore_errors=True)
        return joined

    def _record(self, size: int) -> None:
        if self._results:
            self._results.record(self.plan.target.name, [self.plan.source.path], size=size)

    def _joined(self) -> bool:
        """Return whether another process has joined the parts, and perhaps removed them."""
        return self._done or self._target() != self._old

    def _target(self) -> tuple[int, int] | None:
        """Return values that change when the target is written."""
        try:
            status = self.plan.target.stat()
        except FileNotFoundError:
            return None
        return status.st_ino, status.st_mtime_ns

    def _path(self, part: range) -> Path:
        return self.folder / f"{part.start:08d}{self.plan.target.suffix}"


def folder_beside(target: Path) -> Path:
    """Return the folder for the segments of an unfinished video."""
    return target.with_name(f"{target.name}.parts")


def remove_joined_parts(target: Path) -> None:
    """Remove what a job has left that was killed after joining a video; keep the parts of a later, unfinished job."""
    folder = folder_beside(target)
    with contextlib.suppress(OSError):  # another process is removing them
        parts = [path for path in folder.rglob("*") if path.is_file() and path.suffix != ".lock"]
        if all(path.stat().st_mtime_ns <= target.stat().st_mtime_ns for path in parts):
            shutil.rmtree(folder)
