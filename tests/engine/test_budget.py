"""train.fraction and train.hours: a recipe in fewer or more steps."""

import shutil
from dataclasses import replace

import pytest
import torch
from commands import train_main
from kit import ROOT, assert_same_run, history, run, validations

from vsr.config import load_options
from vsr.engine import hours_to_steps
from vsr.engine.hours_to_steps import Timing, fit_steps
from vsr.engine.planning.plan import as_planned
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.train import train
from vsr.models.restoration import RestorationModel
from vsr.optim import build_schedule
from vsr.registry import SCHEDULERS
from vsr.runs.budget import read_budget

EDVR = ROOT / "options/train/EDVR/edvr_m_x4_reds.yml"
LONG = ["train.total_iter=800", "train.scheduler.periods=[800]", "val.val_freq=400", "logger.save_checkpoint_freq=400"]


def rates(options):
    section = options.train
    schedule = build_schedule(section.scheduler.as_option(), section.optim_g.args["lr"], section.warmup_iter)
    return [schedule(step) for step in range(1, section.total_iter + 1)]


def fail_in(step, monkeypatch):
    original = RestorationModel.train_step

    def train_step(model, batches, number):
        if number == step and model.options.train.fraction:  # not in a trial
            raise KeyboardInterrupt
        return original(model, batches, number)

    monkeypatch.setattr(RestorationModel, "train_step", train_step)


@pytest.mark.parametrize("fraction", [0.1, 2])
@pytest.mark.parametrize(
    "scheduler",
    [
        "CosineAnnealingRestartLR, periods: [{a}, {b}], restart_weights: [1, 0.5]",
        "CosineAnnealingRestartCyclicLR, periods: [{a}, {b}], restart_weights: [1, 1], eta_mins: [1e-4, 0]",
        "MultiStepRestartLR, milestones: [{a}], restarts: [0, {b}], restart_weights: [1, 0.5]",
        "TrueCosineAnnealingLR, T_max: {total}",
        "LinearLR, total_iter: {total}",
        "VibrateLR, total_iter: {total}",
        "WarmupStableDecayLR",
    ],
)
def test_the_rates_are_those_of_a_schedule_that_was_scaled_by_hand(tiny, scheduler, fraction):
    def options(factor, *more):
        a, b, total, warmup = (round(factor * steps) for steps in (600, 1000, 1600, 50))
        written = f"train.scheduler={{type: {scheduler.format(a=a, b=b, total=total)}}}"
        return as_planned(
            load_options(tiny, [written, f"train.total_iter={total}", f"train.warmup_iter={warmup}", *more])
        )

    assert rates(options(1, f"train.fraction={fraction}")) == pytest.approx(rates(options(fraction)), abs=1e-12)


def test_a_schedule_of_the_user_is_shortened_without_knowing_its_arguments(tiny):
    @SCHEDULERS.register
    def TableLR(*, base_lr: float, length: int):
        return lambda step: [base_lr * (length - done) for done in range(length)][step - 1]

    try:
        own = ["train.scheduler={type: TableLR, length: 8}", "train.optim_g.lr=1", "train.fraction=0.5"]
        assert rates(as_planned(load_options(tiny, own))) == [8, 6, 4, 2]
    finally:
        SCHEDULERS.remove("TableLR")


def test_all_numbers_of_steps_of_a_recipe_follow():
    more = ["datasets.train.schedule.large={from_step: 300001, gt_size: 320}", "val.val_at=[0, 1000]"]
    options = as_planned(load_options(EDVR, [*more, "train.fraction=0.1"]))
    assert (options.train.total_iter, options.train.freeze.until, options.train.ema_decay) == (60000, 5000, 0.999)
    assert (options.val.val_freq, options.val.val_at, options.logger.save_checkpoint_freq) == (500, [0, 100], 500)
    assert [phase.first for phase in phases_of(options)] == [1, 30001]
    assert options.logger.print_freq == 100

    trial = as_planned(load_options(EDVR, ["train.fraction=0.001"]))
    assert trial.logger.print_freq == 6
    assert trial.train.ema_decay**600 < 1e-4  # the share of the first weights in the last average


