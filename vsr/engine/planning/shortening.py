"""Shorten or stretch a recipe to train.fraction or train.hours. ``hours_to_steps`` turns hours into steps."""

import logging
import math
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from vsr.config import Options
from vsr.config.dump import flatten, to_data
from vsr.engine.planning.early_finish import end_with_decay, ended_at
from vsr.engine.planning.scaling import (
    has_own_step,
    samples_a_step,
    scale_count,
    scale_iterations,
    scale_steps,
    with_scheduler_arguments,
)
from vsr.engine.run_folder import run_root
from vsr.optim.schedules import STRETCH, open_ended
from vsr.processes import logs
from vsr.reports.budget import Budget, budget_from, read_budget

log = logging.getLogger(__name__)

LOG_LINES = 100  # a shortened run logs more often if it would have fewer
# A fraction shortens the intervals of validations and saves to no fewer steps than these, unless the run would have
# fewer than so many of them: one validation takes as long as hundreds of steps.
SHORTEST_INTERVAL = 500
FEWEST_INTERVALS = 4
# Keys of train that a class written for BasicSR compares with the step: the first step that trains all parameters.
THAWING_KEYS = ("tsa_iter", "fix_flow")
_LIKE_STEPS = re.compile(r"(^|_)(iters?|iterations?|steps?|milestones?)(_|$)")


def budget_by_fraction(recipe: Options) -> Budget:
    """Return the budget of train.fraction; without it that of the whole recipe.

    Args:
        recipe: The options after ``scale_iterations``.
    """
    train = recipe.train
    assert train is not None
    steps = scale_count(train.total_iter, train.fraction or 1)
    return Budget(recipe_steps=train.total_iter, steps=steps, fraction=train.fraction)


def apply_budget(recipe: Options, budget: Budget) -> Options:
    """Return the options with the numbers of steps that the run uses.

    In the result ``train.fraction`` is the factor that was applied, also for hours: model classes with schedules of
    their own read it.
    """
    options = _stretch(recipe, budget) if budget.option else recipe
    return end_with_decay(options, budget.last_step)


def as_planned(given: Options) -> Options:
    """Return the options with the numbers of steps of their run, without measuring or logging anything.

    Hours that no run has turned into steps yet count as the whole recipe.
    """
    assert given.train is not None
    with logs.muted(logging.WARNING):
        recipe = scale_iterations(given, samples_a_step(given))
    root = run_root(given)
    budget = budget_by_fraction(recipe)
    stored = read_budget(root)
    if stored is not None and stored.hours is not None and stored.hours == given.train.hours:
        budget = replace(stored, recipe_steps=budget.recipe_steps)
    return apply_budget(recipe, replace(budget, ended_at=ended_at(recipe, root, budget.steps)))


