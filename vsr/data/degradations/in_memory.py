"""Apply degradations to images in memory, for use in your own data sets and training loops."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal

import numpy as np
import torch
from torch import Tensor

from vsr.data.augment import Planes, Region
from vsr.data.checks import check_at_least
from vsr.data.degradations.base import check_stages
from vsr.data.degradations.pipeline import Degradations
from vsr.data.files.reading import reading_as
from vsr.data.grey import luma, with_grey_noise
from vsr.data.sample import WHITE, as_tensor, to_float
from vsr.data.sample_arrays import stacked


def degrade(
    images: Any,
    stages: Sequence[Mapping[str, Any]] = (),
    *,
    scale: int = 1,
    seed: int | None = None,
    color: Literal["rgb", "bands"] = "rgb",
) -> dict[str, Any]:
    """Make LQ from an image or a clip, as the option ``degradations`` of a data set does.

    Args:
        images: An array (h, w, c) or (t, h, w, c), or a tensor (c, h, w) or (t, c, h, w); RGB or one channel; uint8,
            uint16, or floating point in [0, 1]. The t images are one clip, and share the random parameters.
        stages: One dict per degradation, with ``type`` and its arguments. Empty: antialiased bicubic downscaling.
        scale: GT size / LQ size.
        seed: The same seed gives the same result. None: draw a seed from PyTorch's random generator.
        color: With 'bands', any number of channels is allowed, floats stay unrounded, and RGB-only degradations fail.

    Returns:
        'lq' and 'gt' in the layout, type and device of ``images``. GT is cropped to a multiple of the scale, and
        sharpened if the stages include USM. A degradation with ``extra`` adds its map, as float32. After ``Noise`` with
        ``clip: false``, LQ is float32 with white at 1, even if ``images`` are integers.

    Raises:
        ValueError: The images or a degradation are not as described.
    """
    keeps_bands = color == "bands"
    frames = _as_frames(images, scale, keeps_bands=keeps_bands)
    is_grey = frames.shape[1] == 1 and not keeps_bands
    check_stages(stages, "gray" if is_grey else color, lambda: frames.dtype == torch.uint16)
    with reading_as(color):
        degradations = Degradations(with_grey_noise(stages) if is_grey else stages, scale=scale)
    planes = _as_they_are(frames) if keeps_bands else _rgb_levels(frames)

    def read(position: int, region: Region) -> Planes:
        return region.scaled(scale).of(planes[position])

    size = planes.shape[-2] // scale, planes.shape[-1] // scale
    sources = [degradations.neighbours_of(position, len(planes)) for position in range(len(planes))]
    rng = np.random.default_rng(int(torch.randint(2**62, ())) if seed is None else seed)
    degraded, gt = degradations.degrade_crop(read, sources, size, Region(0, 0, *size), rng)
    stack = stacked if isinstance(images, Tensor) else _stacked_by_pixel
    entries = {"lq": as_tensor(stack([frame.lq for frame in degraded])), "gt": as_tensor(stack(gt))}
    if frames.is_floating_point():
        entries = {name: to_float(value).to(frames.dtype) for name, value in entries.items()}
    if is_grey:
        entries = {name: luma(value) for name, value in entries.items()}
    entries |= {name: as_tensor(maps) for name, maps in degradations.drawn_maps(degraded).items()}
    return {name: _laid_out_like(images, value) for name, value in entries.items()}


def _as_frames(images: Any, scale: int, *, keeps_bands: bool) -> Tensor:
    """Return images as a tensor (t, c, h, w) on the CPU, after checking them."""
    check_at_least(1, scale=scale)
    expected = "images: expected an array (h, w, c) or (t, h, w, c), or a tensor (c, h, w) or (t, c, h, w), c 1 or 3"
    frames = as_tensor(images)
    if not isinstance(frames, Tensor):
        raise ValueError(f"{expected}, got {type(images).__name__}. Convert it with numpy.asarray.")
    if isinstance(images, np.ndarray) and frames.dim() > 2:
        frames = frames.movedim(-1, -3)
    if frames.dim() not in (3, 4) or not frames.numel():
        raise ValueError(f"{expected}, got the shape {tuple(images.shape)}.")
    if frames.shape[-3] not in (1, 3) and not keeps_bands:
        raise ValueError(f"{expected}, got the shape {tuple(images.shape)}. For other channels pass color='bands'.")
    if min(frames.shape[-2:]) < scale:
        raise ValueError(f"images: expected {scale} pixels or more a side, got the shape {tuple(images.shape)}.")
    frames = frames.detach().cpu()
    if frames.is_floating_point():
        if not 0 <= frames.min() <= frames.max() <= 1:
            got = f"{float(frames.min()):g} to {float(frames.max()):g}"
            raise ValueError(f"images: expected floats in [0, 1], got {got}. Divide by 255, or clamp them.")
    elif frames.dtype not in WHITE:
        raise ValueError(f"images: expected uint8, uint16 or floating point, got {images.dtype}. Convert them.")
    return frames if frames.dim() == 4 else frames[None]


def _as_they_are(frames: Tensor) -> Planes:
    return (frames.float() if frames.is_floating_point() else frames).numpy()


def _rgb_levels(frames: Tensor) -> Planes:
    """Return frames as the degradations read them from files: (t, 3, h, w), with 16 bits for floats."""
    if frames.is_floating_point():
        frames = (frames.float() * WHITE[torch.uint16]).round().to(torch.uint16)
    return frames.expand(-1, 3, -1, -1).numpy()


def _stacked_by_pixel(frames: Sequence[Planes]) -> Planes:
    """Return frames as (t, c, h, w), in memory that has the order (t, h, w, c)."""
    return np.stack([frame.transpose(1, 2, 0) for frame in frames]).transpose(0, 3, 1, 2)


def _laid_out_like(images: Any, frames: Tensor) -> Any:
    result = frames if images.ndim == 4 else frames[0]
    if isinstance(images, Tensor):
        return result.to(images.device)
    return np.ascontiguousarray(np.moveaxis(result.numpy(), -3, -1))
