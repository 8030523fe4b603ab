"""NIQE: how far an image is from natural photographs, without ground truth."""

import functools
import math
import zipfile
from pathlib import Path
from typing import Literal

import cv2
import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.interfaces import Array
from vsr.media.images import rgb_to_y
from vsr.metrics.base import luma
from vsr.metrics.on_device import DeviceMetric, having_float64
from vsr.registry import METRICS
from vsr.utils.download import InterruptedTransferError, fetch_once

BLOCK = 96  # side of the blocks that the published model was fitted to
_SHIFTS = ((0, 1), (1, 0), (1, 1), (1, -1))  # offsets of the neighbours that each pixel is multiplied by
_PAD = 3  # both filters read this many pixels beyond each border. Their taps are normalised to sum to 1.
_WINDOW = tuple(math.exp(-0.5 * (x / (7 / 6)) ** 2) for x in range(-_PAD, _PAD + 1))
_HALVING = (-3, -9, 29, 111, 111, 29, -9, -3)  # antialiased bicubic
_ROWS = 16  # one matrix product filters this many rows
# The authors' model of photographs, 36 means and 36 x 36 covariances, as BasicSR (Apache-2.0) publishes it.
_MODEL = (
    "https://raw.githubusercontent.com/XPixelGroup/BasicSR/8d56e3a045f9fb3e1d8872f92ee4a4f07f886b0a/"
    "basicsr/metrics/niqe_pris_params.npz"
)
_SHA256 = "2a7c182a68c9e7f1b2e2e5ec723279d6f65d912b6fcaf37eb2bf03d7367c4296"


