"""Count the samples of a step, and advise a user whose batch differs from the recipe's (train.reference_batch)."""

import logging
from collections.abc import Mapping
from typing import Any

from vsr.config import Options
from vsr.config.findings import found
from vsr.config.steps import scale_count
from vsr.processes import dist
from vsr.weights.model_class import steps_itself

log = logging.getLogger(__name__)


def stated_batch(options: Options) -> int:
    """Return batch_size_per_gpu x train.accumulate, the samples per process and step that the options state."""
    return options.datasets["train"].batch_size_per_gpu * options.training.accumulate


def samples_a_step(options: Options) -> int:
    """Return the total batch size over all processes and accumulation, ignoring datasets.train.schedule."""
    if fits_batch(options):
        return options.training.reference_batch or stated_batch(options)
    return stated_batch(options) * dist.world_size()


def fits_batch(options: Options) -> bool:
    """Return train.fit_batch. If unset, it is on whenever the batch would otherwise differ from the recipe's."""
    train = options.training
    if train.fit_batch is not None:
        return train.fit_batch
    has_the_total = train.reference_batch == stated_batch(options) * dist.world_size()
    is_divided_alike = train.reference_batch_per_gpu in (None, options.datasets["train"].batch_size_per_gpu)
    if train.reference_batch is None or (has_the_total and is_divided_alike):
        return False
    takes_larger = stated_batch(options) > train.reference_batch and "other_batch" in options.accept
    return not (takes_larger or train.scale_iterations or steps_itself(options))


def recipe_batch(options: Options) -> int:
    """Return the batch size per GPU whose gradient the run reproduces, ignoring datasets.train.schedule."""
    stated = options.datasets["train"].batch_size_per_gpu
    return (options.training.reference_batch_per_gpu or stated) if fits_batch(options) else stated


def batch_factor(options: Options) -> float:
    """Return the factor by which train.scale_iterations multiplies the numbers of steps; 1 without it."""
    train = options.training
    if not train.scale_iterations or train.reference_batch is None:
        return 1
    return train.reference_batch / samples_a_step(options)


def check_stated_batch(options: Options, stored: Mapping[str, Any] | None = None) -> None:
    """Refuse a batch size above train.reference_batch unless train.fit_batch is true, as vsr would reduce it.

    Args:
        stored: The options of the state that the run continues from.
    """
    train = options.training
    stated = stated_batch(options)
    total = samples_a_step(options)
    if stated <= total or train.fit_batch:
        return
    found(
        "other_batch",
        f"datasets.train.batch_size_per_gpu: expected at most the {total} samples per step of train.reference_batch, "
        f"got {_as_product(options)}. For another total set train.reference_batch: {stated * dist.world_size()}; for "
        "the recipe's, lower the batch",
        is_new=stored is not None and _stored_batch(stored) not in (None, stated),
    )


def _stored_batch(stored: Mapping[str, Any]) -> int | None:
    size = ((stored.get("datasets") or {}).get("train") or {}).get("batch_size_per_gpu")
    return size * (stored.get("train") or {}).get("accumulate", 1) if size else None


def _as_product(options: Options, processes: int = 1) -> str:
    """Describe the stated batch: '4 x 2 (train.accumulate) x 8 processes'."""
    text = str(options.datasets["train"].batch_size_per_gpu)
    if options.training.accumulate > 1:
        text += f" x {options.training.accumulate} (train.accumulate)"
    return f"{text} x {processes} processes" if processes > 1 else text


def report_batch(options: Options) -> None:
    """Log it if the samples per step differ from the stated batch size, or from train.reference_batch.

    A difference from train.reference_batch is refused, unless train.fit_batch: false or train.scale_iterations is set.
    """
    train = options.training
    reference = train.reference_batch
    samples = samples_a_step(options)
    stated = stated_batch(options) * dist.world_size()
    if reference is None or reference == samples:
        if reference and stated > samples:
            log.warning(
                "datasets.train.batch_size_per_gpu: %s is reduced, as each step takes the %d samples of "
                "train.reference_batch. For the larger batch, set that to %d",
                _as_product(options, dist.world_size()), samples, stated,
            )  # fmt: skip
        elif fits_batch(options) and train.fit_batch is None and stated < samples:
            log.info(
                "train.fit_batch: each step takes the %d samples of train.reference_batch, which takes longer on "
                "fewer GPUs. --hours shortens the run; train.fit_batch: false keeps batch_size_per_gpu", samples,
            )  # fmt: skip
        return
    if not train.scale_iterations:
        text = f"a step takes {samples} samples, but the recipe is meant for {reference} (train.reference_batch)"
        if train.fit_batch is None:  # its model class cannot accumulate, or a larger batch is accepted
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
    if not steps_itself(options):
        ways.append("train.fit_batch: true")
    by_hand = _batch_by_hand(options, reference)
    if by_hand:
        ways.append(by_hand)
    if reference < dist.world_size() or not ways:
        ways = [f"a number of processes that divides {reference}"]

    text = f"For the recipe's training use {', or '.join(ways)}"
    if samples > reference:  # do not suggest scale_iterations: fewer steps with a larger batch give worse results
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
    if steps_itself(options):  # it cannot accumulate, so its batch may have to grow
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
