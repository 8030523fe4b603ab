"""Measure a model on validation or test sets: ``evaluate`` serves both, and returns ``Results`` to write."""

import logging
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import partial
from typing import TypeVar

import numpy as np
from torch import Tensor
from tqdm import tqdm

from vsr import interfaces
from vsr.config import Options
from vsr.data.loading.loader import share_of
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.validating.checks import try_first_samples
from vsr.engine.validating.definitions import (
    definitions,
    higher_is_better,
    origin_of,
    warn_of_unapplied_methods,
)
from vsr.engine.validating.frame_pictures import (
    enlarged_input,
    output_pictures,
    pictures_of,
)
from vsr.engine.validating.loaded_set import LoadedSet
from vsr.engine.validating.memory_pictures import memory_pictures
from vsr.models.alone import describe_alone, restore_alone
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.restorer import OnFrame, Restore
from vsr.processes import dist
from vsr.reports.summary import Results
from vsr.runs.origin import Origin
from vsr.utils.progress import duration_text
from vsr.utils.records import Record

log = logging.getLogger(__name__)

Item = TypeVar("Item")
SECONDS_BETWEEN_LINES = 60


class Evaluator(LoadedSet):
    """Measures a model and its baselines on one section of ``datasets``.

    Args:
        key: The key of the section, 'val' or 'test_2'.
        options: The options of the run.
    """

    def __init__(self, key: str, options: Options) -> None:
        super().__init__(key, options)
        self._baseline_records: dict[str, list[Record]] = {}  # they never change
        self._has_noted_bands = False

    # ---------------------------------------------------------------- measuring

    def measure(
        self,
        model: RestorationModel,
        on_frame: OnFrame | None = None,
        *,
        stop: StopRequest | None = None,
        restore: Restore | None = None,
    ) -> list[Record]:
        """Restore and measure the whole set, split over the processes; every process returns all records.

        A process that is asked to stop skips the rest of its share. ``restore`` replaces the model's network.
        """
        model.set_key = self.key
        if restore is None:
            model.share_statistics()
        if model.validates_itself and restore is None:
            return model.validate_set(self.dataset, self.key, stop=lambda: stop is not None and stop.asked())
        lead = self._lead(model)
        with self.batches(model, stop=stop, lead=lead) as batches:
            records = model.validate(
                batches, restore=restore, on_frame=on_frame, lead=lead, after_gaps=self.after_gaps()
            )
        rounding = self.rounding(model)
        rounding.some_rounded = dist.any_process(rounding.some_rounded)  # a set may mix depths
        rounding.some_unrounded = dist.any_process(rounding.some_unrounded)
        if restore is None:
            warn_of_unapplied_methods(model, self)
        return records

    def baseline(self, model: RestorationModel, *, stop: StopRequest | None = None) -> list[Record] | None:
        """Measure the input, upsampled if necessary, with the model's metrics; None if it should not be compared."""
        if model.validates_itself or not (self.compare_bicubic or model.compares_input):
            return None
        if "input" not in self._baseline_records and not self.compares_input(model):
            if not self._has_noted_bands:
                self._has_noted_bands = True
                log.info("%s: val.compare_bicubic is ignored, as there is no GT with the bands of LQ", self.name)
            return None
        return self.measure_input(model, stop=stop)

    def measure_input(self, model: RestorationModel, *, stop: StopRequest | None = None) -> list[Record]:
        """Measure the input, upsampled if necessary, with the model's metrics."""
        return self._measure_once("input", model, lambda batch: self.bicubic(batch, of_pairs=model.of_pairs), stop)

    def alone(self, model: RestorationModel, *, stop: StopRequest | None = None) -> list[Record] | None:
        """Measure the network without neighbours, or without the other view; None unless val.compare_alone is set."""
        if not self.options.val.compare_alone:
            return None
        return self.measure(model, stop=stop, restore=partial(restore_alone, model))

    def baselines(self, model: RestorationModel, *, stop: StopRequest | None = None) -> dict[str, list[Record]]:
        """Measure the baselines that the model class defines, by name."""
        return {name: self._measure_once(name, model, restore, stop) for name, restore in model.baselines().items()}

    def _measure_once(
        self, name: str, model: RestorationModel, restore: Restore, stop: StopRequest | None
    ) -> list[Record]:
        if name in self._baseline_records:
            return self._baseline_records[name]
        records = self.measure(model, stop=stop, restore=restore)
        if stop is None or not stop.asked():
            self._baseline_records[name] = records
        return records

    def save_outputs(
        self, model: RestorationModel, writer_of: Callable[[str], OnFrame], *, stop: StopRequest | None = None
    ) -> None:
        """Save the pictures of val.save_outputs and val.draw_memory; every process calls it.

        Each output takes another pass over the set, with the tiles, chunks and self-ensemble of the restored frames.

        Args:
            model: Restores the set.
            writer_of: Returns the function that saves the pictures of an output, given the name of their folder.
            stop: A process that is asked to stop skips the rest.
        """
        model.set_key = self.key
        for name in model.options.val.save_outputs:
            write = writer_of(f"{self.name}_{name}")
            with self.batches(model, stop=stop) as batches:
                for key, picture in output_pictures(model, batches, name):
                    write(key, picture)
            dist.wait_for_all()
        if model.options.val.draw_memory and dist.is_main():
            write = writer_of(f"{self.name}_memory")
            for key, picture in memory_pictures(self, model):
                write(key, picture)

    def bicubic(self, batch: Batch, scale: int | None = None, *, of_pairs: bool | None = None) -> Tensor:
        """Upsample a prepared batch of one by antialiased bicubic: (1, 3, H, W), (1, 6, H, W) or (1, t, 3, H, W)."""
        if of_pairs is None:
            of_pairs = batch["lq"].shape[-3] == 6 and self.options.color != "bands"
        return enlarged_input(self, batch, scale or self.scale, of_pairs=of_pairs)

    def pictures(
        self, model: RestorationModel, key: str, restored: np.ndarray | None = None
    ) -> tuple[np.ndarray, np.ndarray, np.ndarray | None]:
        """Return the upsampled input, the restored frame and the ground truth of one record; see ``pictures_of``."""
        return pictures_of(self, model, key, restored)

    # ---------------------------------------------------------------- loading

    @contextmanager
    def batches(
        self, model: RestorationModel, *, stop: StopRequest | None = None, lead: int = 0
    ) -> Iterator[Iterator[Batch]]:
        """Load this process's share, and the ``lead`` samples before it, in batches of one; show the progress."""
        model.rounding = self.rounding(model)
        model.left_out = self.left_out
        try:
            with closing(self.loader(model, lead)) as loader:
                batches = loader if stop is None else stop.until(loader)
                yield with_progress(dist.while_others_answer(batches), self.name, self.count_frames(loader))
        finally:
            model.left_out = ()

    def _lead(self, model: RestorationModel) -> int:
        """Return how many frames before this process's share, from the same clip, the metrics need."""
        share = share_of(len(self.dataset), dist.rank(), dist.world_size())
        needed = max(map(_frames_before, model.metrics.values()), default=0)
        if not needed or not share or share.start == 0 or not self.facts.consecutive:
            return 0
        keys = self.dataset.keys[max(0, share.start - needed) : share.start + 1]
        *clips_before, first_clip = [key.rpartition("/")[0] for key in keys]
        return clips_before.count(first_clip)

    # ---------------------------------------------------------------- checks and origin

    def try_one(self, model: RestorationModel) -> None:
        """Restore and measure the first sample, so that errors show before the first step."""
        try_first_samples(self, model)

    def check_memory(self, model: RestorationModel) -> None:
        """Raise ValueError if ``measure`` would find too little shared memory for its workers."""
        if model.validates_itself:
            return
        try:
            self.loader(model, self._lead(model))
        except ValueError as error:
            raise ValueError(f"datasets.{self.key}: {error}") from error

    def origin(self, model: RestorationModel, weights: str, revision: int = 0) -> Origin:
        """Return the origin of results on this set; see ``origin_of``."""
        return origin_of(self, model, weights, revision)


