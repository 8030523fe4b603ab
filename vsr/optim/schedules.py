"""Learning rates as pure functions: schedule(step) -> learning rate, for steps counted from 1.

There is no state, so a resumed run has the same rates as an uninterrupted one. The rate of step n is the rate of the
official schedulers after n - 1 updates.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Annotated, Any

from vsr.config import Trait
from vsr.config.steps import STRETCH
from vsr.registry import SCHEDULERS

Schedule = Callable[[int], float]
StepCount = Annotated[int, Trait(steps="count")]  # follows a run that is shortened or stretched


def build_schedule(option: Mapping[str, Any] | None, base_lr: float, warmup_iter: int = -1) -> Schedule:
    """Build ``{"type": name, **arguments}``; None or {} keeps the rate constant.

    Args:
        option: A scheduler as in an option file.
        base_lr: The optimiser's learning rate.
        warmup_iter: The end of the warm-up. Before this step the rate is base_lr * step / warmup_iter; -1: no warm-up.

    Raises:
        ValueError: an argument is unknown or out of range.
    """
    if not (math.isfinite(base_lr) and base_lr >= 0):
        raise ValueError(f"lr: expected a finite number >= 0, got {base_lr}")
    if warmup_iter < -1:
        raise ValueError(f"warmup_iter: expected a number of steps, or -1 for no warm-up, got {warmup_iter}")
    if option and "base_lr" in option:
        raise ValueError(f"{option.get('type')}: 'base_lr' is the optimiser's lr. Set optim_g.lr instead")
    option = dict(option or {"type": "ConstantLR"})
    stretch = option.pop(STRETCH, None)
    schedule: Schedule = SCHEDULERS.build(option, base_lr=base_lr)
    if stretch is not None:
        steps, recipe_steps = stretch
        schedule = _Stretched(schedule=schedule, steps=steps, recipe_steps=recipe_steps)
    if warmup_iter > 1:
        schedule = _Warmup(schedule=schedule, base_lr=base_lr, steps=warmup_iter)
    return schedule


@dataclass(frozen=True, kw_only=True)
class _Stretched:
    """The curve of a schedule for ``recipe_steps``, run through in ``steps``. It needs no knowledge of the schedule."""

    schedule: Callable[[Any], float]
    steps: int
    recipe_steps: int

    def __call__(self, step: int) -> float:
        done = (step - 1) * self.recipe_steps / self.steps
        if type(self.schedule).__module__ == __name__:  # the schedules of this file are defined between steps, too
            return self.schedule(done + 1)
        return self.schedule(int(done) + 1)


@dataclass(frozen=True, kw_only=True)
class _Warmup:
    """A linear rise from 0 until step ``steps``; from then on ``schedule``, whose steps count from the start."""

    schedule: Schedule
    base_lr: float
    steps: int

    def __call__(self, step: int) -> float:
        if step < self.steps:
            return self.base_lr / self.steps * step
        return self.schedule(step)


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class ConstantLR:
    """Constant learning rate. The rate is ``base_lr``, which in all schedulers is the ``lr`` of the optimiser."""

    base_lr: float

    def __call__(self, step: int) -> float:
        return self.base_lr


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class MultiStepRestartLR:
    """Multiply the learning rate by ``gamma`` at each milestone, and reset it at each restart.

    Args:
        base_lr: Learning rate of the first step.
        milestones: Steps (iterations) after which the learning rate is multiplied by gamma. If a step is listed twice,
            the rate is multiplied twice.
        gamma: Factor by which the learning rate is multiplied at each milestone.
        restarts: Steps after which the learning rate becomes base_lr times the restart weight. A milestone at the same
            step is ignored.
        restart_weights: One factor for each restart. The restart sets the learning rate to base_lr times this factor.
    """

    base_lr: float
    milestones: Sequence[StepCount]
    gamma: float = 0.1
    restarts: Sequence[StepCount] = (0,)
    restart_weights: Sequence[float] = (1.0,)

    def __post_init__(self) -> None:
        _check("milestones", "steps >= 0", self.milestones, all(m >= 0 for m in self.milestones))
        _check("gamma", "a number > 0", self.gamma, 0 < self.gamma < math.inf)
        ascending = all(a < b for a, b in zip(self.restarts, self.restarts[1:], strict=False))
        _check("restarts", "ascending steps >= 0", self.restarts, ascending and all(r >= 0 for r in self.restarts))
        _check_weights(self.restart_weights, len(self.restarts), "restarts")

    def __call__(self, step: int) -> float:
        done = step - 1
        position = bisect_right(self.restarts, done) - 1
        restart = -1  # before the first restart
        weight = 1.0
        if position >= 0:
            restart = self.restarts[position]
            weight = self.restart_weights[position]
        passed = [milestone for milestone in self.milestones if restart < milestone <= done]
        return self.base_lr * weight * self.gamma ** len(passed)


@SCHEDULERS.register
def MultiStepLR(  # noqa: N802
    *, base_lr: float, milestones: Sequence[StepCount], gamma: float = 0.1
) -> MultiStepRestartLR:
    """Multiply the learning rate by ``gamma`` at each milestone.

    Args:
        milestones: Steps (iterations) after which the learning rate is multiplied by gamma. If a step is listed twice,
            the rate is multiplied twice.
        gamma: Factor by which the learning rate is multiplied at each milestone.
    """
    return MultiStepRestartLR(base_lr=base_lr, milestones=milestones, gamma=gamma)


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class CosineAnnealingRestartLR:
    """Cosine annealing with restarts. In each period, the learning rate falls from eta_min + restart weight x
    (base_lr - eta_min) to ``eta_min``. After the last period, the rate stays constant.

    Source: Loshchilov and Hutter, SGDR, ICLR 2017 (arXiv:1608.03983), with a weight for each restart.

    Args:
        base_lr: Learning rate at the top.
        periods: Length of each period, in steps (iterations).
        restart_weights: One factor for each period. It scales the learning rate at the start of that period.
        eta_min: The lowest learning rate.
    """

    base_lr: float
    periods: Sequence[StepCount]
    restart_weights: Sequence[float] = (1.0,)
    eta_min: float = 0.0
    ends: tuple[int, ...] = field(init=False, repr=False)

    def __post_init__(self) -> None:
        _check("periods", "at least one, each > 0", self.periods, bool(self.periods) and min(self.periods) > 0)
        _check_weights(self.restart_weights, len(self.periods), "periods")
        _check_eta_min(self.eta_min)
        object.__setattr__(self, "ends", tuple(accumulate(self.periods)))

    def __call__(self, step: int) -> float:
        index, height = _height(step, self.periods, self.ends)
        return self.eta_min + self.restart_weights[index] * 0.5 * (self.base_lr - self.eta_min) * height


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class CosineAnnealingRestartCyclicLR:
    """CosineAnnealingRestartLR with a separate lowest learning rate for each period.

    Source: Restormer's code (Zamir et al., CVPR 2022), whose first period only lowers the rate a little.

    Args:
        base_lr: Learning rate at the top.
        periods: Length of each period, in steps (iterations).
        restart_weights: One factor for each period. It scales the learning rate at the start of that period.
        eta_mins: The lowest learning rate of each period.
    """

    base_lr: float
    periods: Sequence[StepCount]
    restart_weights: Sequence[float] = (1.0,)
    eta_mins: Sequence[float] = (0.0,)
    ends: tuple[int, ...] = field(init=False, repr=False)

    def __post_init__(self) -> None:
        _check("periods", "at least one, each > 0", self.periods, bool(self.periods) and min(self.periods) > 0)
        _check_weights(self.restart_weights, len(self.periods), "periods")
        wanted = f"{len(self.periods)} numbers, one for each of periods"
        _check("eta_mins", wanted, self.eta_mins, len(self.eta_mins) == len(self.periods))
        for eta_min in self.eta_mins:
            _check_eta_min(eta_min)
        object.__setattr__(self, "ends", tuple(accumulate(self.periods)))

    def __call__(self, step: int) -> float:
        index, height = _height(step, self.periods, self.ends)
        eta_min = self.eta_mins[index]
        return eta_min + self.restart_weights[index] * 0.5 * (self.base_lr - eta_min) * height


def _height(step: int, periods: Sequence[int], ends: Sequence[int]) -> tuple[int, float]:
    """Return the index of the period that contains a step, and 1 + cosine at this step, from 2 to 0."""
    done = min(max(step - 1, 0), ends[-1])  # after the last period, the rate stays
    index = bisect_left(ends, done)  # a period includes its end
    start = ends[index] - periods[index]
    phase = (done - start) / periods[index]
    return index, 1 + math.cos(math.pi * phase)


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class TrueCosineAnnealingLR:
    """Cosine annealing from base_lr at the first step to ``eta_min`` after ``T_max`` steps. After that, the learning
    rate rises again.

    Args:
        base_lr: Learning rate at the top.
        T_max: Number of steps (iterations) in which the learning rate falls: half a period of the cosine. Set it to the
            length of the training.
        eta_min: The lowest learning rate.
    """

    base_lr: float
    T_max: StepCount
    eta_min: float = 0.0

    def __post_init__(self) -> None:
        _check("T_max", "a number of steps > 0", self.T_max, self.T_max > 0)
        _check_eta_min(self.eta_min)

    def __call__(self, step: int) -> float:
        phase = (step - 1) / self.T_max
        return self.eta_min + 0.5 * (self.base_lr - self.eta_min) * (1 + math.cos(math.pi * phase))


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class OneCycleLR:
    """One-cycle schedule: the learning rate rises to base_lr along half a cosine, and then falls along half a cosine.
    The rates are those of PyTorch's OneCycleLR, but the momentum does not change.

    Args:
        base_lr: The highest learning rate.
        total_iter: Length of the cycle, in steps (iterations). After the cycle, the learning rate keeps its last value.
        pct_start: Fraction of the steps in which the learning rate rises.
        div_factor: The first learning rate is base_lr / div_factor.
        final_div_factor: The last learning rate is the first learning rate / final_div_factor.
    """

    base_lr: float
    total_iter: StepCount
    pct_start: float = 0.3
    div_factor: float = 25.0
    final_div_factor: float = 1e4

    def __post_init__(self) -> None:
        _check("total_iter", "a number of steps > 0", self.total_iter, self.total_iter > 0)
        _check("pct_start", "a share above 0 and below 1", self.pct_start, 0 < self.pct_start < 1)
        _check("div_factor", "a number >= 1", self.div_factor, self.div_factor >= 1)
        _check("final_div_factor", "a number >= 1", self.final_div_factor, self.final_div_factor >= 1)

    def __call__(self, step: int) -> float:
        peak = self.pct_start * self.total_iter
        lowest = self.base_lr / self.div_factor
        if step < peak:
            distance = (peak - step) / (peak - 1)
        else:
            distance = min(1, (step - peak) / (self.total_iter - peak))
            lowest /= self.final_div_factor
        return lowest + 0.5 * (self.base_lr - lowest) * (1 + math.cos(math.pi * distance))


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class LinearLR:
    """Linear decay from base_lr at the first step to 0 after ``total_iter`` steps. The learning rate then stays 0.

    Args:
        total_iter: Length of the decay, in steps (iterations).
    """

    base_lr: float
    total_iter: StepCount

    def __post_init__(self) -> None:
        _check("total_iter", "a number of steps > 0", self.total_iter, self.total_iter > 0)

    def __call__(self, step: int) -> float:
        return self.base_lr * max(0.0, 1 - (step - 1) / self.total_iter)


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class WarmupStableDecayLR:
    """Constant learning rate, and a linear decay in the last steps of the run; train.warmup_iter sets the warm-up.

    Until the decay begins, train.total_iter may change, and `vsr train --finish` begins it at once. Source: Hägele et
    al., Scaling Laws and Compute-Optimal Training Beyond Fixed Training Durations (arXiv:2405.18392).

    Args:
        base_lr: Learning rate before the decay.
        decay: Fraction of the run's steps, at its end, in which the learning rate falls.
        eta_min: Final learning rate, which the decay reaches just after the last step.
        total_iter: The last step. Do not set it in an option file: a run uses train.total_iter.
    """

    base_lr: float
    decay: float = 0.2
    eta_min: float = 0.0
    total_iter: StepCount | None = None

    def __post_init__(self) -> None:
        _check("decay", "a share above 0 and below 1", self.decay, 0 < self.decay < 1)
        _check("total_iter", "a number of steps > 0", self.total_iter, self.total_iter is None or self.total_iter > 0)
        _check_eta_min(self.eta_min)

    def stable_steps(self, total: int) -> int:
        """Return how many steps of a run of ``total`` steps come before the decay."""
        return total - max(1, round(self.decay * total))

    def total_after(self, stable: int) -> int:
        """Return the length of the longest run whose decay begins after ``stable`` steps."""
        total = stable + 1
        while self.stable_steps(total + 1) <= stable:
            total += 1
        return total

    def __call__(self, step: int) -> float:
        if self.total_iter is None:
            return self.base_lr
        stable = self.stable_steps(self.total_iter)
        if step <= stable:
            return self.base_lr
        end = self.total_iter + 1  # the rate reaches eta_min after the last step, so that this one still learns
        height = max(0.0, (end - step) / (end - stable))
        return self.eta_min + (self.base_lr - self.eta_min) * height


def open_ended(option: Mapping[str, Any] | None) -> WarmupStableDecayLR | None:
    """Return the schedule of an option if it is a WarmupStableDecayLR, at a rate of 1; None for any other."""
    name = WarmupStableDecayLR.__name__
    if not option or option["type"] != name or SCHEDULERS.get(name) is not WarmupStableDecayLR:  # or a user's own
        return None
    schedule: WarmupStableDecayLR = SCHEDULERS.build(option, base_lr=1.0)
    return schedule


@SCHEDULERS.register
@dataclass(frozen=True, kw_only=True)
class VibrateLR:
    """The learning rate follows triangular waves of decreasing amplitude. Each wave lasts total_iter // 80 steps.

    The envelope falls from 1 to 0 over the first 3/8 of the training, is 0.2 up to 5/8, then 0.1. The first
    rise starts at 0.1 instead of 0. Source: NAFNet's code (VibrateLR).

    Args:
        base_lr: Learning rate under an envelope of 1.
        total_iter: Length of the training in steps, at least 160.
    """

    base_lr: float
    total_iter: StepCount

    def __post_init__(self) -> None:
        _check("total_iter", "at least 160 steps, for triangles of two", self.total_iter, self.total_iter >= 160)

    def __call__(self, step: int) -> float:
        done = step - 1
        progress = done / self.total_iter
        envelope = 0.1
        if progress < 3 / 8:
            envelope = 1 - progress * 8 / 3
        elif progress < 5 / 8:
            envelope = 0.2
        length = self.total_iter // 80
        rise = length // 2
        phase = (done % length) / rise
        height = envelope * (phase if phase < 1 else 2 - phase)
        if done < rise:
            height = max(0.1, height)
        return self.base_lr * height


def _check(name: str, expected: str, value: Any, holds: bool) -> None:
    if not holds:
        raise ValueError(f"{name}: expected {expected}, got {value}")


def _check_eta_min(eta_min: float) -> None:
    _check("eta_min", "a number >= 0", eta_min, 0 <= eta_min < math.inf)


def _check_weights(weights: Sequence[float], count: int, owners: str) -> None:
    _check("restart_weights", f"{count} numbers >= 0, one for each of {owners}", weights, len(weights) == count)
    _check("restart_weights", "numbers >= 0", weights, all(0 <= w < math.inf for w in weights))
