"""ECBSR: edge-oriented convolutions for super-resolution on mobile devices (Zhang et al., ACM MM 2021)."""

from typing import Any, Literal

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_counts, check_images, check_positive
from vsr.interfaces import Network
from vsr.ops.fast_paths import is_conv
from vsr.ops.folding import Reparameterized
from vsr.registry import NETWORKS

Activation = Literal["prelu", "relu", "rrelu", "softplus", "linear"]
EDGES = {  # filters for edges and spots; each has a trained factor per channel
    "sbx": [[1, 0, -1], [2, 0, -2], [1, 0, -1]],
    "sby": [[1, 2, 1], [0, 0, 0], [-1, -2, -1]],
    "lpl": [[0, 1, 0], [1, -4, 1], [0, 1, 0]],
}


class Biased(nn.Conv2d):
    """A convolution with a bias, in PyTorch's initialisation."""

    bias: nn.Parameter


class Expanded(Reparameterized):
    """A 1x1 convolution to twice the channels, followed by a 3x3 one."""

    def __init__(self, channels_in: int, channels_out: int) -> None:
        super().__init__()
        wide, narrow = Biased(channels_in, 2 * channels_out, 1), Biased(2 * channels_out, channels_out, 3)
        self.k0, self.b0, self.k1, self.b1 = wide.weight, wide.bias, narrow.weight, narrow.bias

    def fused(self) -> tuple[Tensor, Tensor]:
        return torch.einsum("omyx,mi->oiyx", self.k1, self.k0[:, :, 0, 0]), self.k1.sum((2, 3)) @ self.b0 + self.b1


class Edge(Reparameterized):
    """A 1x1 convolution followed by a filter of ``EDGES``."""

    def __init__(self, channels_in: int, channels_out: int, edge: str) -> None:
        super().__init__()
        conv = Biased(channels_in, channels_out, 1)
        self.k0, self.b0 = conv.weight, conv.bias
        self.scale = nn.Parameter(1e-3 * torch.randn(channels_out, 1, 1, 1))
        self.bias = nn.Parameter(1e-3 * torch.randn(channels_out))
        mask = torch.tensor(EDGES[edge], dtype=torch.float32).repeat(channels_out, 1, 1, 1)
        self.mask = nn.Parameter(mask, requires_grad=False)

    def fused(self) -> tuple[Tensor, Tensor]:
        filters = self.scale * self.mask
        return filters * self.k0, filters.sum((1, 2, 3)) * self.b0 + self.bias


class ECB(Reparameterized):
    """A 3x3 convolution whose weights are the sum of five parts, and an activation.

    All parts are linear, so their weights are added instead of their outputs: training costs a single convolution.
    """

    def __init__(self, channels_in: int, channels_out: int, act_type: Activation, *, with_idt: bool) -> None:
        super().__init__()
        self.with_idt = with_idt and channels_in == channels_out
        self.conv3x3 = nn.Conv2d(channels_in, channels_out, 3, padding=1)
        self.conv1x1_3x3 = Expanded(channels_in, channels_out)
        self.conv1x1_sbx = Edge(channels_in, channels_out, "sbx")
        self.conv1x1_sby = Edge(channels_in, channels_out, "sby")
        self.conv1x1_lpl = Edge(channels_in, channels_out, "lpl")
        activations: dict[str, nn.Module] = {
            "prelu": nn.PReLU(channels_out),
            "relu": nn.ReLU(),
            "rrelu": nn.RReLU(-0.05, 0.05),
            "softplus": nn.Softplus(),
            "linear": nn.Identity(),
        }
        self.act = activations[act_type]

    def forward(self, x: Tensor) -> Tensor:
        return self.act(super().forward(x))

    def branches(self, x: Tensor) -> Tensor:
        out: Tensor = self.conv3x3(x) + sum(part(x) for part in self._parts())
        return out + x if self.with_idt else out

    def can_fuse(self) -> bool:
        plain = is_conv(self.conv3x3, 3) and self.conv3x3.bias is not None
        return plain and all(isinstance(part, Reparameterized) and part.runs_as_one() for part in self._parts())

    def fused(self) -> tuple[Tensor, Tensor]:
        weight: Tensor = self.conv3x3.weight
        bias: Any = self.conv3x3.bias
        for part in self._parts():
            more, shift = part.fused()
            weight, bias = weight + more, bias + shift
        if self.with_idt:
            identity = torch.eye(len(weight), dtype=weight.dtype, device=weight.device)
            weight = weight + F.pad(identity[..., None, None], (1, 1, 1, 1))
        return weight, bias

    def _parts(self) -> tuple[Reparameterized, ...]:
        return self.conv1x1_3x3, self.conv1x1_sbx, self.conv1x1_sby, self.conv1x1_lpl


@NETWORKS.register
class ECBSR(Network):
    """Real-time image super-resolution by convolutions with parallel branches, merged into one for inference.

    Args:
        num_in_ch, num_out_ch: Channels of the input and of the output, the same number.
        num_block: Blocks between the first and the last one.
        num_channel: Feature channels.
        with_idt: Add an identity branch to each block.
        act_type: Activation after each block except the last.
        scale: Output size / input size.
    """

    checkpointed = (ECB,)
    channels_last = True

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        num_out_ch: int = 3,
        num_block: int = 4,
        num_channel: int = 16,
        with_idt: bool = False,
        act_type: Activation = "prelu",
        scale: int = 4,
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, num_channel=num_channel, scale=scale)
        check_counts(num_block=num_block)
        if num_in_ch != num_out_ch:
            raise ValueError(f"num_out_ch: expected num_in_ch ({num_in_ch}), got {num_out_ch}.")
        self.num_in_ch, self.scale = num_in_ch, scale
        widths = [num_in_ch, *[num_channel] * (num_block + 1)]
        blocks = [ECB(i, num_channel, act_type, with_idt=with_idt) for i in widths[:-1]]
        self.backbone = nn.Sequential(*blocks, ECB(num_channel, num_out_ch * scale**2, "linear", with_idt=with_idt))

    def forward(self, x: Tensor) -> Tensor:
        """Map images (b, num_in_ch, h, w), RGB in [0, 1], to (b, num_out_ch, scale*h, scale*w)."""
        check_images(x, self.num_in_ch)
        return F.pixel_shuffle(self.backbone(x) + x.repeat_interleave(self.scale**2, 1), self.scale)
