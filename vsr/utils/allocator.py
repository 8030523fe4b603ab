"""Tune glibc's allocator for long videos and for the workers of loaders. This file does not import torch.

PyTorch allocates aligned tensors, and glibc caches the few bytes that the alignment leaves over. These fragments keep
freed blocks from being merged and reused, so the heap grows for hundreds of frames. The cache can only be disabled when
a program starts.
"""

import contextlib
import ctypes
import os
import platform
import sys
from pathlib import Path

VARIABLE = "GLIBC_TUNABLES"
SETTINGS = {
    "tcache_count": 0,  # this and mxfast disable glibc's two caches of small blocks
    "mxfast": 0,
    "mmap_threshold": 32 << 20,  # the maximum; smaller blocks are reused without page faults
    "trim_threshold": 1 << 30,
}
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3  # parameter numbers for mallopt
_KEPT_BY_WORKERS = 64 << 20  # bytes


def restart_tuned() -> None:
    """Replace this process by the same command with ``SETTINGS``, unless the user has configured the allocator."""
    given = os.environ.get(VARIABLE, "")
    if not _may_tune() or not _started_directly():
        return
    if "VSR_TUNED" in os.environ:  # glibc removes its variable for programs with capabilities
        return
    tunables = [given, *(f"glibc.malloc.{name}={value}" for name, value in SETTINGS.items())]
    environment = {**os.environ, VARIABLE: ":".join(filter(None, tunables)), "VSR_TUNED": "1"}
    with contextlib.suppress(OSError):
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)


def keep_freed_memory() -> None:
    """Let a loader's worker reuse the memory of a sample, unless the user has configured the allocator.

    By default glibc returns it to the system after each frame, and the page faults take a sixth of a sample's time.
    """
    if _may_tune():
        libc = ctypes.CDLL(None)
        libc.mallopt(_M_MMAP_THRESHOLD, SETTINGS["mmap_threshold"])
        libc.mallopt(_M_TRIM_THRESHOLD, _KEPT_BY_WORKERS)


def _may_tune() -> bool:
    given = os.environ.get(VARIABLE, "")
    configured = "glibc.malloc." in given or any(name.startswith("MALLOC_") for name in os.environ)
    return sys.platform == "linux" and not configured and platform.libc_ver()[0] == "glibc"


def _started_directly() -> bool:
    """Whether Python has run nothing but vsr's command so far: no notebook, debugger, profiler or user's script."""
    program = [word for word in sys.orig_argv[1 : len(sys.orig_argv) - len(sys.argv) + 1] if word != "-u"]
    script = program == sys.argv[:1] and Path(sys.argv[0]).name in ("vsr", "test.py")
    return (script or program == ["-m", "vsr"]) and "torch" not in sys.modules
