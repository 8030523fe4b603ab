"""Quantise float images to 8 or 16 bits, and pick three bands of a frame for display."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import numpy as np
import numpy.typing as npt

if TYPE_CHECKING:
    from torch import Tensor

_FIRST_BANDS = {1: (0, 0, 0), 2: (0, 1, 1)}  # the bands shown for frames with 1 or 2 bands; equal bands look grey


def to_levels(image: "Tensor", bits: int) -> npt.NDArray[Any]:
    """Convert an image (c, h, w) in [0, 1] to 8 or 16 bits, (h, w, c): clamped, rounded half to even; NaN becomes 0."""
    return packed_levels(image, bits).cpu().numpy().view(f"uint{bits}")


def packed_levels(image: "Tensor", bits: int) -> "Tensor":
    """Like ``to_levels``, but return a tensor on the image's device. 16 bits use int16, as uint16 has few operators."""
    levels = image.detach().float().clamp(0, 1).nan_to_num_(0).mul_(2**bits - 1).round_()
    levels = levels.byte() if bits == 8 else levels.int().short()
    return levels.permute(1, 2, 0).contiguous()


def in_unit_range(frame: npt.NDArray[Any]) -> npt.NDArray[Any]:
    """Return uint8 or uint16 as floats in [0, 1], and floats as they are."""
    return frame if frame.dtype.kind == "f" else frame / np.iinfo(frame.dtype).max


def three_bands(frame: npt.NDArray[Any], bands: Sequence[int] = ()) -> npt.NDArray[np.uint8]:
    """Return three bands of a frame (h, w, c) as a uint8 picture (h, w, 3).

    Args:
        frame: uint8, uint16, or floats in [0, 1].
        bands: Three indices, or one for grey. If empty or out of range, as it may be for LQ, the first three are shown.
    """
    count = frame.shape[2]
    if not bands or max(bands) >= count:
        bands = _FIRST_BANDS.get(count, (0, 1, 2))
    chosen = np.take(frame, np.resize(bands, 3), axis=2)
    if chosen.dtype == np.uint8:
        return chosen
    return np.asarray(np.rint(255 * in_unit_range(chosen).clip(0, 1)), np.uint8)


def extremes_sum(image: "Tensor") -> "Tensor":
    """Return min + max, which is finite if the whole image is. Unlike ``isfinite``, this needs no full-size mask."""
    return image.amin() + image.amax()


def check_finite(image: "Tensor", name: str = "network") -> None:
    """Raise ValueError if a network's result has NaN or infinite values, which ``to_levels`` would hide."""
    if image.is_meta or not image.numel():
        return
    if not extremes_sum(image).cpu().isfinite():
        raise ValueError(
            f"{name}: expected finite values, got NaN or infinite ones. In precision float16 large values overflow: "
            "use bfloat16 or float32. Otherwise the weights are damaged"
        )
