"""Apply metrics to restored frames.

``Meter`` does this for validation and ``vsr test``, and returns a record for each frame. It knows no network, model
class or option file. ``score`` uses it for frames in memory.
"""

import copy
import dataclasses
import itertools
import logging
import math
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import numpy as np
import torch
from torch import Tensor

from vsr.interfaces import Array, ClipMeasure, Metric, OwnMetric, as_metric, viewed
from vsr.metrics.base import OVERSHOOT, UNDERSHOOT
from vsr.metrics.rounding import Rounding, as_measured, plain, rounding_of, to_floats
from vsr.processes import dist
from vsr.registry import METRICS
from vsr.utils.levels import to_levels
from vsr.utils.records import Record, totals
from vsr.utils.resources import processors

log = logging.getLogger(__name__)

OnFrame = Callable[[str, np.ndarray], None]  # (key, restored frame (h, w, c): uint8, uint16 or float32, as the data)
Pictures = tuple[np.ndarray, np.ndarray | None]  # restored frame and ground truth, see ``as_measured``
ValueOf = Callable[[Metric, np.ndarray, np.ndarray | None, Mapping[str, Any]], float]  # the last: ``Frame.sample``

MOST_THREADS = 4
WAITING_FRAMES = 2  # the length of the queue, in frames per thread
FEWEST_PIXELS = 128 * 128  # a smaller frame takes less time to measure than to hand to a thread


@dataclass(frozen=True, kw_only=True)
class Frame:
    """A restored frame with its ground truth.

    Args:
        key: 'CLIP/FRAME', or the name of an image.
        restored: (c, h, w), floats in [0, 1], neither clamped nor rounded.
        target: (c, h, w) on the CPU: uint8, uint16, or floats in [0, 1]. None: there is no GT.
        is_image: The frame belongs to no clip.
        is_after_gap: The previous frame of its clip is missing.
        is_predicted: The frame is a prediction. Metrics of whole clips, such as VMAF, treat it as a clip of its own.
        has_16_bits: Its LQ has 16 bits. Without GT, the frame is then saved with 16 bits, too.
        sample: The data set's sample for this frame, for ``Meter.value_of``.
        own_values: The values of each ``OwnMetric`` that the model class has computed for this frame, by name.
    """

    key: str
    restored: Tensor
    target: Tensor | None = None
    is_image: bool = False
    is_after_gap: bool = False
    is_predicted: bool = False
    has_16_bits: bool = False
    sample: Mapping[str, Any] = field(default_factory=dict)
    own_values: Mapping[str, float] = field(default_factory=dict)


class _Task(NamedTuple):
    """The input of the metrics for one frame. ``before`` is the previous frame, or None if it must not be used."""

    pictures: Pictures
    before: Pictures | None
    sample: Mapping[str, Any]
    own_values: Mapping[str, float]
    is_finite: bool

    def suits(self, name: str, metric: Metric) -> bool:
        """Return whether the frame has what a metric needs: most need ground truth, some also the frame before."""
        if isinstance(viewed(metric), OwnMetric):
            return name in self.own_values
        _, truth = self.pictures
        if metric.needs_gt and truth is None:
            return False
        return self.before is not None or not metric.follows

    def copy(self) -> "_Task":
        return self._replace(pictures=copy.deepcopy(self.pictures), before=copy.deepcopy(self.before))


class _Pending(NamedTuple):
    """The record of a frame, complete if ``names`` is empty. Otherwise a thread may still be computing some metrics."""

    record: Record
    names: list[str]
    of_thread: "Future[dict[str, float]] | None" = None


def _measured_plainly(metric: Metric, restored: np.ndarray, target: np.ndarray | None, _: Mapping[str, Any]) -> float:
    return float(metric.measure(restored, target))  # type: ignore[arg-type]  # None: the metric takes it


