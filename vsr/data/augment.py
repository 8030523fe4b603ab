"""Random crops, flips and rotations, applied consistently to frames, flow fields and stereo pairs.

A ``crop`` is a size, (height, width). A ``Region`` also has a position in the image. ``draw_region`` picks one.
"""

from typing import Any, Literal, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt

from vsr.utils.flow_vectors import turn_vectors

Planes: TypeAlias = npt.NDArray[Any]  # (..., h, w): uint8, uint16, or float32 with white at 1
Flow: TypeAlias = npt.NDArray[np.float32]  # (..., 2, h, w): pixel (y, x) moves to (y + dy, x + dx) in the other frame
GtSize: TypeAlias = int | list[int] | Literal["whole"]  # the option gt_size: a side, [height, width], or no crop

RGB = (0, 1, 2)  # the channel order without a permutation


class Region(NamedTuple):
    """A rectangle of an image, in pixels."""

    top: int
    left: int
    height: int
    width: int

    @property
    def bottom(self) -> int:
        """The first row below the rectangle."""
        return self.top + self.height

    @property
    def right(self) -> int:
        """The first column to the right of the rectangle."""
        return self.left + self.width

    @property
    def is_square(self) -> bool:
        return self.height == self.width

    def scaled(self, factor: int) -> "Region":
        """Return the same rectangle in an image that is larger by ``factor``."""
        return Region(*(factor * side for side in self))

    def within(self, outer: "Region") -> "Region":
        """Return the same rectangle in coordinates relative to the top left corner of ``outer``."""
        return Region(self.top - outer.top, self.left - outer.left, self.height, self.width)

    def contains(self, inner: "Region") -> bool:
        """Return whether another rectangle lies wholly in this one."""
        has_rows = self.top <= inner.top and inner.bottom <= self.bottom
        has_columns = self.left <= inner.left and inner.right <= self.right
        return has_rows and has_columns

    def of(self, image: Planes) -> Planes:
        """Return a view of this rectangle in an image (..., h, w)."""
        return image[..., self.top : self.top + self.height, self.left : self.left + self.width]


class Flips(NamedTuple):
    """One of the eight flips and rotations of a square."""

    horizontal: bool = False
    vertical: bool = False
    transposed: bool = False

    def apply(self, image: Planes) -> Planes:
        """Return a view of an image (..., h, w), flipped horizontally, flipped vertically, then transposed."""
        if self.horizontal:
            image = image[..., ::-1]
        if self.vertical:
            image = image[..., ::-1, :]
        if self.transposed:
            image = image.swapaxes(-1, -2)
        return image

    def apply_flow(self, flow: Flow) -> Flow:
        """Return a copy of the flow (..., 2, h, w), channels (dx, dy), for two frames that are flipped in the same way.

        The vectors are changed with the image: each flip negates its component, transposing swaps them. Several flows
        may follow each other along the channels.
        """
        return np.ascontiguousarray(turn_vectors(self.apply(flow), **self._asdict()))


class StereoFlips(NamedTuple):
    """A flip of a stereo pair that preserves its geometry: points are further left in the right view.

    A mirrored left view is a right view, so the horizontal flip swaps the views. Rows must stay rows, so there is no
    rotation. Colour channels are permuted in the same way in both views.
    """

    horizontal: bool = False
    vertical: bool = False
    order: tuple[int, ...] = RGB

    def apply(self, left: Planes, right: Planes) -> tuple[Planes, Planes]:
        """Return (left, right), each (..., c, h, w), as views unless the colours are permuted."""
        if self.order != RGB:  # first, because numpy copies flipped rows pixel by pixel
            channels = list(self.order)
            left, right = left[..., channels, :, :], right[..., channels, :, :]
        if self.horizontal:
            left, right = right[..., ::-1], left[..., ::-1]
        if self.vertical:
            left, right = left[..., ::-1, :], right[..., ::-1, :]
        return left, right

    def apply_flow(self, left: Flow, right: Flow) -> tuple[Flow, Flow]:
        """Return copies of the flows of both views, flipped and swapped like the views; see ``Flips.apply_flow``."""
        flips = Flips(self.horizontal, self.vertical)
        if self.horizontal:
            left, right = right, left
        return flips.apply_flow(left), flips.apply_flow(right)


