"""Serialise weights for hashing. Each caller combines the parts in its own way, which stored hashes depend on."""

from collections.abc import Iterator, Mapping
from typing import Any

import torch
from torch import Tensor


def tensor_bytes(weights: Mapping[str, Any]) -> Iterator[tuple[str, Tensor, memoryview]]:
    """Yield ('NAME SHAPE DTYPE', tensor, bytes) for each tensor of a ``state_dict``. Meta tensors give no bytes."""
    for name, tensor in weights.items():
        if not isinstance(tensor, Tensor):
            continue
        content = memoryview(b"")
        if not tensor.is_meta:
            # As bytes, since NumPy has no bfloat16.
            content = tensor.detach().cpu().contiguous().flatten().view(torch.uint8).numpy().data
        yield f"{name} {tuple(tensor.shape)} {tensor.dtype}", tensor, content
