"""Load the micro-batches of each training step: they depend only on the seed, the step and the rank."""

import logging
from collections.abc import Generator, Iterable, Iterator
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import replace
from typing import Any

from vsr.config import Options
from vsr.data.loading.bad_samples import BadSamples
from vsr.data.loading.loader import build_train_loader
from vsr.data.loading.sampler import TrainSampler
from vsr.data.sample import prefixed
from vsr.engine.guards.hangs import HangWatch
from vsr.engine.schedule import Stage, stages_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.processes import dist, logs
from vsr.reports.log import TrainLog
from vsr.utils.memory import give_back

log = logging.getLogger(__name__)


class StepBatches:
    """Loads the batches of the steps after ``start``, and can load those of an earlier step again.

    Each stage of a schedule has its own data set and workers, which replace those before. So it draws the samples of a
    run that is resumed with its sizes.

    Args:
        options: Of the run.
        start: Steps done.
        draw: Number of the next sample in the run's stream.

    Attributes:
        stages: All of the run.
        left: Those after ``start``, each with one of its samples; of a finished run the last one.
        dataset: The training set of the current stage.
    """

    def __init__(self, options: Options, start: int, draw: int) -> None:
        assert options.train is not None
        self._options, self._accumulate, self.start, self._draw = options, options.train.accumulate, start, draw
        self.stages = stages_of(options)
        left = [stage for stage in self.stages if stage.last > start] or self.stages[-1:]
        later: list[tuple[Stage, dict[str, Any]]] = []
        for stage in left[1:]:  # fail now, not after days; one set at a time, as an LMDB cannot be opened twice
            with self.naming(stage), logs.muted(logging.WARNING if later else logging.NOTSET):
                later.append((stage, self._sample(stage, stage.dataset(options, cached=False))))
        self._stage, self.dataset = left[0], left[0].dataset(options)
        self.left = [(self._stage, self._sample(self._stage, self.dataset)), *later]

    def _sample(self, stage: Stage, dataset: Any) -> dict[str, Any]:
        """Return a sample of a stage, and check that the shared memory suffices for its workers."""
        build_train_loader(dataset, stage.section, self._sampler(stage, dataset), pin_memory=False)
        return {name: value for name, value in dataset[0, 0].items() if name != "replaced"}

    def naming(self, stage: Stage) -> AbstractContextManager[None]:
        """Return a context that adds the stage to errors, if the run has several."""
        return prefixed(f"the stage from step {stage.first}") if len(self.stages) > 1 else nullcontext()

    def samples_until(self, step: int) -> int:
        """Return the number of samples that all processes take in the steps 1 to ``step``."""
        batches = sum(len(range(s.first, min(s.last, step) + 1)) * s.section.batch_size_per_gpu for s in self.stages)
        return batches * self._accumulate * dist.world_size()

    def draw_after(self, step: int) -> int:
        """Return the number of the first sample after ``step``."""
        return self._draw + self.samples_until(step) - self.samples_until(self.start)

    def _steps(self, stage: Stage) -> range:
        return range(max(stage.first, self.start + 1), stage.last + 1)

    def _sampler(self, stage: Stage, dataset: Any) -> TrainSampler:
        steps = self._steps(stage)
        return TrainSampler(
            length=len(dataset),
            enlarge_ratio=stage.section.dataset_enlarge_ratio,
            batch_size=stage.section.batch_size_per_gpu,
            world_size=dist.world_size(),
            rank=dist.rank(),
            seed=self._options.manual_seed,
            start_draw=self.draw_after(steps.start - 1),
            num_batches=len(steps) * self._accumulate,
        )

    def read_again(self, step: int) -> list[Batch]:
        """Load this process's batches of a step of the current stage again; each stage ends with a check of faults."""
        first = self._steps(self._stage).index(step) * self._accumulate
        part = self._sampler(self._stage, self.dataset).part(first, self._accumulate)
        alone = replace(self._stage.section, num_worker_per_gpu=0)
        with closing(build_train_loader(self.dataset, alone, part, pin_memory=False)) as batches:
            return list(batches)

    def steps(
        self, model: RestorationModel, bad: BadSamples, progress: TrainLog, hangs: HangWatch
    ) -> Generator[tuple[int, list[Batch]], None, None]:
        """Yield the number of each step and its micro-batches; close the generator to stop the workers.

        ``progress`` measures the time that the loop waits for them, excluding the work after a step; ``hangs`` watches
        everything but that work.
        """
        for number, (stage, sample) in enumerate(self.left):
            if stage is not self._stage:
                hangs.pause()
                self._enter(stage, sample)
                progress.pause()
            later = sum(len(self._steps(s)) * s.values(each) for s, each in self.left[number + 1 :])
            terms = model.loss_terms(sample["gt"].numel() * stage.section.batch_size_per_gpu)
            progress.begin_stage(stage.last, later / stage.values(sample), terms)
            sampler, pins = self._sampler(stage, self.dataset), model.device.type == "cuda"
            with closing(build_train_loader(self.dataset, stage.section, sampler, pin_memory=pins)) as loader:
                hangs.go()
                for step, group in enumerate(grouped(bad.watched(loader), self._accumulate), self._steps(stage).start):
                    progress.data_ready()
                    yield step, group
                    progress.pause()
                    hangs.go()
            del loader  # it holds the data set

    def _enter(self, stage: Stage, sample: Batch) -> None:
        log.info("%s", stage.describe(sample))
        self._stage, self.dataset = stage, None  # with cache_data, two sets may not fit
        give_back()  # the blocks that the GPU's allocator keeps have the old sizes
        self.dataset = stage.dataset(self._options)
        dist.wait_for_all()


def grouped(batches: Iterable[Batch], count: int) -> Iterator[list[Batch]]:
    """Yield lists of ``count`` batches."""
    group: list[Batch] = []
    for batch in batches:
        group.append(batch)
        if len(group) == count:
            yield group
            group = []