class ClipValues:
    """Passes the frames of a validation, clip by clip, to the metrics with ``start_clip``.

    Such a metric, like VMAF, needs both neighbours of a frame. If two processes split a clip, the first one lacks the
    frame after its last. So the second process starts two frames early, and its value of that last frame counts.
    """

    def __init__(self, metrics: Mapping[str, Metric], *, bands: bool = False) -> None:
        self.bands = bands
        self.starts = {name: metric.start_clip for name, metric in metrics.items() if metric.start_clip is not None}
        self.measures: dict[str, ClipMeasure] = {}
        self.keys: list[str] = []  # of the frames in ``measures``
        self.values: dict[str, dict[str, float]] = {}

    def add(self, key: str, restored: Array, target: Array | None, *, first: bool) -> None:
        """Add a frame, as ``as_measured`` returns it. ``first`` starts a new sequence, for example after a gap."""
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


@dataclass(frozen=True)
class Meter:
    """Rounds frames, measures them, and gathers the records of all processes. Start at ``measure_frames``.

    Args:
        metrics: The metrics, by name.
        rounding: How the frames are rounded; None: the GT of each frame decides.
        left_out: Keys of the frames that are not measured.
        bands, pairs: The channels are bands; or the two views of a stereo pair.
        pooled: The totals are means over all frames, not over clips.
        value_of: Returns the value of a metric that needs no other frame.
        threads: Whether metrics that are ``thread_safe`` may run in threads, and ``value_of`` with them.
        warns: Whether to warn of frames without a value.
    """

    metrics: Mapping[str, Metric]
    _: dataclasses.KW_ONLY
    rounding: Rounding | None = None
    left_out: Collection[str] = ()
    bands: bool = False
    pairs: bool = False
    pooled: bool = False
    value_of: ValueOf = _measured_plainly
    threads: bool = True
    warns: bool = True

    def measure_frames(self, frames: Iterable[Frame], on_frame: OnFrame | None = None, lead: int = 0) -> list[Record]:
        """Return a record for each frame of all processes that is not ``left_out``, in order. All processes call it.

        Args:
            frames: This process's share of a set.
            on_frame: Called with every restored frame of that share, in the caller's thread.
            lead: The number of frames at the start that belong to the previous share. They only serve as neighbours.
        """
        clips = ClipValues(self.metrics, bands=self.bands)
        records = []
        waiting = deque[_Pending]()
        spare_processors = processors() - 1  # one runs the network
        threads = max(1, min(MOST_THREADS, spare_processors))
        pool = ThreadPoolExecutor(threads, "metrics")
        try:
            for frame, task in self._rounded(frames, clips, on_frame, lead):
                waiting.append(self._begin(frame, task, pool))
                is_full = len(waiting) > WAITING_FRAMES * threads
                if is_full or waiting[0].of_thread is None:
                    records.append(self._complete(waiting.popleft()))
            records += map(self._complete, waiting)
        finally:
            pool.shutdown(cancel_futures=True)
        return self._gather(records, clips, lead)

    def _rounded(
        self, frames: Iterable[Frame], clips: ClipValues, on_frame: OnFrame | None, lead: int
    ) -> Iterator[tuple[Frame, _Task]]:
        """Round and save each frame; yield those that count."""
        rounding = self.rounding or Rounding()
        previous_clip = ""
        previous: Pictures | None = None  # of the last frame, unless that was not finite or not counted
        for number, frame in enumerate(frames):
            target = None
            if frame.target is not None:
                target = rounding.target(frame.target).permute(1, 2, 0).contiguous().numpy()
            pictures = as_measured(frame.restored, target, bands=self.bands, unbounded=rounding.floats == "unbounded")
            is_finite = _is_finite(frame.restored)  # uint8 has no NaN: it would be measured as black
            is_counted = frame.key not in self.left_out

            clip = frame.key.rpartition("/")[0]
            starts_anew = frame.is_image or frame.is_after_gap
            follows_previous = clip == previous_clip and not starts_anew
            before = previous if follows_previous else None
            previous_clip = clip
            previous = pictures if is_finite and is_counted else None
            clips.add(frame.key, *pictures, first=starts_anew or frame.is_predicted)
            if number < lead:  # another process saves and measures this frame
                continue

            if on_frame:
                on_frame(frame.key, _to_save(frame, pictures[0], target, rounding))
            if is_counted:
                yield frame, _Task(pictures, before, frame.sample, frame.own_values, is_finite)

    def _begin(self, frame: Frame, task: _Task, pool: ThreadPoolExecutor) -> _Pending:
        """Measure a frame by the metrics that need this thread, and leave the others to the pool."""
        names = [name for name, metric in self.metrics.items() if task.suits(name, metric)]
        if not task.is_finite:
            self._warn("%s: the restored frame has non-finite values; its metrics are NaN", frame.key)
            all_nan = dict.fromkeys(names, math.nan)
            return _Pending(Record(frame.key, all_nan, frame.is_image, self.pooled), names=[])

        names = [name for name in names if self.metrics[name].start_clip is None]  # see ``ClipValues``
        height, width = frame.restored.shape[-2:]
        in_thread = []
        if self.threads and height * width >= FEWEST_PIXELS:
            in_thread = [name for name in names if self.metrics[name].thread_safe]
        here = [name for name in names if name not in in_thread]

        # A user's metric may change the arrays that it gets, while a thread reads them.
        own_task = task.copy() if in_thread and here else task
        record = Record(frame.key, self._values(here, own_task), frame.is_image, self.pooled)
        if not in_thread:
            return _Pending(record, names)
        return _Pending(record, names, of_thread=pool.submit(self._values, in_thread, task))

    def _values(self, names: Iterable[str], task: _Task) -> dict[str, float]:
        values = {}
        for name in names:
            if name in task.own_values:
                values[name] = task.own_values[name]
                continue
            metric = self.metrics[name]
            pictures = task.pictures
            before = task.before
            if not metric.any_picture:  # it takes only 8 bits, and no grey
                pictures = plain(*pictures, bands=self.bands)
                if before is not None:
                    before = plain(*before, bands=self.bands)
            if metric.follows:
                values[name] = float(metric.measure(*pictures, before=before))  # type: ignore[arg-type]
            else:
                values[name] = self.value_of(metric, *pictures, task.sample)
        return values

    def _complete(self, pending: _Pending) -> Record:
        """Wait for the values of a frame, and return its record. Drop NaN values, which would spoil the totals."""
        record = pending.record
        if not pending.names:
            return record
        measured = dict(record.metrics)
        if pending.of_thread is not None:
            measured.update(pending.of_thread.result())
        values = {}
        for name in pending.names:
            metric = self.metrics[name]
            value = measured[name]
            if metric.total is not None:  # a metric of the whole set has only collected the frame
                continue
            if math.isnan(value) or (metric.of_pairs and math.isinf(value)):  # such as NIQE of a black frame
                what = "pair" if self.pairs else "frame"
                self._warn("%s: %s is %s; the %s is excluded from its mean", record.key, name, value, what)
            else:
                values[name] = value
        return dataclasses.replace(record, metrics=values)

    def _gather(self, records: list[Record], clips: ClipValues, lead: int) -> list[Record]:
        """Return the records of all processes, with the values of metrics that measure clips or the whole set."""
        dist.wait_for_all()  # shares have the same size, but not the same duration
        shares = dist.gather_json([list(vars(record).values()) for record in records])
        totals = {name: metric.total() for name, metric in self.metrics.items() if metric.total is not None}
        of_set = {name: value for name, value in totals.items() if value is not None}
        of_clips = clips.gathered(lead)
        gathered = []
        for share in shares:
            for key, of_frame, *other_fields in share:
                values = {**of_set, **of_clips.get(key, {}), **of_frame}
                gathered.append(Record(key, values, *other_fields))
        return gathered

    def _warn(self, text: str, *values: object) -> None:
        if self.warns:
            log.warning(text, *values)


