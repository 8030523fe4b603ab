"""Apply the degradations of ``vsr.data.degradations.stages`` to batches on the device, in PyTorch.

Images are float (n, c, h, w), RGB or any bands, in [0, 255], where n counts the frames of all samples. The degradation
objects draw kernels, factors and qualities on the CPU. The noise is drawn on the device.
"""

import functools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.data.batch_augment import BatchAugment, check_same_channels
from vsr.data.checks import check_prob
from vsr.data.degradations.base import Rng, Size, Stage, build_stage
from vsr.data.degradations.blur import USM, BlurDown, GaussianBlur, RandomBlur, SincFilter
from vsr.data.degradations.filters import BlockBlur, Shape, kernel_of, luminance_weights, padded
from vsr.data.degradations.stages import (
    JPEG,
    SEED_IN_TRAINING,
    Noise,
    RandomResize,
    Resize,
    Shuffle,
    check_colours,
    extra_names,
    ungrouped,
)
from vsr.data.files.reading import current_reading
from vsr.data.grey import luma as luma_of
from vsr.registry import BATCH_AUGMENTS
from vsr.utils.devices import uploaded
from vsr.utils.resize import taps

_SUPPORTED = (USM, BlurDown, GaussianBlur, RandomBlur, SincFilter, JPEG, Noise, RandomResize, Resize)
_TOLERANCE = 3e-7  # for values in [0, 1]; allows a few float32 rounding errors


@BATCH_AUGMENTS.register
class Degrade(BatchAugment):
    """Make LQ from the GT of each batch by applying degradations on the GPU, instead of in the data loader.

    It works on clips, images and stereo pairs, and treats the crop as the whole image. The factor of RandomResize and
    the order of Shuffle are drawn once per batch, and all other values per sample. FrameAverage, video codecs,
    Interlace, Telecine and AnalogTape only run in the data loader. LQ is rounded to 8 bits, except after Noise with
    clip: false, for floating-point GT, and for 16-bit bands. If LQ has more channels than GT, it keeps the extra ones.

    Args:
        stages: List of degradations, as in ``datasets.train.degradations``.
        prob: Probability of degrading a batch. Otherwise the batch keeps the LQ of the data loader.
    """

    needs_gt = True

    def __init__(self, *, stages: Sequence[Mapping[str, Any]], prob: float = 1.0) -> None:
        self.stages: list[Stage] = [build_stage(stage) for stage in stages]
        for stage in ungrouped(self.stages):
            if isinstance(stage, RandomResize) and stage.drift:
                raise ValueError("stages: expected RandomResize with drift: 0, as a batch has one size. Remove drift.")
            if isinstance(stage, Resize) and "lanczos" in stage.modes:
                raise ValueError("stages: expected Resize without lanczos, which the GPU lacks. Use mode: antialiased.")
            if not isinstance(stage, _SUPPORTED):
                name = type(stage).__name__
                raise ValueError(
                    f"stages: expected degradations that support the GPU, got {name}. Use it in the data set."
                )
            if stage.seed is not None:
                raise ValueError(f"stages: {SEED_IN_TRAINING}")
        check_colours(self.stages, "stages")
        self._keeps_bands = current_reading().keeps_bands
        self._loaded_gt: Tensor | None = None
        self.prob = check_prob(prob)
        self.adds = tuple(extra_names(self.stages))
        if self.adds and prob < 1:
            raise ValueError(
                f"prob: expected 1, as every batch needs {self.adds[0]}, got {prob}. Set prob in each degradation."
            )

    def note_loaded(self, batch: Mapping[str, Any]) -> None:
        self._loaded_gt = batch["gt"]

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        batch = self.apply_to_batch({"lq": lq, "gt": gt}, rng)
        return batch["lq"], batch["gt"]

    def apply_to_batch(self, batch: Mapping[str, Any], rng: Rng) -> dict[str, Any]:
        """Return the batch with a new LQ, and with the maps of degradations that have ``extra``."""
        lq, gt = batch["lq"], batch["gt"]
        _check_layouts(lq, gt)
        loaded = gt if self._loaded_gt is None else self._loaded_gt
        self._loaded_gt = None
        from_integers = _is_on_grid(loaded, 255 if self._keeps_bands else 65535)  # 65535 = 255 * 257 covers 8 bits
        channels = gt.shape[-3]
        is_grey = not self._keeps_bands and channels % 3 != 0  # 1, or 2 for a stereo pair
        if self._keeps_bands:
            images = 255 * gt.flatten(0, -4)
        else:
            images = 255 * gt.reshape(-1, 1 if is_grey else 3, *gt.shape[-2:]).expand(-1, 3, -1, -1)
        run = _Run(
            rng=rng,
            generator=torch.Generator(gt.device).manual_seed(int(rng.integers(2**62))),
            size=(lq.shape[-2], lq.shape[-1]),
            frames=len(images) // len(gt),
            of_views=gt.dim() == 4 and len(images) > len(gt),
            is_grey=is_grey,
            drawn={name: [0.0] * len(images) for name in self.adds},
        )

        def in_layout(pixels: Tensor) -> Tensor:
            return pixels.reshape(*gt.shape[:-3], -1, *pixels.shape[-2:])

        def in_batch(rgb: Tensor, *, rounded: bool) -> Tensor:
            pixels = luma_of(rgb) if is_grey else rgb
            if rounded:
                pixels = torch.where(from_integers, pixels.round().clamp(0, 255), pixels)
            return in_layout(pixels / 255)

        for stage in self.stages:
            if isinstance(stage, USM):
                images = sharpened(images, stage)
                gt = in_batch(images, rounded=True) if stage.gt else gt
            else:
                images = _applied(stage, images, run)
        images = resized(images, run.size, "antialiased")
        made = in_batch(images, rounded=all(stage.clip for stage in self.stages)).to(lq.dtype)
        if lq.shape[-3] > channels:
            made = torch.cat([made, lq[..., channels:, :, :]], -3)
        maps = {name: in_layout(_column(values, lq).repeat(1, 1, *run.size)) for name, values in run.drawn.items()}
        return {**batch, "lq": made, "gt": gt, **maps}


