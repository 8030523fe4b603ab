"""Bicubic resizing like MATLAB's imresize: antialiased when shrinking.

LR images in this field are made this way; OpenCV's bicubic interpolation lacks the antialiasing, and differs
by up to 28 grey levels at 1/4.
"""

import functools
import math
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

import numpy as np
import numpy.typing as npt

if TYPE_CHECKING:
    from torch import Tensor

Array = npt.NDArray[Any]
Image = TypeVar("Image", Array, "Tensor")
Region = tuple[int, int, int, int]

_BLOCK_BYTES = 1 << 22  # size of the output rows computed together; this limits the float64 copy of the input


class Placement(NamedTuple):
    """Where a part lies in a larger image of (height, width)."""

    top: int
    left: int
    size: tuple[int, int]


def imresize(
    image: Image,
    scale: float,
    antialiasing: bool = True,
    region: Region | None = None,
    *,
    part_of: Placement | None = None,
) -> Image:
    """Resize by ``scale`` with the bicubic kernel (a = -0.5) and mirrored borders.

    Sums use float64 in a fixed order, so a region equals the same part of the whole image exactly.

    Args:
        image: Array (h, w) or (h, w, c), or tensor (..., h, w); uint8, uint16 or float of any range. Tensors are
            detached and processed on the CPU.
        scale: Output size / input size; the output is (ceil(scale * h), ceil(scale * w)).
        antialiasing: Widen the kernel by 1 / scale when shrinking.
        region: (top, left, height, width) in output pixels: compute and return only this part.
        part_of: Treat ``image`` as a crop of this larger image. The crop must hold all pixels that ``region`` needs.

    Returns:
        Same kind and dtype as ``image``; integers are rounded half to even and clipped.
    """
    if not isinstance(image, np.ndarray):
        import torch  # imported here, so that the data commands, which resize only arrays, do not need it

        if image.dim() < 2:
            raise ValueError(f"image: expected a tensor (..., h, w), got {tuple(image.shape)}")
        values = image.detach().cpu()
        values = values if values.dtype in (torch.uint8, torch.uint16, torch.float64) else values.float()
        planes = values.reshape(-1, *image.shape[-2:]).permute(1, 2, 0).numpy()
        resized = torch.from_numpy(imresize(planes, scale, antialiasing, region, part_of=part_of)).permute(2, 0, 1)
        return resized.reshape(*image.shape[:-2], *resized.shape[1:]).to(image)
    whole = image.dtype in (np.uint8, np.uint16)
    if image.ndim not in (2, 3) or 0 in image.shape or not (whole or image.dtype.kind == "f"):
        raise ValueError(f"image: expected uint8, uint16 or float (h, w) or (h, w, c), got {image.dtype} {image.shape}")
    place = part_of or Placement(0, 0, (image.shape[0], image.shape[1]))
    height, width = (output_length(n, scale) for n in place.size)
    top, left, rows, columns = region or (0, 0, height, width)
    if min(top, left) < 0 or min(rows, columns) < 1 or top + rows > height or left + columns > width:
        raise ValueError(
            f"region: expected (top, left, height, width) inside the output of {height} x {width}, got {region}"
        )
    vertical = taps(place.size[0], scale, antialiasing)
    horizontal = taps(place.size[1], scale, antialiasing)
    # Rows first, restricted to the input columns that the second pass needs.
    sources = horizontal[0][left : left + columns] - place.left
    first, last = int(sources.min()), int(sources.max()) + 1
    source_rows = vertical[0][top : top + rows] - place.top
    result = _resample_rows(image[:, first:last], source_rows, vertical[1][top : top + rows])
    turned = _turned(result)  # so that both passes read contiguous rows
    result = _resample_rows(turned, sources - first, horizontal[1][left : left + columns])
    if whole:
        result = np.rint(result).clip(0, np.iinfo(image.dtype).max)
    return _turned(result.astype(image.dtype, copy=False))


def _turned(image: Array) -> Array:
    """Return a contiguous copy with rows and columns swapped. It copies whole pixels, which is faster in NumPy."""
    pixel = np.dtype((np.void, image.itemsize * math.prod(image.shape[2:])))
    pixels = image.reshape(len(image), -1).view(pixel)
    return np.ascontiguousarray(pixels.T).view(image.dtype).reshape(image.shape[1], len(image), *image.shape[2:])


def output_length(length: int, scale: float) -> int:
    """Return ceil(length * scale), tolerating the rounding error of factors such as 1/3."""
    if not (math.isfinite(scale) and scale > 0):
        raise ValueError(f"scale: expected a positive number, got {scale}")
    return math.ceil(round(length * scale, 6))


@functools.lru_cache(maxsize=64)
def taps(length: int, scale: float, antialiasing: bool) -> tuple[Array, Array]:
    """Return for each output position the input positions that it reads and their weights, both (n, taps).

    The axis is extended by mirroring including the edge sample, as often as needed.
    """
    n = output_length(length, scale)
    stretch = 1.0 / scale if antialiasing and scale < 1 else 1.0
    # Pixel centres lie at half-integers: the output's i + 0.5 falls on the input's (i + 0.5) / scale.
    centre = (np.arange(n) + 0.5) / scale - 0.5
    first = np.floor(centre - 2.0 * stretch).astype(np.int64)
    positions = first[:, None] + np.arange(math.ceil(4.0 * stretch) + 2)
    weights = _cubic((centre[:, None] - positions) / stretch)
    weights /= weights.sum(1, keepdims=True)
    used = np.abs(weights).max(0) > 1e-12
    mirrored = positions[:, used] % (2 * length)
    indices = np.minimum(mirrored, 2 * length - 1 - mirrored)
    weights = np.ascontiguousarray(weights[:, used])
    for array in (indices, weights):
        array.flags.writeable = False  # the cache shares them
    return indices, weights


def _cubic(x: Array) -> Array:
    """Keys' kernel with a = -0.5 (IEEE Trans. ASSP 29, 1981), 0 beyond 2."""
    x = np.abs(x)
    near = (1.5 * x - 2.5) * x * x + 1.0
    far = ((-0.5 * x + 2.5) * x - 4.0) * x + 2.0
    return np.where(x <= 1.0, near, np.where(x <= 2.0, far, 0.0))


def _resample_rows(image: Array, indices: Array, weights: Array) -> Array:
    """Return sum_k weights[:, k] * image[indices[:, k]] in float64: (n, ...) from image (m, ...)."""
    from scipy.sparse import csr_array  # takes 0.1 s, and most commands resize nothing

    row_length = math.prod(image.shape[1:])
    step = max(1, _BLOCK_BYTES // (8 * row_length))
    shape = len(indices), *image.shape[1:]
    result = np.empty((len(indices), row_length))
    for begin in range(0, len(indices), step):
        block = slice(begin, begin + step)
        sources = indices[block]
        first = sources.min()
        rows = np.ascontiguousarray(image[first : sources.max() + 1], np.float64).reshape(-1, row_length)
        # A sparse product adds the taps in their order, whatever the size of the block; BLAS would not.
        starts = np.arange(0, sources.size + 1, sources.shape[1])
        matrix = csr_array((weights[block].flatten(), (sources - first).ravel(), starts), (len(sources), len(rows)))
        product = matrix @ rows
        if len(sources) == len(indices):  # one block covers the output, as for a crop, so avoid another copy
            return product.reshape(shape)
        result[block] = product
    return result.reshape(shape)
