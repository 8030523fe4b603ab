"""Turn train.hours into steps: once, before the first step, for one run or for several stages together."""

import gc
import logging
import math
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

import torch

from vsr.config import Options
from vsr.config.effects import chosen_values
from vsr.config.fields import EFFECTS
from vsr.engine.given_weights import starting_weights
from vsr.engine.planning.plan import Launch, State
from vsr.engine.planning.scaling import budget_by_fraction, recipe_steps, scaled
from vsr.engine.planning.speed_trial import Timing, measure_speed
from vsr.processes import dist, logs
from vsr.processes.transfer import on_rank_0
from vsr.runs.budget import Budget, budget_from, read_budget, write_budget
from vsr.runs.origin import digest_of
from vsr.utils.memory import empty_cache
from vsr.utils.progress import duration_text

log = logging.getLogger(__name__)

TRIAL_SHARE = 0.05  # of the hours, for measuring the speed
LONGEST_TRIAL = 120.0  # seconds
MOST_FOR_VALIDATION = 0.1  # of the time of the steps; a short run validates less often than its recipe
MOST_FOR_SAVES = 0.05
NOTICEABLE = 0.1  # share of the hours from which a delay is worth a warning
FEWEST_FOR_TRAINING = 0.5  # share of the hours that is kept for the run, however long its start has taken


@dataclass(frozen=True)
class Unplanned:
    """A run whose steps are not fixed yet.

    Args:
        stated: The options of the run, before scaling.
        root: The run folder, which exists.
        weights: The weights that the run starts from, if they exist yet.
    """

    stated: Options
    root: Path
    weights: str | None = None


def budget_by_hours(stated: Options, root: Path, state: State | None, launch: Launch) -> Budget:
    """Return the budget of train.hours, which is measured only once in a run's life."""
    stored = stored_budget(stated, root, state)
    if stored is not None:
        return stored

    weights = None
    if state is None:
        with logs.muted(logging.WARNING):  # the run logs this again
            weights = starting_weights(stated, launch.earlier_stage)
    seconds = 3600 * (stated.training.hours or 0)
    (budget,) = plan_hours([Unplanned(stated, root, weights)], seconds, launch.device, began=launch.began)
    if state is None and dist.is_main():  # a run that has begun may still be refused
        write_budget(root, budget)
    return budget


def stored_budget(stated: Options, root: Path, state: State | None) -> Budget | None:
    """Return what an earlier start has made of train.hours; None if the speed has to be measured.

    A run with a state keeps its steps, whatever else has changed. All processes call it.
    """
    # On a shared disk the processes might see different files.
    in_folder = budget_from(on_rank_0(lambda: (budget := read_budget(root)) and asdict(budget)))
    candidates = []
    if state is not None:
        candidates = [budget_from(state.get("budget")), in_folder]
    elif in_folder is not None and in_folder.measured_for == speed_digest(stated):
        candidates = [in_folder]
    for budget in candidates:
        if budget is not None and budget.hours == stated.training.hours:
            return replace(budget, recipe_steps=recipe_steps(stated), ended_at=None)
    return None


def speed_digest(stated: Options) -> str:
    """Return a digest of all that the speed of a run may depend on."""
    effects = [effect for effect in EFFECTS if effect != "place"]
    return digest_of([chosen_values(stated, effects), dist.world_size()])


