"""Results of a validation."""

import re
from collections.abc import Mapping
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
        """Which of several predicted frames this is, from 1; None for other frames. See ``names_ahead``."""
        found = _AHEAD.search(self.key)
        return int(found[1]) if found else None


def names_ahead(count: int) -> list[str]:
    """Return the names of the frames of a sample that predicts several: its entry ``frames``."""
    return [f"ahead_{step:02d}" for step in range(1, count + 1)]