class NIQE(DeviceMetric):
    """Distance between the statistics of an image's blocks and those of photographs.

    An image without two blocks that have any texture has no value (NaN).

    Source: Mittal, Soundararajan and Bovik, IEEE Signal Processing Letters 20 (2013). Values are those of the authors'
    MATLAB code and of BasicSR.

    Args:
        model: Means (36,) and covariances (36, 36) of the features of photographs.
        convert_to: 'y': luma of BT.601 with its offset; 'gray': OpenCV's grey.
        crop_border, input_order, device: The arguments of DeviceMetric.
    """

    def __init__(
        self,
        model: tuple[Tensor, Tensor],
        *,
        crop_border: int = 0,
        input_order: Literal["HWC", "CHW"] = "HWC",
        convert_to: Literal["y", "gray"] = "y",
        device: str = "cpu",
    ) -> None:
        if convert_to not in ("y", "gray"):
            raise ValueError(f"convert_to: expected 'y' or 'gray', got {convert_to!r}")
        super().__init__(
            definition=f"NIQE (vsr), {'Y' if convert_to == 'y' else 'grey'}", needs_gt=False, higher_is_better=False,
            crop_border=crop_border, device=having_float64(device), min_side=BLOCK, input_order=input_order,
        )  # fmt: skip
        self.model, self.convert_to = model, convert_to

    def compare(self, restored: Array, target: Array) -> float:
        if restored.shape[2] == 3 and self.convert_to == "y":  # in strips, so that the floats stay in the cache
            strips = (luma(restored[top : top + 16]) for top in range(0, len(restored), 16))
            restored = np.concatenate([np.rint(strip + 16).astype(np.float32) for strip in strips])
        return super().compare(restored, target)

    def judge(self, *images: Tensor) -> Tensor:
        (image,) = images
        if image.shape[1] == 3 and self.convert_to == "y":
            image = rgb_to_y(image.double())
        elif image.shape[1] == 3:
            # On the CPU in float32, as in BasicSR: the rounding below depends on the last bit.
            bgr = np.ascontiguousarray(image[0].flip(0).permute(1, 2, 0).cpu().numpy())
            image = torch.from_numpy(cv2.cvtColor(bgr, cv2.COLOR_BGR2GRAY)).to(image.device)[None, None]
        grey = (255 * image[0, 0]).round_().float()
        rows, columns = (side // BLOCK * BLOCK for side in grey.shape)
        if rows * columns < 2 * BLOCK**2:
            return torch.tensor(torch.nan)
        grey = grey[:rows, :columns]
        features = torch.cat([_features(grey, BLOCK), _features(_half(grey), BLOCK // 2)], 1)
        features = features.cpu()  # from here on only 36 numbers per block
        whole = features[~features.isnan().any(1)]
        if len(whole) < 2:
            return features.new_tensor(torch.nan)
        mean, covariance = self.model
        difference = features.nanmean(0) - mean
        return (difference @ torch.linalg.pinv((covariance + whole.T.cov()) / 2) @ difference).sqrt()


def _features(image: Tensor, side: int) -> Tensor:
    """Return 18 features of each block of an image (h, w), as (blocks, 18)."""
    padded = F.pad(image[None], [_PAD] * 4, mode="replicate")[0]
    moments = torch.cat([_moments_of_blocks(_normalised(strip), side) for strip in _strips(padded)])
    shape, mean, left, right = _fit(moments.double(), side**2)
    of_pixels = torch.stack([shape, (left + right) / 2], 2)[:, 0]
    of_products = torch.stack([shape, mean, left, right], 2)[:, 1:]
    return torch.cat([of_pixels, of_products.flatten(1)], 1)


def _strips(padded: Tensor) -> list[Tensor]:
    """Cut a padded image into padded strips, one block high, that fit in the CPU cache. On a GPU, keep it whole."""
    if padded.device.type != "cpu":
        return [padded]
    return [padded[top : top + BLOCK + 2 * _PAD] for top in range(0, len(padded) - 2 * _PAD, BLOCK)]


def _normalised(padded: Tensor) -> Tensor:
    """Subtract the local mean of a padded image and divide by the local deviation, both from a Gaussian window.

    Sums in float64 are rounded to float32, as in BasicSR: this gives zeros in flat areas, and no rounding noise.
    """
    mean, mean_square = (_filtered(values, _WINDOW) for values in (padded, padded.square()))
    deviation = (mean_square - mean.square()).abs_().sqrt_()
    return (padded[_PAD:-_PAD, _PAD:-_PAD] - mean) / (deviation + 1)


def _half(image: Tensor) -> Tensor:
    """Return an image (h, w) at half its size, as MATLAB's imresize does."""
    for axis in (0, 1):  # mirrored with the border pixel
        first, last = image.narrow(axis, 0, _PAD), image.narrow(axis, -_PAD, _PAD)
        image = torch.cat([first.flip(axis), image, last.flip(axis)], axis)
    return torch.cat([_filtered(strip, _HALVING, stride=2) for strip in _strips(image)])


def _filtered(padded: Tensor, taps: tuple[float, ...], stride: int = 1) -> Tensor:
    """Correlate both axes with the taps, in float64. The sides of the result must be multiples of _ROWS.

    It multiplies by a band matrix, since PyTorch has no fast convolution in float64.
    """
    band = _band(taps, stride, padded.device)
    image = padded.double()
    for _ in range(2):
        parts = image.unfold(0, band.shape[1], stride * _ROWS).mT
        image = torch.bmm(band.expand(len(parts), -1, -1), parts).flatten(0, 1).T
    return image.float()


@functools.cache
def _band(taps: tuple[float, ...], stride: int, device: torch.device) -> Tensor:
    band = np.zeros((_ROWS, stride * (_ROWS - 1) + len(taps)))
    for row in range(_ROWS):
        band[row, stride * row : stride * row + len(taps)] = taps
    return torch.from_numpy(band / sum(taps)).to(device)


def _moments_of_blocks(image: Tensor, side: int) -> Tensor:
    """Return the moments (blocks, 5, 2, 3) of the pixels and of their four products, below and above zero."""
    blocks = image.unfold(0, side, side).unfold(1, side, side).flatten(0, 1).contiguous()
    moments = []
    for shift in (None, *_SHIFTS):
        values = (blocks if shift is None else blocks * blocks.roll(shift, (1, 2))).flatten(1)
        moments += [_moments(values.neg().relu_()), _moments(values.relu())]
    return torch.stack(moments, 1).unflatten(1, (-1, 2))


def _moments(values: Tensor) -> Tensor:
    """Return the sum, the sum of squares and the number of the positive values in each row; overwrites ``values``."""
    sums = values.sum(1)
    squares = values.square_().sum(1)
    counts = values.sign_().sum(1)
    return torch.stack([sums, squares, counts], 1)


def _fit(moments: Tensor, pixels: int) -> tuple[Tensor, Tensor, Tensor, Tensor]:
    """Fit asymmetric generalised Gaussians to moments (..., 2, 3): their shape, mean, and left and right scale."""
    sums, squares, counts = moments.unbind(-1)
    left, right = (squares / counts).sqrt().unbind(-1)
    ratio = left / right
    wanted = sums.sum(-1).square() / pixels / squares.sum(-1)
    wanted = wanted * (ratio**3 + 1) * (ratio + 1) / (ratio.square() + 1).square()
    shape = _shape_of(wanted)
    one, two, three = (torch.lgamma(n / shape) for n in (1, 2, 3))
    scale = ((one - three) / 2).exp()
    left, right = left * scale, right * scale
    return shape, (right - left) * (two - one).exp(), left, right


def _shape_of(wanted: Tensor) -> Tensor:
    """Return the shape, from 0.2 to 10 in steps of 0.001, whose ratio of moments is nearest to ``wanted``."""
    shapes, ratios = (table.to(wanted) for table in _table())
    above = torch.searchsorted(ratios, wanted.contiguous()).clamp(1, len(ratios) - 1)
    nearer_below = wanted - ratios[above - 1] <= ratios[above] - wanted
    return torch.where(wanted.isnan(), wanted, shapes[above - nearer_below.long()])


@functools.cache
def _table() -> tuple[Tensor, Tensor]:
    shapes = torch.arange(200, 10001, dtype=torch.float64) / 1000
    return shapes, (2 * torch.lgamma(2 / shapes) - torch.lgamma(1 / shapes) - torch.lgamma(3 / shapes)).exp()


@METRICS.register
def calculate_niqe(
    *,
    crop_border: int = 0,
    input_order: Literal["HWC", "CHW"] = "HWC",
    convert_to: Literal["y", "gray"] = "y",
    weights: str | None = None,
    device: str = "cpu",
) -> NIQE:
    """Naturalness (NIQE) of the restored image (no reference); lower is better.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
        convert_to: Channel that is measured. y: the Y channel (luma of BT.601). gray: OpenCV's grey image.
        weights: File with NIQE's statistics of natural photographs, BasicSR's niqe_pris_params.npz. null: the file is
            downloaded once (11 KB).
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    if weights is None:
        try:
            path = fetch_once(_MODEL, _SHA256)
        except InterruptedTransferError as error:
            raise InterruptedTransferError(f"calculate_niqe: {error}, or name it in the option weights.") from error
    else:
        path = Path(weights)
    return NIQE(
        _read_model(path), crop_border=crop_border, input_order=input_order, convert_to=convert_to, device=device
    )


def _read_model(path: Path) -> tuple[Tensor, Tensor]:
    """Read means and covariances."""
    if not path.is_file():
        raise FileNotFoundError(
            f"{path}: expected BasicSR's niqe_pris_params.npz (option weights), but the file does not exist."
        )
    try:
        with np.load(path, allow_pickle=False) as file:
            mean, covariance = (torch.from_numpy(file[f"{name}_pris_param"]).double() for name in ("mu", "cov"))
        return mean.reshape(36), covariance.reshape(36, 36)
    except (ValueError, KeyError, TypeError, AttributeError, RuntimeError, zipfile.BadZipFile) as error:
        raise ValueError(
            f"{path}: expected BasicSR's niqe_pris_params.npz, got another or a damaged file ({error})."
        ) from error
