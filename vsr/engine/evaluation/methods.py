"""The methods that restore a set: the network, and baselines such as bicubic. A new baseline needs only this file.

The functions at the end try a set before the first step, so that errors show long before the first validation.
"""

import itertools
import logging
import math
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from torch.utils.data import default_collate

from vsr.data.file_list import file_list
from vsr.data.files.clips import clips_of
from vsr.data.loading.loader import items_of, read_item
from vsr.data.worker_status import prefixed
from vsr.engine.evaluation.definitions import warn_of_unapplied_methods
from vsr.engine.evaluation.frame_pictures import enlarged_input, examples_of, output_pictures, writing_in_thread
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.stopping import StopRequest
from vsr.interfaces import spec_of
from vsr.models.alone import check_alone, restore_alone
from vsr.models.restoration import RestorationModel
from vsr.models.validation.inference_parts import (
    Batch,
    OnFrame,
    Restore,
    SetRules,
    meter_of,
    on_set,
    restore_and_measure,
    takes_batches,
)
from vsr.processes import dist
from vsr.reports.results import Example, Results
from vsr.runs.origin import listed
from vsr.utils.frame_indices import spread
from vsr.utils.memory import out_of_memory
from vsr.utils.progress import Progress
from vsr.utils.records import Record
from vsr.utils.seeds import seeded

log = logging.getLogger(__name__)

NETWORK, INPUT, ALONE = "network", "input", "alone"  # names of methods

# Before the first step, samples are checked in order, and then some more that are spread over the rest of the set.
READING_SECONDS = 3.0  # the time limit of each of these two parts
MOST_SPREAD = 32  # the maximum number of spread samples
FEWEST_SPREAD = 4  # the minimum number of spread samples, however long they take


@dataclass(frozen=True)
class Method:
    """A way to restore the samples of a set.

    Args:
        restore: Maps a prepared batch to its frames; None: the model's network.
        is_fixed: Its results do not depend on the weights, so a run measures it only once.
    """

    name: str
    model: RestorationModel
    restore: Restore | None = None
    is_fixed: bool = False

    def validate_on(
        self, eval_set: LoadedSet, on_frame: OnFrame | None = None, stop: StopRequest | None = None
    ) -> list[Record]:
        """Restore and measure the whole set, split over the processes; every process returns all records.

        Args:
            on_frame: Saves a restored frame; it runs in a thread.
            stop: A process that is asked to stop skips the rest of its share.
        """
        if self.is_fixed and self.name in eval_set.fixed_records:
            return eval_set.fixed_records[self.name]
        model = self.model
        lead = eval_set.lead(model)  # frames from the previous rank's share, for metrics that compare neighbours
        title = eval_set.name if self.name == NETWORK else f"{eval_set.name}, {self.name}"
        saving = writing_in_thread(on_frame) if on_frame else nullcontext()
        with eval_set.batches(model, title, stop=stop, lead=lead) as batches, saving as hand_over:
            records = model.validate(
                batches, restore=self.restore, on_frame=hand_over, lead=lead, after_gaps=eval_set.after_gaps()
            )
        dist.wait_for_all()  # until all ranks have written their last images
        eval_set.share_rounding(model)
        if self.is_fixed and (stop is None or not stop.asked()):  # a stopped pass is incomplete
            eval_set.fixed_records[self.name] = records
        return records


