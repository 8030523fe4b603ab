"""Building blocks of networks with the names and arguments of BasicSR's ``archs/arch_util.py``."""

import math
from collections.abc import Callable, Iterable, Sequence
from itertools import repeat
from typing import Any, Literal, get_args

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs import blocks, ecbsr
from vsr.losses.perceptual import PerceptualLoss
from vsr.ops import warp
from vsr.ops.deform_conv import ModulatedDeformConv2d, ModulatedDeformConv2dPack, modulated_deform_conv2d
from vsr.utils import torch_private

pixel_unshuffle = F.pixel_unshuffle


@torch.no_grad()
def trunc_normal_(tensor: Tensor, mean: float = 0.0, std: float = 1.0, a: float = -2.0, b: float = 2.0) -> Tensor:
    """Sample a truncated normal on [a, b] by the inverse CDF. Unlike PyTorch's, it gives BasicSR's values per seed."""
    low, high = (math.erf((limit - mean) / std / math.sqrt(2)) for limit in (a, b))
    return tensor.uniform_(low, high).erfinv_().mul_(std * math.sqrt(2)).add_(mean).clamp_(a, b)


@torch.no_grad()
def default_init_weights(
    module_list: nn.Module | Sequence[nn.Module], scale: float = 1, bias_fill: float = 0, **kwargs: Any
) -> None:
    """Initialise convolutions and linear layers with He's normal distribution times ``scale``, batch norms to 1.

    Args:
        module_list: One or several modules, including their submodules.
        scale: Factor on the weights.
        bias_fill: Value of all biases.
        kwargs: Further arguments for ``nn.init.kaiming_normal_``.
    """
    modules = [module_list] if isinstance(module_list, nn.Module) else module_list
    for layer in [layer for module in modules for layer in module.modules()]:
        if isinstance(layer, nn.Conv2d | nn.Linear):
            nn.init.kaiming_normal_(layer.weight, **kwargs).mul_(scale)
        elif isinstance(layer, torch_private.BatchNorm) and layer.affine:
            nn.init.ones_(layer.weight)
        else:
            continue
        if layer.bias is not None:
            nn.init.constant_(layer.bias, bias_fill)


def make_layer(basic_block: Callable[..., nn.Module], num_basic_block: int, **kwarg: Any) -> nn.Sequential:
    """Return a sequence of ``num_basic_block`` blocks, each built with the keyword arguments."""
    return nn.Sequential(*(basic_block(**kwarg) for _ in range(num_basic_block)))


class ResidualBlockNoBN(blocks.ResidualBlockNoBN):
    """vsr's block, also with positional arguments."""

    def __init__(self, num_feat: int = 64, res_scale: float = 1, pytorch_init: bool = False) -> None:
        super().__init__(num_feat, res_scale=res_scale, pytorch_init=pytorch_init)


class ModulatedDeformConv(ModulatedDeformConv2d):
    """vsr's deformable convolution with the arguments and attributes of BasicSR's."""

    def __init__(
        self,
        in_channels: int,
        out_channels: int,
        kernel_size: int,
        stride: int = 1,
        padding: int = 0,
        dilation: int = 1,
        groups: int = 1,
        deformable_groups: int = 1,
        bias: bool = True,
    ) -> None:
        steps = {"stride": stride, "padding": padding, "dilation": dilation}
        super().__init__(
            in_channels, out_channels, kernel_size, **steps, groups=groups, deform_groups=deformable_groups, bias=bias
        )
        self.in_channels, self.out_channels, self.deformable_groups = in_channels, out_channels, deformable_groups


class DCNv2Pack(ModulatedDeformConv, ModulatedDeformConv2dPack):
    """Deformable convolution of ``x`` with offsets and masks computed from other features.

    Official weights fit: weight, bias, conv_offset.weight, conv_offset.bias.
    """


def deform_conv2d(
    input: Tensor,
    offset: Tensor,
    weight: Tensor,
    bias: Tensor | None = None,
    stride: Any = 1,
    padding: Any = 0,
    dilation: Any = 1,
    mask: Tensor | None = None,
) -> Tensor:
    """vsr's deformable convolution with the arguments of torchvision's."""
    groups = input.shape[1] // weight.shape[1], offset.shape[1] // (2 * weight[0, 0].numel())
    return modulated_deform_conv2d(input, offset, mask, weight, bias, stride, padding, dilation, *groups)


class DropPath(blocks.DropPath):
    """Stochastic depth, with the arguments of timm's class."""

    def __init__(self, drop_prob: float | None = 0.0, scale_by_keep: bool = True) -> None:
        super().__init__(drop_prob or 0.0)
        self.drop_prob = drop_prob
        self.scale_by_keep = scale_by_keep

    def forward(self, x: Tensor) -> Tensor:
        dropped = super().forward(x)
        return dropped * (1 - self.probability) if self.training and not self.scale_by_keep else dropped


