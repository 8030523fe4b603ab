"""Write comparisons and previews: a page and a video beside a result, under a name that is free."""

import contextlib
import itertools
import logging
from collections.abc import Iterable, Iterator
from fractions import Fraction
from pathlib import Path

from vsr.jobs.names import lengthened
from vsr.jobs.origins import file_ids
from vsr.jobs.output_folder import ResultFolder
from vsr.media.encoding.pipes import write_stream
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.reports.pages.comparison import Frames
from vsr.reports.pages.side_by_side import compare_frames

log = logging.getLogger(__name__)


class Extras:
    """The files NAME.html and NAME.mp4. They replace earlier ones of vsr; beside a user's files they get a number.

    Args:
        beside: The file or folder after which they are named.
        ending: Appended to its name.
        inputs: Files that are never replaced.
        overwrite: Replace the user's other files.
    """

    def __init__(self, beside: Path, ending: str, inputs: Iterable[Path], overwrite: bool) -> None:
        first = lengthened(beside, f"{ending}.html")
        self._results = ResultFolder(first.parent, ending, overwrite=overwrite, inputs=file_ids(inputs))
        self._results.create()
        for number in itertools.chain([""], (f"_{number}" for number in itertools.count(2))):
            self.page = lengthened(beside, f"{ending}{number}.html")
            self.video = self.page.with_suffix(".mp4")
            with contextlib.suppress(ValueError):
                self._results.check([self.page.name, self.video.name], ())
                break
        if self.page != first:
            log.warning("%s or its video is not known as a file of vsr restore, and is kept", first)

    def write_page(self, data: bytes) -> Path:
        self._results.write(self.page.name, data)
        return self.page

    def write_video(self, source: VideoSource, frames: Iterator[Picture], pixel_aspect: Fraction | None) -> Path:
        """Write a frame for each frame of the source, with its sound; see ``plan_output``."""
        first = next(frames)
        write_stream(
            source,
            itertools.chain([first], frames),
            self.video,
            size=(first.shape[1], first.shape[0]),
            pixel_aspect=pixel_aspect,
            record=lambda _: self._results.record(self.video.name, ()),
        )
        return self.video


def compare_videos(source: VideoSource, restored: Frames, target: Path) -> None:
    """Write a video with the enlarged source on the left and the restored frames on the right."""
    frames = compare_frames(source.read(), restored.read(0, source.frames))
    first = next(frames)
    write_stream(source, itertools.chain([first], frames), target, size=(first.shape[1], first.shape[0]))
