"""Results of a validation, and their totals."""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

_AHEAD = re.compile(r"/ahead_(\d+)$")


@dataclass(frozen=True)
class Record:
    """The metrics of one restored frame.

    Args:
        key: ``clip/frame``, or an image's name.
        metrics: Value by the metric's name in ``val.metrics``; empty without ground truth.
        image: A single picture, not a frame of a clip, even if its key contains folders.
        pooled: Totals are means over all frames of the set, not over the means of its clips.
    """

    key: str
    metrics: Mapping[str, float] = field(default_factory=dict)
    image: bool = False
    pooled: bool = False

    @property
    def clip(self) -> str:
        """Name of the clip that the frame belongs to; empty for an image."""
        return "" if self.image else self.key.rpartition("/")[0]

    @property
    def ahead(self) -> int | None:
        """The position of this frame among the predicted frames, from 1; None for other frames. See ``names_ahead``."""
        found = _AHEAD.search(self.key)
        return int(found[1]) if found else None


def names_ahead(count: int) -> list[str]:
    """Return 'ahead_01', 'ahead_02', ..., the entry ``frames`` of a sample that predicts several frames."""
    return [f"ahead_{step:02d}" for step in range(1, count + 1)]


def by_clip(records: Iterable[Record]) -> dict[str, list[Record]]:
    """Group records by clip, keeping the order; images are one group ''."""
    clips: dict[str, list[Record]] = {}
    for record in records:
        clips.setdefault(record.clip, []).append(record)
    return clips


def totals(records: Sequence[Record], names: Iterable[str]) -> dict[str, float]:
    """Return each metric's mean over the frames of each clip, then over clips. ``pooled`` averages all frames at once.

    Images are one group: their total is the mean over images. A metric without any value is missing. Frames
    identical to their ground truth have an infinite PSNR: infinite values are not counted unless there are no others.
    """
    result = {}
    for name in names:
        groups = [records] if records and records[0].pooled else by_clip(records).values()
        clips = [[r.metrics[name] for r in clip if name in r.metrics] for clip in groups]
        counted = [[value for value in values if not math.isinf(value)] for values in clips]
        means = [_mean(values) for values in (counted if any(counted) else clips) if values]
        if means:
            result[name] = _mean(means)
    return result


def _mean(values: Sequence[float]) -> float:
    # fsum is exact, so the mean of equal values is that value; it raises an error for infinities of both signs
    return math.fsum(values) / len(values) if all(map(math.isfinite, values)) else sum(values) / len(values)
