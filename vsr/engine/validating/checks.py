"""Checks before the first step, so that an error which would stop the first validation stops the start of a run."""

import contextlib
import functools
import logging
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from torch.utils.data import default_collate

from vsr.data.file_list import file_list
from vsr.data.files.clips import ClipSet
from vsr.data.fingerprint import spread
from vsr.data.inventory import compare_inventories
from vsr.data.loading.verify import items_of, read_item
from vsr.data.sample import prefixed
from vsr.engine.run_folder import RunFolder
from vsr.engine.validating.definitions import restores_itself, warn_of_unapplied_methods
from vsr.engine.validating.frame_pictures import output_pictures
from vsr.engine.validating.loaded_set import LoadedSet
from vsr.engine.validating.memory_pictures import memory_pictures
from vsr.interfaces import spec_of
from vsr.models import restorer
from vsr.models.alone import check_alone, restore_alone
from vsr.models.own_code import warning_of_raw_weights
from vsr.models.restoration import RestorationModel
from vsr.processes import dist
from vsr.runs.validations import ValidationState, read_state
from vsr.utils.memory import out_of_memory
from vsr.utils.progress import Progress
from vsr.utils.seeds import seeded

log = logging.getLogger(__name__)

SECONDS = 3.0  # to read samples in their order; then as long again for samples from all over the rest
SPREAD = 32  # of those, at most
LEAST = 4  # of those, however long they take


def check_validation(
    model: RestorationModel, sets: Sequence[LoadedSet], folder: RunFolder, *, is_finished: bool
) -> None:
    """Read and check samples of the sets, and restore and measure one of each. Every process calls it.

    Args:
        model: The model, with the weights that the run continues from.
        sets: The validation sets.
        folder: The folder of the run. A set whose files an earlier validation has read is not read again.
        is_finished: The run has no steps left.
    """
    if model.options.val.compare_alone and set(model.options.datasets) == {"train"}:
        raise ValueError("val.compare_alone: expected a validation set, got none. Add datasets.val, or remove this.")
    for part in sets:
        check_val_options(part, model)
    if is_finished:
        # Only a trial shows which methods a user's ``restore`` applies, and so whether the stored results still hold.
        if restores_itself(model):
            for part in sets:
                try_first_samples(part, model)
        return
    try:
        state = read_state(folder.root)
    except (ValueError, OSError):  # the validation reports it
        state = ValidationState()
    for part in sets:
        files, validated = folder.data.get(part.key), state.files.get(part.name)
        is_known = files and validated and not compare_inventories(validated, files)
        if not model.validates_itself and not is_known:
            check_samples(part, model)
        dist.wait_for_all()
        try_first_samples(part, model)


def check_val_options(part: LoadedSet, model: RestorationModel) -> None:
    """Raise ValueError if val.crop_frames or val.compare_alone has no meaning for this model on this set."""
    val = model.options.val
    if val.crop_frames and model.validates_itself:
        raise ValueError(
            f"val.crop_frames: expected 0 for {model.options.model_type}, which runs its own validation, got "
            f"{val.crop_frames}. Remove it."
        )
    if not val.compare_alone:
        return
    with seeded(0):  # a user's data set may draw from the global random numbers
        sample = part.first_sample(model)
    check_alone(model, sample, f"datasets.{part.key}")
    if not model.metrics:
        raise ValueError("val.compare_alone: expected a metric in val.metrics to compare by, got none. Add one.")


def check_samples(part: LoadedSet, model: RestorationModel) -> None:
    """Raise an error, with its name, for a sample of this process's share that cannot be read or does not fit."""
    where = f"datasets.{part.key}"
    progress = Progress(f"{where}: checking", None, unit="samples")
    samples = samples_to_check(part.dataset, rank=dist.rank(), world_size=dist.world_size())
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


def try_first_samples(part: LoadedSet, model: RestorationModel) -> None:
    """Restore and measure as few samples as run the network, every metric and every option of val."""
    model.set_key = part.key
    if model.options.val.draw_memory:
        next(memory_pictures(part, model))
    if model.validates_itself:
        model.validate_set(part.dataset, part.key, stop=lambda: False, trial=True)
        return
    batches = [default_collate([sample]) for sample in _trial_samples(part, model)]
    try:
        with _without_warnings_of_frames(), warning_of_raw_weights(model, model.network_g, model.inference_network):
            restorer.Restorer.validate(model, batches)  # not model.validate: a subclass may count validations
            if model.options.val.compare_alone:
                restorer.Restorer.validate(model, batches[:1], restore=functools.partial(restore_alone, model))
        for name in model.options.val.save_outputs:
            list(output_pictures(model, batches, name))
    except (RuntimeError, MemoryError) as error:
        if not out_of_memory(error):  # the first step reports that, with advice
            raise
        log.warning("datasets.%s: restoring a sample ran out of memory. Set val.tile, or val.chunk", part.key)
        return
    warn_of_unapplied_methods(model, part)


def _trial_samples(part: LoadedSet, model: RestorationModel) -> list[Any]:
    """Return the first sample, or two if metrics compare frames. Of clips the shortest, which may be too short."""
    dataset = part.dataset
    clips = getattr(dataset, "clips", None)
    if hasattr(dataset, "frame") and isinstance(clips, ClipSet):
        shortest = min(range(len(dataset)), key=clips.lengths.__getitem__)
        if not part.reads_by_frame(model):
            return [dataset[shortest]]
        needed = max(2, spec_of(model.network_g).num_frame or 0, model.options.val.chunk)
        return [dataset.frame(shortest, frame) for frame in range(min(needed, clips.lengths[shortest]))]
    compares_frames = any(metric.follows for metric in model.metrics.values())
    if compares_frames and part.facts.consecutive and len(dataset) > 1:
        return [dataset[0], dataset[1]]
    return [part.first_sample(model)]


@contextlib.contextmanager
def _without_warnings_of_frames() -> Iterator[None]:
    """Drop the warnings of frames without a value: those of an untrained network mean nothing."""
    was_disabled = restorer.log.disabled
    restorer.log.disabled = True
    try:
        yield
    finally:
        restorer.log.disabled = was_disabled
