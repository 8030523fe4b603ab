"""Wrap the frames that a network predicts as a clip, so that a job can write them like any other clip."""

import dataclasses
import functools
import itertools
import logging
from collections.abc import Generator
from pathlib import Path

from torch import Tensor

from vsr.data.files.names import gaps
from vsr.interfaces import Array
from vsr.jobs.chain import to_frame
from vsr.jobs.feed import Extra, Feed
from vsr.jobs.predicting import Predictor, extra_at
from vsr.jobs.videos.frame_files import Clip, FrameFolder
from vsr.media.photo_files import Photo
from vsr.media.tiff_marks import TIME_STEPS, TiffMarks
from vsr.utils.records import names_ahead

log = logging.getLogger(__name__)


class PredictedClip(FrameFolder):
    """The frames after ``past``, as float32 in [0, 1]. They are predicted when they are first read.

    Args:
        feed: The feed of ``past``.

    Raises:
        ValueError: The clip is too short for the network, or frames are missing among those that it reads.
    """

    def __init__(self, past: Clip, predictor: Predictor, feed: Feed) -> None:
        self._past = past
        self._predictor = predictor
        self._feed = feed
        self._positions = predictor.positions(past.frames, past.path)
        pictures = past if isinstance(past, FrameFolder) else None
        suffix = Path(pictures.names[-1]).suffix if pictures else ".png"
        self.path = past.path
        self.frames = predictor.frames_ahead
        self.height, self.width = predictor.size(past.height, past.width)
        self.names = [name + suffix for name in names_ahead(self.frames)]
        self.bits = 16 if past.bits > 8 else 8
        self.grey = False  # a prediction may have colour even if ``past`` is grey
        self.icc_profile = pictures.icc_profile if pictures else None
        self.array = pictures.array if pictures else None
        if pictures:
            self._check_gaps(pictures)
        log.info("%s: %s", self.path, predictor.describe(past.height, past.width))

    def _check_gaps(self, pictures: FrameFolder) -> None:
        read = set(pictures.names[self._positions.start :])
        for before, after, lost in gaps(pictures.names):
            if before in read:
                raise ValueError(
                    f"{self.path}: expected frames at equal steps of time, but {after} follows {before}, with {lost} "
                    "missing. Add the missing frames, or number the frames without gaps if the steps are equal."
                )

    def marks(self, number: int) -> TiffMarks | None:
        """Return the marks of the last input frame, with the time step multiplied by the frame interval."""
        marks = self._past.marks(self._past.frames - 1) if isinstance(self._past, FrameFolder) else None
        if marks is None:
            return None
        steps = {key: value * self._predictor.interval for key, value in marks.calibration.items() if key in TIME_STEPS}
        return dataclasses.replace(marks, calibration={**marks.calibration, **steps})

    def with_gaps(self, number: int) -> Photo | None:
        """Return the last input frame if it may have gaps. The predicted frames get the same gaps."""
        return self._past.with_gaps(self._past.frames - 1) if isinstance(self._past, FrameFolder) else None

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Array]:
        yield from self._predicted[first:stop]

    @functools.cached_property
    def _predicted(self) -> Array:
        positions = self._positions
        pictures = itertools.islice(self._past.read(positions.start, positions.stop), 0, None, positions.step)
        extras = {name: self._entry(extra) for name, extra in self._feed.extras.items()}
        frames = self._predictor(list(map(to_frame, pictures)), extras).clamp(0, 1)
        if self.array is None:  # ordinary pictures are written as RGB
            frames = frames.expand(-1, 3, -1, -1)
        elif self.array.bands == 1:  # an RGB network got three copies of the band
            frames = frames.mean(1, keepdim=True)
        return frames.permute(0, 2, 3, 1).contiguous().numpy()

    def _entry(self, extra: Extra) -> Tensor:
        if isinstance(extra, Tensor):
            return extra
        entries = [next(extra.read(position, position + 1)) for position in self._positions]
        return extra_at(entries, self._feed.size, (self.height, self.width))
