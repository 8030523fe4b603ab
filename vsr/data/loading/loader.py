"""Make batches from a data set and its section of the option file."""

import os
import shutil
from typing import Any

from torch.utils.data import Dataset, Subset

from vsr.config.schema import DatasetOptions
from vsr.data.loading.sampler import TrainSampler
from vsr.data.loading.worker_count import worker_count
from vsr.data.loading.worker_start import start_method
from vsr.data.loading.workers import SHARE, WatchedLoader
from vsr.data.sample import collated, prefixed
from vsr.interfaces import DataSet, with_defaults
from vsr.processes import dist


def build_train_loader(
    dataset: Dataset[Any], options: DatasetOptions, sampler: TrainSampler, *, pin_memory: bool
) -> WatchedLoader:
    """Return a loader of the batches, lists of (index, draw), that ``sampler`` yields.

    Its workers run as long as it exists. ``check_shared_memory`` raises ValueError if they would need too much.
    ``pin_memory`` also says that a GPU trains, which leaves more cores to the workers.
    """
    workers = worker_count(options, batch_bytes(dataset, sampler.batch_size), on_gpu=pin_memory)
    return _loader(
        dataset, dataset, options, key="train", workers=workers, batch_size=sampler.batch_size,
        prefetch=options.num_prefetch_queue, batch_sampler=sampler, pin_memory=pin_memory,
        persistent_workers=workers > 0,
    )  # fmt: skip


def batch_bytes(dataset: Any, batch_size: int) -> int:
    """Return the size of the largest batch of a data set; 0: unknown."""
    return batch_size * with_defaults(dataset, DataSet).sample_bytes


def share_of(total: int, rank: int, world_size: int) -> range:
    """Return the items that a process validates: contiguous ranges that together cover the set."""
    return range(rank * total // world_size, (rank + 1) * total // world_size)


def build_val_loader(
    dataset: Dataset[Any], options: DatasetOptions, *, key: str = "val", rank: int, world_size: int, pin_memory: bool,
    lead: int = 0,
) -> WatchedLoader:  # fmt: skip
    """Return a loader of one process's contiguous range of a data set, with one item per batch, in order.

    The ranges of all processes cover the data set exactly once. ``lead`` items before the range are loaded first; they
    must exist. ``key`` names the section in errors, such as 'val_2'. The workers exit after the iteration.
    """
    share = share_of(len(dataset), rank, world_size)  # type: ignore[arg-type]
    share = range(share.start - lead, share.stop)
    workers = min(worker_count(options, batch_bytes(dataset, 1), on_gpu=pin_memory), len(share))
    if options.dataset.args.get("cache_data") and start_method(options.worker_start_method) != "fork":
        workers = 0  # each would get a copy of all frames, which are already decoded
    return _loader(
        dataset, Subset(dataset, share), options, key=key, workers=workers, batch_size=1, prefetch=1,
        pin_memory=pin_memory,
    )  # prefetch only one item per worker: a whole clip is large  # fmt: skip


def check_shared_memory(
    bytes_per_batch: int, workers: int, prefetch: int, path: str = "/dev/shm", *, processes: int = 1
) -> None:
    """Raise ValueError if the batches that the workers prefetch cannot fit into shared memory, which is at ``path``.

    If it runs out, the system kills the process (SIGBUS) without an error message. Each of the ``processes`` on this
    machine has ``workers``, and each of those holds ``prefetch`` batches.
    """
    if workers < 1 or not os.path.isdir(path):
        return
    free, needed = shutil.disk_usage(path).free, bytes_per_batch * (workers * prefetch + 1) * processes
    if needed > free:
        each = f" of each of {processes} processes" if processes > 1 else ""
        lower_queue = " or a lower num_prefetch_queue" if prefetch > 1 else ""  # validation prefetches one batch
        raise ValueError(
            f"num_worker_per_gpu: expected room in {path} for the {needed / 1e6:.0f} MB of batches that {workers} "
            f"workers{each} prepare, but {free / 1e6:.0f} MB are free. Set num_worker_per_gpu: 0, use fewer workers"
            f"{lower_queue}, or give the container more (docker run --shm-size={needed // 2**30 + 1}g)."
        )


def _loader(
    dataset: Any, part: Dataset[Any], options: DatasetOptions, *, key: str, workers: int, batch_size: int,
    prefetch: int, **arguments: Any,
) -> WatchedLoader:  # fmt: skip
    """Return a loader of a part of the data set, after checking the memory for its workers."""
    with prefixed(f"datasets.{key}"):
        check_shared_memory(batch_bytes(dataset, batch_size), workers, prefetch, processes=dist.local_world_size())
    if "batch_sampler" not in arguments:
        arguments["batch_size"] = batch_size
    # Time out before the other processes do, because this one can name the sample.
    timeout = min(options.timeout, SHARE * dist.patience())
    return WatchedLoader(
        part,
        key=key,
        collate_fn=collated,
        num_workers=workers,
        prefetch_factor=max(1, prefetch),
        timeout=timeout,
        method=options.worker_start_method,
        **arguments,
    )
