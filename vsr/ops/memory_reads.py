"""Memory reads: every pixel of a query attends to similar keys in the slots (frames) of a memory.

This follows end-to-end memory networks (Sukhbaatar et al., NIPS 2015, arXiv:1503.08895), with frames as sentences and
pixels as words. The search of all positions is a space-time memory (Oh et al., ICCV 2019, arXiv:1904.00607). There are
three reads, each ``(q, k, v) -> (o, weights)``. From the coarsest to the finest weights:

    read_similarity     pixsim        one weight a slot, from the mean over all pixels; weights (b, m)
    read_neighbourhood  pixwise       a weight for each slot and each of crop x crop positions; (b, m, crop^2, h, w)
    read_everywhere     pixsentence   a weight for each position of each slot; returns their sums, (b, m, h, w)

Shapes: b batch, m slots, d channels of keys, dv of values, h w sizes: q (b, d, h, w), k (b, m, d, h, w),
v (b, m, dv, h, w), o (b, dv, h, w). A ``mask`` (b, m) is true for filled slots, at least one; the others get no
weight. ``scale`` multiplies the logits, a number or a tensor with one element; None: 1/sqrt(d). Logits and softmax use
at least float32, whatever the type of q, k and v; but on GPUs, if train.tf32 allows it, the search of all positions
rounds the factors of its products to TensorFloat-32. o has the type of v.

No read unfolds its input. The neighbourhood is read by dot products of shifted slices, and needs memory only for the
weights, one per candidate and pixel. All positions are searched slot by slot for ``chunk`` pixels at a time, with only
their weights in memory; the backward pass recomputes them.
"""

import contextlib
import math
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor
from torch.autograd.function import once_differentiable


def read_similarity(
    q: Tensor, k: Tensor, v: Tensor, *, mask: Tensor | None = None, scale: float | Tensor | None = None
) -> tuple[Tensor, Tensor]:
    """Weigh whole slots by their similarity to the query; return (o, weights (b, m)).

    Similarity is the mean of the dot product over all pixels; a sum would make the softmax sharper for larger
    images. The sizes of q and k may differ from that of v, but must be equal.
    """
    _check_read(q, k, v, mask)
    if q.shape[2:] != k.shape[3:]:
        raise ValueError(f"q, k: expected images of one size, got {tuple(q.shape[2:])} and {tuple(k.shape[3:])}.")
    q = _scaled(q, scale)
    logits = torch.stack([(q * slot).sum((1, 2, 3)) for slot in k.unbind(1)], 1) / (q.shape[2] * q.shape[3])
    weights = _masked(logits, mask).softmax(1)
    out = torch.zeros((), dtype=weights.dtype, device=v.device)
    for i, slot in enumerate(v.unbind(1)):
        out = out + weights[:, i, None, None, None] * slot
    return out.to(v.dtype), weights


def read_neighbourhood(
    q: Tensor,
    k: Tensor,
    v: Tensor,
    *,
    crop: int = 0,
    mask: Tensor | None = None,
    scale: float | Tensor | None = None,
) -> tuple[Tensor, Tensor]:
    """Weigh, for every pixel, the crop x crop positions around it in all slots; return (o, weights (b, m, crop^2, h,
    w)).

    Positions outside the image get weight 0. ``crop`` is odd; 0 means 1, the pixel itself.
    The positions are ordered row by row from the upper left.
    """
    _check_read(q, k, v, mask)
    check_crop(crop)
    if q.shape[2:] != k.shape[3:] or k.shape[3:] != v.shape[3:]:
        raise ValueError(
            f"q, k, v: expected images of one size, got {tuple(q.shape[2:])}, {tuple(k.shape[3:])}, "
            f"{tuple(v.shape[3:])}."
        )
    q = _scaled(q, scale)
    if torch.is_grad_enabled() and any(x.requires_grad for x in (q, k, v)):
        out, weights = _Neighbourhood.apply(q, k, v, max(crop, 1), mask)
    else:
        out, weights = _look_around(q, k, v, max(crop, 1), mask)
    return out.to(v.dtype), weights