def _frames_before(metric: interfaces.Metric) -> int:
    """Return how many frames a metric needs before the first one that it measures; for two, see ``ClipValues``."""
    if metric.start_clip:
        return 2
    return 1 if metric.follows else 0


def evaluate(
    model: RestorationModel,
    sets: Sequence[Evaluator],
    on_frame: Callable[[Evaluator], OnFrame | None],
    *,
    stop: StopRequest | None = None,
    restore: Callable[[Evaluator], Restore] | None = None,
    with_alone: bool = True,
) -> Iterator[tuple[Evaluator, Results]]:
    """Measure a model and its baselines on each set, and summarise the results.

    Args:
        model: The model to measure; every process calls this alike.
        sets: The sets to measure it on.
        on_frame: Returns the function that is called with every restored frame of a set.
        stop: Ends this early if a process is asked to stop; an incomplete set is not yielded.
        restore: Returns the function that restores the batches of a set, instead of the model's network.
        with_alone: Whether to follow val.compare_alone.

    Yields:
        Each set with its results as soon as they are complete, so that they can be written before the next one.
    """
    for part in sets:
        began = time.perf_counter()
        records = part.measure(model, on_frame(part), stop=stop, restore=restore(part) if restore else None)
        seconds_of_all_processes = (time.perf_counter() - began) * dist.world_size()
        baseline = part.baseline(model, stop=stop)
        other_baselines = part.baselines(model, stop=stop)
        alone = part.alone(model, stop=stop) if with_alone else None
        if stop is not None and stop.asked():
            return
        results = Results(
            name=part.name,
            records=records,
            baseline=baseline,
            beside=part.beside,
            others=other_baselines,
            alone=alone,
            alone_means=describe_alone(model) if alone is not None else "",
            reference=part.reference(model),
            definitions=definitions(model, sets),
            higher_is_better={name: higher_is_better(model.options, model, name) for name in model.metrics},
            seconds=seconds_of_all_processes / max(len(records), 1),
        )
        yield part, results


def with_progress(items: Iterable[Item], name: str, count: int) -> Iterator[Item]:
    """Yield batches of ``count`` frames in all, and show rank 0's progress: a bar, or a line a minute."""
    shows_bar = dist.is_main() and sys.stderr.isatty()
    logs_lines = dist.is_main() and not shows_bar
    began = last_line = time.perf_counter()
    done = 0
    with tqdm(total=count, desc=name, unit="frame", leave=False, disable=not shows_bar, dynamic_ncols=True) as bar:
        for item in items:
            yield item
            frames = _frames_in(item)
            done += frames
            bar.update(frames)
            now = time.perf_counter()
            if logs_lines and now - last_line >= SECONDS_BETWEEN_LINES:
                last_line = now
                seconds_left = (now - began) / done * (count - done)
                log.info("%s: %d of %d frames, about %s left", name, done, count, duration_text(seconds_left))


def _frames_in(batch: object) -> int:
    if isinstance(batch, Mapping) and "frames" in batch:  # a whole clip
        return len(batch["frames"])
    return 1
