"""GatedLKVSR: the successor of RecurrentLKVSR, which gets a better picture from the same training time.

It keeps the plan: a backward and a forward branch, which warp their features at four times their size. It adds four
things. benchmarks/RESULTS.md has the trials that chose them.

- A small network corrects the flow of Lucas and Kanade, whose squares of 10 pixels blur the outlines of what moves.
- A gate weakens the warped features where they do not fit the frame.
- Some blocks come after the branches. They see both directions, and need not keep anything for the next frame.
- The pictures are amplified on the way in, and the detail is reduced on the way out.

Shapes: b batch, t frames of the clip, c feature channels, h w size of a frame.
"""

from collections.abc import Iterator

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_counts, check_positive
from vsr.archs.recurrent import check_clip
from vsr.archs.recurrent_lkvsr import FINER, State, fine_warp, pyramid_flow, trunk
from vsr.interfaces import Chunk, Features, RecurrentNetwork
from vsr.ops.pooling import padded_avg_pool
from vsr.ops.warp import flow_warp, flows_along
from vsr.registry import NETWORKS

GAIN = 4  # brings the contrast of pictures near 1, for which the initial weights and the optimiser's steps are made
FLOW_FEAT = 32  # channels of the network that corrects the flow
GATE_FEAT = 16  # channels within a gate


def last_layer(channels_in: int, channels_out: int) -> nn.Conv2d:
    """Return a convolution whose output starts near 0, so that training starts at the estimate which it corrects."""
    layer = nn.Conv2d(channels_in, channels_out, 3, padding=1)
    for parameter in layer.parameters():
        parameter.data *= 0.01
    return layer


def mismatch(reference: Tensor, other: Tensor, flow: Tensor) -> Tensor:
    """Return how the warped ``other`` differs from ``reference``, from -1 to 1.

    Small differences hold the detail, and are amplified. Large ones are cuts and wrong flow, and are limited.
    """
    return torch.tanh(8 * (flow_warp(other, flow, "bicubic", "border") - reference))


class CorrectedFlow(nn.Module):
    """``pyramid_flow`` with a learned correction. It needs no true flow: it learns from the loss of the pictures."""

    def __init__(self) -> None:
        super().__init__()
        self.trunk = trunk(9, FLOW_FEAT, num_block=1)
        self.correction = last_layer(FLOW_FEAT, 2)

    def forward(self, reference: Tensor, other: Tensor) -> Tensor:
        """Return the flow (b, 2, h, w) that warps ``other`` onto ``reference``, both grey (b, 1, h, w) in [0, 1]."""
        flow = pyramid_flow(reference, other)
        error = -mismatch(reference, other, flow)
        padded = F.pad(reference, (1, 1, 1, 1), mode="replicate")
        dx = padded[..., 1:-1, 2:] - padded[..., 1:-1, :-2]
        dy = padded[..., 2:, 1:-1] - padded[..., :-2, 1:-1]
        slope = torch.tanh(GAIN * torch.cat((dx, dy), 1))
        pull = GAIN * slope * error  # where Lucas and Kanade would move this pixel; convolutions cannot multiply
        roughness = torch.tanh(flow - padded_avg_pool(flow, 7, 1, 3, count_include_pad=False))  # large at outlines

        hints = torch.cat((reference - 0.5, error, error.abs(), slope, pull, roughness), 1)  # 9 channels
        corrected: Tensor = flow + self.correction(self.trunk(hints))
        return corrected


class Gate(nn.Module):
    """Multiplies each warped feature by a factor from 0 to 2, which it reads from the frame and its mismatch."""

    def __init__(self, channels_in: int, num_feat: int) -> None:
        super().__init__()
        self.conv1 = nn.Conv2d(channels_in, GATE_FEAT, 3, padding=1)
        self.conv2 = nn.Conv2d(GATE_FEAT, num_feat, 3, padding=1)

    def forward(self, warped: Tensor, pictures: Tensor) -> Tensor:
        return warped * 2 * torch.sigmoid(self.conv2(F.relu(self.conv1(pictures))))


@NETWORKS.register
class GatedLKVSR(RecurrentNetwork):
    """Small video super-resolution that needs no pretrained flow network: RecurrentLKVSR with a learned correction of
    the flow, gates, and blocks after the two directions.

    Args:
        num_feat: Number of feature channels: a multiple of 16.
        num_block: Number of residual blocks in each direction.
        num_decoder_block: Number of residual blocks after the two directions.
        scale: Output size / input size: any whole number from 1 up.
        num_in_ch: Number of channels of a frame, and of the output: 1 for grey.
    """

    branches = ("backward", "forward")
    channels_last = True

    def __init__(
        self, *, num_feat: int = 48, num_block: int = 2, num_decoder_block: int = 2, scale: int = 4, num_in_ch: int = 3
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, num_feat=num_feat, scale=scale)
        check_counts(num_block=num_block, num_decoder_block=num_decoder_block)
        if num_feat % FINER**2:
            raise ValueError(f"num_feat: expected a multiple of {FINER**2}, such as 48 or 64, got {num_feat}.")
        self.num_in_ch, self.num_feat, self.scale = num_in_ch, num_feat, scale
        self.flow = CorrectedFlow()
        self.backward_gate = Gate(2 * num_in_ch, num_feat)
        self.forward_gate = Gate(2 * num_in_ch, num_feat)
        self.backward_trunk = trunk(2 * num_in_ch + num_feat, num_feat, num_block)
        self.forward_trunk = trunk(2 * num_in_ch + 2 * num_feat, num_feat, num_block)
        self.decoder = trunk(2 * num_feat, num_feat, num_decoder_block)
        self.subpixels = last_layer(num_feat, num_in_ch * scale**2)

    def propagate(self, x: Tensor, chunk: Chunk | None = None) -> Iterator[Tensor]:
        check_clip(x, channels=self.num_in_ch)
        return super().propagate(x, chunk)

    def flows(self, x: Tensor) -> tuple[Tensor, Tensor]:
        return flows_along(self.flow, x.detach().mean(2, keepdim=True))

    def update(
        self, branch: str, features: Features, state: State | None, flow: Tensor | None
    ) -> tuple[Features, State]:
        frame = features["frame"]
        if state is None or flow is None:
            change = torch.zeros_like(frame)
            warped = frame.new_zeros(len(frame), self.num_feat, *frame.shape[2:])
        else:
            neighbour_features, neighbour = state
            change = mismatch(frame, neighbour, flow)
            warped = fine_warp(neighbour_features, flow)

        pictures = GAIN * torch.cat((frame - 0.5, change / 2), 1)
        if branch == "backward":
            carried = self.backward_gate(warped, pictures)
            found = self.backward_trunk(torch.cat((pictures, carried), 1))
        else:
            carried = self.forward_gate(warped, pictures)
            found = self.forward_trunk(torch.cat((pictures, carried, features["backward"]), 1))
        return {branch: found}, (found, frame)

    def decode(self, features: Features) -> Tensor:
        both = self.decoder(torch.cat((features["backward"], features["forward"]), 1))
        detail = F.pixel_shuffle(self.subpixels(both), self.scale) / GAIN
        return F.interpolate(features["frame"], scale_factor=self.scale, mode="bicubic") + detail