class DynamicUpsamplingFilter(nn.Module):
    """Filters images (b, c, h, w) with n kernels for each pixel, (b, taps, n, h, w), to (b, c * n, h, w)."""

    def __init__(self, filter_size: tuple[int, int] = (5, 5)) -> None:
        super().__init__()
        if len(filter_size) != 2:
            raise ValueError(f"filter_size: expected (height, width), got {filter_size}.")
        self.filter_size = filter_size

    def forward(self, x: Tensor, filters: Tensor) -> Tensor:
        windows = F.unfold(x, self.filter_size, padding=(self.filter_size[0] // 2, self.filter_size[1] // 2))
        return (windows.view(*x.shape[:2], -1, 1, *x.shape[2:]) * filters[:, None]).sum(2).flatten(1, 2)


def SeqConv3x3(seq_type: str, in_channels: int, out_channels: int, depth_multiplier: float = 1) -> nn.Module:  # noqa: N802
    """Return a branch of ``ECB``: 'conv1x1-conv3x3', or 'conv1x1-' and sobelx, sobely or laplacian."""
    edges = {"conv1x1-sobelx": "sbx", "conv1x1-sobely": "sby", "conv1x1-laplacian": "lpl"}
    if seq_type not in (*edges, "conv1x1-conv3x3"):
        raise ValueError(f"seq_type: expected conv1x1-conv3x3 or one of {', '.join(edges)}, got {seq_type!r}.")
    if seq_type in edges:
        return _Edge(in_channels, out_channels, edges[seq_type])
    branch, middle = _Expanded(in_channels, out_channels), int(depth_multiplier * out_channels)
    wide, narrow = ecbsr.Biased(in_channels, middle, 1), ecbsr.Biased(middle, out_channels, 3)
    branch.k0, branch.b0, branch.k1, branch.b1 = wide.weight, wide.bias, narrow.weight, narrow.bias
    return branch


class _Edge(ecbsr.Edge):
    rep_params = ecbsr.Edge.fused


class _Expanded(ecbsr.Expanded):
    rep_params = ecbsr.Expanded.fused


class ECB(ecbsr.ECB):
    """vsr's block of ECBSR with BasicSR's arguments."""

    rep_params = ecbsr.ECB.fused

    def __init__(
        self,
        in_channels: int,
        out_channels: int,
        depth_multiplier: float,
        act_type: Any = "prelu",
        with_idt: bool = False,
    ) -> None:
        if act_type not in get_args(ecbsr.Activation):
            raise ValueError(f"act_type: expected one of {', '.join(get_args(ecbsr.Activation))}, got {act_type!r}.")
        super().__init__(in_channels, out_channels, act_type, with_idt=with_idt)
        self.conv1x1_3x3 = SeqConv3x3("conv1x1-conv3x3", in_channels, out_channels, depth_multiplier)  # type: ignore[assignment]


class VGGFeatureExtractor(nn.Module):
    """Returns the outputs of some layers of a frozen, pretrained VGG by name, for RGB images in [0, 1]."""

    def __init__(
        self,
        layer_name_list: Sequence[str],
        vgg_type: Any = "vgg19",
        use_input_norm: bool = True,
        range_norm: bool = False,
    ) -> None:
        super().__init__()
        self.loss = PerceptualLoss(
            layer_weights=dict.fromkeys(layer_name_list, 1.0), vgg_type=vgg_type, use_input_norm=use_input_norm
        )
        self.range_norm = range_norm

    def forward(self, x: Tensor) -> dict[str, Tensor]:
        return self.loss.vgg((((x + 1) / 2 if self.range_norm else x) - self.loss.mean) / self.loss.std)


def flow_warp(
    x: Tensor, flow: Tensor, interp_mode: str = "bilinear", padding_mode: str = "zeros", align_corners: bool = True
) -> Tensor:
    """Sample ``x`` (n, c, h, w) at the positions given by ``flow`` (n, h, w, 2), in pixels, x then y."""
    if not align_corners:
        raise ValueError("align_corners: expected true (flow is in pixels between pixel centres), got false.")
    return warp.flow_warp(x, flow.permute(0, 3, 1, 2), interp_mode, padding_mode)


def resize_flow(
    flow: Tensor,
    size_type: Literal["ratio", "shape"],
    sizes: Sequence[float],
    interp_mode: str = "bilinear",
    align_corners: bool = False,
) -> Tensor:
    """Resize a flow (n, 2, h, w) in pixels and scale its values to match.

    Args:
        size_type: What ``sizes`` contains: 'ratio' or 'shape'.
        sizes: The factors for height and width, or the new sides.
        interp_mode, align_corners: The arguments of ``F.interpolate``.
    """
    if size_type not in ("ratio", "shape"):
        raise ValueError(f"size_type: expected 'ratio' or 'shape', got {size_type!r}.")
    height, width = flow.shape[2:]
    factors = (height, width) if size_type == "ratio" else (1, 1)
    new = [int(factor * size) for factor, size in zip(factors, sizes, strict=True)]
    stretch = flow.new_tensor([new[1] / width, new[0] / height]).view(1, 2, 1, 1)
    return F.interpolate(flow * stretch, size=new, mode=interp_mode, align_corners=align_corners)


def to_2tuple(x: Any) -> Any:
    """Return a tuple with the value twice; a tuple or list is returned as it is."""
    return x if isinstance(x, Iterable) else tuple(repeat(x, 2))
