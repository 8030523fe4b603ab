"""Check the sizes of samples, and name and convert the frames of a batch."""

from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np
from torch import Tensor, nn

from vsr.interfaces import spec_of
from vsr.media.images import to_uint8
from vsr.models.rounding import Rounding
from vsr.utils.levels import to_levels


def check_sizes(
    sample: Mapping[str, Any], where: str, network: nn.Module, name: str, scale: int, *, train: bool
) -> None:
    """Check the sizes of a data set's sample before step 1.

    Args:
        sample: One item of the set, without batch dimension.
        where: The option of the data set, such as 'datasets.train', for error messages.
        network: The network that gets it.
        name: The network's name, as in network_g.type.
        scale: GT size / LQ size.
        train: Whether it is a training sample, which is not padded; others are padded and cropped.
    """
    height, width = sample["lq"].shape[-2:]
    spec = spec_of(network)
    multiple = spec.size_multiple
    smallest = spec.min_size
    if train and (height % multiple or width % multiple):
        raise ValueError(
            f"{where}.gt_size: expected LQ crops whose sides are multiples of {multiple} for {name}, "
            f"got {height}x{width}. Use a multiple of {multiple * scale}."
        )
    if train and min(height, width) < smallest:
        raise ValueError(
            f"{where}.gt_size: expected LQ crops of {smallest} pixels or more for {name}, got {height}x{width}. "
            f"Use {smallest * scale} or more."
        )
    if "gt" in sample and tuple(sample["gt"].shape[-2:]) != (height * scale, width * scale):
        raise ValueError(
            f"{where}: expected GT of {scale} times the LQ size {height}x{width} (scale), "
            f"got {'x'.join(map(str, sample['gt'].shape[-2:]))}. Check the roots and scale."
        )


def check_output(output: Tensor, target: Tensor, name: str) -> None:
    """Raise ValueError unless the restored images of the network ``name`` have the shape of ``target``."""
    if output.shape != target.shape:
        raise ValueError(
            f"network_g: expected an output of {name} with the shape of GT, {tuple(target.shape)}, got "
            f"{tuple(output.shape)}. Check the scale and the output channels of the network."
        )


def frame_keys(batch: Mapping[str, Any]) -> list[str]:
    """Return the name of each output frame of a validation batch of one."""
    key: str = batch["key"][0]
    if "frames" not in batch:  # only whole clips have them
        return [key]
    return [f"{key}/{frame[0]}" for frame in batch["frames"]]  # the loader has put each name into a list


def named_frames(batch: Mapping[str, Any], rounding: Rounding | None = None) -> Iterator[tuple[str, np.ndarray | None]]:
    """Name each output frame of a validation batch of one, with its GT (h, w, c); see ``Rounding.target``."""
    keys = frame_keys(batch)
    if "gt" not in batch:
        yield from ((key, None) for key in keys)
        return
    rounding = rounding or Rounding()
    frames = batch["gt"].reshape(-1, *batch["gt"].shape[-3:])
    for key, gt in zip(keys, frames, strict=True):
        yield key, rounding.target(gt).permute(1, 2, 0).contiguous().numpy()


def as_measured(
    frame: Tensor, target: np.ndarray | None, *, bands: bool = False
) -> tuple[np.ndarray, np.ndarray | None]:
    """Convert a restored frame (c, h, w) in [0, 1] and its GT from ``named_frames`` to the format of metrics.

    That is (h, w, c): uint8, or unrounded float64 in [0, 255] if the ground truth is finer than 8 bits.
    """
    if target is None or target.dtype == np.uint8:
        is_grey_pair = len(frame) == 2
        return to_levels(frame, 8) if bands or is_grey_pair else to_uint8(frame), target
    restored = 255 * frame.detach().cpu().double().clamp(0, 1)
    truth = 255 * target if target.dtype.kind == "f" else target / 257
    return restored.permute(1, 2, 0).contiguous().numpy(), truth


def to_floats(frame: Tensor) -> np.ndarray:
    """Return a restored frame (c, h, w) as float32 (h, w, c), clamped to [0, 1]; NaN becomes 0, as in pictures."""
    return frame.detach().float().clamp(0, 1).nan_to_num_(0).permute(1, 2, 0).contiguous().cpu().numpy()


def plain(
    restored: np.ndarray, target: np.ndarray | None, *, bands: bool = False
) -> tuple[np.ndarray, np.ndarray | None]:
    """Convert pictures of ``as_measured`` to uint8, which every metric accepts; grey becomes RGB, but bands stay."""
    return _plain(restored, bands), None if target is None else _plain(target, bands)


def _plain(picture: np.ndarray, bands: bool) -> np.ndarray:
    if picture.dtype != np.uint8:
        picture = np.rint(np.nan_to_num(picture)).astype(np.uint8)
    is_grey = not bands and picture.shape[2] in (1, 2)  # an image, or the views of a stereo pair
    return picture.repeat(3, axis=2) if is_grey else picture
