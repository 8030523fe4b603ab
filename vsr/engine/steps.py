"""Load the micro-batches of each training step: they depend only on the seed, the step and the rank."""

import copy
import itertools
import logging
from collections.abc import Generator, Iterable, Iterator
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from vsr.config import Options
from vsr.data.files.listing import quick_start
from vsr.data.loading.bad_samples import BadSamples, with_advice_on_bad_samples
from vsr.data.loading.loader import batch_bytes, build_train_loader
from vsr.data.loading.sampler import TrainSampler
from vsr.data.loading.worker_count import advice_for_slow_data, describe_auto
from vsr.data.worker_status import prefixed
from vsr.engine.planning.reference_batch import fits_batch
from vsr.engine.planning.size_schedule import Phase, phases_of, values_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.processes import dist, logs
from vsr.reports.tracking.log import TrainLog
from vsr.utils.memory import empty_cache
from vsr.utils.names import BAD_SAMPLES
from vsr.utils.progress import note_progress
from vsr.utils.text import amount

log = logging.getLogger(__name__)


class PhaseSample(NamedTuple):
    """A phase with one of its samples, which shows the sizes of all."""

    phase: Phase
    sample: dict[str, Any]


class StepBatches:
    """Loads the batches of the steps after ``start``, and can load those of an earlier step again.

    Each phase of a schedule gets a new data set and new workers. So a phase draws the same samples whether the run
    reaches it or is resumed in it.

    Args:
        start: The number of steps that are already done.
        draw: The index of the next sample in the run's stream of training samples.

    Attributes:
        phases: All phases of the run.
        remaining: The phases after ``start``, each with one of its samples. For a finished run, only the last phase.
        dataset: The training set of the current phase.
        summed_terms: The names of the loss terms that sum over a batch; set with train.fit_batch.
        period: With --overfit, the batches of this many first steps are repeated in all further steps.
    """

    def __init__(self, options: Options, start: int, draw: int) -> None:
        self.start = start
        self.summed_terms: list[str] = []
        self.period: int | None = None
        self._options = options
        self._draw = draw
        self._fits_batch = fits_batch(options)
        self.phases = phases_of(options)
        remaining = [phase for phase in self.phases if phase.last > start]
        current, *later_phases = remaining or self.phases[-1:]

        # Build the sets of later phases now, so that errors show early. Open one at a time, as LMDB cannot open twice.
        later: list[PhaseSample] = []
        for phase in later_phases:
            muted = logging.WARNING if later else logging.NOTSET  # the sets of all phases warn of the same files
            with self.naming(phase), logs.muted(muted):
                sample = self._sample(phase, phase.dataset(options, cached=False))
            later.append(PhaseSample(phase, sample))

        self._phase = current
        self.dataset = current.dataset(options)
        self.remaining = [PhaseSample(current, self._sample(current, self.dataset)), *later]

    def _sample(self, phase: Phase, dataset: Any) -> dict[str, Any]:
        """Return a sample of a phase, and check that the shared memory suffices for its workers."""
        if self._fits_batch:  # the batch is not chosen yet, and may become as small as this
            phase = phase.with_batch(1)
        self._check_loader(phase, dataset)
        with with_advice_on_bad_samples(phase.section.on_bad_sample):
            sample = dataset[0, 0]
        return {name: value for name, value in sample.items() if name != "replaced"}

    def _check_loader(self, phase: Phase, dataset: Any) -> None:
        build_train_loader(dataset, phase.section, self._sampler(phase, dataset, self._steps(phase)), pin_memory=False)

    def loader_fits(self, phase: Phase, size: int) -> bool:
        """Return whether the shared memory suffices for the workers of a phase with batches of ``size``."""
        if phase is not self._phase:  # its data set is not open, so allow only sizes up to the recipe's
            return size <= phase.recipe_batch
        try:
            self._check_loader(phase.with_batch(size), self.dataset)
        except ValueError:
            return False
        return True

    def set_batch(self, phase: Phase, size: int) -> Phase:
        """Divide the samples of each step of a phase into batches of ``size``; return the changed phase."""
        changed = phase.with_batch(size)
        self.phases[self.phases.index(phase)] = changed
        for number, (each, sample) in enumerate(self.remaining):
            if each is phase:
                self.remaining[number] = PhaseSample(changed, sample)
        if self._phase is phase:
            self._phase = changed
        return changed

    def naming(self, phase: Phase) -> AbstractContextManager[None]:
        """Return a context that adds the phase to errors, if the run has several."""
        if len(self.phases) == 1:
            return nullcontext()
        return prefixed(f"the phase from step {phase.first}")

    def samples_until(self, step: int) -> int:
        """Return the number of samples that all processes take in the steps 1 to ``step``."""
        samples = 0
        for phase in self.phases:
            steps_done = range(phase.first, min(phase.last, step) + 1)
            samples += len(steps_done) * phase.samples
        return samples

    def draw_after(self, step: int) -> int:
        """Return the number of the first sample after ``step``."""
        return self._draw + self.samples_until(step) - self.samples_until(self.start)

    def describe(self, *, with_epochs: bool) -> None:
        """Log the training set, the batch and the epochs."""
        phase = self.remaining[0].phase
        section = phase.section
        samples = amount(len(self.dataset), "sample")
        if section.dataset_enlarge_ratio != 1:
            samples += f" x {section.dataset_enlarge_ratio}"
        batch = f"batch {section.batch_size_per_gpu}"
        if dist.world_size() > 1:
            batch = f"{dist.world_size()} processes x {batch}"
        accumulate = phase.batches / dist.world_size()
        if accumulate > 1:
            batch += f" x {accumulate:.4g} (accumulate)"
        if phase.samples != section.batch_size_per_gpu:
            batch += f" = {phase.samples} samples per step"
        last_step = self._options.training.total_iter
        epochs = self.draw_after(last_step) / (len(self.dataset) * section.dataset_enlarge_ratio)
        log.info("data: %s; %s%s", samples, batch, f"; {epochs:.1f} epochs in {last_step} steps" if with_epochs else "")

    def _steps(self, phase: Phase) -> range:
        return range(max(phase.first, self.start + 1), phase.last + 1)

    def _sampler(self, phase: Phase, dataset: Any, steps: range) -> "_Share":
        whole = TrainSampler(
            length=len(dataset),
            enlarge_ratio=phase.section.dataset_enlarge_ratio,
            batch_size=phase.section.batch_size_per_gpu,
            seed=self._options.manual_seed,
            start_draw=self.draw_after(steps.start - 1),
            num_batches=len(steps) * phase.batches,
        )
        return _Share(whole, phase.batches)

    def read_again(self, step: int) -> list[Batch]:
        """Reload this rank's batches of a step. The step is in the current phase, as each phase ends with a check."""
        if self.period:
            step = (step - 1) % self.period + 1
        sampler = self._sampler(self._phase, self.dataset, range(step, step + 1))
        no_workers = replace(self._phase.section, num_worker_per_gpu=0)
        with closing(build_train_loader(self.dataset, no_workers, sampler, pin_memory=False)) as batches:
            return list(batches)

    def steps(
        self, model: RestorationModel, bad: BadSamples, progress: TrainLog
    ) -> Generator[tuple[int, list[Batch]], None, None]:
        """Yield the number of each step and its micro-batches; close the generator to stop the workers.

        ``progress`` measures the time that the loop waits for them, excluding the work after a step.
        """
        for number, (phase, sample) in enumerate(self.remaining):
            if phase is not self._phase:
                self._enter(phase, sample)
            progress.pause()  # also for a validation before the first step
            self._begin_in_log(number, model, progress)
            steps = self._steps(phase)
            with closing(self._batches_by_step(model, phase, steps, bad)) as by_step:
                for step, batches in zip(steps, _repeated(by_step, self.period), strict=not self.period):
                    progress.data_ready()
                    yield step, batches
                    progress.pause()
                    note_progress()

    def _begin_in_log(self, number: int, model: RestorationModel, progress: TrainLog) -> None:
        """Give the log the loss terms, the length and the advice for slow loading of ``remaining[number]``."""
        phase, sample = self.remaining[number]
        terms = model.loss_terms(values_of(sample, "gt") * phase.recipe_batch)
        progress.begin_phase(phase.last, self._work_after(number), terms, phase.samples)
        size = batch_bytes(self.dataset, phase.section.batch_size_per_gpu)
        on_gpu = model.device.type == "cuda"
        progress.data_advice = advice_for_slow_data(phase.section, size, on_gpu=on_gpu)
        if phase.section.num_worker_per_gpu == "auto":
            log.info("datasets.train.%s", describe_auto(phase.section, size, on_gpu=on_gpu))

    def trial_batches(
        self, model: RestorationModel, phase: Phase, sample: Batch, root: Path, *, period: int | None = None
    ) -> Generator[list[Batch], None, None]:
        """Return the micro-batches of any number of steps of a phase, for a trial in the run folder ``root``.

        With ``period``, the samples of that many first steps are read again and again.
        """
        if phase is not self._phase:
            self._enter(phase, sample)
        bad = BadSamples(root / BAD_SAMPLES, phase.section.max_bad_samples)
        endless = range(phase.first, phase.first + 10**9)
        return self._batches_by_step(model, phase, endless, bad, period)

    def _work_after(self, number: int) -> float:
        """Return the work of the phases after ``remaining[number]``, in steps of that phase."""

        def work_of_step(phase: Phase, sample: Batch) -> int:
            return phase.samples * values_of(sample, "lq")

        later_work = 0
        for phase, sample in self.remaining[number + 1 :]:
            later_work += len(self._steps(phase)) * work_of_step(phase, sample)
        return later_work / work_of_step(*self.remaining[number])

    def _batches_by_step(
        self, model: RestorationModel, phase: Phase, steps: range, bad: BadSamples, period: int | None = None
    ) -> Generator[list[Batch], None, None]:
        """Yield this process's micro-batches of each step, and set the weight that the model gives them."""
        if self._fits_batch:
            model.batches_per_process = phase.batches / dist.world_size()
            factor = phase.recipe_batch / phase.section.batch_size_per_gpu
            model.loss_factors = dict.fromkeys(self.summed_terms, factor)
        sampler = self._sampler(phase, self.dataset, steps)
        sampler.period = period
        pin_memory = model.device.type == "cuda"
        loader = build_train_loader(self.dataset, phase.section, sampler, pin_memory=pin_memory)
        with closing(loader), with_advice_on_bad_samples(phase.section.on_bad_sample):
            yield from grouped(bad.watched(loader), sampler.per_step)

    def _enter(self, phase: Phase, sample: Batch) -> None:
        log.info("%s", phase.describe(sample))
        self._phase = phase
        self.dataset = None  # with cache_data, two sets may not fit
        empty_cache()  # the GPU's cached blocks have the old sizes
        with quick_start():
            self.dataset = phase.dataset(self._options)
        dist.wait_for_all()


