"""Try a set with a model before the first step, so that an error shows now, and not in the first validation."""

import functools
import logging
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from torch.utils.data import default_collate

from vsr.data.file_list import file_list
from vsr.data.files.clips import clips_of
from vsr.data.loading.loader import items_of, read_item
from vsr.data.worker_status import prefixed
from vsr.engine.evaluation.definitions import warn_of_unapplied_methods
from vsr.engine.evaluation.frame_pictures import output_pictures
from vsr.engine.evaluation.sets import LoadedSet
from vsr.interfaces import spec_of
from vsr.models.restoration import RestorationModel
from vsr.models.support.alone import check_alone, restore_alone
from vsr.models.support.inference_parts import Batch, SetRules, meter_of, on_set, restore_and_measure
from vsr.processes import dist
from vsr.utils.frame_indices import spread
from vsr.utils.memory import out_of_memory
from vsr.utils.progress import Progress
from vsr.utils.seeds import seeded

log = logging.getLogger(__name__)

SECONDS = 3.0  # to read samples in their order; then as long again for samples from all over the rest
SPREAD = 32  # of those, at most
LEAST = 4  # of those, however long they take


def check_alone_on(eval_set: LoadedSet, model: RestorationModel) -> None:
    """Raise ValueError if val.compare_alone has no meaning for this model on this set."""
    if not model.options.val.compare_alone:
        return
    with seeded(0):  # a user's data set may draw from the global random numbers
        sample = eval_set.first_sample(model)
    check_alone(model, sample, f"datasets.{eval_set.key}")
    if not model.metrics:
        raise ValueError("val.compare_alone: expected a metric in val.metrics to compare by, got none. Add one.")


def check_samples(eval_set: LoadedSet, model: RestorationModel) -> None:
    """Raise an error, with its name, for a sample of this process's share that cannot be read or does not fit."""
    where = f"datasets.{eval_set.key}"
    progress = Progress(f"{where}: checking", None, unit="samples")
    samples = samples_to_check(eval_set.dataset, rank=dist.rank(), world_size=dist.world_size())
    while True:
        with prefixed(where):
            sample = next(samples, None)
        if sample is None:
            return
        with prefixed(f"sample {sample['key']}"):
            model.check_sample(sample, where, train=False)
        progress.step()


def samples_to_check(dataset: Any, *, rank: int = 0, world_size: int = 1) -> Iterator[Mapping[str, Any]]:
    """Yield every sample of a small set; of a large or slow one as many from all over it as take some seconds."""
    items = items_of(dataset, rank, world_size)
    done = 0
    if file_list(dataset).is_small:
        end = time.monotonic() + SECONDS
        while done < len(items) and time.monotonic() < end:
            yield read_item(dataset, items[done])
            done += 1
    rest = list(spread(items[done:], SPREAD))
    stride = SPREAD // LEAST
    end = time.monotonic() + SECONDS
    for first in range(stride):
        yield from (read_item(dataset, item) for item in rest[first::stride])
        if time.monotonic() > end:
            return


def try_first_samples(eval_set: LoadedSet, model: RestorationModel) -> None:
    """Restore and measure as few samples as run the network, every metric and every option of val."""
    with on_set(model, SetRules(key=eval_set.key)):  # no frame is left out: these may be the only ones
        try_memory_pictures(eval_set, model)
        _try_batches(eval_set, model, [default_collate([sample]) for sample in _trial_samples(eval_set, model)])


def try_memory_pictures(eval_set: LoadedSet, model: RestorationModel) -> None:
    """Draw the first picture of val.draw_memory, if that is set."""
    if model.options.val.draw_memory:
        from vsr.engine.evaluation.memory_pictures import memory_pictures

        next(memory_pictures(eval_set, model))


def _try_batches(eval_set: LoadedSet, model: RestorationModel, batches: Sequence[Batch]) -> None:
    meter = replace(meter_of(model), warns=False)  # the frames of an untrained network may well have no value
    try:
        restore_and_measure(model, batches, meter=meter)
        if model.options.val.compare_alone:
            restore_and_measure(model, batches[:1], restore=functools.partial(restore_alone, model), meter=meter)
        for name in model.options.val.save_outputs:
            list(output_pictures(model, batches, name))
    except (RuntimeError, MemoryError) as error:
        if not out_of_memory(error):  # the first step reports that, with advice
            raise
        log.warning("datasets.%s: restoring a sample ran out of memory. Set val.tile, or val.chunk", eval_set.key)
        return
    warn_of_unapplied_methods(model, eval_set)


def _trial_samples(eval_set: LoadedSet, model: RestorationModel) -> list[Any]:
    """Return the first sample, or two if metrics compare frames. Of clips the shortest, which may be too short."""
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