def _is_finite(frame: Tensor) -> bool:
    extremes = torch.stack(frame.aminmax())  # aminmax propagates NaN, and is 20 times as fast as ``isfinite``
    return all(map(math.isfinite, extremes.tolist()))


def _to_save(frame: Frame, measured: np.ndarray, target: np.ndarray | None, rounding: Rounding) -> np.ndarray:
    """Return a restored frame in the bit depth in which it was measured. Without GT, use the bit depth of LQ."""
    if rounding.floats == "unbounded":
        return to_floats(frame.restored, unbounded=True)
    if target is None:
        has_16_bits = frame.has_16_bits
        has_floats = rounding.floats == "unrounded"
    else:
        has_16_bits = target.dtype == np.uint16
        has_floats = target.dtype.kind == "f"
    if has_16_bits:
        return to_levels(frame.restored, 16)
    return to_floats(frame.restored) if has_floats else measured


# --- frames in memory ---------------------------------------------------------------------------------

Frames = Array | Tensor | Iterable[Array] | Iterable[Tensor]
USUAL_METRICS = {"psnr": {"type": "calculate_psnr"}, "ssim": {"type": "calculate_ssim"}}


def score(restored: Frames, gt: Frames, metrics: Mapping[str, Mapping[str, Any]] | None = None) -> dict[str, float]:
    """Return the values that ``vsr test`` gives a restored frame or clip, by the names of the metrics.

    The frames are clamped, and rounded if GT has 8 bits. The value of a clip is the mean over its frames.

    Args:
        restored: What ``vsr.restore`` returns, in RGB: an array (h, w, 3) or (t, h, w, 3), a tensor (3, h, w) or
            (t, 3, h, w), or an iterable of frames. The type decides the range: uint8, uint16, or floats in [0, 1].
        gt: The ground truth, in any of these forms.
        metrics: As val.metrics: ``{"psnr_y": {"type": "calculate_psnr", "test_y_channel": True}}``.
            None: PSNR and SSIM on RGB.

    Raises:
        ValueError: The two differ in their size or their number of frames, or floats are not in [0, 1].
    """
    built = {name: _built(option) for name, option in (metrics or USUAL_METRICS).items()}
    targets, first_targets = itertools.tee(_tensors(gt, "gt"))
    rounding = rounding_of(first_targets)
    del first_targets  # it would keep all further frames in memory
    with dist.alone():  # under torchrun, each process scores its own frames
        records = Meter(built, rounding=rounding).measure_frames(_frames(_tensors(restored, "restored"), targets))
    if not records:
        raise ValueError("restored: expected a frame or more, got none. An iterator gives its frames only once.")
    return totals(records, built)


