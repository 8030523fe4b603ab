"""Write comparisons and previews: a page and a video beside a result, under a name that is free."""

import contextlib
import dataclasses
import itertools
import logging
from collections.abc import Container, Iterable, Iterator
from fractions import Fraction
from pathlib import Path

from vsr.jobs.job_hash import JobHash
from vsr.jobs.names import lengthened
from vsr.jobs.origins import short_hash
from vsr.jobs.output_folder import ResultFolder
from vsr.media.encoding.pipes import write_stream
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.utils.files import way_to

log = logging.getLogger(__name__)


class Extras:
    """The files NAME.html and NAME.mp4. They replace those of the same jobs; beside other files they get a number.

    Args:
        beside: The file or folder after which they are named.
        ending: Appended to its name.
        jobs: The jobs whose results they show.
        source: The clip, or the folder of the photos. Only its path counts: a preview must not read a whole film.
        inputs, overwrite: See ``ResultFolder``.
    """

    def __init__(
        self,
        beside: Path,
        ending: str,
        jobs: Iterable[JobHash],
        source: Path,
        *,
        inputs: Container[object],
        overwrite: bool,
    ) -> None:
        first = lengthened(beside, f"{ending}.html")
        shown = short_hash(([job.value for job in jobs], way_to(source, first.parent)))
        self._results = ResultFolder(first.parent, JobHash(f"{ending} {shown}"), overwrite=overwrite, inputs=inputs)
        self._results.create()
        for number in itertools.chain([""], (f"_{number}" for number in itertools.count(2))):
            self.page = lengthened(beside, f"{ending}{number}.html")
            self.video = self.page.with_suffix(".mp4")
            with contextlib.suppress(ValueError):
                self._results.check([self.page.name, self.video.name], ())
                break
        if self.page != first:
            log.info("%s: kept, because another job or program wrote it or its video", first)

    def write_page(self, data: bytes) -> Path:
        self._results.write(self.page.name, data)
        return self.page

    def write_video(self, source: VideoSource, frames: Iterator[Picture], pixel_aspect: Fraction | None) -> Path:
        """Write a frame for each frame of the source, with its sound; see ``plan_output``."""
        first = next(frames)
        write_stream(
            _without_tags(source),
            itertools.chain([first], frames),
            self.video,
            size=(first.shape[1], first.shape[0]),
            pixel_aspect=pixel_aspect,
            record=lambda _: self._results.record(self.video.name, ()),
        )
        return self.video


def _without_tags(source: VideoSource) -> VideoSource:
    """Return only the frames and the sound, for a video that is made to be shared.

    Cameras store the place under many names: in tags of the file and of its tracks, in subtitles, and in a cover.
    """
    sound = [
        dataclasses.replace(track, metadata={key: text for key, text in track.metadata.items() if key == "language"})
        for track in source.tracks
        if track.kind == "audio"
    ]
    return source.but(tracks=tuple(sound), chapters=[], metadata={}, track_metadata={})
