"""Make batches from a data set.

``build_train_loader`` and ``build_val_loader`` follow a section of the option file. ``build_loader`` is for a user's
own training loop: every pass over it is a new epoch, with new crops and degradations.
"""

import os
import shutil
from collections.abc import Iterator, Mapping
from typing import Any

from torch.utils.data import DataLoader, Dataset, Sampler, Subset

from vsr.config.schema import DatasetOptions
from vsr.data.files.clips import clips_of
from vsr.data.files.index import index_of
from vsr.data.loading.sampler import TrainSampler
from vsr.data.loading.worker_count import worker_count
from vsr.data.loading.workers import SHARE, WatchedLoader, start_method
from vsr.data.sample import collated
from vsr.data.worker_status import prefixed
from vsr.interfaces import DataSet, with_defaults
from vsr.processes import dist

SMALL_SAMPLE = 2**17  # a sample below this many bytes is faster to read than to receive from a worker


SampleOrFrame = tuple[int, int | None]  # the index of a sample, and the position of a frame if it is a whole clip


def build_train_loader(
    dataset: Dataset[Any], options: DatasetOptions, sampler: TrainSampler, *, pin_memory: bool
) -> WatchedLoader:
    """Return a loader of the batches, lists of (index, draw), that ``sampler`` yields.

    Its workers run as long as the loader exists. ``check_shared_memory`` raises ValueError if their batches do not fit.
    ``pin_memory`` also indicates training on a GPU, which leaves more cores to the workers.
    """
    bytes_per_batch = batch_bytes(dataset, sampler.batch_size)
    workers = worker_count(options, bytes_per_batch, on_gpu=pin_memory)
    prefetch = options.num_prefetch_queue
    _check_room("train", bytes_per_batch, workers, prefetch)
    return _loader(
        dataset, options, "train", workers, prefetch,
        batch_sampler=sampler, pin_memory=pin_memory, persistent_workers=workers > 0,
    )  # fmt: skip


def batch_bytes(dataset: Any, batch_size: int) -> int:
    """Return the size in bytes of the largest batch of a data set; 0: unknown."""
    return batch_size * with_defaults(dataset, DataSet).sample_bytes


def share_of(total: int, rank: int, world_size: int) -> range:
    """Return the contiguous range of items that a process validates. The ranges of all ranks cover the set."""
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
    indices = range(share.start - lead, share.stop)
    workers = worker_count(options, batch_bytes(dataset, 1), on_gpu=pin_memory)
    workers = min(workers, len(indices))
    if options.dataset.args.get("cache_data") and start_method(options.worker_start_method) != "fork":
        workers = 0  # each would get a copy of all frames, which are already decoded
    only_reads_files = index_of(dataset) is not None and not options.degradations
    is_open = options.num_worker_per_gpu in ("auto", None)
    if is_open and only_reads_files and 0 < batch_bytes(dataset, 1) < SMALL_SAMPLE:
        workers = 0
    prefetch = 1  # one item per worker, because a whole clip is large
    _check_room(key, batch_bytes(dataset, 1), workers, prefetch)
    return _loader(Subset(dataset, indices), options, key, workers, prefetch, batch_size=1, pin_memory=pin_memory)


def check_shared_memory(
    bytes_per_batch: int, workers: int, prefetch: int, path: str = "/dev/shm", *, processes: int = 1
) -> None:
    """Raise ValueError if the batches that the workers prefetch cannot fit into shared memory, which is at ``path``.

    If it runs out, the system kills the process (SIGBUS) without an error message. Each of the ``processes`` on this
    machine has ``workers``, and each of those holds ``prefetch`` batches.
    """
    if workers < 1 or not os.path.isdir(path):
        return
    batches = workers * prefetch + 1  # and the one that the process is using
    needed = processes * batches * bytes_per_batch
    free = shutil.disk_usage(path).free
    if needed > free:
        each = f" of each of {processes} processes" if processes > 1 else ""
        lower_queue = " or a lower num_prefetch_queue" if prefetch > 1 else ""  # validation prefetches one batch
        raise ValueError(
            f"num_worker_per_gpu: expected room in {path} for the {needed / 1e6:.0f} MB of batches that {workers} "
            f"workers{each} prepare, but {free / 1e6:.0f} MB are free. Set num_worker_per_gpu: 0, use fewer workers"
            f"{lower_queue}, or give the container more (docker run --shm-size={needed // 2**30 + 1}g)."
        )


