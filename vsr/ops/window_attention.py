"""Multi-head attention within the windows of an image, with a bias that all windows share (Swin, arXiv:2103.14030).

On a CPU, a compiled kernel reads the windows without copying them, and saves no attention weights for the backward
pass. Other devices copy the windows for PyTorch's fused attention. That code is also the reference for the kernel.

Shapes: b batch, h w sides of the image, s side of a window, m windows, c channels of all heads. A pixel has t tokens
as queries and u as keys: 1 in an image, one per frame in a video. A window's p queries and n keys are in the order
(y, x, frame).
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor
from torch.nn.attention import SDPBackend, sdpa_kernel

from vsr.ops import library, replaceable
from vsr.utils.cuda_graphs import cached_constants
from vsr.utils.torch_private import is_fake

MOST_BIASES = 2**26  # largest bias tensor with a mask for each window, in elements; it is as large as the attention
Projection = Callable[[Tensor], Sequence[Tensor]]


def window_attention(
    x: Tensor,
    project: Projection,
    bias: Tensor,
    size: int,
    *,
    shift: int = 0,
    margin: int = 0,
    scale: float | None = None,
    dropout: float = 0.0,
) -> Tensor:
    """Return softmax(scale * q k^T + bias) v of each window, as an image (b, h, w, t * c).

    Args:
        x: (b, h, w, channels); h and w are multiples of s.
        project: Maps pixels (..., channels) to their queries (..., t, c), keys and values (..., u, c).
        bias: (heads, p, n).
        size: s.
        shift: Move the windows down and right by this many pixels. The last ones wrap around, and a mask separates
            their pixels from opposite sides.
        margin: Keys and values extend this many pixels beyond the window, with zeros outside the image. Not together
            with ``shift``.
        scale: The factor of the scores; None: 1 / sqrt(c / heads).
        dropout: Probability of dropping an attention weight.
    """
    if dropout or not usable(x, bias):
        return _in_copies(x, project, bias, size, shift, margin, scale, dropout)
    q, k, v = project(x)
    scale = (q.shape[4] // len(bias)) ** -0.5 if scale is None else scale
    out: Tensor = attention_op(q.float(), k.float(), v.float(), bias.float(), size, shift, margin, scale)
    return out.flatten(3).to(q.dtype)


def projection(qkv: Callable[[Tensor], Tensor], frames: int = 1) -> Projection:
    """Return the projection by a layer from c to 3 * c channels, for pixels (..., frames * c)."""
    return lambda pixels: qkv(pixels.unflatten(-1, (frames, -1))).chunk(3, -1)


def position_bias(table: Tensor, index: Tensor) -> Tensor:
    """Look up relative positions (p, n) in a table (positions, heads); return the bias (heads, p, n)."""
    return table.t()[:, index]


def usable(x: Tensor, bias: Tensor) -> bool:
    """Whether the compiled kernel, which computes in float32, is the fastest way.

    In 16 bits, that holds only if the bias needs a gradient, for which PyTorch has no fused attention on a CPU.
    """
    if not replaceable.runs_eagerly_on_cpu(x) or x.dtype == torch.float64 or x.numel() == 0:
        return False
    in_float32 = x.dtype == torch.float32 and not torch.is_autocast_enabled("cpu")
    return (in_float32 or bias.requires_grad) and library.load("cpu", "window_attention")


def to_windows(x: Tensor, size: int) -> Tensor:
    """Divide (b, h, w, c) into windows (b * number, size * size, c), row by row."""
    b, h, w, c = x.shape
    return x.view(b, h // size, size, w // size, size, c).transpose(2, 3).reshape(-1, size * size, c)


def from_windows(windows: Tensor, size: int, shape: Sequence[int]) -> Tensor:
    """Join windows to (b, h, w, c) = ``shape``."""
    b, h, w, c = shape
    return windows.reshape(b, h // size, w // size, size, size, c).transpose(2, 3).reshape(shape)


def shifted_window_mask(rows: int, columns: int, size: int, shift: int, device: torch.device | None = None) -> Tensor:
    """Return 0 for pairs of pixels in a window that are neighbours in the image, else -100: (windows, s * s, s * s)."""
    from_top, from_left = (torch.arange(n * size, device=device) >= n * size - shift for n in (rows, columns))
    regions = from_top[:, None].float() + 2 * from_left.float()
    windows = to_windows(regions[None, :, :, None], size).squeeze(2)
    return torch.where(windows[:, None] == windows[:, :, None], 0.0, -100.0)


_cached_mask = cached_constants(4)(shifted_window_mask)


def attend(q: Tensor, k: Tensor, v: Tensor, bias: Tensor, scale: float | None, dropout: float) -> Tensor:
    """Map queries (b * m, p, c), with keys and values (b * m, n, c) and a bias ([m,] heads, p, n), to (b * m, p, c)."""
    depth = q.shape[2] // bias.shape[-3]
    q, k, v = (x.unflatten(2, (-1, depth)).transpose(1, 2) for x in (q, k, v))
    if q.is_cuda and depth % 8:  # fused attention with a bias requires multiples of 8 on GPUs
        q, k, v = (F.pad(x, (0, -depth % 8)) for x in (q, k, v))
    bias = bias.to(q.dtype).contiguous()
    bias = bias.expand(q.shape[0], -1, -1, -1) if bias.dim() == 3 else bias.repeat(q.shape[0] // bias.shape[0], 1, 1, 1)
    scale = depth**-0.5 if scale is None else scale
    out = F.scaled_dot_product_attention(q, k, v, attn_mask=bias, dropout_p=dropout, scale=scale)
    return out[..., :depth].transpose(1, 2).flatten(2)


def _in_copies(
    x: Tensor, project: Projection, bias: Tensor, size: int, shift: int, margin: int, scale: float | None, drop: float
) -> Tensor:
    """Compute ``window_attention`` with PyTorch's operators."""

    def in_part(part: Tensor, mask: Tensor | None) -> Tensor:
        if margin:
            q, k, v = project(part)
            q, k, v = _overlapping(q, size, 0), _overlapping(k, size, margin), _overlapping(v, size, margin)
        else:
            q, k, v = project(to_windows(part, size))  # one copy; projecting first would need three
        t, u, c = q.shape[2], k.shape[2], q.shape[3]
        masked = bias
        if mask is not None:  # ([m,] s * s, s * s), the same for all heads and tokens
            masked = bias + mask[..., None, :, None, :, None].expand(*mask.shape[:-2], 1, -1, t, -1, u).flatten(
                -4, -3
            ).flatten(-2)
        out = attend(q.flatten(1, 2), k.flatten(1, 2), v.flatten(1, 2), masked, scale, drop)
        return from_windows(out, size, (*part.shape[:3], t * c))

    if not shift:
        return in_part(x, None)
    x = x.roll((-shift, -shift), (1, 2))
    eager = not (torch.compiler.is_compiling() or torch.jit.is_tracing() or is_fake(x))  # type: ignore[attr-defined]
    masks_of = _cached_mask if eager and x.is_cuda else shifted_window_mask
    if eager and x.is_cuda and x.shape[:3].numel() // size**2 * bias.numel() <= MOST_BIASES:
        mask = masks_of(x.shape[1] // size, x.shape[2] // size, size, shift, x.device)
        return in_part(x, mask).roll((shift, shift), (1, 2))
    _, right, bottom, corner = masks_of(2, 2, size, shift, x.device).unbind()  # four parts with one mask each
    strips = x.split((x.shape[1] - size, size), 1)
    rows = []
    for strip, masks in zip(strips, ((None, right), (bottom, corner)), strict=True):
        parts = zip(strip.split((x.shape[2] - size, size), 2), masks, strict=True)
        if strip.shape[1]:
            rows.append(torch.cat([in_part(part, mask) for part, mask in parts if part.shape[2]], 2))
    return torch.cat(rows, 1).roll((shift, shift), (1, 2))


def _overlapping(x: Tensor, size: int, margin: int) -> Tensor:
    """Divide (b, h, w, u, c) into windows with a margin: (m, (s + 2 * margin) ** 2, u, c)."""
    side = size + 2 * margin
    windows = F.pad(x.flatten(3), (0, 0, *[margin] * 4)).unfold(1, side, size).unfold(2, side, size)
    return windows.permute(0, 1, 2, 4, 5, 3).reshape(-1, side * side, *x.shape[3:])


def definition(
    q: Tensor, k: Tensor, v: Tensor, bias: Tensor, size: int, shift: int, margin: int, scale: float
) -> Tensor:
    """``window_attention`` of queries (b, h, w, t, c), keys and values (b, h, w, u, c); returns the shape of q."""

    def split(pixels: Tensor) -> Sequence[Tensor]:
        return pixels.unflatten(-1, (-1, q.shape[4])).split((q.shape[3], k.shape[3], v.shape[3]), -2)

    return _in_copies(torch.cat((q, k, v), 3).flatten(3), split, bias, size, shift, margin, scale, 0.0).reshape(q.shape)


def definition_backward(
    grad: Tensor, q: Tensor, k: Tensor, v: Tensor, bias: Tensor, size: int, shift: int, margin: int, scale: float
) -> tuple[Tensor, Tensor, Tensor, Tensor]:
    """Return the gradients of q, k, v and the bias, which can be differentiated again."""
    forward = partial(definition, size=size, shift=shift, margin=margin, scale=scale)
    with sdpa_kernel(SDPBackend.MATH):
        return torch.func.vjp(forward, q, k, v, bias)[1](grad)  # type: ignore[no-any-return]


_ARGUMENTS = "Tensor q, Tensor k, Tensor v, Tensor bias, int size, int shift, int margin, float scale"
attention_op = torch.library.custom_op(
    "vsr::window_attention", definition, mutates_args=(), schema=f"({_ARGUMENTS}) -> Tensor"
)
backward_op = torch.library.custom_op(
    "vsr::window_attention_backward",
    definition_backward,
    mutates_args=(),
    schema=f"(Tensor grad, {_ARGUMENTS}) -> (Tensor, Tensor, Tensor, Tensor)",
)


@attention_op.register_fake
def _(q: Tensor, *_: Any) -> Tensor:
    return q.new_empty(q.shape)


@backward_op.register_fake
def _(grad: Tensor, *inputs: Any) -> tuple[Tensor, ...]:
    return tuple(x.new_empty(x.shape) for x in inputs[:4])


def _context(ctx: Any, inputs: tuple[Any, ...], output: Tensor) -> None:
    ctx.save_for_backward(*inputs[:4])
    ctx.settings = inputs[4:]


def _gradients(ctx: Any, grad: Tensor) -> tuple[Tensor | None, ...]:
    backward = definition_backward if torch.is_grad_enabled() else backward_op  # enabled for second derivatives
    return *backward(grad, *ctx.saved_tensors, *ctx.settings), None, None, None, None


attention_op.register_autograd(_gradients, setup_context=_context)
