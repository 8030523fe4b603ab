"""A loader for one's own training loop: every pass over it is a new epoch, with new crops and degradations."""

from collections.abc import Iterator
from typing import Any

from torch.utils.data import DataLoader, Sampler

from vsr.data.loading.sampler import TrainSampler
from vsr.data.sample import collated
from vsr.interfaces import DataSet, with_defaults
from vsr.processes import dist


class EpochSampler(Sampler[tuple[int, int]]):
    """Yields (index, draw) for every sample of a training set in random order, with other draws in each pass.

    The passes follow the stream of ``TrainSampler``. Several processes take turns, and all get the same number.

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
