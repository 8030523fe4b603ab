"""How well the two restored views of a stereo pair fit together: disparity error, bad pixels, warped view.

A disparity d >= 0, in pixels of the target, belongs to a pixel of the left view: column x there shows the same point
as column x - d of the right view. All metrics below use a reference: the true disparity if the data set has it,
otherwise the disparity that the matcher finds between the two views of the target.

The matcher is OpenCV's semi-global matching (Hirschmueller, IEEE TPAMI 30, 2008) on 8-bit grey: minDisparity 0,
blockSize 5, P1 200, P2 800, disp12MaxDiff 1, uniquenessRatio 5, no speckle filter, MODE_SGBM, other parameters at
their defaults; results in 1/16 of a pixel. Both views are padded at the left with ``max_disparity`` copies of their
first column, which are cut off afterwards; a match inside the padding counts as not found.

A pixel counts as visible in both views if its reference disparity is known, points to a column of the right view, and
passes the left-right check: among the pixels of its row that map to within a pixel of the same place in the right
view, none is nearer to the camera by more than one pixel of disparity. Other pixels are hidden from the right camera
and never count.
"""

import functools
import math
from collections.abc import Callable
from typing import Literal

import cv2
import numpy as np
from torch import Tensor

from vsr.interfaces import Array
from vsr.media.images import to_uint8
from vsr.metrics.base import ImageMetric, OnHost, rgb_arrays, unit_tensors
from vsr.registry import METRICS

MOST = 128  # default number of disparities to search, in pixels
_STEP = 16  # the matcher searches a multiple of this number
_BLOCK, _SMOOTH = 5, (200, 800)  # blockSize; P1 and P2, 8 and 32 times its area
_RIGHT = 1.0  # a pixel counts as occluded if another one at its place has a disparity larger by more than this


