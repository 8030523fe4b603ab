"""Turn the options and the run folder into a ``RunPlan``: what will run. Start at ``plan_run``."""

import logging
import math
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import torch

from vsr.config import Component, Options, StageOptions, dump_options
from vsr.config.dump import stored_options
from vsr.config.effects import differences
from vsr.config.findings import refusing
from vsr.engine.planning.early_finish import answer_request, ended_at
from vsr.engine.planning.kept_options import kept_values, with_kept
from vsr.engine.planning.reference_batch import batch_factor, check_stated_batch, report_batch, samples_a_step
from vsr.engine.planning.scaling import budget_by_fraction, describe_scaling, scaled
from vsr.engine.stages import check_stage
from vsr.engine.validating.callback import CallbackFunction
from vsr.models.support.fast import with_chosen_precision
from vsr.processes import dist
from vsr.processes.transfer import on_rank_0
from vsr.registry import SCHEDULERS
from vsr.runs.budget import Budget, budget_from, read_budget
from vsr.runs.folder import run_root

log = logging.getLogger(__name__)

State = Mapping[str, Any]  # the content of a training state


@dataclass(frozen=True, kw_only=True)
class Launch:
    """How a run was started: the arguments of ``train``, and the device of this process."""

    device: torch.device
    keep: bool
    began: float
    earlier_stage: Options | None
    overrides: Sequence[str] | None = None
    callback: CallbackFunction | None = None


@dataclass(frozen=True, kw_only=True)
class RunPlan:
    """What one start of a run will do; the same on all processes.

    Args:
        options: What runs: all numbers of steps are those of this run. The model, the data and the loop read them.
        stated: The options before scaling. They are only stored and compared, because they repeat the run.
        budget: The length of the run, and its cause.
        start: Steps done.
        draw: Number of the next sample in the run's stream.
    """

    options: Options
    stated: Options
    budget: Budget
    start: int
    draw: int

    @cached_property
    def stated_text(self) -> str:
        """``stated`` as YAML, which takes longer to make than a small state takes to save."""
        return dump_options(self.stated)

    @property
    def last_step(self) -> int:
        """The step with which the run finishes, unless val.early_stop ends it."""
        return self.budget.last_step

    def saves_after(self, step: int) -> bool:
        """Return whether the run saves its state after ``step``."""
        return step % self.options.logger.save_checkpoint_freq == 0 or step == self.last_step

    @property
    def saves_left(self) -> int:
        """The number of steps after ``start`` for which ``saves_after`` holds."""
        every = self.options.logger.save_checkpoint_freq
        return math.ceil(self.last_step / every) - self.start // every


def plan_run(stated: Options, root: Path, state: State | None, launch: Launch) -> RunPlan:
    """Plan a run, and log how it differs from its recipe. All processes call it.

    Args:
        root: The run folder, which this process has locked. It may hold a measured budget, and a request of --finish.
        state: The state to resume from; None for a new run.
    """
    start = draw = 0
    if state is not None:
        start = int(state["step"])
        draw = int(state["draw"])
        stated = with_kept(stated, kept_values(stated, stored_options(state)))
    elif launch.earlier_stage is None and isinstance(stated.path.pretrain_network_g, StageOptions):
        # --all-stages has compared its stages itself. As there, --keep builds on a stage as it is.
        with refusing(["stale_stage"] if launch.keep else stated.accept):
            on_rank_0(lambda: check_stage(stated, launch.overrides))
    check_stated_batch(stated, stored_options(state) if state is not None and start else None)
    stated = with_chosen_precision(stated, launch.device)
    report_batch(stated)
    budget = _choose_budget(stated, root, state, launch)
    budget = _end_on_request(stated, budget, root, start)

    begun_with = budget_from(state.get("budget")) if start and state else None
    may_limit = not start or bool(begun_with and begun_with.limits_average)  # a run continues as it began
    budget = replace(budget, limits_average=may_limit and "long_average" not in stated.accept)
    options = scaled(stated, budget)
    describe_scaling(stated, options, budget)
    if state is not None:
        options = _with_stored_schedule(options, stated, state)
    return RunPlan(options=options, stated=stated, budget=budget, start=start, draw=draw)


def as_planned(stated: Options) -> Options:
    """Return the options with the numbers of steps of their run, without measuring, logging or writing anything.

    Hours that no run has turned into steps yet count as the whole recipe.
    """
    return scaled(stated, _planned_budget(stated))


def as_planned_on_rank_0(stated: Options) -> Options:
    """Return rank 0's ``as_planned`` on every process: another machine may not see the run folder."""
    budget = budget_from(dist.broadcast_json(asdict(_planned_budget(stated)) if dist.is_main() else None))
    assert budget is not None
    return scaled(stated, budget)


def _planned_budget(stated: Options) -> Budget:
    root = run_root(stated)
    budget = budget_by_fraction(stated)
    stored = read_budget(root)
    if stored is not None and stored.hours is not None and stored.hours == stated.training.hours:
        budget = replace(stored, recipe_steps=budget.recipe_steps)
    return replace(budget, ended_at=ended_at(stated, root, budget.steps))


def _choose_budget(stated: Options, root: Path, state: State | None, launch: Launch) -> Budget:
    """Return the budget of train.fraction or train.hours."""
    if stated.training.hours is None:
        return budget_by_fraction(stated)
    from vsr.engine.planning.hours_to_steps import budget_by_hours

    return budget_by_hours(stated, root, state, launch)


def _end_on_request(stated: Options, budget: Budget, root: Path, start: int) -> Budget:
    """Return the budget with the last step that ``vsr train --finish`` has asked for, now or in an earlier start."""
    last_step = None
    if dist.is_main():  # on a shared disk the other processes might not see the request yet
        answer_request(scaled(stated, budget), root, start)
        last_step = ended_at(stated, root, budget.steps)
    return replace(budget, ended_at=dist.broadcast_json(last_step))


def _with_stored_schedule(options: Options, stated: Options, state: State) -> Options:
    """Keep the stored arguments of a user's schedule, if only their scaling by train.scale_iterations differs."""
    scheduler = options.training.scheduler
    if scheduler is None or scheduler.type in SCHEDULERS.table or batch_factor(stated) == 1:
        return options
    course = state.get("course", {})
    stored = course.get("scheduler")
    if stored is None or stored == scheduler.as_option():
        return options

    # If the user has changed the schedule or its factor, the resume reports that.
    before = stored_options(state)
    same_reference = before.get("train", {}).get("reference_batch") == stated.training.reference_batch
    if not same_reference or course["samples"] != samples_a_step(stated) or differences(before, stated, ["rates"]):
        return options
    log.info("train.scheduler: keeps the rates that the run began with; in new runs it follows train.scale_iterations")
    arguments = {key: value for key, value in stored.items() if key != "type"}
    return replace(options, train=replace(options.training, scheduler=Component(type=stored["type"], args=arguments)))
