"""Warp and recolour GT to match LQ, and measure the remaining difference.

Bad lines at the edges, and a station's logo or other text that only one edition shows, are cropped away.
"""

import math
from collections.abc import Callable, Sequence

import cv2
import numpy as np
import torch

from vsr.data.augment import Region
from vsr.data.inspect.pairing.faults import SMALLEST
from vsr.data.inspect.pairing.fitting import (
    colour_samples,
    fit_colours,
    grey,
    in_pixels,
    levels,
    mismatch,
    recoloured,
    refine,
    resized,
    smooth,
    to_pixels,
    warp,
    within,
)
from vsr.media.images import Array, Frame
from vsr.tools.prepare.align.edition import inside_bars, masked

_FIT_SIDE = 1024  # long side in pixels at which a shot is fitted
_COMPARE_SIDE = 384  # long side in pixels at which each frame is compared
_LOCAL = (9, 9)  # window, at that size, over which a difference is averaged
_UNMOVED = 0.04  # if GT is within this many LQ pixels of a whole-pixel shift, it is cropped, not interpolated
_SAME_COLOUR = 0.4  # GT is recoloured only if the mean colour change exceeds this many levels


class Registration:
    """The geometry and colours of a shot, fitted to some of its pairs (LQ, GT) from a rough geometry.

    Args:
        scale: Returns the scale of the output, given the GT pixels per LQ pixel.
        perspective: Fit a homography, as for photos.
        tolerance: A pair is rejected if its local difference exceeds this many levels.

    Attributes:
        region: The part of LQ that both editions show, without bars, logos and edges that differ; it may be empty.
        zoom: GT pixels per LQ pixel, in width and height.
        colour_change: The mean change of the colours, in levels.
    """

    def __init__(
        self,
        pairs: Sequence[tuple[Frame, Frame]],
        rough: Array,
        scale: Callable[[float], int],
        *,
        perspective: bool,
        tolerance: float,
    ) -> None:
        last_lq, last_gt = pairs[-1]
        self._size: tuple[int, int] = last_lq.shape[:2]
        lq = [levels(frame, within(frame.shape, _FIT_SIDE)) for frame, _ in pairs]
        gt = [levels(frame, within(frame.shape, _FIT_SIDE)) for _, frame in pairs]
        lq_grey = np.stack([grey(picture) for picture in lq])
        gt_grey = np.stack([grey(picture) for picture in gt])
        lq_inner = inside_bars(lq_grey, 2)
        gt_inner = inside_bars(gt_grey, 2)

        without_bars = list(zip(masked(lq_grey, lq_inner), masked(gt_grey, gt_inner), strict=True))
        self.geometry = refine(without_bars, rough, coarsest=128, perspective=perspective)
        self.zoom = np.hypot(*in_pixels(self.geometry, self._size, last_gt.shape[:2])[:2, :2])
        self.scale = scale(float(np.sqrt(self.zoom.prod())))

        first_lq, first_gt = without_bars[0]
        holes = 0 * (first_lq + warp(first_gt, self.geometry, first_lq.shape))[..., None]  # NaN in bars, else 0
        warped = [warp(picture, self.geometry, first_lq.shape) + holes for picture in gt]
        samples = np.concatenate([colour_samples(*pair) for pair in zip(lq, warped, strict=True)], 1)
        self.colour_change = 0.0
        if samples.shape[1] > 64:
            self._colours = fit_colours(samples)
            gt_colours = samples[1]
            self.colour_change = float(np.abs(recoloured(gt_colours, self._colours) - gt_colours).mean())

        lq_corners = _positions(lq_inner, lq_grey.shape[1:])
        gt_corners = np.linalg.inv(self.geometry) @ _positions(gt_inner, gt_grey.shape[1:])
        self.region = _common(to_pixels(self._size) @ np.stack([lq_corners, gt_corners]))
        self.had_logo = False
        if min(self.region.height, self.region.width) >= SMALLEST:
            difference = self._difference(last_lq, self._registered(last_gt, self.geometry), None)
            self.region = _without_edges(self.region, difference)
            self._avoid_logos(lq, warped, tolerance)

    def pair(self, lq: Frame, gt: Frame) -> tuple[Frame, Frame, float]:
        """Return the unchanged crop of LQ, the registered GT, and their largest local difference in levels."""
        lq_grey = grey(levels(lq, within(lq.shape, _COMPARE_SIDE)))
        gt_grey = grey(levels(gt, within(gt.shape, 2 * _COMPARE_SIDE)))
        geometry = self.geometry
        own_geometry = refine([(lq_grey, gt_grey)], geometry)  # film jitters, and differently in each scan
        if mismatch(lq_grey, gt_grey, own_geometry) < 0.7 * mismatch(lq_grey, gt_grey, geometry) - 1e-4:
            geometry = own_geometry
        registered = self._registered(gt, geometry)
        largest = float(cv2.blur(self._difference(lq, registered, _COMPARE_SIDE), _LOCAL).max())
        one_level = np.iinfo(gt.dtype).max // 255  # 257 with 16 bits
        return self._cropped(lq), np.rint(registered * one_level).astype(gt.dtype), largest

    def _avoid_logos(self, lq: Sequence[Array], warped_gt: Sequence[Array], tolerance: float) -> None:
        size = within(self._size, _COMPARE_SIDE)
        within_region = np.zeros(self._size, np.float32)
        self.region.of(within_region)[...] = 1
        is_compared = (resized(within_region, size) > 0.999)[..., None]  # edges that are already dropped are no logo
        differences = []
        for one, other in zip(lq, warped_gt, strict=True):
            signed = np.nan_to_num(resized(one, size) - self._recoloured(resized(other, size))) * is_compared
            differences.append(cv2.blur(np.abs(smooth(signed, 1.5)).mean(2), _LOCAL))
        region = without_logos(self.region, self._size, np.stack(differences), tolerance)
        if region != self.region and min(region.height, region.width) >= SMALLEST:
            self.region = region
            self.had_logo = True

    def _cropped(self, lq: Frame) -> Frame:
        return self.region.of(lq.transpose(2, 0, 1)).transpose(1, 2, 0)

    def _difference(self, lq: Frame, registered: Array, side: int | None) -> Array:
        """Return the region's smoothed difference at each pixel, in levels. ``side`` limits the map's long side."""
        size = (self.region.height, self.region.width)
        if side is not None:
            size = within(size, side)
        signed = levels(self._cropped(lq), size) - resized(registered, size)
        return np.asarray(np.abs(smooth(signed, 1.5)).mean(2))

    def _registered(self, gt: Frame, geometry: Array) -> Array:
        """Return the levels of GT for the region, at the scale of the output and in the colours of LQ."""
        return self._recoloured(self._warped(levels(gt), geometry))

    def _recoloured(self, gt: Array) -> Array:
        if self.colour_change > _SAME_COLOUR:
            gt = recoloured(gt, self._colours)
        return gt.clip(0, 255)

    def _warped(self, gt: Array, geometry: Array) -> Array:
        top, left, height, width = self.region.scaled(self.scale)
        if (self.zoom > 1.02 * self.scale).any():  # interpolation alone would alias
            reduction = (self.zoom[::-1] / self.scale).clip(1)
            gt = _antialiased(gt, np.rint(gt.shape[:2] / reduction).astype(int).tolist())
        whole_output = [self.scale * side for side in self._size]
        matrix = in_pixels(geometry, whole_output, gt.shape) @ _shift(left, top)

        corners = _corners(Region(0, 0, height, width))
        placed = matrix @ corners
        shifts = (placed / placed[2] - corners)[:2]
        whole_shift = np.rint(shifts.mean(1))
        interpolation = cv2.INTER_LANCZOS4
        if np.abs(shifts - whole_shift[:, None]).max() < _UNMOVED * self.scale:  # a crop keeps the pixels of GT
            matrix = _shift(*whole_shift)
            interpolation = cv2.INTER_NEAREST
        flags = cv2.WARP_INVERSE_MAP | interpolation
        return cv2.warpPerspective(gt, matrix, (width, height), flags=flags, borderMode=cv2.BORDER_REPLICATE)


