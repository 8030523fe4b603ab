"""Load the micro-batches of each training step: they depend only on the seed, the step and the rank."""

from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import replace
from typing import Any

from vsr.config import Options
from vsr.data.loading.loader import build_train_loader
from vsr.data.loading.sampler import TrainSampler
from vsr.data.loading.workers import WatchedLoader
from vsr.engine.guards.hangs import HangWatch
from vsr.engine.reports.log import TrainLog
from vsr.engine.scaling import samples_a_step
from vsr.models.restoration import Batch
from vsr.processes import dist


class StepBatches:
    """Loads the batches of the steps after ``start``, and can load those of an earlier step again.

    Args:
        options: Of the run.
        train_set: Data set to load from.
        start: Steps done.
        draw: Number of the next sample in the run's stream.
    """

    def __init__(self, options: Options, train_set: Any, start: int, draw: int) -> None:
        assert options.train is not None
        self._section, self._accumulate = options.datasets["train"], options.train.accumulate
        self._train_set, self._start, self._draw = train_set, start, draw
        self._samples_a_step = samples_a_step(options)
        self._sampler = TrainSampler(
            length=len(train_set),
            enlarge_ratio=self._section.dataset_enlarge_ratio,
            batch_size=self._section.batch_size_per_gpu,
            world_size=dist.world_size(),
            rank=dist.rank(),
            seed=options.manual_seed,
            start_draw=draw,
            num_batches=max(options.train.total_iter - start, 0) * self._accumulate,
        )

    def loader(self, *, pin_memory: bool) -> WatchedLoader:
        """Start the workers."""
        return build_train_loader(self._train_set, self._section, self._sampler, pin_memory=pin_memory)

    def draw_after(self, step: int) -> int:
        """Return the number of the first sample after ``step``."""
        return self._draw + (step - self._start) * self._samples_a_step

    def read_again(self, step: int) -> list[Batch]:
        """Load this process's batches of a step since ``start`` again."""
        part = self._sampler.part((step - self._start - 1) * self._accumulate, self._accumulate)
        alone = replace(self._section, num_worker_per_gpu=0)
        with closing(build_train_loader(self._train_set, alone, part, pin_memory=False)) as batches:
            return list(batches)

    def steps(
        self, batches: Iterable[Batch], progress: TrainLog, hangs: HangWatch
    ) -> Iterator[tuple[int, list[Batch]]]:
        """Yield the number of each step and its micro-batches.

        ``progress`` measures the time that the loop waits for them, excluding the work after a step; ``hangs`` watches
        everything but that work.
        """
        hangs.go()
        for step, group in enumerate(grouped(batches, self._accumulate), start=self._start + 1):
            progress.data_ready()
            yield step, group
            progress.pause()
            hangs.go()


def grouped(batches: Iterable[Batch], count: int) -> Iterator[list[Batch]]:
    """Yield lists of ``count`` batches."""
    group: list[Batch] = []
    for batch in batches:
        group.append(batch)
        if len(group) == count:
            yield group
            group = []
