"""RealBasicVSR: BasicVSR behind a network that cleans its input (Chan et al., CVPR 2022, arXiv:2111.12704).

Without cleaning, the propagation would amplify noise and blocking artefacts. Shapes: b batch, t frames, h w size.
"""

import re
from collections.abc import Iterator

import torch
from torch import Tensor, nn

from vsr.archs.basicvsr import BasicVSR, ConvResidualBlocks
from vsr.archs.blocks import check_counts, check_positive
from vsr.archs.edvr import chosen_scale, conv
from vsr.archs.head import last_step
from vsr.archs.parts import load_part
from vsr.archs.recurrent import FlowGuidedNetwork, check_clip, has_values
from vsr.archs.spynet import LEVELS, BasicModule, SpyNet
from vsr.interfaces import Chunk, RecurrentNetwork
from vsr.registry import NETWORKS

MAX_PASSES = 3  # most passes of the cleaning module
ONE_PASS = 255  # the threshold with which the cleaning runs once, as in training


class _ConvReLU(nn.Sequential):
    def __init__(self, inputs: int, outputs: int, *, last: bool) -> None:
        super().__init__()
        self.conv = nn.Conv2d(inputs, outputs, 7, padding=3)
        if not last:
            self.activate = nn.ReLU()


class _Level(BasicModule):
    """SpyNet's BasicModule with OpenMMLab's parameter names."""

    def __init__(self) -> None:
        nn.Module.__init__(self)
        widths = (8, 32, 64, 32, 16, 2)
        self.basic_module = nn.Sequential(*(_ConvReLU(widths[i], widths[i + 1], last=i == 4) for i in range(5)))


class _SpyNet(SpyNet):
    """SpyNet with OpenMMLab's parameter names; reads files with those of BasicSR, too."""

    def __init__(self, *, load_path: str | None) -> None:
        super().__init__()
        self.basic_module = nn.ModuleList(_Level() for _ in range(LEVELS))
        if load_path is not None:
            load_part(self, load_path, prefix="spynet.", rename=_openmmlab_name)
            return
        for parameter in self.last_layers():  # SpyNet is frozen, so start with zero flow instead of a random one
            nn.init.zeros_(parameter)

    def last_layers(self) -> list[nn.Parameter]:
        """Return the weights and biases of the last convolution of each level."""
        return [parameter for name, parameter in self.named_parameters() if ".basic_module.4." in name]


def _openmmlab_name(key: str) -> str:
    """Turn BasicSR's basic_module.0.basic_module.2.weight into basic_module.0.basic_module.1.conv.weight."""
    return re.sub(r"(\.basic_module)\.(\d+)\.(weight|bias)$", lambda m: f"{m[1]}.{int(m[2]) // 2}.conv.{m[3]}", key)


class _Upsample(nn.Module):
    def __init__(self, num_feat: int, out_feat: int, step: int = 2) -> None:
        super().__init__()
        self.upsample_conv = conv(num_feat, step**2 * out_feat)


class _BasicVSR(BasicVSR):
    """BasicVSR with OpenMMLab's parameter names. SpyNet stays as it is loaded: it is never trained."""

    def __init__(
        self,
        *,
        num_feat: int,
        num_block: int,
        spynet_path: str | None,
        cpu_cache_length: int,
        scale: int,
        num_in_ch: int,
    ) -> None:
        FlowGuidedNetwork.__init__(self)
        self.scale = self.enlarges_by = scale
        self.num_in_ch = num_in_ch
        self.num_feat, self.cpu_cache_length = num_feat, cpu_cache_length
        self.spynet = _SpyNet(load_path=spynet_path).requires_grad_(False)
        self.backward_resblocks = ConvResidualBlocks(num_feat + num_in_ch, num_feat, num_block)
        self.forward_resblocks = ConvResidualBlocks(num_feat + num_in_ch, num_feat, num_block)
        self.fusion = conv(2 * num_feat, num_feat, 1)
        if scale == 4:
            self.upsample1 = _Upsample(num_feat, num_feat)
        self.upsample2 = _Upsample(num_feat, 64, last_step(scale))
        self.conv_hr = conv(64, 64)
        self.conv_last = conv(64, num_in_ch)

    # the names that BasicVSR's own methods use
    backward_trunk = property(lambda self: self.backward_resblocks)
    forward_trunk = property(lambda self: self.forward_resblocks)
    upconv1 = property(lambda self: self.upsample1.upsample_conv)
    upconv2 = property(lambda self: self.upsample2.upsample_conv)


class Cleaning(nn.Sequential):
    """Map frames (n, 3, h, w) to the residual that removes their noise and blocking artefacts."""


