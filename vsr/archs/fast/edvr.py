"""Run EDVR's alignment frame by frame, if one batch of all frames would be slower (on a CPU) or take gigabytes."""

from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs import edvr
from vsr.ops.comparison import noise
from vsr.ops.deform_conv import ModulatedDeformConv2dPack
from vsr.ops.fast_paths import Example, is_plain, replaces
from vsr.ops.winograd import Conv2d

BATCH_PIXELS = 2**20  # this many pixels saturate a GPU, and their offsets and masks take 0.9 GB per tensor
# These layers process each frame independently.
LAYERS = edvr.PCDAlignment, edvr.GuidedPCDAlignment, nn.ModuleDict, Conv2d, ModulatedDeformConv2dPack


def _is_better_by_frames(network: Any, pyramid: Sequence[Tensor]) -> bool:
    b, t, _, h, w = pyramid[0].shape
    is_too_large = b * t * h * w > BATCH_PIXELS and not torch.is_grad_enabled()
    if not (pyramid[0].is_cpu or is_too_large):
        return False
    return all(is_plain(layer, *LAYERS) for layer in network.pcd_align.modules())


def _small_pyramid(_: Any, pyramid: Sequence[Tensor]) -> tuple[list[Tensor]]:
    sides = [4 * level.shape[-1] // pyramid[0].shape[-1] for level in pyramid]  # 4, 2, 1; then the side of the frames
    return ([noise(1, *level.shape[1:3], side, side) for level, side in zip(pyramid, sides, strict=True)],)


EXAMPLE = Example(_small_pyramid, parts=["pcd_align"], extremes=False)


@replaces(edvr.AlignedFeatures, "_align", when=_is_better_by_frames, example=EXAMPLE)
def _align(written: Callable[..., Tensor], network: Any, pyramid: Sequence[Tensor]) -> Tensor:
    reference = [level[:, network.center_frame_idx] for level in pyramid]
    frames = range(pyramid[0].shape[1])
    return torch.stack([network.pcd_align([level[:, i] for level in pyramid], reference) for i in frames], 1)