def _check_layouts(lq: Tensor, gt: Tensor) -> None:
    if gt.dim() != lq.dim():
        raise ValueError(
            "train.batch_augment: expected a GT frame for each LQ frame for Degrade, got windows with one. "
            "Use datasets.train.degradations."
        )
    if lq.shape[-3] < gt.shape[-3]:
        check_same_channels(lq, gt, "Degrade")


def _is_on_grid(images: Tensor, white: int) -> Tensor:
    """Return whether all values are multiples of 1 / ``white``. The result is a tensor, to avoid a GPU sync."""
    levels = white * images
    return (levels - levels.round()).abs().max() < white * _TOLERANCE


@BATCH_AUGMENTS.register
class SharpenGT(BatchAugment):
    """Sharpen GT for all losses except the GAN loss. The real images that the discriminator gets are not sharpened.

    Source: Real-ESRGAN's l1_gt_usm and percep_gt_usm without gan_gt_usm.

    Args:
        weight, radius, threshold: See the degradation USM.
    """

    prob, keeps_real = 1.0, True
    needs_gt = True

    def __init__(self, *, weight: float = 0.5, radius: int = 50, threshold: float = 10.0) -> None:
        self.stage = USM(weight=weight, radius=radius, threshold=threshold)

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        return lq, sharpened(255 * gt.flatten(0, -4), self.stage).div(255).reshape(gt.shape)


@dataclass(frozen=True)
class _Run:
    """The state that the degradations share while they process one batch.

    Args:
        size: Size of LQ.
        frames: Number of consecutive images of each sample; 2 for a stereo pair.
        of_views: Whether the images are the views of a pair, which get the same parameters.
        is_grey: The three channels are equal, and get equal noise.
        drawn: Maps each ``extra`` name to one value per image. The degradations with ``extra`` fill it in.
    """

    rng: Rng
    generator: torch.Generator
    size: Size
    frames: int
    of_views: bool
    is_grey: bool
    drawn: dict[str, list[float]]


