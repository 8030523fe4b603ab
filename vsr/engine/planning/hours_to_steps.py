"""Turn train.hours into steps: once, before the first step, for one run or for several stages together."""

import gc
import logging
import math
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.engine.planning.shortening import apply_budget
from vsr.engine.planning.speed_trial import Timing, measure_speed
from vsr.processes import dist
from vsr.reports.budget import Budget, budget_from, read_budget, write_budget
from vsr.reports.origin import digest_of
from vsr.utils.memory import empty_cache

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
        recipe: Its options after ``scale_iterations``.
        root: Its folder, which exists.
        weights: That it starts from, if they exist yet.
    """

    recipe: Options
    root: Path
    weights: str | None = None


def stored_budget(recipe: Options, root: Path, state: Mapping[str, Any] | None) -> Budget | None:
    """Return what an earlier start has made of train.hours; None if the speed has to be measured.

    A run with a state keeps its steps, whatever else has changed. All processes call it.
    """
    train = recipe.train
    assert train is not None
    in_folder = read_budget(root) if dist.is_main() else None
    in_folder = budget_from(dist.broadcast_json(in_folder and asdict(in_folder)))
    if state is None:
        candidates = [in_folder] if in_folder and in_folder.measured_for == _digest(recipe) else []
    else:
        candidates = [budget for budget in (budget_from(state.get("budget")), in_folder) if budget]
    for budget in candidates:
        if budget.hours == train.hours:
            return replace(budget, recipe_steps=train.total_iter, ended_at=None)
    return None


def _digest(recipe: Options) -> str:
    """Return a digest of all that the speed of a run may depend on."""
    options = {key: value for key, value in to_data(recipe).items() if key not in ("name", "path")}
    return digest_of([options, dist.world_size()])


def plan_hours(
    runs: Sequence[Unplanned], seconds: float, device: torch.device, *, began: float, shared_with: Sequence[str] = ()
) -> list[Budget]:
    """Measure the runs, give all the same fraction of their recipes, and store that in their folders.

    Args:
        runs: They train one after another.
        seconds: For all of them.
        device: To train on.
        began: ``time.monotonic()`` when these seconds began.
        shared_with: The names of all stages that share the hours.
    """
    trial = min(TRIAL_SHARE * seconds, LONGEST_TRIAL)
    log.info("train.hours: measuring the speed for about %s", duration(trial))
    timings = []
    for run in runs:
        timings.append(measure_speed(run.recipe, run.weights, device, run.root, trial / len(runs)))
        gc.collect()
        empty_cache()

    spent = dist.broadcast_json(time.monotonic() - began)
    overhead = spent + sum(timing.start for timing in timings)
    available = max(seconds - overhead, FEWEST_FOR_TRAINING * seconds)
    budgets = fit_steps([run.recipe for run in runs], timings, available)
    forecast = overhead + sum(budget.seconds for budget in budgets)
    if forecast > 1.1 * seconds:
        log.warning(
            "train.hours: expect %s instead of %s, as starting and measuring alone take %s",
            duration(forecast), duration(seconds), duration(overhead),
        )  # fmt: skip

    budgets = [replace(budget, shared_with=list(shared_with)) for budget in budgets]
    for run, timing, budget in zip(runs, timings, budgets, strict=True):
        log.info(
            "train.hours: %s gets %d steps, about %s (a step takes %.3g s, a validation %.3g s)",
            run.recipe.name, budget.steps, duration(budget.seconds), timing.step, timing.validation,
        )  # fmt: skip
        _warn_of_cold_drive(timing, budget)
        if dist.is_main():
            write_budget(run.root, budget)
    return budgets


def _warn_of_cold_drive(timing: Timing, budget: Budget) -> None:
    """Warn if reading samples for the first time takes much of the hours, or would without a cache."""
    if budget.steps * timing.cold < NOTICEABLE * budget.seconds:
        return
    cold_steps = min(timing.cold_steps, budget.steps)
    without_cache = budget.seconds + (budget.steps - cold_steps) * timing.cold
    log.warning(
        "train.hours: a step takes %.3g s while it waits for samples that are read for the first time, and %.3g s with "
        "cached ones. The plan has %d such slow steps; if the cache cannot hold the training set, the run takes up to "
        "%s. Copy the data to a local disk",
        timing.step + timing.cold, timing.step, cold_steps, duration(without_cache),
    )  # fmt: skip


def fit_steps(recipes: Sequence[Options], timings: Sequence[Timing], seconds: float) -> list[Budget]:
    """Return the budgets of the largest common fraction whose steps, validations and saves take ``seconds``."""

    def budgets_at(fraction: float) -> list[Budget]:
        return [_budget(recipe, timing, fraction) for recipe, timing in zip(recipes, timings, strict=True)]

    all_steps = sum(_total(recipe) * timing.step for recipe, timing in zip(recipes, timings, strict=True))
    low = 0.0
    high = seconds / all_steps  # without any validation or save
    for _ in range(40):
        middle = (low + high) / 2
        if sum(budget.seconds for budget in budgets_at(middle)) <= seconds:
            low = middle
        else:
            high = middle
    return budgets_at(low)


def _total(options: Options) -> int:
    assert options.train is not None
    return options.train.total_iter


def _budget(recipe: Options, timing: Timing, fraction: float) -> Budget:
    assert recipe.train is not None
    budget = Budget(
        recipe_steps=_total(recipe),
        steps=max(1, round(fraction * _total(recipe))),
        hours=recipe.train.hours,
        min_val_freq=max(1, math.ceil(timing.validation / (MOST_FOR_VALIDATION * timing.step))),
        min_save_freq=max(1, math.ceil(timing.save / (MOST_FOR_SAVES * timing.step))),
        measured_for=_digest(recipe),
    )
    options = apply_budget(recipe, budget)
    validations = math.ceil(budget.steps / (options.val.val_freq or budget.steps)) + len(set(options.val.val_at))
    if recipe.path.pretrain_network_g is not None:
        validations += 1  # of the starting weights, for the verdict
    saves = math.ceil(budget.steps / options.logger.save_checkpoint_freq)
    training = budget.steps * timing.step + min(budget.steps, timing.cold_steps) * timing.cold
    return replace(budget, seconds=training + validations * timing.validation + saves * timing.save)


def duration(seconds: float) -> str:
    """Return a time in a unit that suits it: '45 s', '12 min', '7.8 h'."""
    if seconds < 600:
        return f"{seconds:.0f} s" if seconds >= 10 else f"{seconds:.1f} s"
    if seconds < 7200:
        return f"{seconds / 60:.0f} min"
    return f"{seconds / 3600:.1f} h"