class NetworkMethod(Method):
    """The network of a model class, in vsr's validation."""

    def validate_on(
        self, eval_set: LoadedSet, on_frame: OnFrame | None = None, stop: StopRequest | None = None
    ) -> list[Record]:
        self.model.share_statistics()
        records = super().validate_on(eval_set, on_frame, stop)
        warn_of_unapplied_methods(self.model, eval_set)
        return records

    def check(self, eval_set: LoadedSet) -> None:
        """Raise ValueError if the options of val have no meaning on a set, or its workers would lack memory."""
        check_alone_on(eval_set, self.model)
        eval_set.check_memory(self.model)

    def check_samples(self, eval_set: LoadedSet) -> None:
        """Raise an error that names the sample if one in this rank's share is unreadable or does not fit the model."""
        where = f"datasets.{eval_set.key}"
        progress = Progress(f"{where}: checking", None, unit="samples")
        samples = samples_to_check(eval_set.dataset, rank=dist.rank(), world_size=dist.world_size())
        while True:
            with prefixed(where):
                sample = next(samples, None)
            if sample is None:
                return
            with prefixed(f"sample {sample['key']}"):
                self.model.check_sample(sample, where, train=False)
            progress.step()

    def try_out(self, eval_set: LoadedSet) -> None:
        """Do a dry run on the fewest samples that exercise the network, every metric and every option of val."""
        model = self.model
        with on_set(model, SetRules(key=eval_set.key)):  # no crop_frames, which might drop all of these frames
            try_memory_pictures(eval_set, model)
            _try_batches(eval_set, model, [default_collate([sample]) for sample in _trial_samples(eval_set, model)])

    def check_replaceable(self) -> None:
        """Raise ValueError unless the frames of another program can be measured in place of the network's."""

    def examples(self, eval_set: LoadedSet, results: Results, pictures: Path) -> list[Example]:
        """Return pictures of a set for a report; ``pictures`` is the folder of its saved frames."""
        return examples_of(eval_set, self.model, results, pictures)


class OwnValidation(NetworkMethod):
    """The network of a model class that loads and measures whole sets itself, so that vsr sees no frame."""

    def validate_on(
        self, eval_set: LoadedSet, on_frame: OnFrame | None = None, stop: StopRequest | None = None
    ) -> list[Record]:
        samples = itertools.count(1)

        def ends() -> bool:  # the class asks before each sample
            return next(samples) > (eval_set.most_samples or math.inf) or (stop is not None and stop.asked())

        self.model.share_statistics()
        with on_set(self.model, SetRules(key=eval_set.key)):
            return self.model.validate_set(eval_set.dataset, eval_set.key, stop=ends)

    def check(self, eval_set: LoadedSet) -> None:
        val = self.model.options.val
        for key, unset in (("crop_frames", "0"), ("compare_alone", "false"), ("save_outputs", "none")):
            if value := getattr(val, key):
                raise ValueError(f"val.{key}: expected {unset} for {self._described}, got {listed(value)}. Remove it.")

    def check_samples(self, eval_set: LoadedSet) -> None:
        """Do nothing, because the model class loads the samples itself."""

    def try_out(self, eval_set: LoadedSet) -> None:
        with on_set(self.model, SetRules(key=eval_set.key)):
            try_memory_pictures(eval_set, self.model)
            self.model.validate_set(eval_set.dataset, eval_set.key, stop=lambda: False, trial=True)

    def check_replaceable(self) -> None:
        raise ValueError(
            f"--restored: expected a model class of vsr, got {self._described}. Use an option file with ImageModel, "
            "VideoModel or StereoModel."
        )

    def examples(self, eval_set: LoadedSet, results: Results, pictures: Path) -> list[Example]:
        return []

    @property
    def _described(self) -> str:
        return f"{self.model.options.model_type}, which runs its own validation"


def network_of(model: RestorationModel) -> NetworkMethod:
    """Return the method of a model's network."""
    return OwnValidation(NETWORK, model) if model.validates_itself else NetworkMethod(NETWORK, model)


def baselines_of(model: RestorationModel, eval_set: LoadedSet) -> dict[str, Method]:
    """Return the baselines that need no network, by name. ``INPUT``, the bicubic one, gets a column in the table."""
    baselines = {}
    enlarged = input_of(model, eval_set)
    if enlarged and (model.options.val.compare_bicubic or model.compares_input):
        if INPUT in eval_set.fixed_records or eval_set.compares_input(model):
            baselines[INPUT] = enlarged
        elif not eval_set.has_noted_bands:
            eval_set.has_noted_bands = True
            log.info("%s: val.compare_bicubic is ignored, as there is no GT with the bands of LQ", eval_set.name)
    for name, restore in model.baselines().items():
        baselines[name] = Method(name, model, restore, is_fixed=True)
    return baselines


