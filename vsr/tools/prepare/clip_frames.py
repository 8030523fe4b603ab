"""Write a clip of Charades or HumanEva as JPEG files, and estimate their size."""

import contextlib
import functools
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import cv2

from vsr.data.files.roots import stem
from vsr.data.files.video_decoding import decode_video, open_video
from vsr.media.images import Frame, read_image
from vsr.tools.prepare.jobs import images_in
from vsr.utils.disk_space import in_blocks
from vsr.utils.files import flush_file, link_or_copy, temporary_beside, way_to
from vsr.utils.trash import remove_tree

UNPACKED = ".unpacked"  # in the output folder: unpacked files that are not converted yet


class Need(NamedTuple):
    """What a clip takes on a disk."""

    bytes: float
    files: float


@dataclass(frozen=True)
class ClipJob:
    """A clip to create.

    Args:
        source: A video, or a folder of frames. Frames that keep their size are moved if vsr has unpacked them, and
            otherwise linked.
        target: The folder of the clip.
        digits: The number of digits in the names of a video's frames.
        quality: The JPEG quality.
        size: The shorter side to which larger frames are reduced; None: they keep their size.
    """

    source: Path
    target: Path
    digits: int
    quality: int
    size: int | None = None

    def run(self) -> None:
        if not self.source.is_dir():
            change = functools.partial(reduced, size=self.size)
            decode_video(
                self.source, self.target, digits=self.digits, suffix=".jpg", quality=self.quality, threads=1,
                change=change,
            )  # fmt: skip
        elif self.size is not None:
            self._reduce_frames()
        elif UNPACKED in self.source.parts:
            self.source.rename(self.target)
        else:
            self.target.unlink(missing_ok=True)  # a broken link
            link_or_copy(self.target, way_to(self.source, self.target.parent))

    def _reduce_frames(self) -> None:
        """Write smaller copies of the frames into a folder that appears when it is complete."""
        partial = temporary_beside(self.target)
        remove_tree(partial, ignore_errors=True)  # left by a killed process
        partial.mkdir()
        for name in images_in(self.source):
            (partial / f"{stem(name)}.jpg").write_bytes(self._as_jpeg(self._read(name)))
        for file in partial.iterdir():
            flush_file(file)
        partial.rename(self.target)

    def _read(self, name: str) -> Frame:
        frame: Frame = cv2.cvtColor(read_image(self.source / name), cv2.COLOR_RGB2BGR)  # type: ignore[assignment]
        return frame

    def _as_jpeg(self, frame: Frame) -> bytes:
        return cv2.imencode(".jpg", reduced(frame, self.size), [cv2.IMWRITE_JPEG_QUALITY, self.quality])[1].tobytes()

    def estimate(self) -> Need:
        """Return the space that the frames will take, judged by the first one."""
        if not self.source.is_dir():
            with open_video(self.source) as (frames, count):
                first = next(frames, None)
            return Need(0, 0) if first is None else Need(count * in_blocks(len(self._as_jpeg(first))), count)
        names = images_in(self.source)
        return Need(len(names) * in_blocks(len(self._as_jpeg(self._read(names[0])))), len(names))


def reduced(frame: Frame, size: int | None) -> Frame:
    """Return a frame with ``size`` as its shorter side, unless it is smaller; by area, as the data sets resize."""
    height, width = frame.shape[:2]
    if size is None or min(height, width) <= size:
        return frame
    factor = size / min(height, width)
    sides = round(width * factor), round(height * factor)
    return cv2.resize(frame, sides, interpolation=cv2.INTER_AREA)  # type: ignore[return-value]


def mean_need(jobs: Sequence[ClipJob]) -> Need:
    """Return the mean space that these clips will take."""
    needs = []
    for job in jobs:
        with contextlib.suppress(ValueError, OSError):  # the job reports a damaged clip, after it has done the others
            needs.append(job.estimate())
    return Need(*map(statistics.fmean, zip(*needs or [Need(0, 0)], strict=True)))
