"""Swin blocks: attention that reads the windows where they are, and on a CPU the MLP in parts."""

from collections.abc import Callable
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs import swinir
from vsr.ops.fusion import Source, is_plain, replaces
from vsr.ops.library import runs_eagerly_on_cpu
from vsr.ops.window_attention import position_bias, projection, window_attention

MLP_PIXELS = 1024  # at a time in inference: their hidden features stay in the cache
MLP = Source(swinir, "Mlp.forward", digest="7441e052")
WINDOWS = Source(
    swinir,
    "SwinTransformerBlock.in_windows",
    "WindowAttention.forward",
    "attend",
    "position_bias",
    "shifted_window_mask",
    "to_windows",
    "from_windows",
    digest="629ba3eb",
)


@replaces(swinir.SwinTransformerBlock, "in_windows")
def _in_windows(written: Callable[..., Tensor], block: Any, x: Tensor) -> Tensor:
    attn = block.attn
    if not (WINDOWS.unchanged() and is_plain(attn, swinir.WindowAttention) and _is_pointwise(attn)):
        return written(block, x)
    bias = position_bias(attn.relative_position_bias_table, attn.relative_position_index)
    project, dropout = projection(attn.qkv), attn.attn_drop if attn.training else 0.0
    out = window_attention(x, project, bias, block.window_size, shift=block.shift, scale=attn.qk_scale, dropout=dropout)
    return attn.proj_drop(attn.proj(out))  # type: ignore[no-any-return]


@replaces(swinir.Mlp, "forward")
def _mlp(written: Callable[..., Tensor], mlp: nn.Module, x: Tensor) -> Tensor:
    in_parts = runs_eagerly_on_cpu(x) and not (torch.is_grad_enabled() or mlp.training)
    if not (in_parts and x.shape[:-1].numel() > MLP_PIXELS and MLP.unchanged() and _is_pointwise(mlp)):
        return written(mlp, x)
    return torch.cat([written(mlp, part) for part in x.flatten(0, -2).split(MLP_PIXELS)]).unflatten(0, x.shape[:-1])


def _is_pointwise(module: nn.Module) -> bool:
    return all(is_plain(layer, nn.Linear, nn.Dropout) for layer in module.children())
