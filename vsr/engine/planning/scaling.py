"""Multiply the numbers of steps in the options, and compare the samples of a step with the recipe's."""

import logging
from dataclasses import replace
from typing import Any

from vsr.config import Component, Options
from vsr.processes import dist
from vsr.registry import MODELS

log = logging.getLogger(__name__)

# Arguments of schedulers that are numbers of steps, alone or in lists.
STEP_ARGUMENTS = ("periods", "milestones", "restarts", "T_max", "total_iter")


def samples_a_step(options: Options) -> int:
    """Return the number of samples per step over all processes, apart from a schedule."""
    train = options.train
    assert train is not None
    of_one_process = options.datasets["train"].batch_size_per_gpu * train.accumulate
    if train.fit_batch:
        return train.reference_batch or of_one_process
    return of_one_process * dist.world_size()


def has_own_step(options: Options) -> bool:
    """Return whether the model class was written for BasicSR and steps its optimisers itself: it cannot accumulate."""
    defines = getattr(MODELS.get(options.model_type), "defines", None)
    return defines is not None and bool(defines("optimize_parameters"))


def scale_iterations(options: Options, samples: int) -> Options:
    """Return the options with their numbers of training steps scaled to ``samples`` per step.

    Without ``train.reference_batch`` they stay unchanged. With it the difference is logged, and
    ``train.scale_iterations`` applies it to the numbers of ``scale_steps`` and to the scheduler's periods, milestones
    and restarts. The intervals of validation and checkpoints stay unchanged, because they are chosen by time.

    Args:
        options: From the option file.
        samples: Per step, over all processes.
    """
    train = options.train
    if train is None or train.reference_batch is None or train.reference_batch == samples:
        return options
    if not train.scale_iterations:
        log.warning(
            "a step takes %d samples, but the recipe is meant for %d (train.reference_batch). %s",
            samples, train.reference_batch, _advice(options, train.reference_batch, samples),
        )  # fmt: skip
        return options
    factor = train.reference_batch / samples
    log.info(
        "train.scale_iterations: %d samples per step instead of %d: numbers of steps are multiplied by %.4g "
        "(total_iter: %d instead of %d)",
        samples, train.reference_batch, factor, scale_count(train.total_iter, factor), train.total_iter,
    )  # fmt: skip
    scaled = scale_steps(options, factor)
    if train.scheduler is None:
        return scaled
    counts = {key: scale_count(value, factor) for key, value in train.scheduler.args.items() if key in STEP_ARGUMENTS}
    return with_scheduler_arguments(scaled, counts)


def _advice(options: Options, reference: int, samples: int) -> str:
    """Return the options that give the recipe's samples per step on these processes."""
    assert options.train is not None
    ways = [] if has_own_step(options) else ["train.fit_batch: true"]
    if by_hand := _batch_by_hand(options, reference):
        ways.append(by_hand)
    if reference < dist.world_size() or not ways:
        ways = [f"a number of processes that divides {reference}"]
    text = f"For the recipe's training use {', or '.join(ways)}"
    if samples > reference:  # fewer steps with a larger batch end lower
        return text
    total = scale_count(options.train.total_iter, reference / samples)
    return f"{text}. train.scale_iterations: true keeps this batch, and takes more steps (total_iter: {total})"


def _batch_by_hand(options: Options, reference: int) -> str | None:
    """Return the batch and accumulation with which a step takes ``reference`` samples; None if there are none."""
    assert options.train is not None
    section = options.datasets["train"]
    per_process, rest = divmod(reference, dist.world_size())
    if rest:
        return None
    largest = per_process if has_own_step(options) else section.batch_size_per_gpu
    batch = max(size for size in range(1, largest + 1) if per_process % size == 0)
    changes = []
    if batch != section.batch_size_per_gpu:
        if section.schedule or section.mini_batch_sizes:  # the later stages have batches of their own
            return None
        changes.append(f"datasets.train.batch_size_per_gpu: {batch}")
    if per_process // batch != options.train.accumulate:
        changes.append(f"train.accumulate: {per_process // batch}")
    return " with ".join(changes)


def scale_count(value: Any, factor: float) -> Any:
    """Multiply a number of steps, or a list of them. None, 0 and -1 stay: they mean 'at once' or 'never'."""
    if isinstance(value, list | tuple):
        return [scale_count(entry, factor) for entry in value]
    if value is None or value <= 0:
        return value
    return max(1, round(value * factor))


def scale_steps(options: Options, factor: float) -> Options:
    """Multiply total_iter, warmup_iter, net_d_init_iters, freeze.until, the stages of datasets.train and val.val_at."""
    train = options.train
    assert train is not None
    train = replace(
        train,
        total_iter=scale_count(train.total_iter, factor),
        warmup_iter=scale_count(train.warmup_iter, factor),
        net_d_init_iters=scale_count(train.net_d_init_iters, factor),
    )
    if train.freeze is not None:
        train = replace(train, freeze=replace(train.freeze, until=scale_count(train.freeze.until, factor)))

    section = options.datasets["train"]
    schedule = {
        name: replace(entry, from_step=scale_count(entry.from_step - 1, factor) + 1)
        for name, entry in section.schedule.items()
    }
    section = replace(section, schedule=schedule, iters=scale_count(section.iters, factor))
    val = replace(options.val, val_at=scale_count(options.val.val_at, factor))
    return replace(options, train=train, datasets={**options.datasets, "train": section}, val=val)


def with_scheduler_arguments(options: Options, arguments: dict[str, Any]) -> Options:
    """Return the options with these arguments in train.scheduler, which must exist."""
    train = options.train
    assert train is not None
    assert train.scheduler is not None
    scheduler = Component(type=train.scheduler.type, args={**train.scheduler.args, **arguments})
    return replace(options, train=replace(train, scheduler=scheduler))
