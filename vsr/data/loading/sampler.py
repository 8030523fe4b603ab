"""Determine which samples each training process draws at each step."""

import copy
import itertools
from collections.abc import Iterator

import numpy as np
import numpy.typing as npt
from torch.utils.data import Sampler

from vsr.data.checks import check_at_least


class TrainSampler(Sampler[list[tuple[int, int]]]):
    """Yields batches of (index, draw): one process's share of an endless stream of samples, which ``draw`` numbers.

    The stream depends only on (seed, length, enlarge_ratio). An epoch has N = length * enlarge_ratio draws, and takes
    every sample enlarge_ratio times. Draw d belongs to epoch d // N and takes the sample
    ``permutation[d % N] % length``, where the permutation of N is seeded by (seed, epoch).

    Step k of rank r takes the draws start_draw + (k * world_size + r) * batch_size + 0, 1, 2 ... So a resumed run
    neither repeats nor skips a sample, even with another number of processes or another batch size.

    Args:
        length: Number of samples in the data set.
        enlarge_ratio: How often an epoch repeats the data set.
        batch_size: Samples per step for this process.
        world_size: Number of processes.
        rank: Rank of this process.
        seed: Random seed of the run, 0 or more.
        start_draw: The first draw of the first step: the number of samples taken so far.
        num_batches: Number of batches; None: endless.

    Raises:
        ValueError: An argument is out of range.
    """

    MAX_EPOCH = 1 << 31  # the most draws per epoch; its permutation takes 8 bytes of memory per draw

    def __init__(
        self,
        *,
        length: int,
        enlarge_ratio: int = 1,
        batch_size: int,
        world_size: int = 1,
        rank: int = 0,
        seed: int = 0,
        start_draw: int = 0,
        num_batches: int | None = None,
    ) -> None:
        check_at_least(1, length=length, enlarge_ratio=enlarge_ratio, batch_size=batch_size, world_size=world_size)
        check_at_least(0, seed=seed, start_draw=start_draw)
        if not 0 <= rank < world_size:
            raise ValueError(f"rank: expected 0 to {world_size - 1} (world_size - 1), got {rank}.")
        if num_batches is not None and num_batches < 0:
            raise ValueError(f"num_batches: expected 0 or more, or None, got {num_batches}.")
        if length * enlarge_ratio > self.MAX_EPOCH:
            raise ValueError(
                f"dataset_enlarge_ratio: expected an epoch of at most {self.MAX_EPOCH} samples, "
                f"got {enlarge_ratio} x {length}. Lower it."
            )
        self.length = length
        self.epoch_length = length * enlarge_ratio
        self.batch_size = batch_size
        self.world_size = world_size
        self.rank = rank
        self.seed = seed
        self.start_draw = start_draw
        self.num_batches = num_batches

    def __len__(self) -> int:
        if self.num_batches is None:
            raise TypeError("this sampler is endless (num_batches is None)")
        return self.num_batches

    def part(self, first: int, count: int) -> "TrainSampler":
        """Return a sampler of ``count`` of these batches, starting with number ``first`` (from 0)."""
        part = copy.copy(self)
        part.start_draw += first * self.world_size * self.batch_size
        part.num_batches = count
        return part

    def __iter__(self) -> Iterator[list[tuple[int, int]]]:
        shuffled_epoch = self.start_draw // self.epoch_length
        order = self._permutation(shuffled_epoch)
        steps = itertools.count() if self.num_batches is None else range(self.num_batches)
        for step in steps:
            earlier_batches = step * self.world_size + self.rank  # of all processes
            first_draw = self.start_draw + earlier_batches * self.batch_size
            batch = []
            for draw in range(first_draw, first_draw + self.batch_size):
                epoch, place = divmod(draw, self.epoch_length)
                if epoch != shuffled_epoch:  # draws only increase, so each permutation is computed once
                    shuffled_epoch = epoch
                    order = self._permutation(epoch)
                index = int(order[place]) % self.length  # an epoch has each index enlarge_ratio times
                batch.append((index, draw))
            yield batch

    def _permutation(self, epoch: int) -> npt.NDArray[np.int64]:
        return np.random.default_rng((self.seed, epoch)).permutation(self.epoch_length)
