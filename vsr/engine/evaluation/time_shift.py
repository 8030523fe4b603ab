"""Detect restored frames that are shifted in time against GT, as a dropped or repeated first frame leaves them."""

import math
from collections import defaultdict, deque
from collections.abc import Mapping
from dataclasses import astuple, dataclass

from torch import Tensor
from torch.nn import functional

from vsr.config.findings import found
from vsr.processes import dist
from vsr.utils.text import amount, and_more

MOST_FRAMES = 5  # the largest shift that is tried, in both directions
SIDE = 96  # pixels; the short side of frames is reduced to about this, which removes most noise but keeps the motion
FLOOR = 1e-5  # added to each mean squared error, so that rounding cannot decide between equal frames
LEAST_CONTRAST = 1e-3  # standard deviation; flatter frames are not amplified further
# A clip is shifted if other frames of GT fit it much better in most frames, or a little better in nearly all.
LARGE_GAIN = 1.0  # dB, mean of the frames
SMALL_GAIN = 0.1
LEAST_SIGMAS = 3  # of the sign test for a small gain


@dataclass
class _Fit:
    """How much better the frames of a clip fit GT at one shift than without it.

    Args:
        gain: The gain in PSNR, in dB, summed over the frames.
        better: The number of frames that fit better.
        worse: The number of those that fit worse. Where GT repeats a frame, neither counts.
    """

    gain: float = 0.0
    better: int = 0
    worse: int = 0

    def add(self, other: "_Fit") -> None:
        self.gain += other.gain
        self.better += other.better
        self.worse += other.worse

    @property
    def is_clear(self) -> bool:
        frames = self.better + self.worse
        if self.gain >= LARGE_GAIN * frames and self.better >= 2 * max(self.worse, 1):
            return True
        return self.gain > SMALL_GAIN * frames and self.better - self.worse >= LEAST_SIGMAS * math.sqrt(frames)


@dataclass(frozen=True)
class _Frame:
    """Small grey copies of a restored frame and of its GT, and the error between them."""

    restored: Tensor
    gt: Tensor
    error: float


class ShiftWatch:
    """Compares each restored frame of a set with the neighbours of its GT; it holds only a few small frames."""

    def __init__(self) -> None:
        self._clip: str | None = None
        self._recent: deque[_Frame] = deque(maxlen=MOST_FRAMES)  # the newest first
        self._fits: dict[tuple[str, int], _Fit] = defaultdict(_Fit)  # by clip and shift; positive: late

    def add(self, key: str, restored: Tensor, gt: Tensor) -> None:
        """Take the next frame (c, h, w) of the set and its GT, both in [0, 1]."""
        if restored.shape[-2:] != gt.shape[-2:]:  # the metrics report that
            return
        restored, gt = _small(restored), _small(gt)
        clip = key.rpartition("/")[0]
        if clip != self._clip or (self._recent and self._recent[0].gt.shape != gt.shape):
            self._clip = clip
            self._recent.clear()
        frame = _Frame(restored, gt, _error(restored, gt))
        for distance, earlier in enumerate(self._recent, start=1):
            self._fits[clip, distance].add(_fit(frame, earlier.gt))
            self._fits[clip, -distance].add(_fit(earlier, gt))
        self._recent.appendleft(frame)

    def shifts(self) -> dict[str, int]:
        """Return by how many frames each shifted clip is late; negative: early. Every process calls it."""
        fits: dict[tuple[str, int], _Fit] = defaultdict(_Fit)
        for share in dist.gather_json([[*place, *astuple(fit)] for place, fit in self._fits.items()]):
            for clip, shift, *values in share:
                fits[clip, shift].add(_Fit(*values))
        clear = sorted((fit.gain, clip, shift) for (clip, shift), fit in fits.items() if fit.is_clear)
        return {clip: shift for _, clip, shift in clear}  # the largest gain of a clip comes last

    def check(self, set_name: str) -> str:
        """Refuse shifted clips, or return the accepted finding for a caption; '' if none. Every process calls it."""
        shifts = self.shifts()
        if not shifts:
            return ""
        finding = _finding(set_name, shifts)
        found(
            "shifted_frames",
            f"--restored: the frames are shifted in time against GT, which lowers their values: {finding}. "
            "Check whether the other program drops or repeats frames at the start, and align them",
        )
        return finding


def _finding(set_name: str, shifts: Mapping[str, int]) -> str:
    parts = []
    for clip, shift in sorted(shifts.items()):
        or_more = " or more" if abs(shift) == MOST_FRAMES else ""
        name = f"{set_name}/{clip}" if clip else set_name
        parts.append(f"{name} is {amount(abs(shift), 'frame')}{or_more} {'late' if shift > 0 else 'early'}")
    return and_more(parts)


def _small(frame: Tensor) -> Tensor:
    """Return a reduced grey frame of mean 0 and contrast 1: a dark or dull method must not seem late in a fade."""
    shortest = min(frame.shape[-2:])
    factor = min(max(shortest // SIDE, 2), shortest)
    small = functional.avg_pool2d(frame.float().mean(0, keepdim=True), factor).cpu()
    return (small - small.mean()) / small.std(correction=0).clamp(min=LEAST_CONTRAST)


def _error(restored: Tensor, gt: Tensor) -> float:
    return float(functional.mse_loss(restored, gt)) + FLOOR


def _fit(frame: _Frame, other_gt: Tensor) -> _Fit:
    gain = 10 * math.log10(frame.error / _error(frame.restored, other_gt))
    return _Fit(gain, better=int(gain > 0), worse=int(gain < 0)) if math.isfinite(gain) else _Fit()