@NETWORKS.register
class RealBasicVSRNet(RecurrentNetwork):
    """Real-world video super-resolution: cleans each frame, then enlarges the clip.

    The cleaning repeats up to three times, until it changes a clip by less than ``dynamic_refine_thres`` on average.
    The official code averages over all clips of a batch. Here, each clip has its own average.

    Args:
        mid_channels: Feature channels.
        num_propagation_blocks: Residual blocks of each direction.
        num_cleaning_blocks: Residual blocks of the cleaning module.
        dynamic_refine_thres: Clean repeatedly until the mean absolute change, on a scale of 0 to 255, is below this.
            255: clean once, as in training. The published tests use 5 for the GAN model, and 1.5 without GAN.
        spynet_pretrained: Pretrained weights of the optical flow network; None: zero flow, until a checkpoint of
            the whole network is loaded.
        is_fix_cleaning: Freeze the cleaning module.
        is_sequential_cleaning: Clean frame by frame in training, too; that takes less memory.
        cpu_cache_length: Clips with more frames than this keep features and output in CPU memory.
        scale: Output size / input size: 2, 3 or 4.
        num_in_ch: Channels of a frame, and of the output: 1 for grey.
    """

    branches, coupled = BasicVSR.branches, BasicVSR.coupled
    checkpointed = (*BasicVSR.checkpointed, Cleaning)
    channels_last = True
    scale = 4

    def __init__(
        self,
        *,
        mid_channels: int = 64,
        num_propagation_blocks: int = 20,
        num_cleaning_blocks: int = 20,
        dynamic_refine_thres: float = ONE_PASS,
        spynet_pretrained: str | None = None,
        is_fix_cleaning: bool = False,
        is_sequential_cleaning: bool = False,
        cpu_cache_length: int = 100,
        scale: int = 4,
        num_in_ch: int = 3,
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch)
        self.num_in_ch = num_in_ch
        self.scale = chosen_scale(scale)
        check_positive(mid_channels=mid_channels)
        check_counts(
            num_propagation_blocks=num_propagation_blocks,
            num_cleaning_blocks=num_cleaning_blocks,
            cpu_cache_length=cpu_cache_length,
        )
        if not 0 <= dynamic_refine_thres <= ONE_PASS:
            raise ValueError(f"dynamic_refine_thres: expected 0 to {ONE_PASS}, got {dynamic_refine_thres}.")
        self.threshold, self.is_sequential_cleaning = dynamic_refine_thres / 255, is_sequential_cleaning
        self.cpu_cache_length = cpu_cache_length
        cleaning_blocks = ConvResidualBlocks(num_in_ch, mid_channels, num_cleaning_blocks)
        self.image_cleaning = Cleaning(cleaning_blocks, conv(mid_channels, num_in_ch))
        if is_fix_cleaning:
            self.image_cleaning.requires_grad_(False)
        self.basicvsr = _BasicVSR(
            num_feat=mid_channels,
            num_block=num_propagation_blocks,
            spynet_path=spynet_pretrained,
            cpu_cache_length=cpu_cache_length,
            scale=scale,
            num_in_ch=num_in_ch,
        )
        self.cleaned: Tensor | None = None  # cleaned clips of the last training pass, for CleaningLoss

    def forward(self, x: Tensor, return_lqs: bool = False) -> Tensor | tuple[Tensor, Tensor]:  # type: ignore[override]
        """Map clips (b, t, 3, h, w), RGB in [0, 1], to (b, t, 3, s*h, s*w).

        ``return_lqs`` adds the cleaned clips, (b, t, 3, h, w), which have a loss of their own in training.
        """
        restored = super().forward(x)
        if not return_lqs:
            return restored
        return restored, self.clean(x)[0] if self.cleaned is None else self.cleaned

    def propagate(self, x: Tensor, chunk: Chunk | None = None) -> Iterator[Tensor]:
        """Clean the frames, and pass them to BasicVSR. The first chunk decides how often all are cleaned.

        Raises:
            ValueError: The chunk is ``exact``, but how often frames are cleaned depends on the whole clip.
        """
        check_clip(x, channels=self.num_in_ch)
        if chunk is None:
            cleaned, _ = self.clean(x)
            self.cleaned = cleaned if self.training else None
            return iter(self.basicvsr(cleaned).unbind(1))
        if chunk.exact and 0 < self.threshold < 1:
            raise ValueError(
                f"dynamic_refine_thres: expected {ONE_PASS}, got {255 * self.threshold:g}, with which the whole clip "
                "decides how often its frames are cleaned. Restore it without `exact`, or clean once."
            )
        cleaned, chunk.final_states["cleanings"] = self.clean(x, chunk.states.get("cleanings"))
        return self.basicvsr.propagate(cleaned, chunk)

    def clean(self, x: Tensor, passes: Tensor | None = None) -> tuple[Tensor, Tensor]:
        """Return clips (b, t, 3, h, w) cleaned, and how many passes each took (b,).

        Args:
            x: The clips.
            passes: Number of passes for each clip. None: repeat until the change is below the threshold.
        """
        if self.threshold == 1:
            return x + self._residue(x), torch.ones(x.shape[0], device=x.device)
        taken = torch.zeros(x.shape[0], device=x.device)
        active = torch.ones_like(taken)
        for number in range(MAX_PASSES):
            residue = self._residue(x)
            x = x + residue * active.to(x.dtype).view(-1, 1, 1, 1, 1)
            taken += active
            if passes is None:
                active = active * (residue.detach().float().abs().flatten(1).mean(1) >= self.threshold)
            else:
                active = (passes > number + 1).to(active)
            if has_values(x) and not active.any():
                break
        return x, taken

    def _residue(self, x: Tensor) -> Tensor:
        at_once = 1 if self.is_sequential_cleaning or not self.training else x.shape[1]
        parts = [self.image_cleaning(part.flatten(0, 1)).unflatten(0, part.shape[:2]) for part in x.split(at_once, 1)]
        return torch.cat(parts, 1)