def _built(option: Mapping[str, Any]) -> Metric:
    return as_metric(METRICS.build({key: value for key, value in option.items() if key != "better"}))


def _frames(results: Iterator[Tensor], targets: Iterator[Tensor]) -> Iterator[Frame]:
    for number, (result, target) in enumerate(itertools.zip_longest(results, targets)):
        if result is None or target is None:
            shorter = "restored" if result is None else "gt"
            raise ValueError(f"restored and gt: expected as many frames in both, got only {number} in {shorter}.")
        if result.shape != target.shape:
            raise ValueError(
                f"restored and gt: expected frames of one size (c, h, w), got {tuple(result.shape)} and "
                f"{tuple(target.shape)}. Arrays have their channels last, and tensors first."
            )
        if not result.is_floating_point():
            result = result.double() / torch.iinfo(result.dtype).max
        elif result.mean() > OVERSHOOT:  # the mean, because an unstable network gives a few outliers
            raise _out_of_range("restored", result)
        if target.is_floating_point() and not UNDERSHOOT <= target.min() <= target.max() <= OVERSHOOT:
            raise _out_of_range("gt", target)
        yield Frame(key=f"clip/{number}", restored=result, target=target.cpu())


def _out_of_range(name: str, frame: Tensor) -> ValueError:
    return ValueError(
        f"{name}: expected floats in the range [0, 1], got values from {frame.min():g} to {frame.max():g}. "
        "Scale them, or convert them to uint8."
    )


def _tensors(frames: Frames, name: str) -> Iterator[Tensor]:
    """Yield each frame as (c, h, w), in its own type."""
    is_one_frame = isinstance(frames, np.ndarray | Tensor) and frames.ndim < 4
    for frame in [frames] if is_one_frame else frames:
        if isinstance(frame, np.ndarray) and frame.ndim in (2, 3):
            frame = torch.from_numpy(np.atleast_3d(frame).copy()).permute(2, 0, 1)
        if not isinstance(frame, Tensor) or frame.dim() != 3:
            got = tuple(frame.shape) if isinstance(frame, np.ndarray | Tensor) else type(frame).__name__
            raise ValueError(f"{name}: expected frames as arrays (h, w, 3) or tensors (3, h, w), got {got}.")
        if not frame.is_floating_point() and frame.dtype not in (torch.uint8, torch.uint16):
            raise ValueError(f"{name}: expected uint8, uint16 or floats in [0, 1], got {frame.dtype}. Convert it.")
        yield frame.detach()
