"""Count the samples of a step, and advise a user whose batch differs from the recipe's (train.reference_batch)."""

import logging

from vsr.config import Options
from vsr.config.findings import found
from vsr.config.steps import scale_count
from vsr.processes import dist
from vsr.registry import MODELS

log = logging.getLogger(__name__)


def samples_a_step(options: Options) -> int:
    """Return the number of samples per step over all processes, apart from a schedule."""
    train = options.training
    of_one_process = options.datasets["train"].batch_size_per_gpu * train.accumulate
    if fits_batch(options):
        return train.reference_batch or of_one_process
    return of_one_process * dist.world_size()


def fits_batch(options: Options) -> bool:
    """Return train.fit_batch. By default a run fits its batch if it would not get the recipe's otherwise."""
    train = options.training
    if train.fit_batch is not None:
        return train.fit_batch
    as_stated = options.datasets["train"].batch_size_per_gpu * train.accumulate * dist.world_size()
    return train.reference_batch not in (None, as_stated) and not (train.scale_iterations or has_own_step(options))


def has_own_step(options: Options) -> bool:
    """Return whether the model class was written for BasicSR and steps its optimisers itself: it cannot accumulate."""
    defines = getattr(MODELS.get(options.model_type), "defines", None)
    return defines is not None and bool(defines("optimize_parameters"))


def batch_factor(options: Options) -> float:
    """Return the factor by which train.scale_iterations multiplies the numbers of steps; 1 without it."""
    train = options.training
    if not train.scale_iterations or train.reference_batch is None:
        return 1
    return train.reference_batch / samples_a_step(options)


def report_batch(options: Options) -> None:
    """Log it if a step takes other samples than the recipe's; refuse that unless the options ask for it."""
    train = options.training
    reference = train.reference_batch
    samples = samples_a_step(options)
    if reference is None or reference == samples:
        if fits_batch(options) and train.fit_batch is None:
            log.info(
                "train.fit_batch: each step takes the %d samples of train.reference_batch, which takes longer on "
                "fewer GPUs. --hours shortens the run; train.fit_batch: false keeps batch_size_per_gpu", samples,
            )  # fmt: skip
        return
    if not train.scale_iterations:
        text = f"a step takes {samples} samples, but the recipe is meant for {reference} (train.reference_batch)"
        if train.fit_batch is None:  # its model class cannot accumulate
            found("other_batch", f"{text}. {_advice(options, reference, samples)}")
        else:
            log.info("%s. %s", text, _advice(options, reference, samples))
        return
    factor = batch_factor(options)
    log.info(
        "train.scale_iterations: %d samples per step instead of %d: numbers of steps are multiplied by %.4g "
        "(total_iter: %d instead of %d)",
        samples, reference, factor, scale_count(train.total_iter, factor), train.total_iter,
    )  # fmt: skip


def _advice(options: Options, reference: int, samples: int) -> str:
    """Return the options that give the recipe's samples per step on these processes."""
    ways = []
    if not has_own_step(options):
        ways.append("train.fit_batch: true")
    by_hand = _batch_by_hand(options, reference)
    if by_hand:
        ways.append(by_hand)
    if reference < dist.world_size() or not ways:
        ways = [f"a number of processes that divides {reference}"]

    text = f"For the recipe's training use {', or '.join(ways)}"
    if samples > reference:  # fewer steps with a larger batch end lower
        return text
    total = scale_count(options.training.total_iter, reference / samples)
    return f"{text}. train.scale_iterations: true keeps this batch, and takes more steps (total_iter: {total})"


def _batch_by_hand(options: Options, reference: int) -> str | None:
    """Return the batch and accumulation with which a step takes ``reference`` samples; None if there are none."""
    section = options.datasets["train"]
    per_process, rest = divmod(reference, dist.world_size())
    if rest:
        return None
    largest = section.batch_size_per_gpu
    if has_own_step(options):  # it cannot accumulate, so its batch may have to grow
        largest = per_process
    batch = max(size for size in range(1, largest + 1) if per_process % size == 0)

    changes = []
    if batch != section.batch_size_per_gpu:
        if section.schedule or section.mini_batch_sizes:  # the later phases have batches of their own
            return None
        changes.append(f"datasets.train.batch_size_per_gpu: {batch}")
    if per_process // batch != options.training.accumulate:
        changes.append(f"train.accumulate: {per_process // batch}")
    return " with ".join(changes)
