"""``budget.json`` in a run folder: how many steps the run takes, and how that differs from its recipe."""

import json
import math
from collections.abc import Sequence
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any

from vsr.utils import names
from vsr.utils.files import atomic_write, format_of, read_json

FORMAT = 1
EMA_SHARE = 0.1  # the EMA averages over at most this fraction of a run's steps


@dataclass(frozen=True, kw_only=True)
class Budget:
    """The length of a run.

    Args:
        recipe_steps: train.total_iter, after train.scale_iterations.
        steps: The number of steps after train.fraction or train.hours is applied.
        ended_at: The last step of a run that `vsr train --finish` ends earlier.
        fraction, hours: The options train.fraction and train.hours.
        min_val_freq, min_save_freq: The shortest validation and checkpoint intervals that fit the time; set with hours.
        seconds: The forecast of the run's time; set with hours.
        shared_with: The names of all stages that share the hours.
        measured_for: A hash of the options and processes for which the speed was measured; set with hours.
        limits_average: Whether the EMA spans at most EMA_SHARE of the run. If False, it may span the same fraction as
            in the recipe. It is False with accept: [long_average], and in runs from before 0.5.0.
    """

    recipe_steps: int
    steps: int
    ended_at: int | None = None
    fraction: float | None = None
    hours: float | None = None
    min_val_freq: int = 1
    min_save_freq: int = 1
    seconds: float = 0.0
    shared_with: Sequence[str] = ()
    measured_for: str = ""
    limits_average: bool = False

    @property
    def last_step(self) -> int:
        """The step with which the run finishes, unless val.early_stop ends it."""
        return self.ended_at or self.steps

    @property
    def option(self) -> str:
        """The option that sets the budget, with its value; empty without one."""
        if self.hours is not None:
            return f"train.hours: {self.hours:g}"
        if self.fraction is not None:
            return f"train.fraction: {self.fraction:g}"
        return ""

    def ema_decay(self, decay: float) -> float:
        """Return the EMA decay to use. It is lowered if the run is so short that the EMA would stay near the start."""
        horizon = 1 / (1 - decay)  # the number of steps over which the EMA averages
        in_recipe = 0 if self.limits_average else horizon * self.steps / self.recipe_steps
        longest = max(in_recipe, EMA_SHARE * self.steps, 2)
        if horizon <= longest or math.isclose(horizon, longest):
            return decay
        return 1 - 1 / longest

    def note(self) -> str:
        """Return 'shortened to 60,000 of the recipe's 600,000 steps (train.fraction: 0.1)'; empty for a whole run."""
        if self.last_step == self.recipe_steps:
            return ""
        causes = [self.option] if self.option else []
        if len(self.shared_with) > 1:
            causes.append(f"for {len(self.shared_with)} stages together")
        if self.ended_at:
            causes.append("ended by --finish")
        if self.last_step < self.recipe_steps:
            change = f"shortened to {self.last_step:,} of the recipe's {self.recipe_steps:,} steps"
        else:
            change = f"stretched to {self.last_step:,} steps from the recipe's {self.recipe_steps:,}"
        return f"{change} ({', '.join(causes)})"


def budget_from(stored: Any) -> Budget | None:
    """Return the budget that ``asdict`` has stored; None if it is missing or damaged."""
    if not isinstance(stored, dict):
        return None
    counts = [stored.get(name) for name in ("recipe_steps", "steps", "min_val_freq", "min_save_freq")]
    counts.append(stored.get("ended_at") or 1)
    numbers = [stored.get("fraction") or 0, stored.get("hours") or 0, stored.get("seconds")]
    if not all(type(count) is int and count > 0 for count in counts):
        return None
    if not all(isinstance(number, int | float) for number in numbers):
        return None
    if not isinstance(stored.get("shared_with"), list | tuple):
        return None
    return Budget(**{entry.name: stored[entry.name] for entry in fields(Budget) if entry.name in stored})


def read_budget(root: Path) -> Budget | None:
    """Return the budget with which a run was last started; None if it is missing or damaged."""
    stored = read_json(root / names.BUDGET, dict)
    format_of(stored, FORMAT, root / names.BUDGET)
    return budget_from(stored)


def write_budget(root: Path, budget: Budget) -> None:
    """Write the budget into a run folder; call on rank 0 alone."""
    with atomic_write(root / names.BUDGET, "w") as file:
        json.dump({"format": FORMAT, **asdict(budget)}, file, indent=1)
