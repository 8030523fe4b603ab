"""Ask NVIDIA's driver directly for the memory of the GPUs, and explain why PyTorch does not use one."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import torch

DRIVER = Path("/proc/driver/nvidia/version")  # only Linux has it, and WSL does not
SECONDS = 10  # timeout for nvidia-smi


def driver_version() -> str | None:
    """Return the version of NVIDIA's driver; None if there is none."""
    try:
        text = DRIVER.read_text(encoding="utf-8")
    except OSError:
        text = _ask_nvidia_smi("driver_version", if_late="no answer")  # only an installed driver can be slow
    if not text:
        return None
    found = re.search(r"\d+\.\d[\d.]*", text)
    return found[0] if found else "(unknown version)"


def unused_gpu() -> str:
    """Return why PyTorch does not use the NVIDIA GPU of this machine, and what to do; '' if there is none to use."""
    is_hidden = os.environ.get("CUDA_VISIBLE_DEVICES") in ("", "-1", "NoDevFiles")  # the last one is from Slurm
    if torch.cuda.is_available() or is_hidden:
        return ""
    driver = driver_version()
    if driver is None:
        return ""
    if torch.version.cuda is None:
        return (
            f"torch {torch.__version__} was built without CUDA. Run `pip uninstall torch`, and install a build for "
            "CUDA as https://pytorch.org/get-started shows"
        )
    return (
        f"torch {torch.__version__} for CUDA {torch.version.cuda} cannot use NVIDIA's driver {driver}. If nvidia-smi "
        "fails, too, restart the machine, or let the container or batch job ask for the GPUs. Otherwise update the "
        "driver, or install torch for an earlier CUDA as https://pytorch.org/get-started shows"
    )


def query_gpus(*fields: str) -> list[dict[str, str]]:
    """Return these fields of nvidia-smi for each GPU, without units; empty if it is missing or fails."""
    rows = [line.split(", ") for line in _ask_nvidia_smi(",".join(fields)).splitlines()]
    return [dict(zip(fields, row, strict=True)) for row in rows if len(row) == len(fields)]


def _ask_nvidia_smi(fields: str, if_late: str = "") -> str:
    program = shutil.which("nvidia-smi")
    if program is None:
        return ""
    command = [program, f"--query-gpu={fields}", "--format=csv,noheader,nounits"]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=SECONDS).stdout.strip()
    except subprocess.TimeoutExpired:
        return if_late
    except (OSError, subprocess.SubprocessError):  # it is installed, but finds no GPU or no driver
        return ""
