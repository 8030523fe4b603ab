"""Find the GPUs of this machine on which nothing else runs."""

import json
import logging
import os
import subprocess
import sys

import torch

from vsr.utils.devices import VARIABLE

log = logging.getLogger(__name__)

VISIBLE = "CUDA_VISIBLE_DEVICES"
IDLE_BYTES = 1.5 * 2**30  # a desktop and the context of the query take about this much
_QUERY = "import torch; print([list(torch.cuda.mem_get_info(i)) for i in range(torch.cuda.device_count())])"


def free_gpus() -> list[str]:
    """Return a value of CUDA_VISIBLE_DEVICES for each free GPU; empty unless there are several GPUs to choose from."""
    if os.environ.get(VARIABLE, "cuda") not in ("", "cuda") or torch.cuda.device_count() < 2:
        return []
    try:
        memory = _free_and_total_bytes()
    except (subprocess.CalledProcessError, ValueError, IndexError) as error:
        log.warning("could not find the free GPUs: %s", error)
        return []
    names = [str(number) for number in range(len(memory))]
    if visible := os.environ.get(VISIBLE):
        names = [name.strip() for name in visible.split(",")]
    return [name for name, (free, total) in zip(names, memory, strict=False) if total - free < IDLE_BYTES]


def _free_and_total_bytes() -> list[list[int]]:
    """Ask in another process: the query leaves a context on each GPU, which would take memory from the runs."""
    done = subprocess.run([sys.executable, "-c", _QUERY], capture_output=True, text=True, check=True)
    return json.loads(done.stdout.splitlines()[-1])
