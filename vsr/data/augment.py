"""Random crops, flips and rotations, applied consistently to frames, flow fields and stereo pairs."""

from typing import Any, Literal, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt
import torch

from vsr.network_io import turn_vectors

Planes: TypeAlias = npt.NDArray[Any]  # (..., h, w): uint8, uint16, or float32 with white at 1
Flow: TypeAlias = npt.NDArray[np.float32]  # (..., 2, h, w): pixel (y, x) of a frame is (y + dy, x + dx) of the other
GtSize: TypeAlias = int | list[int] | Literal["whole"]  # the option gt_size: a side, [height, width], or no crop


class Region(NamedTuple):
    """A rectangle of an image, in pixels."""

    top: int
    left: int
    height: int
    width: int

    @property
    def is_square(self) -> bool:
        return self.height == self.width

    def scaled(self, factor: int) -> "Region":
        """Return the same rectangle in an image that is larger by ``factor``."""
        return Region(*(factor * side for side in self))

    def within(self, outer: "Region") -> "Region":
        """Return the same rectangle, measured from the corner of a larger one."""
        return Region(self.top - outer.top, self.left - outer.left, self.height, self.width)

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
        return image.swapaxes(-1, -2) if self.transposed else image

    def apply_flow(self, flow: Flow) -> Flow:
        """Return a copy of the flow (..., 2, h, w), channels (dx, dy), for two frames that are flipped in the same way.

        The vectors are changed with the image: each flip negates its component, transposing swaps them. Several flows
        may follow each other along the channels.
        """
        moved = torch.from_numpy(self.apply(flow).copy())
        return turn_vectors(moved, **self._asdict()).numpy()


class StereoFlips(NamedTuple):
    """A flip of a stereo pair that preserves its geometry: points are further left in the right view.

    A mirrored left view is a right view, so the horizontal flip swaps the views. Rows must stay rows, so there is no
    rotation. Colour channels are permuted in the same way in both views.
    """

    horizontal: bool = False
    vertical: bool = False
    order: tuple[int, int, int] = (0, 1, 2)

    def apply(self, left: Planes, right: Planes) -> tuple[Planes, Planes]:
        """Return (left, right), each (..., c, h, w), as views unless the colours are permuted."""
        if self.horizontal:
            left, right = right[..., ::-1], left[..., ::-1]
        if self.vertical:
            left, right = left[..., ::-1, :], right[..., ::-1, :]
        if self.order != (0, 1, 2):
            left, right = left[..., list(self.order), :, :], right[..., list(self.order), :, :]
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


def holds(size: tuple[int, int], crop: tuple[int, int] | None) -> bool:
    """Return whether a picture of (height, width) is large enough for a crop; None is the whole picture."""
    return crop is None or (crop[0] <= size[0] and crop[1] <= size[1])


def draw_region(rng: np.random.Generator, size: tuple[int, int], crop: int | tuple[int, int]) -> Region:
    """Draw a crop within (height, width), with uniform probability; ``crop`` is its side, or its (height, width)."""
    height, width = (crop, crop) if isinstance(crop, int) else crop
    top = int(rng.integers(0, size[0] - height + 1))
    left = int(rng.integers(0, size[1] - width + 1))
    return Region(top, left, height, width)


def draw_flips(rng: np.random.Generator, *, use_hflip: bool, use_rot: bool, square: bool = True) -> Flips:
    """Draw each allowed flip with probability one half; ``use_rot`` allows the vertical flip and transposition.

    Crops that are not ``square`` are never transposed, as the samples of a batch must have one shape. Always draws
    three numbers, so that changing one option does not affect the other draws.
    """
    horizontal, vertical, transposed = (bool(draw < 0.5) for draw in rng.random(3))
    return Flips(use_hflip and horizontal, use_rot and vertical, use_rot and square and transposed)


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
    horizontal, vertical = (bool(draw < 0.5) for draw in rng.random(2))
    red, green, blue = (int(channel) for channel in rng.permutation(3))
    return StereoFlips(use_hflip and horizontal, use_vflip and vertical, (red, green, blue) if flip_RGB else (0, 1, 2))


def draw_stereo_regions(
    rng: np.random.Generator, size: tuple[int, int], crop: tuple[int, int], *, max_shift: int = 0
) -> tuple[Region, Region]:
    """Draw crops with the same rows in both views; the right one is shifted by up to ``max_shift`` columns.

    A shift of d columns to the right adds d to every disparity of the crop; one to the left subtracts d, so that
    distant points may get a negative one. Near the border the range of shifts is smaller.

    Args:
        size: (height, width) of a view.
        crop: (height, width) of the crops.
        max_shift: The largest shift, in pixels; 0: the same columns.
    """
    top, left = (int(rng.integers(0, side - part + 1)) for side, part in zip(size, crop, strict=True))
    lowest, highest = max(0, left - max_shift), min(size[1] - crop[1], left + max_shift)
    shifted = int(rng.integers(lowest, highest + 1))
    return Region(top, left, *crop), Region(top, shifted, *crop)
