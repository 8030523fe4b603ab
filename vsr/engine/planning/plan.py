"""``RunPlan``: what one start of a run will do. ``plan_run`` in ``vsr/engine/starting.py`` makes it.

``as_planned`` gives other commands the numbers of steps of a run, without starting that run.
"""

import math
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from typing import Any

from vsr.config import Options, dump_options
from vsr.engine.planning.early_finish import ended_at
from vsr.engine.planning.scaling import budget_by_fraction, scaled
from vsr.processes import dist
from vsr.runs.budget import Budget, budget_from, read_budget
from vsr.runs.folder import run_root

State = Mapping[str, Any]  # the content of a training state


@dataclass(frozen=True, kw_only=True)
class RunPlan:
    """What one start of a run will do; the same on all processes.

    Args:
        options: The options with all step numbers scaled for this run. The model, the data and the loop read these.
        stated: The options before scaling, which reproduce the run. They are only stored and compared.
        budget: The length of the run, and the option that set it.
        start: The number of steps that are already done.
        draw: The index of the next sample in the run's stream of training samples.
    """

    options: Options
    stated: Options
    budget: Budget
    start: int
    draw: int

    @cached_property
    def stated_text(self) -> str:
        """``stated`` as YAML. It is cached, because dumping it takes longer than saving a small training state."""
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


def as_planned(stated: Options) -> Options:
    """Return the options with the numbers of steps of their run, without measuring, logging or writing anything.

    If train.hours has not been converted to steps yet, the full length of the recipe is used.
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
