"""Set TF32 on GPUs: whether float32 products may round their factors to 10 bits of mantissa.

PyTorch has two interfaces for this, the flags ``allow_tf32`` and, since 2.9, ``fp32_precision``. Setting one does not
change the other, and if they disagree PyTorch raises an error when either is read. So both are always set together
here, for training, validation, tests, restoration and exports.
"""

import contextlib
import os
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import torch

KERNELS = "VSR_CUDA_TF32"  # environment variable for vsr's own GPU kernels; the user may set it to 0 or 1

_backends: Any = torch.backends  # Any, because its type stubs are incomplete
_ON_GPU = (_backends.cuda.matmul, _backends.cudnn.conv, _backends.cudnn.rnn)
_ON_CPU = (_backends.mkldnn.matmul, _backends.mkldnn.conv, _backends.mkldnn.rnn)
_LEGACY = (_backends.cuda.matmul, _backends.cudnn)

Setting = TypeVar("Setting")

_blocks = 0  # number of active ``tf32`` blocks


def set_tf32(allowed: bool) -> None:
    """Let float32 products on GPUs round their factors to 10 bits (several times faster), or keep full precision.

    Full precision also applies to CPUs if ``torch.backends.fp32_precision`` was set.
    """
    for flags in _LEGACY:
        if _flag(flags) != allowed:  # setting the flag again would change the matmul precision 'medium' to 'high'
            flags.allow_tf32 = allowed
    for operation in (*_ON_GPU, *(() if allowed else _ON_CPU)):
        operation.fp32_precision = "tf32" if allowed else "ieee"  # 'none' would inherit the setting of all backends
    if os.environ.get(KERNELS) not in ("0", "1"):
        os.environ[KERNELS] = "on" if allowed else "off"


@contextlib.contextmanager
def tf32(allowed: bool) -> Iterator[None]:
    """Apply ``set_tf32`` within this block, then restore the previous settings."""
    global _blocks
    _blocks += 1
    try:
        with keeping_tf32():
            set_tf32(allowed)
            yield
    finally:
        _blocks -= 1


@contextlib.contextmanager
def keeping_tf32() -> Iterator[None]:
    """Restore, after this block, all that ``set_tf32`` changes."""
    flags, products = [_flag(owner) for owner in _LEGACY], _asked(torch.get_float32_matmul_precision)
    operations = [(operation, operation.fp32_precision) for operation in (*_ON_GPU, *_ON_CPU)]
    kernels = os.environ.get(KERNELS)
    try:
        yield
    finally:
        for owner, flag in zip(_LEGACY, flags, strict=True):
            if flag is not None:
                owner.allow_tf32 = flag
        if products is not None:
            torch.set_float32_matmul_precision(products)
        for operation, precision in operations:
            operation.fp32_precision = "none"  # inherit the setting of all backends
            if operation.fp32_precision != precision:
                operation.fp32_precision = precision
        if kernels is None:
            os.environ.pop(KERNELS, None)
        else:
            os.environ[KERNELS] = kernels


def full_float32() -> contextlib.AbstractContextManager[None]:
    """Use full float32 precision within this block, unless it is inside a block of ``tf32``."""
    return contextlib.nullcontext() if _blocks else tf32(False)


def tf32_allowed() -> dict[str, bool]:
    """Return whether TF32 is allowed now: for matrix 'products', for 'convolutions', and in vsr's 'kernels'."""
    products, convolutions = (operation.fp32_precision == "tf32" for operation in _ON_GPU[:2])
    return {"products": products, "convolutions": convolutions, "kernels": os.environ.get(KERNELS) in ("1", "on")}


def has_tf32(device: torch.device) -> bool:
    """Return whether a device computes in TF32 if it may: NVIDIA's GPUs from capability 8 on (RTX 30, A100)."""
    return device.type == "cuda" and torch.version.hip is None and torch.cuda.get_device_capability(device) >= (8, 0)


def half_precision(device: torch.device) -> str:
    """Return the type of 16 bits to recommend on a device. Older NVIDIA GPUs (T4, V100) only emulate bfloat16."""
    is_nvidia = device.type == "cuda" and torch.version.hip is None
    if is_nvidia and torch.cuda.get_device_capability(device) < (8, 0):
        return "float16"
    return "bfloat16"


def _flag(owner: Any) -> bool | None:
    return _asked(lambda: bool(owner.allow_tf32))


def _asked(setting: Callable[[], Setting]) -> Setting | None:
    """Return a PyTorch setting; None if its two interfaces disagree, which raises an error."""
    try:
        return setting()
    except RuntimeError:
        return None


def autocast(device: torch.device, dtype: torch.dtype) -> contextlib.AbstractContextManager[object]:
    """Return the context in which networks compute in ``dtype``; does nothing for float32."""
    return contextlib.nullcontext() if dtype == torch.float32 else torch.autocast(device.type, dtype=dtype)