class _Share(TrainSampler):
    """The sampler of this rank. A step's batches are dealt round-robin, so the first ranks may get one more.

    Args:
        whole: The batches of all processes.
        batches: The number of batches of one step, over all processes.

    Attributes:
        period: The number of steps after which the batches repeat without end; None: they do not.
    """

    def __init__(self, whole: TrainSampler, batches: int) -> None:
        self.batch_size = whole.batch_size
        self._whole = whole
        self._batches = batches
        self._own = range(dist.rank(), batches, dist.world_size())
        self.per_step = len(self._own)
        self.period: int | None = None

    def __len__(self) -> int:
        return len(self._whole) // self._batches * self.per_step

    def __iter__(self) -> Iterator[list[tuple[int, int]]]:
        batches = iter(self._whole)
        if self.period is not None:
            batches = itertools.cycle(itertools.islice(batches, self.period * self._batches))
        for number, batch in enumerate(batches):
            if number % self._batches in self._own:
                yield batch


def _repeated(by_step: Iterator[list[Batch]], period: int | None) -> Iterator[list[Batch]]:
    """Return the batches of the first ``period`` steps without end, as copies: a step may change them in place."""
    if period is None:
        return by_step
    return map(copy.deepcopy, itertools.cycle(itertools.islice(by_step, period)))


def grouped(batches: Iterable[Batch], count: int) -> Iterator[list[Batch]]:
    """Yield lists of ``count`` batches."""
    group: list[Batch] = []
    for batch in batches:
        group.append(batch)
        if len(group) == count:
            yield group
            group = []
