"""Choose the device to compute on."""

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import Any

import torch

from vsr.utils import torch_private

VARIABLE = "VSR_DEVICE"  # environment variable with the default device


def choose_device(asked: str | torch.device | None = None) -> torch.device:
    """Return the device to compute on: ``asked``, else $VSR_DEVICE, else the best GPU, else the CPU.

    Also lets the CPU flush denormals (below 1e-38) to zero. Features of untrained networks are often that small, and
    make convolutions 100 times slower. Every training, test and job calls this function, so it also warns of features
    that the installed PyTorch does not support.

    Args:
        asked: The name of a device, for example 'cpu', 'cuda', 'cuda:1', 'xpu' (Intel) or 'mps' (Apple).

    Raises:
        ValueError: torch does not know the device, or does not find it on this machine.
    """
    torch.set_flush_denormal(True)
    torch_private.warn_of_missing()
    source = "device" if asked is not None else VARIABLE
    asked = asked if asked is not None else os.environ.get(VARIABLE) or None
    here = available_kinds()
    if asked is None:
        return torch.device(here[0])
    try:
        device = torch.device(asked)
    except RuntimeError as error:
        raise ValueError(f"{source}: expected {' or '.join(here)}, got '{asked}'.") from error
    if device.type not in here:
        raise ValueError(
            f"{source}: expected {' or '.join(here)}, which torch {torch.__version__} finds here, got '{asked}'. "
            "Choose one of these, or install the driver and the torch for it."
        )
    return device


@contextlib.contextmanager
def keeping_denormals() -> Iterator[None]:
    """Restore the CPU's flush-denormal setting after this block. ``choose_device`` changes it."""
    flushed = sys.float_info.min / 2 == 0  # PyTorch has no function that reads the setting
    try:
        yield
    finally:
        torch.set_flush_denormal(flushed)


def uploaded(values: Any, like: torch.Tensor) -> torch.Tensor:
    """Copy CPU values to a tensor with the dtype and device of ``like``, without synchronising with the device."""
    return torch.as_tensor(values, dtype=like.dtype).to(like.device, non_blocking=True)


def available_kinds() -> list[str]:
    """Return the kinds of devices that torch can use here, best first; the CPU is last."""
    here = {
        "cuda": torch.cuda.is_available(),  # includes AMD GPUs (ROCm)
        "xpu": torch.xpu.is_available(),
        "mps": torch.backends.mps.is_available(),
    }
    return [*(kind for kind, available in here.items() if available), "cpu"]


def device_name(device: torch.device) -> str:
    """Return a device's name for reports."""
    if device.type == "cuda":
        return torch.cuda.get_device_name(device)
    if device.type == "xpu":
        return torch.xpu.get_device_name(device)
    return {"mps": "Apple GPU", "cpu": "CPU"}.get(device.type, device.type)


def describe_device(device: torch.device, processes: int = 1) -> str:
    """Return a device for the first line of a log: 'the CPU with 2 threads'."""
    several = f", in {processes} processes" if processes > 1 else ""
    if device.type != "cpu":
        return f"{device_name(device)} ({device}){several}"
    threads = torch.get_num_threads()
    no_gpu = "; PyTorch finds no GPU" if available_kinds() == ["cpu"] else ""
    return f"the CPU with {threads} thread{'s' * (threads != 1)}{several}{no_gpu}"
