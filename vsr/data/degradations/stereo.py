"""Make the LQ of stereo pairs: both views are degraded alike, but each has its own noise."""

import copy
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from vsr.data.augment import Planes, Region
from vsr.data.degradations.base import Rng, Size
from vsr.data.degradations.pipeline import Degradations, Degraded
from vsr.data.files.pairs import Pair

log = logging.getLogger(__name__)

ReadGt = Callable[[Pair, Region | None], Planes]  # the GT of a view, within a region that is given in LQ pixels
DegradedViews = tuple[list[Degraded], list[Planes]]  # LQ and GT, of the left and the right view


class StereoDegradations(Degradations):
    """Degradations that draw their parameters once for each pair; ``vary`` and ``drift`` have no frames to act on."""

    def __init__(self, options: Sequence[Mapping[str, Any]], *, scale: int) -> None:
        super().__init__(options, scale=scale, keep=0)
        if self.neighbours:
            raise ValueError("degradations: expected degradations of single images, got FrameAverage. Remove it.")
        for stage in self.stages:
            if stage.vary:
                log.info("degradations: ignored vary of %s, as both views get the same values", type(stage).__name__)
            stage.vary = False

    def crop_views(self, read: ReadGt, pair: Sequence[Pair], regions: Sequence[Region], rng: Rng) -> DegradedViews:
        """Return the crops of a training sample, which have the same rows; ``rng`` is the sample's generator."""
        first, last = sorted(regions, key=lambda region: region.left)
        both = first._replace(width=last.left + last.width - first.left)
        degraded, gt = self.degrade_crop(read, [[view] for view in pair], pair[0].size, both, rng)
        parts = [region.within(both) for region in regions]
        return (
            [Degraded(part.of(view.lq), view.drawn) for part, view in zip(parts, degraded, strict=True)],
            [part.scaled(self.scale).of(view) for part, view in zip(parts, gt, strict=True)],
        )

    def whole_views(self, read: ReadGt, pair: Sequence[Pair], key: str) -> DegradedViews:
        """Return the views of a test sample, whose LQ only depends on its ``key``."""
        gt = {view: read(view, None) for view in pair}
        keys = [f"{key}/left", f"{key}/right"]
        degraded = self.degrade_whole(lambda view, _: gt[view], [[view] for view in pair], pair[0].size, key, keys)
        return degraded, [self.ground_truth(gt[view]) for view in pair]

    def _degrade(
        self, gt: Sequence[Sequence[Planes]], streams: Sequence[Rng], noises: Sequence[Sequence[Rng]], size: Size
    ) -> list[Degraded]:
        # Each view is a clip of its own: as the next frame, a codec would predict the right view from the left one.
        views = []
        for side, view in enumerate(gt):
            own_noises = [[of_stage[side]] for of_stage in noises]
            views += super()._degrade([view], copy.deepcopy(streams), own_noises, size)
        return views