def _antialiased(picture: Array, size: Sequence[int]) -> Array:
    """Return a picture (h, w, 3), reduced by an antialiased bicubic filter."""
    planes = torch.from_numpy(picture)[None].permute(0, 3, 1, 2)
    reduced = torch.nn.functional.interpolate(planes, size, mode="bicubic", antialias=True)
    return reduced[0].permute(1, 2, 0).numpy()


def _positions(region: Region, size: Sequence[int]) -> Array:
    """Return the corners of a region in a picture of this size, from -1 to 1."""
    return np.asarray(np.linalg.inv(to_pixels(size)) @ _corners(region))


def _common(corners: Array) -> Region:
    """Return the pixels within all of some quadrangles, (n, 3, 4) as from ``_corners``."""
    x, y = (corners[:, :2] / corners[:, 2:] + 0.5).swapaxes(0, 1)
    slack = 0.25  # a pixel counts as inside if at most this fraction of it is outside
    top = int(np.ceil(y[:, :2].max() - slack))
    bottom = int(y[:, 2:].min() + slack)
    left = int(np.ceil(x[:, ::2].max() - slack))
    right = int(x[:, 1::2].min() + slack)
    return Region(top, left, bottom - top, right - left)


def _without_edges(region: Region, difference: Array) -> Region:
    """Return a region without lines near its edges that differ much more than others, as at the bottom of tapes."""
    rows = difference.mean(1)
    columns = difference.mean(0)
    top, bottom, left, right = map(_bad_lines, (rows, rows[::-1], columns, columns[::-1]))
    return Region(region.top + top, region.left + left, region.height - top - bottom, region.width - left - right)