def crop_size(gt_size: GtSize, scale: int) -> tuple[int, int] | None:
    """Return the (height, width) of the LQ crop; None for whole pictures. Raise ValueError if gt_size is invalid."""
    if gt_size == "whole":
        return None
    sides = [gt_size, gt_size] if isinstance(gt_size, int | np.integer) else gt_size
    if isinstance(sides, str) or len(sides) != 2:
        raise ValueError(f"gt_size: expected a side, [height, width] or whole, got {gt_size}.")
    if any(side < scale or side % scale for side in sides):
        raise ValueError(f"gt_size: expected a multiple of scale ({scale}), got {gt_size}.")
    return sides[0] // scale, sides[1] // scale


def crop_fits(size: tuple[int, int], crop: tuple[int, int] | None) -> bool:
    """Return whether a picture of (height, width) is large enough for a crop; None is the whole picture."""
    if crop is None:
        return True
    return crop[0] <= size[0] and crop[1] <= size[1]


def draw_region(rng: np.random.Generator, size: tuple[int, int], crop: tuple[int, int]) -> Region:
    """Draw a crop within (height, width), with uniform probability."""
    height, width = size
    crop_height, crop_width = crop
    top = int(rng.integers(0, height - crop_height + 1))
    left = int(rng.integers(0, width - crop_width + 1))
    return Region(top, left, crop_height, crop_width)


def draw_flips(rng: np.random.Generator, *, use_hflip: bool, use_rot: bool, square: bool = True) -> Flips:
    """Draw each allowed flip with probability one half; ``use_rot`` allows the vertical flip and transposition.

    Crops that are not ``square`` are never transposed, as the samples of a batch must have one shape. Always draws
    three numbers, so that changing one option does not affect the other draws.
    """
    horizontal, vertical, transposed = (rng.random(3) < 0.5).tolist()
    return Flips(
        horizontal=use_hflip and horizontal,
        vertical=use_rot and vertical,
        transposed=use_rot and square and transposed,
    )


def draw_stereo_flips(
    rng: np.random.Generator,
    *,
    use_hflip: bool,
    use_vflip: bool,
    flip_RGB: bool,  # noqa: N803 (the option's name)
) -> StereoFlips:
    """Draw each allowed flip with probability one half, and a permutation of the colour channels.

    The horizontal flip swaps the views. Always draws the same number of values, so that changing one option does not
    affect the other draws.
    """
    horizontal, vertical = (rng.random(2) < 0.5).tolist()
    order = tuple(rng.permutation(3).tolist())
    return StereoFlips(
        horizontal=use_hflip and horizontal,
        vertical=use_vflip and vertical,
        order=order if flip_RGB else RGB,
    )


def draw_stereo_regions(
    rng: np.random.Generator, size: tuple[int, int], crop: tuple[int, int], *, max_shift: int = 0
) -> tuple[Region, Region]:
    """Draw crops with the same rows in both views; the right one is shifted by up to ``max_shift`` columns.

    A shift of d columns to the right adds d to every disparity of the crop. A shift to the left subtracts d, so distant
    points may get a negative disparity. Near the border the range of shifts is smaller.

    Args:
        size: (height, width) of a view.
        crop: (height, width) of the crops.
        max_shift: The largest shift, in pixels; 0: the same columns.
    """
    of_left_view = draw_region(rng, size, crop)
    last_start = size[1] - of_left_view.width  # the last column at which a crop can begin
    lowest = max(0, of_left_view.left - max_shift)
    highest = min(last_start, of_left_view.left + max_shift)
    shifted = int(rng.integers(lowest, highest + 1))
    return of_left_view, of_left_view._replace(left=shifted)