class PairMetric(ImageMetric, OnHost):
    """Measures the two views of a restored pair together, with the true disparity if it is known.

    Args:
        compare: Function that returns the value from: the restored pair and the target, uint8 (h, w, 6); the reference
            disparity of the left view, float32 (h, w), NaN where unknown; the pixels that count, bool (h, w), at least
            one; and the number of disparities to search.
        what: The definition of the metric. The crop is appended to it.
        unit, crop_border, input_order: The arguments of ImageMetric. The border applies to the left view and only to
            the final value: matching and warping use the whole image.
        higher_is_better: False if lower values are better.
        max_disparity: The largest disparity to look for plus one, a multiple of 16; None: 128, or if the true disparity
            is known, enough for it.
    """

    of_pairs, any_picture = True, False

    def __init__(
        self,
        compare: Callable[[Array, Array, Array, Array, int], float],
        *,
        what: str,
        unit: str,
        higher_is_better: bool,
        crop_border: int,
        max_disparity: int | None,
        input_order: Literal["HWC", "CHW"],
    ) -> None:
        super().__init__(
            definition=f"{what}, crop {crop_border}",
            unit=unit,
            crop_border=crop_border,
            test_y_channel=False,
            input_order=input_order,
            left_only=False,
        )
        if max_disparity is not None and (max_disparity < _STEP or max_disparity % _STEP):
            raise ValueError(f"max_disparity: expected a positive multiple of {_STEP}, got {max_disparity}")
        self.compare_pair, self.higher_is_better, self.max_disparity = compare, higher_is_better, max_disparity

    def __call__(
        self,
        restored: Array | Tensor,
        target: Array | Tensor,
        disparity: Array | None = None,
        *,
        data_range: float | None = None,
    ) -> float:
        """Return the value for two pairs: arrays (h, w, 6) or tensors (6, h, w) as ImageMetric takes them.

        They are rounded to 8 bits. For ``disparity`` and the errors see ``measure``.
        """
        if isinstance(restored, Tensor) and isinstance(target, Tensor):
            images = [to_uint8(image) for image in unit_tensors(restored, target, data_range)]
        else:
            found = rgb_arrays(restored, target, self.input_order, data_range)
            images = [np.rint(image.clip(0, 255)).astype(np.uint8) for image in found]
        return self.measure(images[0], images[1], disparity)

    def measure(
        self,
        restored: Array,
        target: Array,
        disparity: Array | None = None,
        *,
        before: tuple[Array, Array] | None = None,
    ) -> float:
        """Return the value for two pairs uint8 (h, w, 6), left RGB first; NaN if no pixel can be compared.

        Args:
            restored, target: The pairs.
            disparity: The true disparity of the left view, (h, w) in pixels; 0, NaN and infinity where it is unknown.
            before: Not used.

        Raises:
            ValueError: sizes, types or numbers of channels are wrong, or the border leaves nothing.
        """
        for image in (restored, target):
            if image.dtype != np.uint8 or image.ndim != 3 or image.shape[2] != 6 or image.shape != target.shape:
                raise ValueError(
                    f"restored and target: expected two stereo pairs uint8 (h, w, 6) of one size, "
                    f"got {restored.dtype} {restored.shape} and {target.dtype} {target.shape}"
                )
        height, width = target.shape[:2]
        if 2 * self.crop_border >= min(height, width):
            raise ValueError(
                f"crop_border: expected to leave part of the {height} x {width} image, got {self.crop_border}"
            )
        most = self.max_disparity or MOST
        if disparity is None:
            reference = match(*views(target), most=most)
        else:
            if disparity.shape != (height, width):
                raise ValueError(
                    f"disparity: expected the size of the target, {(height, width)}, got {disparity.shape}"
                )
            known = np.isfinite(disparity) & (disparity > 0)
            reference = np.where(known, disparity, np.nan).astype(np.float32)
        seen, inner = seen_in_both(reference), slice(self.crop_border, -self.crop_border or None)
        if disparity is not None and self.max_disparity is None and seen.any():
            most = _STEP * (math.ceil(reference[seen].max()) // _STEP + 1)
        counted = np.zeros_like(seen)
        counted[inner, inner] = seen[inner, inner]
        return self.compare_pair(restored, target, reference, counted, most) if counted.any() else math.nan


def _error(restored: Array, target: Array, reference: Array, seen: Array, most: int) -> float:
    errors = np.abs(match(*views(restored), most=most) - reference)[seen]
    known = np.isfinite(errors)
    return float(errors[known].mean(dtype=np.float64)) if known.any() else math.nan


def _bad(restored: Array, target: Array, reference: Array, seen: Array, most: int, *, threshold: float) -> float:
    errors = np.abs(match(*views(restored), most=most) - reference)[seen]
    return 100 * float(1 - (errors <= threshold).mean())  # comparisons with NaN are false


def _warped(restored: Array, target: Array, reference: Array, seen: Array, most: int, *, against: str) -> float:
    # The right view at (x - d, y), interpolated linearly between the two nearest columns and not rounded.
    left = views(restored if against == "restored" else target)[0]
    mse = float(np.square(warped(views(restored)[1], reference, seen) - left[seen]).mean())
    return 10 * math.log10(255.0**2 / mse) if mse else math.inf


def views(pair: Array) -> tuple[Array, Array]:
    """Return the left and the right view of a pair (h, w, 6)."""
    return pair[..., :3], pair[..., 3:]


def match(left: Array, right: Array, *, most: int) -> Array:
    """Return the disparity of the left view that the matcher finds, float32 (h, w); NaN where it finds none.

    Args:
        left, right: The views, uint8 (h, w, 3) RGB.
        most: Only disparities below this many pixels are searched; a multiple of 16.
    """
    grey = [cv2.cvtColor(np.ascontiguousarray(view), cv2.COLOR_RGB2GRAY) for view in (left, right)]
    return _matched(*(view.tobytes() for view in grey), left.shape[:2], most)


@functools.lru_cache(maxsize=2)  # all metrics of an image use the same two: the restored pair and the target
def _matched(left: bytes, right: bytes, size: tuple[int, int], most: int) -> Array:
    grey = (np.frombuffer(view, np.uint8).reshape(size) for view in (left, right))
    padded = [cv2.copyMakeBorder(view, 0, 0, most, 0, cv2.BORDER_REPLICATE) for view in grey]
    matcher = cv2.StereoSGBM.create(
        minDisparity=0,
        numDisparities=most,
        blockSize=_BLOCK,
        P1=_SMOOTH[0],
        P2=_SMOOTH[1],
        disp12MaxDiff=1,
        uniquenessRatio=5,
        mode=cv2.STEREO_SGBM_MODE_SGBM,
    )
    found = matcher.compute(*padded)[:, most:].astype(np.float32) / 16  # below 0: none
    found[(found < 0) | (found > np.arange(size[1], dtype=np.float32))] = np.nan
    found.setflags(write=False)
    return found


def seen_in_both(disparity: Array) -> Array:
    """Return which pixels of the left view are visible in the right one, bool (h, w); see the module.

    Args:
        disparity: The disparity of the left view, (h, w) in pixels, from 0 on; NaN where it is unknown.
    """
    columns = np.arange(disparity.shape[1]) - disparity
    inside = columns >= 0
    rows, arrivals = np.nonzero(inside)[0], np.rint(columns[inside]).astype(np.intp)
    nearest: Array = np.full(disparity.shape, -1, np.float32)
    np.maximum.at(nearest, (rows, arrivals), disparity[inside])
    nearest = cv2.dilate(nearest, np.ones((1, 3), np.uint8))
    inside[inside] = disparity[inside] >= nearest[rows, arrivals] - _RIGHT
    return inside


def warped(right: Array, disparity: Array, where: Array) -> Array:
    """Return the right view's colours at the places that match pixels of the left one: float64 (n, c).

    Args:
        right: The right view (h, w, c).
        disparity: The disparity of the left view, (h, w); each place must lie inside the right view.
        where: The n pixels, bool (h, w).
    """
    rows, columns = np.nonzero(where)
    places = columns - disparity[where].astype(np.float64)
    first = np.floor(places).astype(np.intp)
    share = (places - first)[:, None]
    second = np.minimum(first + 1, right.shape[1] - 1)
    return (1 - share) * right[rows, first] + share * right[rows, second]


@METRICS.register
def calculate_disparity_error(
    *, crop_border: int = 0, max_disparity: int | None = None, input_order: Literal["HWC", "CHW"] = "HWC"
) -> PairMetric:
    """End-point error (EPE) of the disparity, in pixels. Stereo matching finds the disparity between the two restored
    views. Lower is better.

    The reference is the true disparity if the set has one, and else the disparity between the views of the target. The
    mean is over the matched pixels that are visible in both views. calculate_bad_disparity also counts unmatched ones.

    Args:
        crop_border: Number of border pixels to ignore at each side of the left view.
        max_disparity: Stereo matching searches the disparities from 0 to max_disparity - 1. The value must be a
            multiple of 16. null: 128, or, if the true disparity is known, a value that is large enough for the true
            disparity.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    return PairMetric(
        _error,
        what="disparity error, mean over pixels seen in both views and matched",
        unit="px",
        higher_is_better=False,
        crop_border=crop_border,
        max_disparity=max_disparity,
        input_order=input_order,
    )


@METRICS.register
def calculate_bad_disparity(
    *,
    threshold: float = 1.0,
    crop_border: int = 0,
    max_disparity: int | None = None,
    input_order: Literal["HWC", "CHW"] = "HWC",
) -> PairMetric:
    """Percentage of bad pixels among the pixels that are visible in both views. A pixel is bad if the error of its
    disparity is above the threshold, or if stereo matching finds no disparity for it.

    Lower is better; the disparities and the reference are those of calculate_disparity_error.

    Args:
        threshold: Largest disparity error, in pixels, that still counts as correct.
        crop_border, max_disparity, input_order: See calculate_disparity_error.
    """
    if not 0 < threshold < math.inf:
        raise ValueError(f"threshold: expected a number of pixels above 0, got {threshold}")
    return PairMetric(
        functools.partial(_bad, threshold=threshold),
        what=f"bad disparities, off by more than {threshold:g} px or not matched, of pixels seen in both views",
        unit="%",
        higher_is_better=False,
        crop_border=crop_border,
        max_disparity=max_disparity,
        input_order=input_order,
    )


@METRICS.register
def calculate_warped_psnr(
    *,
    against: Literal["restored", "target"] = "restored",
    crop_border: int = 0,
    max_disparity: int | None = None,
    input_order: Literal["HWC", "CHW"] = "HWC",
) -> PairMetric:
    """PSNR in dB between a left view and the restored right view, which is first warped to the left view. It is
    computed on RGB, over the pixels that are visible in both views.

    The warp uses the true disparity if the set has one, and else the disparity between the views of the target.

    Args:
        against: The left view that the warped right view is compared with. restored: the restored left view, which
            measures the consistency of the two views (blurred views are consistent, too). target: the GT left view.
        crop_border: Number of border pixels to ignore at each side of the left view.
        max_disparity: See calculate_disparity_error.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    if against not in ("restored", "target"):
        raise ValueError(f"against: expected 'restored' or 'target', got {against!r}")
    return PairMetric(
        functools.partial(_warped, against=against),
        what=f"PSNR of the right view warped to the {against} left one, RGB, pixels seen in both views",
        unit="dB",
        higher_is_better=True,
        crop_border=crop_border,
        max_disparity=max_disparity,
        input_order=input_order,
    )