def _applied(stage: Stage, x: Tensor, run: _Run) -> Tensor:
    """Apply a degradation to a batch."""
    rng, size = run.rng, run.size
    if isinstance(stage, Shuffle):
        order = rng.permutation(len(stage.groups)) if rng.random() < stage.shuffle else range(len(stage.groups))
        for part in (part for i in order for part in stage.groups[i]):
            x = _applied(part, x, run)
        return x
    if isinstance(stage, BlurDown):
        step = stage.step((x.shape[-2], x.shape[-1]), size)
        return reduced_blocks(x, step, stage.blur(step))
    if isinstance(stage, Resize):
        return resized(x, size, stage.draw(rng))
    if isinstance(stage, RandomResize):
        acts, (factor, mode) = rng.random() < stage.prob, stage.draw(rng)
        height, width = size if stage.relative_to == "lq" else x.shape[-2:]
        return resized(x, (max(1, round(factor * height)), max(1, round(factor * width))), mode) if acts else x
    count = len(x) if stage.vary and not run.of_views else len(x) // run.frames
    drawn = [(rng.random() < stage.prob, stage.draw(rng)) for _ in range(count)]
    if run.of_views:
        drawn = [each for each in drawn for _ in range(run.frames)]
    elif not stage.vary:
        drawn = [(acts, value) for acts, first in drawn for value in _of_frames(stage, first, rng, run.frames)]
    if stage.extra_name:
        run.drawn[stage.extra_name] = [stage.extra_value(value) if acts else 0.0 for acts, value in drawn]
    acting = [bool(act) for act, _ in drawn]
    if not any(acting):
        return x
    changed = _changed(stage, x, [value for _, value in drawn], run)
    return changed if all(acting) else torch.where(_column(acting, x) > 0, changed, x)


def _of_frames(stage: Stage, value: Any, rng: Rng, count: int) -> list[Any]:
    """Return the parameters of each frame of a clip, starting with ``value``."""
    values = [value]
    while len(values) < count:
        values.append(stage.drifted(values[-1], rng))
    return values


def _changed(stage: Stage, x: Tensor, drawn: Sequence[Any], run: _Run) -> Tensor:
    if isinstance(stage, Noise):
        drawn = [(gaussian, strength, gray or run.is_grey) for gaussian, strength, gray in drawn]
        return noisy(x, drawn, run.generator, clip=stage.clip)
    if isinstance(stage, JPEG):
        return jpeg(x, drawn)
    if isinstance(stage, GaussianBlur):
        drawn = [Shape("iso", 2 * stage.reach(1) + 1, sigma=(sigma, sigma)) for sigma in drawn]
    side = max(shape.size for shape in drawn)
    return filtered(x, uploaded(np.stack([padded(kernel_of(shape), side) for shape in drawn]), x))


# --- image operations ------------------------------------------------------------------------------


