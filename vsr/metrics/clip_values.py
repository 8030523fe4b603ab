"""Values of metrics that measure a frame only after they have seen the next one, such as VMAF."""

from collections.abc import Mapping

from vsr.interfaces import Array, ClipMeasure, Metric
from vsr.metrics.rounding import plain
from vsr.processes import dist


class ClipValues:
    """Passes the frames of a validation, clip by clip, to the metrics with ``start_clip``.

    If a clip is split, the next process starts two frames before its share. It then has both neighbours of the last
    frame of the share before, and its value of that frame replaces the one that was measured without the next frame.
    """

    def __init__(self, metrics: Mapping[str, Metric], *, bands: bool = False) -> None:
        self.bands = bands
        self.starts = {name: metric.start_clip for name, metric in metrics.items() if metric.start_clip is not None}
        self.measures: dict[str, ClipMeasure] = {}
        self.keys: list[str] = []  # of the frames in ``measures``
        self.values: dict[str, dict[str, float]] = {}

    def add(self, key: str, restored: Array, target: Array | None, *, first: bool) -> None:
        """Add a frame, as ``as_measured`` returns it; ``first``: it does not follow the previous one of its clip."""
        if not self.starts or target is None:
            return
        if first or not self.keys or self.keys[-1].rpartition("/")[0] != key.rpartition("/")[0]:
            self._finish()
            self.measures = {name: start() for name, start in self.starts.items()}
        self.keys.append(key)
        for measure in self.measures.values():
            measure.add(*plain(restored, target, bands=self.bands))  # type: ignore[arg-type]

    def gathered(self, lead: int) -> dict[str, dict[str, float]]:
        """Return the values of all processes by key and metric; ``lead``: frames added before this process's share."""
        if not self.starts:
            return {}
        self._finish()
        valid = list(self.values.items())[max(0, lead - 1) :]
        return {key: values for part in dist.gather_json(valid) for key, values in part}

    def _finish(self) -> None:
        for name, measure in self.measures.items():
            for key, value in zip(self.keys, measure.finish(), strict=True):
                self.values.setdefault(key, {})[name] = value
        self.measures, self.keys = {}, []
