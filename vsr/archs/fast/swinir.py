"""Swin blocks: attention that reads the windows where they are."""

from collections.abc import Callable
from typing import Any

from torch import Tensor, nn

from vsr.archs import swinir
from vsr.ops.fusion import Source, is_plain, replaces
from vsr.ops.window_attention import position_bias, projection, window_attention

HELPERS = "attend", "position_bias", "shifted_window_mask", "to_windows", "from_windows"
WINDOWS = Source(swinir, "SwinTransformerBlock.in_windows", "WindowAttention.forward", *HELPERS, digest="629ba3eb")


@replaces(swinir.SwinTransformerBlock, "in_windows", WINDOWS)
def _in_windows(written: Callable[..., Tensor], block: Any, x: Tensor) -> Tensor:
    attn = block.attn
    if not (
        is_plain(attn, swinir.WindowAttention) and all(is_plain(x, nn.Linear, nn.Dropout) for x in attn.children())
    ):
        return written(block, x)
    bias = position_bias(attn.relative_position_bias_table, attn.relative_position_index)
    project, dropout = projection(attn.qkv), attn.attn_drop if attn.training else 0.0
    out = window_attention(x, project, bias, block.window_size, shift=block.shift, scale=attn.qk_scale, dropout=dropout)
    return attn.proj_drop(attn.proj(out))  # type: ignore[no-any-return]
