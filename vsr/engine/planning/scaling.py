"""Scale a recipe by train.scale_iterations, train.fraction and train.hours.

The field of each option declares whether and how it counts steps, and ``vsr.config.steps.scale_steps`` multiplies them
all. This module chooses the factors, and the intervals of logs, saves and validations.
"""

import logging
import math
from dataclasses import replace
from functools import partial

from vsr.config import Options, TrainOptions
from vsr.config.steps import STRETCH, scale_count, scale_steps, unscaled_keys
from vsr.engine.planning.early_finish import end_with_decay
from vsr.engine.planning.reference_batch import batch_factor
from vsr.runs.budget import Budget
from vsr.weights.model_class import steps_itself

log = logging.getLogger(__name__)

LOG_LINES = 100  # a shortened run logs more often if it would otherwise have fewer lines than this
# One validation takes as long as hundreds of steps. So train.fraction does not shorten the intervals of validations and
# saves below SHORTEST_INTERVAL steps, unless the run would then have fewer than FEWEST_INTERVALS of them.
SHORTEST_INTERVAL = 500
FEWEST_INTERVALS = 4


def recipe_steps(options: Options) -> int:
    """Return the steps of the whole recipe with this run's batch: train.total_iter after train.scale_iterations."""
    steps: int = scale_count(options.training.total_iter, batch_factor(options))
    return steps


def budget_by_fraction(options: Options) -> Budget:
    """Return the budget for train.fraction, or for the whole recipe if that is not set."""
    fraction = options.training.fraction
    whole = recipe_steps(options)
    return Budget(recipe_steps=whole, steps=scale_count(whole, fraction or 1), fraction=fraction)


def scaled(options: Options, budget: Budget) -> Options:
    """Return the options of a file with the numbers of steps that its run uses.

    In the result, ``train.fraction`` holds the scaling factor, even if train.hours set the budget. Model classes with
    their own schedules read it.
    """
    if batch_factor(options) != 1:  # the intervals stay, since they were chosen by time and a step is as fast as before
        options = scale_steps(options, batch_factor(options))

    if budget.option:
        factor = budget.steps / budget.recipe_steps
        options = scale_steps(options, factor, interval=partial(_interval, budget), stretch_curve=True)
        options = replace(options, train=replace(options.training, fraction=factor, hours=None))
    options = replace(options, train=replace(options.training, ema_decay=budget.ema_decay(options.training.ema_decay)))
    return end_with_decay(options, budget.last_step)


def _interval(budget: Budget, key: str, steps: int) -> int:
    """Scale the steps between logs, saves or validations, but not so far that these take most of the time."""
    in_proportion: int = scale_count(steps, budget.steps / budget.recipe_steps)
    if key == "logger.print_freq":  # each log line syncs with the GPU, so log only as often as a curve needs
        return min(steps, max(in_proportion, budget.steps // LOG_LINES))

    if budget.hours is None:
        shortest = min(steps, SHORTEST_INTERVAL, math.ceil(budget.steps / FEWEST_INTERVALS))
    else:
        measured = {"val.val_freq": budget.min_val_freq, "logger.save_checkpoint_freq": budget.min_save_freq}
        shortest = measured.get(key, 1)
    return max(in_proportion, shortest)


def curve_factor(train: TrainOptions) -> float:
    """Return the factor by which the run stretches the step numbers of its scheduler; 1 if it does not."""
    if train.scheduler is None:
        return 1
    steps, in_arguments = train.scheduler.args.get(STRETCH, (1, 1))
    return float(steps / in_arguments)


def describe_scaling(stated: Options, options: Options, budget: Budget) -> None:
    """Log what ``scaled`` has made of the stated options, and warn of numbers of steps that it could not scale."""
    if budget.note():
        log.info("this run is %s", budget.note())
        if budget.option:
            _describe_budget(options)

    if options.training.ema_decay != stated.training.ema_decay:
        accepted = replace(budget, limits_average=False).ema_decay(stated.training.ema_decay)
        advice = f". For {accepted:.4g}, add accept: [long_average]" if accepted != options.training.ema_decay else ""
        log.info(
            "train.ema_decay: %.4g instead of %g, which would average over too much of so short a run%s",
            options.training.ema_decay, stated.training.ema_decay, advice,
        )  # fmt: skip

    total = stated.training.total_iter
    if budget.steps == total:
        return
    if steps_itself(stated):
        log.info("%s gets the steps of this run as current_iter: numbers in its code do not follow", stated.model_type)
    unscaled = unscaled_keys(stated)
    if unscaled:
        log.warning(
            "%s: unchanged, as only your code knows their meaning. If they count steps, multiply them by %.4g",
            ", ".join(unscaled), budget.steps / total,
        )  # fmt: skip


def _describe_budget(options: Options) -> None:
    intervals = f"it saves every {options.logger.save_checkpoint_freq} steps"
    if options.val.val_freq is not None:
        intervals += f", and validates every {options.val.val_freq}"
    log.info("the learning rates and all numbers of steps follow: %s", intervals)
