"""Fast path of the Swin blocks: attention that reads the windows in place, without copying them."""

from collections.abc import Callable
from typing import Any

from torch import Tensor, nn

from vsr.archs import swinir
from vsr.ops.comparison import noise
from vsr.ops.fast_paths import Example, is_plain, replaces
from vsr.ops.window_attention import position_bias, projection, window_attention


def _has_plain_attention(block: Any, _: Tensor) -> bool:
    attn = block.attn
    if not is_plain(attn, swinir.WindowAttention):
        return False
    if not all(is_plain(layer, nn.Linear, nn.Dropout) for layer in attn.children()):
        return False
    # In the image layout, the same seed would drop other values than in the window layout.
    return not (attn.training and (attn.attn_drop or attn.proj_drop.p))


def _four_windows(block: Any, x: Tensor) -> tuple[Tensor]:
    side = 2 * block.window_size
    return (noise(1, side, side, x.shape[3]),)


@replaces(
    swinir.SwinTransformerBlock, "in_windows", when=_has_plain_attention, example=Example(_four_windows, parts=["attn"])
)
def _in_windows(written: Callable[..., Tensor], block: Any, x: Tensor) -> Tensor:
    attn = block.attn
    bias = position_bias(attn.relative_position_bias_table, attn.relative_position_index)
    out = window_attention(x, projection(attn.qkv), bias, block.window_size, shift=block.shift, scale=attn.qk_scale)
    projected: Tensor = attn.proj(out)
    return projected