def _stretch(recipe: Options, budget: Budget) -> Options:
    train = recipe.train
    assert train is not None
    factor = budget.steps / train.total_iter
    options = scale_steps(recipe, factor)
    assert options.train is not None
    stretched = replace(options.train, fraction=factor, hours=None, ema_decay=budget.ema_decay(train.ema_decay))
    if train.freeze is not None and train.freeze.until is not None:
        stretched = replace(stretched, freeze=replace(train.freeze, until=_thawing_step(train.freeze.until, factor)))

    val = options.val
    if val.val_freq is not None:
        val = replace(val, val_freq=max(_interval(val.val_freq, factor, budget), budget.min_val_freq))

    logger = options.logger
    save_freq = max(_interval(logger.save_checkpoint_freq, factor, budget), budget.min_save_freq)
    # Each line waits for the GPU, so lines become only as frequent as a curve needs them.
    print_freq = max(scale_count(logger.print_freq, factor), budget.steps // LOG_LINES)
    logger = replace(logger, save_checkpoint_freq=save_freq, print_freq=min(print_freq, logger.print_freq))

    options = replace(options, train=stretched, val=val, logger=logger, extra=_stretch_extra(options.extra, factor))
    if train.scheduler is None or open_ended(train.scheduler.as_option()):
        return options
    return with_scheduler_arguments(options, {STRETCH: [budget.steps, train.total_iter]})


def _interval(steps: int, factor: float, budget: Budget) -> int:
    """Scale the steps between validations or saves."""
    scaled: int = scale_count(steps, factor)
    if budget.hours is not None:  # their measured times set the limit
        return scaled
    return max(scaled, min(steps, SHORTEST_INTERVAL, math.ceil(budget.steps / FEWEST_INTERVALS)))


def _thawing_step(step: int, factor: float) -> int:
    """Scale the first step that trains all parameters; at least one step before it stays."""
    scaled: int = scale_count(step, factor)
    return max(scaled, min(step, 2))


def _stretch_extra(extra: Mapping[str, Any] | None, factor: float) -> Mapping[str, Any] | None:
    """Scale the known numbers of steps among the options that a class written for BasicSR reads itself."""
    if extra is None or not isinstance(extra.get("train"), Mapping):
        return extra
    section = dict(extra["train"])
    for key in THAWING_KEYS:
        if isinstance(section.get(key), int | float):
            section[key] = _thawing_step(section[key], factor)
    return {**extra, "train": section}


def describe_budget(recipe: Options, options: Options, budget: Budget) -> None:
    """Log what the budget has changed, and warn of options that look like numbers of steps, which it has not."""
    assert recipe.train is not None
    assert options.train is not None
    if not budget.note():
        return
    log.info("this run is %s", budget.note())
    if not budget.option:
        return
    intervals = f"it saves every {options.logger.save_checkpoint_freq} steps"
    if options.val.val_freq is not None:
        intervals += f", and validates every {options.val.val_freq}"
    log.info("the learning rates and all numbers of steps follow: %s", intervals)
    if options.train.ema_decay != recipe.train.ema_decay:
        log.info(
            "train.ema_decay: %.4g instead of %g, which would average over too much of so short a run",
            options.train.ema_decay, recipe.train.ema_decay,
        )  # fmt: skip
    if has_own_step(recipe):
        log.info("%s gets the steps of this run as current_iter: numbers in its code do not follow", recipe.model_type)
    if unscaled := _unscaled_keys(recipe):
        log.warning(
            "%s: unchanged, as only your code knows their meaning. If they count steps, multiply them by %.4g",
            ", ".join(unscaled), options.train.fraction,
        )  # fmt: skip


def _unscaled_keys(recipe: Options) -> list[str]:
    assert recipe.train is not None
    own = {"extra": recipe.extra, "train.losses": recipe.train.losses, "train.optim_g": recipe.train.optim_g}
    keys = []
    for path, _ in flatten(to_data(own)):
        key = path.rpartition(".")[2]
        follows = key in THAWING_KEYS or path.startswith("extra.train.scheduler.")
        if _LIKE_STEPS.search(key) and not follows:
            keys.append(path)
    return keys


def check_same_budget(options: Options, found: tuple[str, Mapping[str, Any]] | None, *, force: bool) -> None:
    """Raise ValueError if a run would continue with another train.fraction or train.hours, unless ``force`` is set.

    Args:
        found: The path and the content of its state; None for a new run.
    """
    train = options.train
    assert train is not None
    if found is None or force:
        return
    path, state = found
    now = Budget(recipe_steps=train.total_iter, steps=train.total_iter, fraction=train.fraction, hours=train.hours)
    before = budget_from(state.get("budget")) or replace(now, fraction=None, hours=None)
    if (before.fraction or 1, before.hours) == (now.fraction or 1, now.hours):
        return
    raise ValueError(
        f"{path}: expected the budget that the run has begun with, {before.option or 'none'}, got "
        f"{now.option or 'none'}. Give the same one (--fraction, --hours), continue to the end of the new one by "
        "--force, or start over with --fresh."
    )
