"""Find a station's logo or other text that only one edition shows, and the largest part of the picture without it."""

import math

import cv2
import numpy as np

from vsr.data.augment import Region
from vsr.media.images import Array

FAINTEST = 6  # levels by which a logo differs, at least
BORDER = 0.3  # share of the width and height, at each edge, in which logos lie
LEAST_KEPT = 0.5  # share of the region that must remain


def without_logos(region: Region, size: tuple[int, int], differences: Array, tolerance: float) -> Region:
    """Return the largest part of a region that avoids what differs near an edge in most frames; else all of it.

    Args:
        size: (height, width) of the LQ frames, in whose pixels the region is.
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
    # A logo reaches as far as half of the threshold: its edges are soft.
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
    bottom = region.top + region.height
    right = region.left + region.width
    if rows.stop <= region.top or rows.start >= bottom or columns.stop <= region.left or columns.start >= right:
        return region
    above = region._replace(height=rows.start - region.top)
    below = region._replace(top=rows.stop, height=bottom - rows.stop)
    to_the_left = region._replace(width=columns.start - region.left)
    to_the_right = region._replace(left=columns.stop, width=right - columns.stop)
    return max((above, below, to_the_left, to_the_right), key=_area)


def _area(region: Region) -> int:
    return max(0, region.height) * max(0, region.width)