def read_everywhere(
    q: Tensor,
    k: Tensor,
    v: Tensor,
    *,
    mask: Tensor | None = None,
    scale: float | Tensor | None = None,
    per_sentence: bool = False,
    chunk: int = 512,
    key_stride: int = 1,
) -> tuple[Tensor, Tensor]:
    """Weigh, for every pixel, all positions of all slots; return (o, weights (b, m, h, w), the sum for each slot).

    Args:
        per_sentence: Search each slot (a sentence) separately, then weigh the results by the slots' keys at
            the pixel itself, as in ``read_neighbourhood``; q and k must then have the same size.
        chunk: Pixels to process at a time, which limits the memory; 0: all. The result does not depend on it.
        key_stride: Subsample keys and values with this stride along both axes.
    """
    _check_read(q, k, v, mask)
    if chunk < 0 or key_stride < 1:
        raise ValueError(f"chunk, key_stride: expected numbers from 0 and from 1 up, got {chunk} and {key_stride}.")
    if k.shape[3:] != v.shape[3:] or (per_sentence and q.shape[2:] != k.shape[3:]):
        raise ValueError(
            f"q, k, v: expected keys and values of one size{', and the query, too' if per_sentence else ''}, got "
            f"{tuple(q.shape[2:])}, {tuple(k.shape[3:])}, {tuple(v.shape[3:])}."
        )
    size, q = q.shape[2:], _scaled(q, scale)
    every = (..., slice(None, None, key_stride), slice(None, None, key_stride))
    tensors = q.flatten(2), k[every].flatten(3), v[every].flatten(3)
    if torch.is_grad_enabled() and any(x.requires_grad for x in tensors):
        found, totals = _Search.apply(*tensors, chunk)
    else:
        found, totals = _search(*tensors, chunk)
    logits = torch.stack([(q * slot).sum(1).flatten(1) for slot in k.unbind(1)], 1) if per_sentence else totals
    # A softmax over the slots' log-sum-exp values gives the same result as one softmax over all positions.
    weights = _masked(logits, mask).softmax(1)  # (b, m, h * w)
    out = (weights.unsqueeze(2) * found).sum(1)
    return out.unflatten(2, size).to(v.dtype), weights.unflatten(2, size)


def check_crop(crop: int) -> None:
    """Raise ValueError unless ``crop`` is the side of a neighbourhood around a pixel: 0 or odd."""
    if crop < 0 or (crop and crop % 2 == 0):
        near = f"Use {crop - 1} or {crop + 1}." if crop > 0 else "0 reads the pixel itself."
        raise ValueError(f"crop: expected 0 or an odd number, the side of a square around a pixel, got {crop}. {near}")


# ---- the neighbourhood


class _Neighbourhood(torch.autograd.Function):
    """``_look_around`` with a backward pass that only needs the inputs and the weights, not the products."""

    @staticmethod
    def forward(ctx: Any, q: Tensor, k: Tensor, v: Tensor, crop: int, mask: Tensor | None) -> tuple[Tensor, Tensor]:
        out, weights = _look_around(q, k, v, crop, mask)
        ctx.save_for_backward(q, k, v, weights)
        ctx.crop = crop
        return out, weights

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, grad_out: Tensor, grad_weights: Tensor) -> tuple[Tensor | None, ...]:
        q, k, v, weights = ctx.saved_tensors
        grad = _products(grad_out, v, ctx.crop, 0.0).add_(grad_weights)
        grad = weights * (grad - (weights * grad).sum((1, 2), keepdim=True))  # gradient of the softmax
        grad_q = _sums(grad, k, ctx.crop) if ctx.needs_input_grad[0] else None
        grad_k = _spread(grad, q, k, ctx.crop) if ctx.needs_input_grad[1] else None
        grad_v = _spread(weights, grad_out, v, ctx.crop) if ctx.needs_input_grad[2] else None
        return grad_q, grad_k, grad_v, None, None


