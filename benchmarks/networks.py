"""What several benchmarks share: layers as their authors write them, and measures of time, error and memory."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

GOPRO: dict[str, Any] = {"width": 32, "enc_blk_nums": [1, 1, 1, 28], "middle_blk_num": 1, "dec_blk_nums": [1, 1, 1, 1]}
Work = Callable[[], Any]


# ---- layers, written plainly


class PlainNorm(torch.autograd.Function):
    """Layer norm over dimension 1, step by step."""

    @staticmethod
    def forward(ctx: Any, x: Tensor, weight: Tensor, bias: Tensor, eps: float) -> Tensor:
        mean = x.mean(1, keepdim=True)
        variance = (x - mean).pow(2).mean(1, keepdim=True)
        normal = (x - mean) / (variance + eps).sqrt()
        ctx.eps = eps
        ctx.save_for_backward(normal, variance, weight)
        return weight.view(1, -1, 1, 1) * normal + bias.view(1, -1, 1, 1)

    @staticmethod
    def backward(ctx: Any, grad: Tensor) -> tuple[Tensor | None, ...]:
        normal, variance, weight = ctx.saved_tensors
        weighted = grad * weight.view(1, -1, 1, 1)
        mean, steep = weighted.mean(1, keepdim=True), (weighted * normal).mean(1, keepdim=True)
        grad_x = (weighted - normal * steep - mean) / torch.sqrt(variance + ctx.eps)
        return grad_x, (grad * normal).sum((0, 2, 3)), grad.sum((0, 2, 3)), None


def plain_block(block: Any, x: Tensor) -> Tensor:
    """A NAFBlock by its own weights."""

    def norm(layer: Any, y: Tensor) -> Tensor:
        return PlainNorm.apply(y, layer.weight, layer.bias, layer.eps)

    def gate(y: Tensor) -> Tensor:
        first, second = y.chunk(2, dim=1)
        return first * second

    y = gate(block.conv2(block.conv1(norm(block.norm1, x))))
    y = x + block.conv3(y * block.sca(y)) * block.beta
    return y + block.conv5(gate(block.conv4(norm(block.norm2, y)))) * block.gamma


def all_weights(query: Tensor, key: Tensor, value: Tensor) -> Tensor:
    """Attention of (b, h, w, c) with all its weights (b, h, w, w) at once."""
    return torch.softmax(query * query.shape[3] ** -0.5 @ key.mT, 3) @ value


# ---- measures


def fastest(works: dict[str, Work], rounds: int, clock: Callable[[], float]) -> dict[str, float]:
    """Return the least seconds of each, taken in turns."""
    best = dict.fromkeys(works, float("inf"))
    for _ in range(rounds + 1):
        for name, work in works.items():
            began = clock()
            work()
            best[name] = min(best[name], clock() - began)
    return best


def difference(one: Any, other: Any) -> float:
    """The greatest difference of two results, relative to the greatest value of each tensor."""
    pairs = zip(one, other, strict=True) if isinstance(one, list) else [(one, other)]
    return max(((a.float() - b.float()).abs().max() / a.abs().max().clamp(min=1e-12)).item() for a, b in pairs)


def resident(field: str) -> float:
    """MB of this process: VmRSS now, VmHWM at its peak."""
    line = next(text for text in Path("/proc/self/status").read_text().splitlines() if text.startswith(field))
    return int(line.split()[1]) / 1e3
