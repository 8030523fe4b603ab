"""Recognise out-of-memory errors on any device, measure and release memory, and build networks on the meta device."""

import contextlib
import gc
import platform
import re
import warnings
from collections.abc import Iterator
from traceback import walk_stack, walk_tb

import torch

from vsr.utils.breakpoints import skipping_breakpoints
from vsr.utils.resources import free_host_memory

_TEXTS = re.compile(
    r"out[ _]?of[ _]?memory"  # PyTorch, the driver (CUDA_ERROR_OUT_OF_MEMORY), and NCCL, which quotes it
    r"|memory[ _]?allocation"  # cudaErrorMemoryAllocation
    r"|alloc(ation)?[ _]failed"  # cuBLAS, cuDNN, cuSOLVER, cuFFT, cuRAND: CUBLAS_STATUS_ALLOC_FAILED
    r"|failed to (cuda )?(host )?[mc]?alloc"  # NCCL
    r"|(can't|cannot|could not|unable to) allocate"
    r"|(not enough|insufficient|no) (memory|workspace)"
    r"|std::bad_alloc"
    r"|invalid buffer size"  # Apple's GPUs, for one tensor that is too large
    # CUDA's paddings, convolutions and interpolations, for one tensor that is too large
    r"|32-bit index math|canUse32BitIndexMath|numel\(\) <= std::numeric_limits<int|less than INT_MAX elements"
    # cuDNN tries its algorithms one by one; in practice all of them only fail if there is no memory for their
    # workspaces
    r"|unable to find (a valid cudnn algorithm|an engine to execute)",
    re.IGNORECASE,
)


def out_of_memory(error: BaseException) -> bool:
    """Return whether an error means that the machine or a GPU has run out of memory, whichever library reports it."""
    if isinstance(error, torch.OutOfMemoryError | MemoryError):
        return True
    return isinstance(error, RuntimeError) and _TEXTS.search(str(error)) is not None


def usage(device: torch.device) -> str:
    """Describe how much of a GPU's memory is in use; empty for a CPU."""
    if device.type != "cuda":
        return ""
    free, total = torch.cuda.mem_get_info(device)
    allocated, reserved = torch.cuda.memory_allocated(device), torch.cuda.memory_reserved(device)
    return (
        f"; {allocated / 1e6:.0f} MB allocated and {reserved / 1e6:.0f} MB reserved by this process, "
        f"{free / 1e6:.0f} MB of {total / 1e6:.0f} MB free"
    )


def free_memory(device: torch.device) -> int:
    """Return how many bytes this process can still allocate on a device without swapping."""
    if device.type == "cuda":
        cached = torch.cuda.memory_reserved(device) - torch.cuda.memory_allocated(device)
        return torch.cuda.mem_get_info(device)[0] + cached
    if device.type == "xpu":
        cached = torch.xpu.memory_reserved(device) - torch.xpu.memory_allocated(device)
        return torch.xpu.mem_get_info(device)[0] + cached
    on_host = free_host_memory()
    if device.type == "mps":  # it uses the machine's memory, up to a limit of the system
        allocated = torch.mps.current_allocated_memory()
        cached = torch.mps.driver_allocated_memory() - allocated
        return max(0, min(on_host + cached, torch.mps.recommended_max_memory() - allocated))
    return on_host


def has_own_memory(device: torch.device) -> bool:
    """Return whether moving tensors to the CPU makes room on a device. Apple's GPUs share the CPU's memory."""
    return device.type not in ("cpu", "mps")


@contextlib.contextmanager
def without_spilling(device: torch.device) -> Iterator[None]:
    """Let a GPU raise an error in this block when its memory is full.

    On Windows, also in WSL, NVIDIA's driver would continue in system memory instead, many times slower.
    """
    has_driver_of_windows = platform.system() == "Windows" or "microsoft" in platform.release().lower()
    if device.type != "cuda" or not has_driver_of_windows:
        yield
        return
    before = torch.cuda.get_per_process_memory_fraction(device)
    free, total = torch.cuda.mem_get_info(device)
    usable = (free + torch.cuda.memory_reserved(device)) / total
    torch.cuda.set_per_process_memory_fraction(min(before, usable), device)
    try:
        yield
    finally:
        torch.cuda.set_per_process_memory_fraction(before, device)


@contextlib.contextmanager
def leaving_no_memory() -> Iterator[None]:
    """Free the VRAM that this block has used, even if it raises an error and the caller keeps the exception."""
    try:
        yield
    except BaseException as error:
        _clear_frames(error)
        raise
    finally:
        empty_cache()  # PyTorch does not run the garbage collector on OOM, and a network may be in a reference cycle


def _clear_frames(error: BaseException) -> None:
    """Clear the local variables of the finished frames in an error's tracebacks. The traceback still prints as before.

    Frames of the user's code keep their variables for a debugger, unless the error is an out-of-memory error.
    """
    clears_all = out_of_memory(error)
    errors = [error]
    for each in errors:
        errors += [cause for cause in (each.__cause__, each.__context__) if cause and cause not in errors]
        for raising, _ in walk_tb(each.__traceback__):
            for frame, _ in walk_stack(raising):  # a frame that caught the error has callers that are in no traceback
                package = str(frame.f_globals.get("__name__")).partition(".")[0]
                if clears_all or package in ("vsr", "torch", "contextlib"):
                    with contextlib.suppress(RuntimeError):  # the frame is still running
                        frame.clear()


def empty_cache() -> None:
    """Free unused memory of the device, so that smaller allocations may fit."""
    gc.collect()
    if torch.cuda.is_available():
        torch.cuda.empty_cache()
    if torch.xpu.is_available():
        torch.xpu.empty_cache()
    if torch.backends.mps.is_available():
        torch.mps.empty_cache()


@contextlib.contextmanager
def on_meta() -> Iterator[None]:
    """Create tensors on the meta device in this block."""
    with torch.device("meta"), skipping_breakpoints(), warnings.catch_warnings():
        # PyTorch warns for each tensor that a constructor loads, such as those of a pretrained SpyNet.
        warnings.filterwarnings("ignore", message=".*copying from a non-meta parameter")
        yield