def _look_around(q: Tensor, k: Tensor, v: Tensor, crop: int, mask: Tensor | None) -> tuple[Tensor, Tensor]:
    logits = _masked(_products(q, k, crop, -math.inf), mask)
    weights = logits.flatten(1, 2).softmax(1).view(logits.shape)
    return _sums(weights, v, crop), weights


def _taps(crop: int, height: int, width: int) -> Iterator[tuple[int, tuple[slice, slice], tuple[slice, slice]]]:
    """Yield (index, here, there) for each shift: the slices of the pixels and of their neighbours in the image."""
    for number in range(crop**2):
        dy, dx = number // crop - crop // 2, number % crop - crop // 2
        if abs(dy) < height and abs(dx) < width:
            here = slice(max(-dy, 0), height - max(dy, 0)), slice(max(-dx, 0), width - max(dx, 0))
            there = slice(max(dy, 0), height - max(-dy, 0)), slice(max(dx, 0), width - max(-dx, 0))
            yield number, here, there


def _products(q: Tensor, k: Tensor, crop: int, outside: float) -> Tensor:
    """Return dot products (b, m, crop^2, h, w) of q (b, d, h, w) with the surroundings of its pixels in k (b, m, d, h,
    w)."""
    result = q.new_full((*k.shape[:2], crop**2, *q.shape[2:]), outside)
    for slot in range(k.shape[1]):
        keys = k[:, slot].to(q.dtype)
        for tap, (y, x), (v, u) in _taps(crop, *q.shape[2:]):
            result[:, slot, tap, y, x] = (q[..., y, x] * keys[..., v, u]).sum(1)
    return result


def _sums(weights: Tensor, values: Tensor, crop: int) -> Tensor:
    """Return weighted sums (b, d, h, w) of the surroundings of each pixel in values (b, m, d, h, w)."""
    out = torch.zeros_like(values[:, 0], dtype=weights.dtype, memory_format=torch.contiguous_format)
    for slot in range(values.shape[1]):
        value = values[:, slot].to(weights.dtype)
        for tap, (y, x), (v, u) in _taps(crop, *weights.shape[3:]):
            out[..., y, x].addcmul_(weights[:, slot, tap, None, y, x], value[..., v, u])
    return out


def _spread(weights: Tensor, x: Tensor, like: Tensor, crop: int) -> Tensor:
    """Apply the transpose of ``_sums``: distribute x (b, d, h, w) to the positions around each pixel, shaped as
    ``like``."""
    out = torch.empty_like(like, memory_format=torch.contiguous_format)
    for slot in range(like.shape[1]):
        total = torch.zeros_like(x, dtype=weights.dtype, memory_format=torch.contiguous_format)
        for tap, (y, u), (v, w) in _taps(crop, *weights.shape[3:]):
            total[..., v, w].addcmul_(weights[:, slot, tap, None, y, u], x[..., y, u])
        out[:, slot] = total
    return out


# ---- all positions


class _Search(torch.autograd.Function):
    """``_search`` with a backward pass that recomputes the weights from the stored sums, as in FlashAttention."""

    @staticmethod
    def forward(ctx: Any, q: Tensor, k: Tensor, v: Tensor, chunk: int) -> tuple[Tensor, Tensor]:
        found, totals = _search(q, k, v, chunk)
        ctx.save_for_backward(q, k, v, found, totals)
        ctx.chunk = chunk
        return found, totals

    @staticmethod
    @once_differentiable
    def backward(ctx: Any, grad_found: Tensor, grad_totals: Tensor) -> tuple[Tensor | None, ...]:
        q, k, v, found, totals = ctx.saved_tensors
        grad_q, grads_k, grads_v = torch.zeros_like(q), torch.empty_like(k), torch.empty_like(v)
        rest = grad_totals - (grad_found * found).sum(2)  # (b, m, n): common part of the gradient of a pixel's logits
        with _no_autocast(q):
            for slot in range(k.shape[1]):
                keys, values = k[:, slot].to(q.dtype), v[:, slot].to(q.dtype)
                grad_k, grad_v = torch.zeros_like(keys), torch.zeros_like(values)
                for part in _parts(q.shape[2], ctx.chunk):
                    some, grad = q[..., part], grad_found[:, slot, :, part]
                    weights = (some.mT @ keys).sub_(totals[:, slot, part, None]).exp_()  # (b, chunk, l)
                    grad_v.baddbmm_(grad, weights)
                    weights *= (grad.mT @ values).add_(rest[:, slot, part, None])
                    grad_q[..., part] += keys @ weights.mT
                    grad_k.baddbmm_(some, weights)
                grads_k[:, slot], grads_v[:, slot] = grad_k, grad_v
        return grad_q, grads_k, grads_v, None


