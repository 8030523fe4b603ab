"""RecurrentLKVSR: a small recurrent network that learns to use its neighbours within minutes, without any download.

The plan is that of BasicVSR (Chan et al., CVPR 2021): one branch runs backward through the clip and one forward, and
each warps its features from frame to frame. Two things differ. The flow is LKVSR's, which has no weights. And the
features are warped at four times their size, as FRVSR warps its output (Sajjadi et al., CVPR 2018): interpolation at
the input's size would blur away the sub-pixel detail that the branches collect.

Shapes: b batch, t frames of the clip, c feature channels, h w size of a frame.
"""

from collections.abc import Iterator

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import ResidualBlockNoBN, check_counts, check_positive
from vsr.archs.lkvsr import LEVELS, doubled, flow_step, halved
from vsr.archs.recurrent import check_clip
from vsr.interfaces import Chunk, Features, RecurrentNetwork
from vsr.ops.warp import flow_warp, flows_along
from vsr.registry import NETWORKS

FINER = 4  # for a warp, FINER^2 feature channels become one plane with FINER times the height and width

State = tuple[Tensor, Tensor]  # the features of the frame that a branch comes from, and that frame


def pyramid_flow(reference: Tensor, other: Tensor) -> Tensor:
    """Return the flow (b, 2, h, w) that warps ``other`` onto ``reference``, both grey (b, 1, h, w) in [0, 1]."""
    references, others = [reference], [other]
    while len(references) < LEVELS:
        references.append(halved(references[-1]))
        others.append(halved(others[-1]))

    flow = flow_step(references[-1], others[-1])
    for finer_reference, finer_other in zip(references[-2::-1], others[-2::-1], strict=True):
        flow = 2 * doubled(flow, finer_reference)
        flow = flow + flow_step(finer_reference, flow_warp(finer_other, flow, padding_mode="border"))

    # A last step, from a smoothed flow and with a sharper interpolation, improves the fractions of a pixel.
    flow = F.avg_pool2d(flow, 5, 1, 2, count_include_pad=False)
    return flow + flow_step(reference, flow_warp(other, flow, "bicubic", "border"))


def fine_warp(features: Tensor, flow: Tensor) -> Tensor:
    """Warp features (b, c, h, w) whose channels stand for places within a pixel."""
    planes = F.pixel_shuffle(features, FINER).contiguous()
    fine_flow = FINER * F.interpolate(flow, scale_factor=FINER, mode="bilinear")
    return F.pixel_unshuffle(flow_warp(planes, fine_flow, padding_mode="border"), FINER)


def trunk(channels_in: int, num_feat: int, num_block: int) -> nn.Sequential:
    blocks = (ResidualBlockNoBN(num_feat, pytorch_init=True) for _ in range(num_block))
    return nn.Sequential(nn.Conv2d(channels_in, num_feat, 3, padding=1), *blocks)


@NETWORKS.register
class RecurrentLKVSR(RecurrentNetwork):
    """Small video super-resolution that needs no pretrained flow network; it follows up to 8 LQ pixels a frame.

    Args:
        num_feat: Feature channels: a multiple of 16.
        num_block: Residual blocks of each direction.
        scale: Output size / input size: any whole number from 1 up.
        num_in_ch: Channels of a frame, and of the output: 1 for grey.
    """

    branches = ("backward", "forward")
    channels_last = True

    def __init__(self, *, num_feat: int = 48, num_block: int = 3, scale: int = 4, num_in_ch: int = 3) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, num_feat=num_feat, scale=scale)
        check_counts(num_block=num_block)
        if num_feat % FINER**2:
            raise ValueError(f"num_feat: expected a multiple of {FINER**2}, such as 32 or 48, got {num_feat}.")
        self.num_in_ch, self.num_feat, self.scale = num_in_ch, num_feat, scale
        self.backward_trunk = trunk(2 * num_in_ch + num_feat, num_feat, num_block)
        self.forward_trunk = trunk(2 * num_in_ch + 2 * num_feat, num_feat, num_block)
        self.subpixels = nn.Conv2d(num_feat, num_in_ch * scale**2, 3, padding=1)
        for parameter in self.subpixels.parameters():
            parameter.data *= 0.01  # training starts at bicubic enlargement

    def propagate(self, x: Tensor, chunk: Chunk | None = None) -> Iterator[Tensor]:
        check_clip(x, channels=self.num_in_ch)
        return super().propagate(x, chunk)

    def flows(self, x: Tensor) -> tuple[Tensor, Tensor]:
        return flows_along(pyramid_flow, x.detach().mean(2, keepdim=True))

    def update(
        self, branch: str, features: Features, state: State | None, flow: Tensor | None
    ) -> tuple[Features, State]:
        frame = features["frame"]
        if state is None or flow is None:
            change = torch.zeros_like(frame)
            carried = frame.new_zeros(len(frame), self.num_feat, *frame.shape[2:])
        else:
            neighbour_features, neighbour = state
            change = flow_warp(neighbour, flow, "bicubic", "border") - frame
            change = torch.tanh(8 * change) / 2  # small changes hold the detail; large ones are cuts and wrong flow
            carried = fine_warp(neighbour_features, flow)

        inputs = [frame - 0.5, change, carried]
        if branch == "backward":
            found = self.backward_trunk(torch.cat(inputs, 1))
        else:
            found = self.forward_trunk(torch.cat([*inputs, features["backward"]], 1))
        return {branch: found}, (found, frame)

    def decode(self, features: Features) -> Tensor:
        detail = F.pixel_shuffle(self.subpixels(features["forward"]), self.scale)
        return F.interpolate(features["frame"], scale_factor=self.scale, mode="bicubic") + detail