def _check_room(key: str, bytes_per_batch: int, workers: int, prefetch: int) -> None:
    """Check the shared memory for the workers of the section ``key``, in all processes of this machine."""
    with prefixed(f"datasets.{key}"):
        check_shared_memory(bytes_per_batch, workers, prefetch, processes=dist.local_world_size())


def _loader(
    dataset: Dataset[Any], options: DatasetOptions, key: str, workers: int, prefetch: int, **arguments: Any
) -> WatchedLoader:
    """Return a loader for the section ``key``; ``arguments`` are those of ``DataLoader``."""
    # Time out before the other processes do, because this one can name the sample.
    timeout = min(options.timeout, SHARE * dist.patience())
    return WatchedLoader(
        dataset,
        key=key,
        collate_fn=collated,
        num_workers=workers,
        prefetch_factor=max(1, prefetch),
        timeout=timeout,
        method=options.worker_start_method,
        **arguments,
    )


class EpochSampler(Sampler[tuple[int, int]]):
    """Yields (index, draw) for every sample of a training set in random order, with other draws in each pass.

    The passes follow the stream of ``TrainSampler``. Processes take draws in turn, and each gets equally many.

    Attributes:
        epoch: Number of the next pass, from 0.
    """

    def __init__(self, length: int, *, seed: int = 0, epoch: int = 0, rank: int = 0, world_size: int = 1) -> None:
        self.length, self.seed, self.epoch = length, seed, epoch
        self.rank, self.world_size = rank, world_size

    def __len__(self) -> int:
        return self.length // self.world_size

    def set_epoch(self, epoch: int) -> None:
        """Choose the next pass, as with ``DistributedSampler``."""
        self.epoch = epoch

    def __iter__(self) -> Iterator[tuple[int, int]]:
        batches = TrainSampler(
            length=self.length,
            batch_size=1,
            world_size=self.world_size,
            rank=self.rank,
            seed=self.seed,
            start_draw=self.epoch * self.length,
            num_batches=len(self),
        )
        self.epoch += 1
        for batch in batches:
            yield from batch


def build_loader(dataset: Any, *, seed: int = 0, epoch: int = 0, **arguments: Any) -> DataLoader[Any]:
    """Return a ``DataLoader`` that shuffles a training set, and gives new crops and degradations in every epoch.

    Under ``torch.distributed`` each process gets its share of a training set. A test set is loaded whole and in order.

    Args:
        dataset: A data set of ``build_dataset``.
        seed: Random seed of the order.
        epoch: Number of the first epoch, to resume.
        arguments: The arguments of ``DataLoader``, such as batch_size, num_workers and drop_last.

    Raises:
        ValueError: An argument would replace the order of the samples.
    """
    if given := sorted(arguments.keys() & {"shuffle", "sampler", "batch_sampler"}):
        raise ValueError(f"{given[0]}: expected none, as this loader shuffles training sets itself. Remove it.")
    if with_defaults(dataset, DataSet, is_train=True).is_train:
        arguments["sampler"] = EpochSampler(
            len(dataset), seed=seed, epoch=epoch, rank=dist.rank(), world_size=dist.world_size()
        )
    arguments.setdefault("collate_fn", collated)
    return DataLoader(dataset, **arguments)


def items_of(dataset: Any, rank: int, world_size: int) -> list[SampleOrFrame]:
    """Return the items of one process's share of a test set, for ``read_item``.

    If it gives the same pixels, a whole clip is split into frames, so that memory does not grow with its length.
    """
    clips = clips_of(dataset)
    share = share_of(len(dataset), rank, world_size)
    if hasattr(dataset, "frame") and not getattr(dataset, "degradations", None) and clips is not None:
        return [(index, position) for index in share for position in range(len(clips.clips[index]))]
    return [(index, None) for index in share]


def read_item(dataset: Any, item: SampleOrFrame) -> Mapping[str, Any]:
    """Read a sample or a frame; raise ValueError or OSError, with the names of the sample and its file."""
    index, position = item
    sample: Mapping[str, Any] = dataset[index] if position is None else dataset.frame(index, position)
    return sample