def _search(q: Tensor, k: Tensor, v: Tensor, chunk: int) -> tuple[Tensor, Tensor]:
    """Attend to each slot separately, with q (b, d, n), k (b, m, d, l) and v (b, m, dv, l).

    Return the results (b, m, dv, n), and the log-sum-exp of the logits (b, m, n).
    """
    (batch, slots, channels), pixels = v.shape[:3], q.shape[2]
    found, totals = q.new_empty((batch, slots, channels, pixels)), q.new_empty((batch, slots, pixels))
    with _no_autocast(q):
        for slot in range(slots):
            keys, values = k[:, slot].to(q.dtype), v[:, slot].to(q.dtype)
            for part in _parts(pixels, chunk):
                logits = q[..., part].mT @ keys  # (b, chunk, l)
                total = logits.logsumexp(2)
                found[:, slot, :, part] = values @ logits.sub_(total.unsqueeze(2)).exp_().mT
                totals[:, slot, part] = total
    return found, totals


def _parts(length: int, chunk: int) -> list[slice]:
    return [slice(i, i + (chunk or length)) for i in range(0, length, chunk or length or 1)]


# ---- shared helpers


def _no_autocast(x: Tensor) -> contextlib.AbstractContextManager[None]:
    """Disable autocast, so that products keep the type of their factors."""
    # the meta device, used for counting costs, has no autocast
    return contextlib.nullcontext() if x.is_meta else torch.autocast(x.device.type, enabled=False)


def _scaled(q: Tensor, scale: float | Tensor | None) -> Tensor:
    """Return the query times the scale of the logits, at least in float32."""
    q = q.to(torch.promote_types(q.dtype, torch.float32))
    return q * (1 / math.sqrt(q.shape[1]) if scale is None else scale)


def _masked(logits: Tensor, mask: Tensor | None) -> Tensor:
    """Set logits (b, m, ...) of empty slots to -inf."""
    if mask is None:
        return logits
    return logits.masked_fill(~mask.view(*mask.shape, *[1] * (logits.dim() - 2)), -math.inf)


def _check_read(q: Tensor, k: Tensor, v: Tensor, mask: Tensor | None) -> None:
    """Raise ValueError unless the shapes are valid for a read."""
    shapes = f"{tuple(q.shape)}, {tuple(k.shape)}, {tuple(v.shape)}"
    if q.dim() != 4 or k.dim() != 5 or v.dim() != 5:
        raise ValueError(f"q, k, v: expected (b, d, h, w), (b, m, d, h, w) and (b, m, dv, h, w), got {shapes}.")
    if k.shape[:2] != v.shape[:2] or q.shape[:2] != k.shape[::2][:2] or k.shape[1] == 0:
        raise ValueError(
            f"q, k, v: expected one batch, one or more slots, and query and keys of one width, got {shapes}."
        )
    if mask is not None and (mask.shape != k.shape[:2] or mask.dtype != torch.bool):
        raise ValueError(f"mask: expected bool (b, m) = {tuple(k.shape[:2])}, got {mask.dtype} {tuple(mask.shape)}.")
