"""Choose the number of a loader's workers for ``num_worker_per_gpu: auto``, and advise a run that waits for data."""

import os
import shutil
from typing import NamedTuple

import torch

from vsr.config.schema import DatasetOptions
from vsr.data.loading.workers import start_method
from vsr.utils.memory import free_memory
from vsr.utils.progress import size_text
from vsr.utils.resources import own_cores, processes_here
from vsr.utils.text import amount

USUAL_WORKERS = 2  # the default if num_worker_per_gpu is not set
MOST_WORKERS = 16  # enough to feed any GPU
MOST_SPAWNED = 4  # each spawned worker imports PyTorch again, which takes seconds and much memory
FEWEST_BY_MEMORY = 2  # a lower bound: the memory estimate may be wrong, and a single worker starves a GPU
WORKER_MEMORY = 2**29  # bytes that a worker may take
SHARED_MEMORY = "/dev/shm"  # workers pass their batches through it


class _Limit(NamedTuple):
    """The most workers that one resource allows."""

    workers: int
    reason: str


def worker_count(options: DatasetOptions, batch_bytes: int, *, on_gpu: bool) -> int:
    """Return the workers of each process: the number in the options, or as many as the machine allows."""
    if options.num_worker_per_gpu is None:
        return USUAL_WORKERS
    if options.num_worker_per_gpu != "auto":
        return options.num_worker_per_gpu
    return _automatic(options, batch_bytes, on_gpu).workers


def describe_auto(options: DatasetOptions, batch_bytes: int, *, on_gpu: bool) -> str:
    """Return the number that ``num_worker_per_gpu: auto`` gives, with the reason."""
    limit = _automatic(options, batch_bytes, on_gpu)
    return f"num_worker_per_gpu: auto takes {amount(limit.workers, 'worker')}, because of {limit.reason}"


def _automatic(options: DatasetOptions, batch_bytes: int, on_gpu: bool) -> _Limit:
    useful = _by_cores_and_memory(options, on_gpu)
    fitting = workers_in_shared_memory(batch_bytes, options.num_prefetch_queue)
    if fitting < useful.workers:
        return _Limit(fitting, f"the free space in {SHARED_MEMORY}")
    return useful


def workers_in_shared_memory(batch_bytes: int, prefetch: int = DatasetOptions.num_prefetch_queue) -> int:
    """Return how many workers' batches fit into half of the free shared memory. Docker's default is only 64 MB."""
    if not batch_bytes or not os.path.isdir(SHARED_MEMORY):
        return MOST_WORKERS
    batches = shutil.disk_usage(SHARED_MEMORY).free // 2 // (batch_bytes * processes_here())
    return max(0, (batches - 1) // prefetch)


def advice_for_slow_data(options: DatasetOptions, batch_bytes: int, *, on_gpu: bool) -> str:
    """Return advice on how to load the training batches faster on this machine."""
    workers = worker_count(options, batch_bytes, on_gpu=on_gpu)
    useful = _by_cores_and_memory(options, on_gpu).workers
    possible = min(useful, workers_in_shared_memory(batch_bytes, options.num_prefetch_queue))
    if workers < possible:
        return f"Set datasets.train.num_worker_per_gpu: auto, which gives {possible} here instead of {workers}"
    if workers < useful:
        return f"{SHARED_MEMORY} has no room for more workers. Enlarge it, as with docker run --shm-size=8g"
    full = "The cores and the memory allow no more workers."
    if options.degradations:
        return f"{full} Use fewer degradations: video codecs, Poisson noise and blur kernels above 11 take the longest"
    return f"{full} `vsr data speed` finds a faster form of the files; `vsr data subimages` cuts large images"


def _by_cores_and_memory(options: DatasetOptions, on_gpu: bool) -> _Limit:
    limits = [_by_cores(on_gpu), _Limit(MOST_WORKERS, "its upper limit"), _by_memory()]
    method = start_method(options.worker_start_method)
    if options.dataset.args.get("cache_data") and method != "fork":
        limits.append(_Limit(2, "cache_data, of which each worker gets a copy"))
    if method == "spawn":
        limits.append(_Limit(MOST_SPAWNED, "the start method spawn"))
    return min(limits, key=lambda limit: limit.workers)


def _by_cores(on_gpu: bool) -> _Limit:
    cores = own_cores()
    if not on_gpu:
        return _Limit(max(1, cores.number // 4), f"{cores.reason}, on which the network also runs")
    if cores.number <= 2:  # the core that drives the GPU would mostly wait for a single worker
        return _Limit(cores.number, cores.reason)
    return _Limit(cores.number - 1, cores.reason)  # one core drives the GPU


def _by_memory() -> _Limit:
    free = free_memory(torch.device("cpu"))
    workers = free // 2 // WORKER_MEMORY // processes_here()
    return _Limit(max(FEWEST_BY_MEMORY, workers), f"{size_text(free)} of free memory")
