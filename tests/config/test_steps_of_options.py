"""Scaling of all options that count steps. Expected values are computed by hand."""

from typing import Annotated

import pytest

import vsr.registry
from vsr.config import Trait
from vsr.config.steps import STRETCH, scale_steps, step_options, unscaled_keys
from vsr.optim import schedules

PHASES = (
    "train.total_iter=1000",
    "train.freeze.until=50",
    "datasets.train.schedule.large={from_step: 501, gt_size: 64}",
    "val.val_at=[0, 30]",
    "val.val_freq=200",
    "train.scheduler={type: Restart, periods: [400, 600]}",
)


@pytest.fixture
def schedule_of(case, monkeypatch):
    """Return a function that registers a schedule, and loads a run of 1000 steps with it."""
    monkeypatch.setattr(schedules, "SCHEDULERS", vsr.registry.SCHEDULERS)

    def load(schedule):
        vsr.registry.SCHEDULERS.register(schedule)
        return case.load(case.good, "train.total_iter=1000", f"train.scheduler={{type: {schedule.__name__}}}")

    return load


def steps_of(options):
    return {setting.key: setting.value for setting in step_options(options)}


def rate_at(options, step):
    return schedules.build_schedule(options.train.scheduler.as_option(), 1.0)(step)


def test_each_kind_of_steps_follows_in_its_own_way(case):
    options = case.load(case.good, *PHASES)
    before = steps_of(options)
    assert steps_of(scale_steps(options, 0.01)) == before | {
        "train.total_iter": 10,
        "train.freeze.until": 2,
        "datasets.train.schedule.large.from_step": 6,
        "val.val_at.1": 1,
        "train.scheduler.periods.0": 4,
        "train.scheduler.periods.1": 6,
    }
    assert (before["train.warmup_iter"], before["val.val_at.0"], before["train.max_bad_steps"]) == (-1, 0, 100)
    assert scale_steps(options, 1) == options


def test_the_caller_scales_the_intervals(case):
    options = case.load(case.good, *PHASES, "logger.print_freq=10", "logger.save_checkpoint_freq=40")
    scaled = scale_steps(options, 2, interval=lambda key, steps: 7 if key == "val.val_freq" else steps + 1)
    assert (scaled.val.val_freq, scaled.logger.print_freq, scaled.logger.save_checkpoint_freq) == (7, 11, 41)


def silent(*, base_lr, decay_steps=1000):
    return lambda step: base_lr * max(0, 1 - (step - 1) / decay_steps)


def partly_usual(*, base_lr, total_iter=1000, decay_steps=1000.0):
    return silent(base_lr=base_lr, decay_steps=decay_steps)


def usual(*, base_lr, total_iter=1000):
    return silent(base_lr=base_lr, decay_steps=total_iter)


def annotated(*, base_lr, decay_steps: Annotated[int, Trait(steps="count")] | None = 1000, cycles: int = 3):
    return silent(base_lr=base_lr, decay_steps=decay_steps)


def without_arguments(*, base_lr):
    return silent(base_lr=base_lr)


@pytest.mark.parametrize("stretch_curve", [False, True])
@pytest.mark.parametrize("schedule", [silent, partly_usual, usual, annotated, without_arguments])
def test_an_own_schedule_spans_a_run_that_is_four_times_as_long(schedule_of, schedule, stretch_curve):
    scaled = scale_steps(schedule_of(schedule), 4, stretch_curve=stretch_curve)
    assert [rate_at(scaled, step) for step in (1, 2001, 3001, 4001)] == [1, 0.5, 0.25, 0]


@pytest.mark.parametrize("schedule", [silent, usual, annotated])
def test_a_budget_scales_a_schedule_that_was_scaled_before(schedule_of, schedule):
    scaled = scale_steps(scale_steps(schedule_of(schedule), 4), 0.1, stretch_curve=True)
    assert scaled.train.total_iter == 400
    assert rate_at(scaled, 301) == 0.25


def test_a_schedule_that_names_its_steps_gets_them_scaled_and_nothing_else(schedule_of):
    assert scale_steps(schedule_of(annotated), 4).train.scheduler.args == {"decay_steps": 4000, "cycles": 3}


def test_a_stretched_schedule_keeps_its_rates_when_the_run_is_extended(case, schedule_of):
    first = scale_steps(schedule_of(silent), 4 / 3)
    extended = scale_steps(case.load(case.good, "train.total_iter=1001", "train.scheduler={type: silent}"), 4 / 3)
    assert first.train.scheduler.args[STRETCH] == extended.train.scheduler.args[STRETCH] == [4, 3]


def test_the_arguments_of_losses_and_data_sets_follow_if_they_say_so(case):
    @vsr.registry.LOSSES.register
    def Late(*, start_iter: Annotated[int, Trait(steps="first")] = 500, ramp_steps: int = 100):
        pass

    @vsr.registry.DATASETS.register
    def Curriculum(*, harder_at: tuple[Annotated[int, Trait(steps="count")], ...] = (100, 200)):
        pass

    options = case.load(case.good, "train.losses.late={type: Late}", "datasets.train={type: Curriculum}")
    scaled = scale_steps(options, 0.1)
    assert scaled.train.losses["late"].args == {"start_iter": 50, "ramp_steps": 100}
    assert scaled.datasets["train"].dataset.args == {"harder_at": (10, 20)}
    assert unscaled_keys(options) == ["train.losses.late.ramp_steps"]


def test_an_argument_out_of_its_range_is_reported_with_all_other_errors(case):
    @vsr.registry.LOSSES.register
    def Late(*, starts: Annotated[list[int], Trait(least=0)]):
        pass

    problems = case.problems(case.good, "train.losses.late={type: Late, starts: [3, -5]}", "val.tile=-1")
    assert len(problems) == 2
    assert any("starts" in line and "expected 0 or more, got -5. Raise it." in line for line in problems)
