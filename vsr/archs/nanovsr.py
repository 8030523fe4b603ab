"""NanoVSR: real-time video super-resolution on edge devices (Pawlicki et al., ECCV 2026, arXiv:2607.10495).

Shapes: b batch, t frames of the clip, c feature channels, h w size of a frame. Each direction adds its state to the
features of the next frame, without alignment. The base class ``RecurrentNetwork`` has the loop over the frames.
"""

from collections import OrderedDict
from collections.abc import Iterator
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import bilinear_base, check_positive, output_channels
from vsr.archs.recurrent import check_clip
from vsr.interfaces import Chunk, Features, RecurrentNetwork
from vsr.ops import recompute
from vsr.ops.fast_paths import is_conv, is_plain
from vsr.ops.folding import Reparameterized
from vsr.registry import NETWORKS

SLOPE = 0.1  # of the leaky ReLU after each block


class RepVGGBlock(Reparameterized):
    """The sum of a 3x3 convolution, a 1x1 convolution and the input, each with a batch norm (Ding et al., CVPR 2021).

    In eval mode that equals one 3x3 convolution. The caller applies the activation.
    """

    def __init__(self, channels_in: int, channels_out: int) -> None:
        super().__init__()
        self.rbr_identity = nn.BatchNorm2d(channels_out) if channels_in == channels_out else None
        self.rbr_dense, self.rbr_1x1 = (
            nn.Sequential(
                nn.Conv2d(channels_in, channels_out, side, padding=side // 2, bias=False), nn.BatchNorm2d(channels_out)
            )
            for side in (3, 1)
        )

    def branches(self, x: Tensor) -> Tensor:
        out: Tensor = self.rbr_dense(x) + self.rbr_1x1(x)
        return out if self.rbr_identity is None else out + self.rbr_identity(x)

    def can_fuse(self) -> bool:
        pairs = {3: self.rbr_dense, 1: self.rbr_1x1}
        return (self.rbr_identity is None or _is_norm(self.rbr_identity)) and all(
            is_plain(pair, nn.Sequential) and len(pair) == 2 and is_conv(pair[0], side) and _is_norm(pair[1])
            for side, pair in pairs.items()
        )

    def uses_batch(self) -> bool:
        return any(layer.training for layer in self.modules() if isinstance(layer, nn.BatchNorm2d))

    def fused(self) -> tuple[Tensor, Tensor]:
        pairs: Any = self.rbr_dense, self.rbr_1x1
        (weight, bias), (center, shift) = (_normed(conv.weight, conv.bias, norm) for conv, norm in pairs)
        if self.rbr_identity is not None:
            identity = torch.eye(len(center), dtype=center.dtype, device=center.device)[..., None, None]
            scaled, more = _normed(identity, None, self.rbr_identity)
            center, shift = center + scaled, shift + more
        return weight + F.pad(center, (1, 1, 1, 1)), bias + shift


def _is_norm(layer: Any) -> bool:
    return is_plain(layer, nn.BatchNorm2d, recompute.BatchNorm2d) and layer.affine and layer.track_running_stats


def _normed(weight: Tensor, bias: Tensor | None, norm: Any) -> tuple[Tensor, Tensor]:
    """Return the weight and the bias of a convolution that includes the batch norm after it."""
    gain = norm.weight * (norm.running_var + norm.eps).rsqrt()
    return weight * gain[:, None, None, None], norm.bias + ((0 if bias is None else bias) - norm.running_mean) * gain


def block(channels_in: int, channels_out: int, *, deploy: bool) -> nn.Module:
    """Return a ``RepVGGBlock``, or with ``deploy`` its one convolution under the authors' name."""
    if deploy:
        return nn.Sequential(OrderedDict(rbr_reparam=nn.Conv2d(channels_in, channels_out, 3, padding=1)))
    return RepVGGBlock(channels_in, channels_out)


def shuffle(channels_in: int, channels_out: int, factor: int) -> nn.Sequential:
    """Return a sub-pixel convolution with a PReLU."""
    conv = nn.Conv2d(channels_in, factor**2 * channels_out, 3, padding=1)
    return nn.Sequential(OrderedDict(conv=conv, pixel_shuffle=nn.PixelShuffle(factor), prelu=nn.PReLU()))


@NETWORKS.register
class NanoVSR(RecurrentNetwork):
    """Fast video super-resolution of whole clips by plain convolutions, recurrent in both directions.

    Args:
        num_feat: Feature channels; the last convolution always has 32.
        num_blocks: Blocks of each direction. Published, with ``num_feat``: 8 x 32, 12 x 48, 20 x 64, 30 x 96.
        deploy: Each block is a single convolution, also in training: for files that were saved after folding.
        scale: Output size / input size: 1 to 4. The authors' is 4; the others have one upsampling step instead of two.
        num_in_ch: Channels of a frame: 1 for grey.
        num_out_ch: Output channels; None: num_in_ch. The global skip connection adds the first input channels.
    """

    branches = ("backward", "forward")
    coupled = False  # neither branch reads the features of the other
    channels_last = True

    def __init__(
        self,
        *,
        num_feat: int = 48,
        num_blocks: int = 12,
        deploy: bool = False,
        scale: int = 4,
        num_in_ch: int = 3,
        num_out_ch: int | None = None,
    ) -> None:
        super().__init__()
        self.num_in_ch = num_in_ch
        num_out_ch = output_channels(num_in_ch, num_out_ch)
        check_positive(num_feat=num_feat, num_blocks=num_blocks)
        if scale not in (1, 2, 3, 4):
            raise ValueError(f"scale: expected 1, 2, 3 or 4, got {scale}.")
        self.scale = scale
        self.feat_extract = block(num_in_ch, num_feat, deploy=deploy)
        self.forward_net = nn.ModuleList(block(num_feat, num_feat, deploy=deploy) for _ in range(num_blocks))
        self.backward_net = nn.ModuleList(block(num_feat, num_feat, deploy=deploy) for _ in range(num_blocks))
        self.fusion = nn.Conv2d(2 * num_feat, num_feat, 1)
        self.upsample1 = shuffle(num_feat, num_feat, 2) if scale == 4 else nn.Identity()
        self.upsample2 = shuffle(num_feat, 32, 2 if scale == 4 else scale)
        self.conv_last = nn.Conv2d(32, num_out_ch, 3, padding=1)

    def propagate(self, x: Tensor, chunk: Chunk | None = None) -> Iterator[Tensor]:
        check_clip(x, channels=self.num_in_ch)
        return super().propagate(x, chunk)

    def encode(self, frame: Tensor) -> Features:
        return {"shallow": F.leaky_relu(self.feat_extract(frame), SLOPE, inplace=True)}

    def encode_clip(self, x: Tensor, frames: range, start: int) -> Iterator[Features]:
        if not self.training:
            return super().encode_clip(x, frames, start)
        clip = x[:, frames.start : frames.stop]  # the batch norms take their statistics from all frames
        found = self.run_step(self.encode, clip.flatten(0, 1))
        parts = {name: value.unflatten(0, clip.shape[:2]).unbind(1) for name, value in found.items()}
        return ({name: values[i] for name, values in parts.items()} for i in range(len(frames)))

    def update(
        self, branch: str, features: Features, state: Tensor | None, flow: Tensor | None
    ) -> tuple[Features, Tensor]:
        feature = features["shallow"] if state is None else features["shallow"] + state
        for layer in self.backward_net if branch == "backward" else self.forward_net:
            feature = F.leaky_relu(layer(feature), SLOPE, inplace=True)
        return {branch: feature}, feature

    def decode(self, features: Features) -> Tensor:
        fused = self.fusion(torch.cat((features["forward"], features["backward"]), 1))
        detail: Tensor = self.conv_last(self.upsample2(self.upsample1(fused)))
        return detail + bilinear_base(features["frame"], detail.shape[1], self.scale)