def _bad_lines(differences: Array) -> int:
    """Return how many leading lines to drop: all up to the last outlier within the first sixteenth of the lines."""
    stands_out = differences[: len(differences) // 16] > 2 * np.median(differences) + 2
    return int(np.flatnonzero(stands_out).max(initial=-1)) + 1


def _corners(region: Region) -> Array:
    """Return the outer corners of a region as columns (x, y, 1): top left and right, bottom left and right."""
    top, left, height, width = region
    return np.array([(x - 0.5, y - 0.5, 1) for y in (top, top + height) for x in (left, left + width)]).T


def _shift(x: float, y: float) -> Array:
    return np.array([[1.0, 0, x], [0, 1, y], [0, 0, 1]])


# --- logos --------------------------------------------------------------------------------------------

FAINTEST = 6  # a logo differs by at least this many levels
BORDER = 0.3  # logos lie within this share of the width or height from an edge
LEAST_KEPT = 0.5  # share of the region that must remain


def without_logos(region: Region, size: tuple[int, int], differences: Array, tolerance: float) -> Region:
    """Return the largest part of a region without logos, or the whole region if there are none or too little remains.

    A logo is an area near an edge that differs in most frames.

    Args:
        size: (height, width) of the LQ frames. ``region`` is given in their pixels.
        differences: (n, h, w) of some whole frames at any size, in levels, averaged locally.
    """
    reduction = size[0] / differences.shape[1]
    reduced = Region(*(round(value / reduction) for value in region))
    lasting = reduced.of(np.quantile(differences, 0.3, axis=0)[None])[0]
    height, width = lasting.shape
    top = int(BORDER * height)
    left = int(BORDER * width)
    centre = lasting[top : height - top, left : width - left]
    threshold = min(tolerance, max(FAINTEST, 2 * float(centre.max())))
    if centre.max() > threshold:
        return region  # the editions differ in other ways
    # A logo has soft edges, so it includes all connected pixels above half of the threshold.
    count, labels, boxes, _ = cv2.connectedComponentsWithStats((lasting > threshold / 2).astype(np.uint8))
    kept = region
    for label in range(1, count):
        if lasting[labels == label].max() > threshold:
            x, y, box_width, box_height = boxes[label, :4].tolist()
            rows = _enlarged(y, box_height, reduction, region.top)
            columns = _enlarged(x, box_width, reduction, region.left)
            kept = _beside(kept, rows, columns)
    return kept if _area(kept) >= LEAST_KEPT * _area(region) else region


def _enlarged(start: int, length: int, factor: float, offset: int) -> range:
    return range(offset + math.floor((start - 1) * factor), offset + math.ceil((start + length + 1) * factor))


def _beside(region: Region, rows: range, columns: range) -> Region:
    """Return the largest part of a region that lies above, below, left or right of a box."""
    misses_rows = rows.stop <= region.top or rows.start >= region.bottom
    misses_columns = columns.stop <= region.left or columns.start >= region.right
    if misses_rows or misses_columns:
        return region
    above = region._replace(height=rows.start - region.top)
    below = region._replace(top=rows.stop, height=region.bottom - rows.stop)
    to_the_left = region._replace(width=columns.start - region.left)
    to_the_right = region._replace(left=columns.stop, width=region.right - columns.stop)
    return max((above, below, to_the_left, to_the_right), key=_area)


def _area(region: Region) -> int:
    return max(0, region.height) * max(0, region.width)