def input_of(model: RestorationModel, eval_set: LoadedSet) -> Method | None:
    """Return the method that only enlarges the input, by antialiased bicubic; None: it cannot be measured."""
    if model.validates_itself:
        return None
    enlarge = partial(enlarged_input, model=model, baseline_frame=eval_set.facts.baseline_frame)
    return Method(INPUT, model, takes_batches(enlarge), is_fixed=True)


def alone_of(model: RestorationModel) -> Method:
    """Return the method that runs the network without neighbouring frames, or without the other stereo view."""
    return Method(ALONE, model, partial(restore_alone, model))


# ---------------------------------------------------------------- trials before the first step


def check_alone_on(eval_set: LoadedSet, model: RestorationModel) -> None:
    """Raise ValueError if val.compare_alone has no meaning for this model on this set."""
    if not model.options.val.compare_alone:
        return
    with seeded(0):  # a user's data set may draw from the global random numbers
        sample = eval_set.first_sample(model)
    check_alone(model, sample, f"datasets.{eval_set.key}")
    if not model.metrics:
        raise ValueError("val.compare_alone: expected a metric in val.metrics to compare by, got none. Add one.")


def samples_to_check(dataset: Any, *, rank: int = 0, world_size: int = 1) -> Iterator[Mapping[str, Any]]:
    """Yield the samples to check: all of a small set, or a few seconds' worth spread over a large or slow set."""
    items = items_of(dataset, rank, world_size)
    done = 0
    if file_list(dataset).is_small:
        end = time.monotonic() + READING_SECONDS
        while done < len(items) and time.monotonic() < end:
            yield read_item(dataset, items[done])
            done += 1
    rest = list(spread(items[done:], MOST_SPREAD))
    stride = MOST_SPREAD // FEWEST_SPREAD
    end = time.monotonic() + READING_SECONDS
    for first in range(stride):
        yield from (read_item(dataset, item) for item in rest[first::stride])
        if time.monotonic() > end:
            return


def try_memory_pictures(eval_set: LoadedSet, model: RestorationModel) -> None:
    """Draw the first picture of val.draw_memory, if that is set."""
    if model.options.val.draw_memory:
        from vsr.engine.evaluation.memory_pictures import memory_pictures

        next(memory_pictures(eval_set, model))


def _try_batches(eval_set: LoadedSet, model: RestorationModel, batches: Sequence[Batch]) -> None:
    meter = replace(meter_of(model), warns=False)  # an untrained network may well give frames without a finite value
    try:
        restore_and_measure(model, batches, meter=meter)
        if model.options.val.compare_alone:
            restore_and_measure(model, batches[:1], restore=partial(restore_alone, model), meter=meter)
        for name in model.options.val.save_outputs:
            list(output_pictures(model, batches, name))
    except (RuntimeError, MemoryError) as error:
        if not out_of_memory(error):  # the first step reports that, with advice
            raise
        log.warning("datasets.%s: restoring a sample ran out of memory. Set val.tile, or val.chunk", eval_set.key)
        return
    warn_of_unapplied_methods(model, eval_set)


def _trial_samples(eval_set: LoadedSet, model: RestorationModel) -> list[Any]:
    """Return the first sample, or two if metrics compare frames. For clips, take the shortest, as the worst case."""
    dataset = eval_set.dataset
    clips = clips_of(dataset)
    if hasattr(dataset, "frame") and clips is not None:
        shortest = min(range(len(dataset)), key=clips.lengths.__getitem__)
        if not eval_set.reads_by_frame(model):
            return [dataset[shortest]]
        needed = max(2, spec_of(model.network_g).num_frame or 0, model.options.val.chunk)
        return [dataset.frame(shortest, frame) for frame in range(min(needed, clips.lengths[shortest]))]
    compares_frames = any(metric.follows for metric in model.metrics.values())
    if compares_frames and eval_set.facts.consecutive and len(dataset) > 1:
        return [dataset[0], dataset[1]]
    return [eval_set.first_sample(model)]
