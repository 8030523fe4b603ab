"""Find the GPUs of this machine on which nothing else runs."""

import logging
import os
import re
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass

import torch

from vsr.utils.devices import VARIABLE
from vsr.utils.nvidia import query_gpus

log = logging.getLogger(__name__)

VISIBLE = "CUDA_VISIBLE_DEVICES"
IDLE_BYTES = 1.5 * 2**30  # a desktop and the context of the query take about this much
FULL_BELOW = 0.25  # share of a GPU's memory that is free
SECONDS = 120  # for a process that imports torch and asks one GPU
_QUERY = "import torch; print(*torch.cuda.mem_get_info(0))"
_TAKEN = re.compile("out of memory|busy or unavailable")  # errors of a GPU that has no room for another context


@dataclass(frozen=True)
class Gpu:
    """A GPU, by its value of CUDA_VISIBLE_DEVICES, and its memory in bytes; 0 of 0 if it is too full to answer."""

    name: str
    free: int
    total: int

    @property
    def is_full(self) -> bool:
        """Whether a run has little hope to fit."""
        return self.free <= FULL_BELOW * self.total

    @property
    def is_idle(self) -> bool:
        """Whether no other job uses it."""
        return self.total - self.free < IDLE_BYTES and not self.is_full


def gpu_names() -> list[str]:
    """Return a value of CUDA_VISIBLE_DEVICES for each GPU that runs may use; empty if VSR_DEVICE chooses for them."""
    count = torch.cuda.device_count() if os.environ.get(VARIABLE, "cuda") in ("", "cuda") else 0
    if not count:
        return []
    if visible := os.environ.get(VISIBLE):
        return [name.strip() for name in visible.split(",")][:count]
    rows = _rows_of_nvidia_smi()
    if len(rows) == count and not _is_numbered_alike(rows):
        return [row["uuid"] for row in rows]
    return [str(number) for number in range(count)]


def ask_gpus(names: Sequence[str]) -> list[Gpu]:
    """Return the present memory of these GPUs; one that gives no answer is missing, and does not hide the others.

    nvidia-smi answers without a context, which would take memory from the jobs on a GPU.
    """
    rows = _rows_of_nvidia_smi()
    found = [_from_nvidia_smi(name, rows) or _from_torch(name) for name in names]
    return [gpu for gpu in found if gpu is not None]


def _rows_of_nvidia_smi() -> list[dict[str, str]]:
    if torch.version.hip:
        return []
    return query_gpus("index", "uuid", "name", "memory.used", "memory.total")


def _is_numbered_alike(rows: Sequence[dict[str, str]]) -> bool:
    """Return whether CUDA numbers the GPUs as nvidia-smi does: by default it takes the fastest kind first."""
    return os.environ.get("CUDA_DEVICE_ORDER") == "PCI_BUS_ID" or len({row["name"] for row in rows}) == 1


def _from_nvidia_smi(name: str, rows: Sequence[dict[str, str]]) -> Gpu | None:
    """Return None if the rows lack the GPU or its memory, as for a part of a GPU (MIG)."""
    if name.isdecimal():
        matching = [row for row in rows if row["index"] == name and _is_numbered_alike(rows)]
    else:
        matching = [row for row in rows if row["uuid"].startswith(name)]
    if len(matching) != 1:
        return None
    used, total = matching[0]["memory.used"], matching[0]["memory.total"]  # MiB
    if not (used.isdecimal() and total.isdecimal()):
        return None
    return Gpu(name, free=(int(total) - int(used)) * 2**20, total=int(total) * 2**20)


def _from_torch(name: str) -> Gpu | None:
    """Ask in a process that sees only this GPU, and whose context ends with it."""
    environment = {**os.environ, VISIBLE: name}
    try:
        done = subprocess.run(
            [sys.executable, "-c", _QUERY], env=environment, capture_output=True, text=True, timeout=SECONDS
        )
    except subprocess.TimeoutExpired:
        log.warning("GPU %s: did not report its memory in %d s", name, SECONDS)
        return None
    if answer := re.search(r"^(\d+) (\d+)$", done.stdout, re.MULTILINE):
        return Gpu(name, free=int(answer[1]), total=int(answer[2]))
    if _TAKEN.search(done.stderr):
        return Gpu(name, free=0, total=0)
    log.warning("GPU %s: did not report its memory: %s", name, done.stderr.strip().rpartition("\n")[2])
    return None