def test_a_fraction_trains_like_the_file_that_was_shortened_by_hand(tiny, tmp_path):
    train(load_options(tiny, ["train.ema_decay=0.5"]))
    assert (
        train_main(["-opt", str(tiny), "--fraction", "0.01", "--set", *LONG, "train.ema_decay=0.5", "name=short"]) == 0
    )
    short, by_hand = tmp_path / "experiments/short", tmp_path / "experiments/tiny"
    assert history(short) == history(by_hand)
    assert validations(short) == validations(by_hand)
    assert read_budget(short).note() == "shortened to 8 of the recipe's 800 steps (train.fraction: 0.01)"
    assert read_budget(by_hand).note() == ""
    with pytest.raises(ValueError, match=r"train\.fraction was 0\.01 and is null now"):
        train(load_options(tiny, [*LONG, "name=short"]))


@pytest.mark.parametrize("wrong", [["train.hours=0"], ["train.fraction=-1"], ["train.hours=1", "train.fraction=1"]])
def test_an_impossible_budget_is_refused(tiny, wrong):
    with pytest.raises(ValueError, match=r"train\.(hours|fraction)=.*expected"):
        load_options(tiny, wrong)


def test_the_hours_include_validations_and_saves_and_stages_get_one_fraction():
    recipe = load_options(EDVR, ["train.hours=8"])
    shorter = replace(recipe, train=replace(recipe.train, total_iter=300000))
    slow = Timing(step=1.0, validation=120.0, save=2.0, start=0.0)
    first, second = fit_steps([shorter, recipe], [slow, slow], 8 * 3600)
    assert second.steps == pytest.approx(2 * first.steps, abs=1)
    assert second.min_val_freq == 1200  # 120 validations, as in the recipe, would take half of the time
    steps = first.steps + second.steps
    validating = (steps / 1200 + 2) * 120  # each stage also measures the weights that it starts from
    assert steps + validating + 2 * 120 * 2 == pytest.approx(8 * 3600, rel=0.01)  # and saves 120 times


def test_hours_become_steps_once_and_a_killed_run_ends_with_the_same_weights(tiny, tmp_path, monkeypatch):
    options = load_options(tiny, [*LONG, "train.hours=1"])
    speeds = [Timing(step=400.0, validation=1.0, save=1.0, start=0.0)]  # a second measurement would fail
    monkeypatch.setattr("vsr.engine.hours_to_steps.measure_speed", lambda *_: speeds.pop())
    root, twin = tmp_path / "experiments/tiny", tmp_path / "experiments/twin"
    for step in (1, 7):  # before the first state, and after it
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
            fail_in(step, patch)
            train(options)
        if step == 1:
            shutil.copytree(root, twin)
    train(options)
    train(replace(options, name="twin"))
    assert read_budget(root).steps == 8
    assert_same_run(root, twin, 8)


def test_the_trial_times_frozen_and_thawed_steps_and_all_of_the_validation(tiny, tmp_path, monkeypatch):
    now = [0.0]
    monkeypatch.setattr(hours_to_steps, "time", type("Clock", (), {"perf_counter": lambda: now[0]}))

    def tick(network, _, __):
        if hasattr(network, "num_frame"):
            now[0] += 5 if not network.training else 3 if network.first.weight.requires_grad else 1

    options = load_options(tiny, [*LONG, "train.freeze={parts: first, until: 201}"])
    with torch.nn.modules.module.register_module_forward_hook(tick):
        measured = hours_to_steps.measure_speed(options, None, torch.device("cpu"), tmp_path, 20)
    assert measured.step == 0.25 * 1 + 0.75 * 3
    assert measured.validation == 9 * 5  # the set has nine frames, of which three were restored


@pytest.mark.slow
def test_two_processes_agree_on_the_steps_of_their_hours(tiny, tmp_path):
    status, output = run("train.py", "-opt", str(tiny), "--hours", "0.0005", "--set", *LONG, world=2)
    assert status == 0, output
    root = tmp_path / "experiments/tiny"
    last = read_budget(root).steps
    assert max(history(root)) == last
    assert (last, "val") in validations(root)
