"""Check the sizes of samples, and name the frames of a batch."""

from collections.abc import Mapping
from typing import Any

from torch import Tensor, nn

from vsr.interfaces import spec_of


def check_sizes(
    sample: Mapping[str, Any], where: str, network: nn.Module, name: str, scale: int, *, train: bool
) -> None:
    """Check the sizes of a sample for the network ``name``, and for ``check_sample`` of a model class."""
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