def plan_hours(
    runs: Sequence[Unplanned], seconds: float, device: torch.device, *, began: float, shared_with: Sequence[str] = ()
) -> list[Budget]:
    """Measure the runs, and give all the same fraction of their recipes.

    Args:
        runs: The runs, which train one after another.
        seconds: The time for all runs together.
        began: ``time.monotonic()`` when these seconds began.
        shared_with: The names of all stages that share the hours.
    """
    trial = min(TRIAL_SHARE * seconds, LONGEST_TRIAL)
    log.info("train.hours: measuring the speed for about %s", duration_text(trial))
    timings = []
    for run in runs:
        whole_recipe = scaled(run.stated, budget_by_fraction(run.stated))
        timings.append(measure_speed(whole_recipe, run.weights, device, run.root, trial / len(runs)))
        gc.collect()
        empty_cache()

    spent = dist.broadcast_json(time.monotonic() - began)
    overhead = spent + sum(timing.start for timing in timings)
    available = max(seconds - overhead, FEWEST_FOR_TRAINING * seconds)
    budgets = fit_steps([run.stated for run in runs], timings, available)
    forecast = overhead + sum(budget.seconds for budget in budgets)
    if forecast > 1.1 * seconds:
        log.info(
            "train.hours: expect %s instead of %s, as starting and measuring alone take %s",
            duration_text(forecast), duration_text(seconds), duration_text(overhead),
        )  # fmt: skip

    budgets = [
        replace(budget, shared_with=list(shared_with), measured_for=speed_digest(run.stated))
        for run, budget in zip(runs, budgets, strict=True)
    ]
    for run, timing, budget in zip(runs, timings, budgets, strict=True):
        log.info(
            "train.hours: %s gets %d steps, about %s (a step takes %.3g s, a validation %.3g s)",
            run.stated.name, budget.steps, duration_text(budget.seconds), timing.step, timing.validation,
        )  # fmt: skip
        _warn_of_cold_drive(timing, budget)
    return budgets


def _warn_of_cold_drive(timing: Timing, budget: Budget) -> None:
    """Warn if reading samples for the first time takes much of the hours, or would without a cache."""
    if budget.steps * timing.cold < NOTICEABLE * budget.seconds:
        return
    cold_steps = min(timing.cold_steps, budget.steps)
    without_cache = budget.seconds + (budget.steps - cold_steps) * timing.cold
    log.info(
        "train.hours: a step takes %.3g s while it waits for samples that are read for the first time, and %.3g s with "
        "cached ones. The plan has %d such slow steps; if the cache cannot hold the training set, the run takes up to "
        "%s. Copy the data to a local disk",
        timing.step + timing.cold, timing.step, cold_steps, duration_text(without_cache),
    )  # fmt: skip


def fit_steps(runs: Sequence[Options], timings: Sequence[Timing], seconds: float) -> list[Budget]:
    """Return the budgets of the largest common fraction whose steps, validations and saves take ``seconds``."""

    def budgets_at(fraction: float) -> list[Budget]:
        return [_budget(stated, timing, fraction) for stated, timing in zip(runs, timings, strict=True)]

    all_steps = sum(recipe_steps(stated) * timing.step for stated, timing in zip(runs, timings, strict=True))
    low = 0.0
    high = seconds / all_steps  # without any validation or save
    for _ in range(40):
        middle = (low + high) / 2
        if sum(budget.seconds for budget in budgets_at(middle)) <= seconds:
            low = middle
        else:
            high = middle
    return budgets_at(low)


def _budget(stated: Options, timing: Timing, fraction: float) -> Budget:
    """Return the budget of a fraction of a recipe, with the forecast of its time."""
    budget = Budget(
        recipe_steps=recipe_steps(stated),
        steps=max(1, round(fraction * recipe_steps(stated))),
        hours=stated.training.hours,
        min_val_freq=max(1, math.ceil(timing.validation / (MOST_FOR_VALIDATION * timing.step))),
        min_save_freq=max(1, math.ceil(timing.save / (MOST_FOR_SAVES * timing.step))),
    )
    return replace(budget, seconds=run_seconds(scaled(stated, budget), timing))


def run_seconds(options: Options, timing: Timing) -> float:
    """Return the time of the steps, validations and saves of a run whose numbers of steps are final."""
    steps = options.training.total_iter
    validations = math.ceil(steps / (options.val.val_freq or steps)) + len(set(options.val.val_at))
    if options.path.pretrain_network_g is not None:
        validations += 1  # of the starting weights, for the verdict
    saves = math.ceil(steps / options.logger.save_checkpoint_freq)
    training = steps * timing.step + min(steps, timing.cold_steps) * timing.cold
    return training + validations * timing.validation + saves * timing.save
