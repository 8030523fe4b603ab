"""RealBasicVSR: BasicVSR behind a network that cleans its input (Chan et al., CVPR 2022, arXiv:2111.12704).

Noise and blocks of real videos would travel along with the features and grow. Shapes: b batch, t frames, h w size.
"""

import re
from collections.abc import Iterator

import torch
from torch import Tensor, nn

from vsr.archs.basicvsr import BasicVSR, ConvResidualBlocks, State, Step, check_clip
from vsr.archs.blocks import check_counts, check_positive
from vsr.archs.edvr import chosen_scale, conv, last_step
from vsr.archs.parts import load_part
from vsr.archs.spynet import LEVELS, BasicModule, SpyNet
from vsr.interfaces import Network
from vsr.registry import NETWORKS

MAX_PASSES = 3  # of the cleaning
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
        for parameter in self._last_layers():  # never trained: random weights would shift all features at every frame
            nn.init.zeros_(parameter)

    def along(self, clip: Tensor) -> tuple[Tensor, Tensor]:
        """As SpyNet; on a CPU a flow that is 0, for want of weights, takes no time."""
        known = clip.device.type == "cpu" and not torch.compiler.is_compiling()
        if not known or any(parameter.any() for parameter in self._last_layers()):
            return super().along(clip)
        b, t, _, h, w = clip.shape
        flow = clip.new_zeros(b, t - 1, 2, h, w, dtype=torch.promote_types(clip.dtype, torch.float32))
        return flow, flow

    def _last_layers(self) -> list[nn.Parameter]:
        """Return weights and biases of what each level ends in."""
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
        self, *, num_feat: int, num_block: int, spynet_path: str | None, cpu_cache_length: int, scale: int
    ) -> None:
        nn.Module.__init__(self)
        self.scale = self.enlarges_by = scale
        self.num_feat, self.cpu_cache_length = num_feat, cpu_cache_length
        self.spynet = _SpyNet(load_path=spynet_path).requires_grad_(False)
        self.backward_resblocks = ConvResidualBlocks(num_feat + 3, num_feat, num_block)
        self.forward_resblocks = ConvResidualBlocks(num_feat + 3, num_feat, num_block)
        self.fusion = conv(2 * num_feat, num_feat, 1)
        if scale == 4:
            self.upsample1 = _Upsample(num_feat, num_feat)
        self.upsample2 = _Upsample(num_feat, 64, last_step(scale))
        self.conv_hr, self.conv_last = conv(64, 64), conv(64, 3)
        self.step = Step()

    # the names that BasicVSR's own methods use
    backward_trunk = property(lambda self: self.backward_resblocks)
    forward_trunk = property(lambda self: self.forward_resblocks)
    upconv1 = property(lambda self: self.upsample1.upsample_conv)
    upconv2 = property(lambda self: self.upsample2.upsample_conv)


@NETWORKS.register
class RealBasicVSRNet(Network):
    """Real-world video super-resolution: cleans each frame, then enlarges the clip.

    The cleaning repeats up to three times, until it changes a clip by less than ``dynamic_refine_thres`` on average.
    The official code takes that average over all clips of a batch; here each clip counts for itself.

    Args:
        mid_channels: Feature channels.
        num_propagation_blocks: Residual blocks of each direction.
        num_cleaning_blocks: Residual blocks of the cleaning module.
        dynamic_refine_thres: Clean repeatedly until the mean absolute change, of 255, is below this; 255: once, as in
            training. 5 is published for tests of the GAN model, 1.5 for the one without GAN.
        spynet_pretrained: Pretrained weights of the optical flow network; None: zero flow, until a checkpoint of
            the whole network is loaded.
        is_fix_cleaning: Freeze the cleaning module.
        is_sequential_cleaning: Clean frame by frame, which takes less memory.
        cpu_cache_length: Clips with more frames than this keep features and output in CPU memory.
        scale: Output size / input size: 2, 3 or 4.
    """

    temporal = "clip"
    checkpointed: tuple[type[nn.Module], ...] = (ConvResidualBlocks, BasicModule, Step)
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
    ) -> None:
        super().__init__()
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
        self.image_cleaning = nn.Sequential(
            ConvResidualBlocks(3, mid_channels, num_cleaning_blocks), conv(mid_channels, 3)
        )
        if is_fix_cleaning:
            self.image_cleaning.requires_grad_(False)
        self.basicvsr = _BasicVSR(
            num_feat=mid_channels,
            num_block=num_propagation_blocks,
            spynet_path=spynet_pretrained,
            cpu_cache_length=cpu_cache_length,
            scale=scale,
        )
        self.cleaned: Tensor | None = None  # clips of the last forward pass in training, for their own loss

    def forward(self, x: Tensor, return_lqs: bool = False) -> Tensor | tuple[Tensor, Tensor]:
        """Map clips (b, t, 3, h, w), RGB in [0, 1], to (b, t, 3, s*h, s*w).

        ``return_lqs`` adds the cleaned clips, (b, t, 3, h, w), which have a loss of their own in training.
        """
        check_clip(x)
        cleaned, _ = self.clean(x)
        self.cleaned = cleaned if self.training else None
        out: Tensor = self.basicvsr(cleaned)
        return (out, cleaned) if return_lqs else out

    def carry(
        self, x: Tensor, state: tuple[Tensor, State] | None, keep: int, after: State | None = None
    ) -> tuple[Tensor, tuple[Tensor, State]]:
        """Continue a clip, see BasicVSR.carry; its first chunk decides how often the frames are cleaned."""
        check_clip(x)
        cleaned, passes = self.clean(x, None if state is None else state[0])
        out, inner = self.basicvsr.carry(cleaned, None if state is None else state[1], keep, after)
        return out, (passes, inner)

    def stream(
        self, x: Tensor, state: tuple[Tensor, State] | None, keep: int, *, skip: int = 0
    ) -> Iterator[tuple[Tensor, tuple[Tensor, State]]]:
        """See BasicVSR.stream."""
        check_clip(x)
        cleaned, passes = self.clean(x, None if state is None else state[0])
        for out, inner in self.basicvsr.stream(cleaned, None if state is None else state[1], keep, skip=skip):
            yield out, (passes, inner)

    def trunks(self) -> dict[str, nn.Module]:
        """Return the module that each pass calls once per frame."""
        return self.basicvsr.trunks()

    def look_back(self, x: Tensor, after: State | None) -> State:
        """See BasicVSR.look_back.

        Raises:
            ValueError: how often frames are cleaned depends on the whole clip.
        """
        if 0 < self.threshold < 1:
            raise ValueError(
                f"dynamic_refine_thres: expected {ONE_PASS}, got {255 * self.threshold:g}, with which the whole clip "
                "decides how often its frames are cleaned. Restore it without `exact`, or clean once."
            )
        return self.basicvsr.look_back(self.clean(x)[0], after)

    def clean(self, x: Tensor, passes: Tensor | None = None) -> tuple[Tensor, Tensor]:
        """Return clips (b, t, 3, h, w) cleaned, and how many passes each took (b,).

        Args:
            x: The clips.
            passes: Take so many passes; None: until the change is below the threshold.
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
            if not (torch.compiler.is_compiling() or x.is_meta) and not active.any():
                break
        return x, taken

    def _residue(self, x: Tensor) -> Tensor:
        if self.is_sequential_cleaning:
            return torch.stack([self.image_cleaning(frame) for frame in x.unbind(1)], 1)
        residue: Tensor = self.image_cleaning(x.flatten(0, 1))
        return residue.unflatten(0, x.shape[:2])
