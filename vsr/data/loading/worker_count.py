"""Choose the number of a loader's workers for ``num_worker_per_gpu: auto``, and advise a run that waits for data."""

import math
import os
import shutil
from pathlib import Path

import torch

from vsr.config.schema import DatasetOptions
from vsr.data.loading.worker_start import start_method
from vsr.processes import dist
from vsr.utils.memory import free_memory
from vsr.utils.parallel_map import processors

MOST_WORKERS = 16  # they feed any GPU
WORKER_MEMORY = 2**29  # bytes that a worker may take
SHARED_MEMORY = "/dev/shm"  # through which workers hand over their batches
QUOTA = Path("/sys/fs/cgroup/cpu.max")  # a container may see all cores of its host, but get the time of a few


def worker_count(options: DatasetOptions, batch_bytes: int, *, on_gpu: bool) -> int:
    """Return the workers of each process: the number in the options, or as many as the machine allows."""
    if options.num_worker_per_gpu != "auto":
        return options.num_worker_per_gpu
    return min(_by_cores_and_memory(options, on_gpu), workers_in_shared_memory(batch_bytes, options.num_prefetch_queue))


def workers_in_shared_memory(batch_bytes: int, prefetch: int = DatasetOptions.num_prefetch_queue) -> int:
    """Return how many workers have room for their batches in half of the shared memory: Docker gives only 64 MB."""
    if not batch_bytes or not os.path.isdir(SHARED_MEMORY):
        return MOST_WORKERS
    batches = shutil.disk_usage(SHARED_MEMORY).free // 2 // (batch_bytes * dist.local_world_size())
    return max(0, (batches - 1) // prefetch)


def advice_for_slow_data(options: DatasetOptions, batch_bytes: int, *, on_gpu: bool) -> str:
    """Return what would make the batches of the training set come faster on this machine."""
    workers = worker_count(options, batch_bytes, on_gpu=on_gpu)
    useful = _by_cores_and_memory(options, on_gpu)
    possible = min(useful, workers_in_shared_memory(batch_bytes, options.num_prefetch_queue))
    if workers < possible:
        return f"Set datasets.train.num_worker_per_gpu: auto, which gives {possible} here instead of {workers}"
    if workers < useful:
        return f"{SHARED_MEMORY} has no room for more workers. Enlarge it, as with docker run --shm-size=8g"
    full = "The cores and the memory allow no more workers."
    if options.degradations:
        return f"{full} Use fewer degradations: video codecs, Poisson noise and blur kernels above 11 take the longest"
    return f"{full} `vsr data speed` finds a faster form of the files; `vsr data subimages` cuts large images"


def _by_cores_and_memory(options: DatasetOptions, on_gpu: bool) -> int:
    processes = dist.local_world_size()
    cores = _cores() // processes
    if not on_gpu:
        workers = cores // 4  # the network needs the other cores
    elif cores > 2:
        workers = cores - 1  # one core drives the GPU
    else:
        workers = cores  # that core would mostly wait for a single worker
    if options.dataset.args.get("cache_data") and start_method(options.worker_start_method) != "fork":
        workers = min(workers, 2)  # each gets a copy of all frames
    by_memory = free_memory(torch.device("cpu")) // 2 // WORKER_MEMORY // processes
    return max(1, min(workers, by_memory, MOST_WORKERS))


def _cores() -> int:
    try:
        quota, period = map(int, QUOTA.read_text(encoding="ascii").split())
    except (OSError, ValueError):  # 'max': no limit
        return processors()
    return min(processors(), math.ceil(quota / period))
