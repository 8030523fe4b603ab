"""EDVR's alignment frame by frame where one batch of all frames is slower (on a CPU) or takes gigabytes."""

from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs import edvr
from vsr.ops import Conv2d
from vsr.ops.deform_conv import ModulatedDeformConv2dPack
from vsr.ops.fusion import Source, is_plain, replaces

BATCH_PIXELS = 2**20  # a GPU is busy with so many; their offsets and masks take 0.9 GB a tensor
LAYERS = edvr.PCDAlignment, nn.ModuleDict, Conv2d, ModulatedDeformConv2dPack  # these treat each frame by itself
WRITTEN = Source(edvr, "AlignedFeatures._align", "PCDAlignment.forward", "lrelu", "upsample", digest="cf6cfaa2")


@replaces(edvr.AlignedFeatures, "_align")
def _align(written: Callable[..., Tensor], network: Any, pyramid: Sequence[Tensor]) -> Tensor:
    b, t, _, h, w = pyramid[0].shape
    wanted = pyramid[0].is_cpu or (b * t * h * w > BATCH_PIXELS and not torch.is_grad_enabled())
    if not (wanted and all(is_plain(layer, *LAYERS) for layer in network.pcd_align.modules()) and WRITTEN.unchanged()):
        return written(network, pyramid)
    reference = [level[:, network.center_frame_idx] for level in pyramid]
    return torch.stack([network.pcd_align([level[:, i] for level in pyramid], reference) for i in range(t)], 1)