def filtered(x: Tensor, kernels: Tensor) -> Tensor:
    """Return each image (n, c, h, w) convolved with its kernel (n, k, k), borders mirrored."""
    n, channels, height, width = x.shape
    weight = kernels[:, None].repeat_interleave(channels, 0)
    wide = _mirrored(x, kernels.shape[-1] // 2, kernels.shape[-1] // 2)
    flat = wide.reshape(1, n * channels, *wide.shape[-2:])
    return F.conv2d(flat, weight, groups=n * channels).reshape(n, channels, height, width)


def gaussian_blur(x: Tensor, sigma: float, size: int) -> Tensor:
    """Return images convolved with a sampled Gaussian of ``size`` taps along each axis, borders mirrored."""
    line = torch.exp(-0.5 * ((torch.arange(size) - size // 2) / sigma) ** 2)
    line = uploaded(line / line.sum(), x).expand(x.shape[1], 1, size)
    x = F.conv2d(_mirrored(x, size // 2, 0), line[..., None], groups=x.shape[1])
    return F.conv2d(_mirrored(x, 0, size // 2), line[..., None, :], groups=x.shape[1])


def reduced_blocks(x: Tensor, scale: int, blur: BlockBlur) -> Tensor:
    """Return one pixel for each block of scale x scale pixels; see ``vsr.data.degradations.filters``."""
    before, after = max(0, -blur.first), max(0, blur.first + len(blur.taps) - scale)
    fits = max(before, after) < min(x.shape[-2:])
    x = F.pad(x, (before, after) * 2, "reflect" if blur.mirrored and fits else "replicate")
    skipped = blur.first + before
    line = uploaded(blur.taps, x).expand(x.shape[1], 1, -1)
    x = F.conv2d(x[..., skipped:, skipped:], line[..., None], stride=(scale, 1), groups=x.shape[1])
    return F.conv2d(x, line[..., None, :], stride=(1, scale), groups=x.shape[1])


def _mirrored(x: Tensor, rows: int, columns: int) -> Tensor:
    fits = rows < x.shape[-2] and columns < x.shape[-1]
    return F.pad(x, (columns, columns, rows, rows), "reflect" if fits else "replicate")


def sharpened(x: Tensor, stage: USM) -> Tensor:
    """See ``USM``."""
    residual = x - gaussian_blur(x, stage.sigma, stage.size)
    mask = gaussian_blur((residual.abs() > stage.threshold).to(x), stage.sigma, stage.size)
    return x + mask * ((x + stage.weight * residual).clamp(0, 255) - x)


def resized(x: Tensor, size: Size, mode: str) -> Tensor:
    """Resize images. The modes match the loader's, except that ``area`` averages only whole pixels."""
    if x.shape[-2:] == size:
        return x
    if mode == "antialiased":
        rows, columns = (uploaded(_matrix(old, new), x) for old, new in zip(x.shape[-2:], size, strict=True))
        return rows @ x @ columns.T
    return F.interpolate(x, size=size, mode=mode, **({} if mode == "area" else {"align_corners": False}))


@functools.lru_cache(maxsize=64)
def _matrix(length: int, count: int) -> Tensor:
    """Return antialiased bicubic resizing along one axis as a matrix (count, length)."""
    indices, weights = taps(length, count / length, True)
    matrix = np.zeros((count, length))
    np.add.at(matrix, (np.arange(count)[:, None], indices), weights)
    return torch.from_numpy(matrix)


def noisy(
    x: Tensor, drawn: Sequence[tuple[bool, float, bool]], generator: torch.Generator, *, clip: bool = True
) -> Tensor:
    """Return images with the types and strengths of noise that ``Noise`` drew for each."""
    gaussian, strength, gray = (_column(values, x) for values in zip(*drawn, strict=True))
    normal = torch.randn(x.shape, generator=generator, device=x.device, dtype=x.dtype)
    luminance = (x * uploaded(luminance_weights(x.shape[1]), x)[:, None, None]).sum(1, keepdim=True)
    levels = torch.where(gray > 0, luminance, x).clamp(0, 255).round()
    flat = levels.flatten(1)
    present = torch.zeros(len(x), 256, device=x.device, dtype=x.dtype).scatter_(1, flat.long(), 1.0)
    photons = torch.exp2(torch.ceil(torch.log2(present.sum(1))))[:, None, None, None]
    counted = torch.poisson(levels * photons / 255, generator=generator) * 255 / photons
    noise = torch.where(gaussian > 0, normal, counted - levels)
    noise = torch.where(gray > 0, noise[:, :1], noise)
    x = x + strength * noise
    return x.clamp(0, 255) if clip else x


def _column(values: Sequence[float], x: Tensor) -> Tensor:
    return uploaded([float(value) for value in values], x)[:, None, None, None]


# --- JPEG ------------------------------------------------------------------------------------------

# Annex K of ITU-T T.81.
_LUMA = (
    (16, 11, 10, 16, 24, 40, 51, 61), (12, 12, 14, 19, 26, 58, 60, 55), (14, 13, 16, 24, 40, 57, 69, 56),
    (14, 17, 22, 29, 51, 87, 80, 62), (18, 22, 37, 56, 68, 109, 103, 77), (24, 35, 55, 64, 81, 104, 113, 92),
    (49, 64, 78, 87, 103, 121, 120, 101), (72, 92, 95, 98, 112, 100, 103, 99),
)  # fmt: skip
_CHROMA = (
    (17, 18, 24, 47, 99, 99, 99, 99), (18, 21, 26, 66, 99, 99, 99, 99), (24, 26, 56, 99, 99, 99, 99, 99),
    (47, 66, 99, 99, 99, 99, 99, 99), *((99,) * 8,) * 4,
)  # fmt: skip


def jpeg(x: Tensor, qualities: Sequence[int]) -> Tensor:
    """Return images after baseline JPEG compression (4:2:0, libjpeg's tables), each with its quality, 1 to 100.

    Entropy coding is lossless and omitted. The results differ by a few levels from encoders with other rounding.
    """
    height, width = x.shape[-2:]
    x = F.pad(x.clamp(0, 255).round(), (0, -width % 16, 0, -height % 16), "replicate")
    red, green, blue = x.unbind(1)
    luma = 0.299 * red + 0.587 * green + 0.114 * blue
    chroma = torch.stack([(blue - luma) / 1.772, (red - luma) / 1.402], 1).round()  # centred at 0
    luma = _coded(luma[:, None].round() - 128, _table(_LUMA, qualities, x)) + 128
    # In alternate columns, libjpeg rounds a tie in the mean of 2 x 2 chroma pixels down and up. Without this bias,
    # many coefficients would differ from libjpeg's.
    bias = torch.arange(x.shape[-1] // 2, device=x.device) % 2 / 4 + 0.25
    chroma = (F.avg_pool2d(chroma, 2) + bias).floor()
    chroma = F.interpolate(_coded(chroma, _table(_CHROMA, qualities, x)), scale_factor=2,
                           mode="bilinear", align_corners=False)  # fmt: skip
    luma, cb, cr = luma[:, 0].round().clamp(0, 255), *chroma.round().clamp(-128, 127).unbind(1)
    rgb = torch.stack([luma + 1.402 * cr, luma - 0.344136 * cb - 0.714136 * cr, luma + 1.772 * cb], 1)
    return rgb[..., :height, :width].round().clamp(0, 255)


def _table(base: tuple[tuple[int, ...], ...], qualities: Sequence[int], x: Tensor) -> Tensor:
    """Return the quantisation steps (n, 1, 1, 1, 8, 8) from a table, scaled as in libjpeg."""
    factors = [5000 // quality if quality < 50 else 200 - 2 * quality for quality in qualities]
    tables = (np.asarray(base) * np.asarray(factors)[:, None, None] + 50) // 100
    return uploaded(tables.clip(1, 255), x)[:, None, None, None]


def _coded(planes: Tensor, table: Tensor) -> Tensor:
    """Return planes (n, c, h, w) after quantising the cosine transform of their blocks."""
    k = torch.arange(8, dtype=torch.float64)
    cosine = torch.cos(torch.pi / 8 * (k + 0.5) * k[:, None]) / 2
    cosine[0] /= 2**0.5
    cosine = uploaded(cosine, planes)
    blocks = planes.unflatten(-2, (-1, 8)).unflatten(-1, (-1, 8)).transpose(-3, -2)  # (n, c, h/8, w/8, 8, 8)
    coefficients = ((cosine @ blocks @ cosine.T) / table).round() * table
    return (cosine.T @ coefficients @ cosine).transpose(-3, -2).flatten(-2).flatten(-3, -2)
