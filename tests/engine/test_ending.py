"""WarmupStableDecayLR, and ``vsr train --finish``."""

import pytest
from commands import train_main
from kit import assert_same_run, history

from vsr.config import load_options
from vsr.engine.planning.early_finish import request_finish
from vsr.engine.train import train
from vsr.models.restoration import RestorationModel
from vsr.optim.schedules import WarmupStableDecayLR
from vsr.runs.budget import read_budget

OPEN = ["train.scheduler={type: WarmupStableDecayLR, decay: 0.4}", "train.warmup_iter=2", "train.total_iter=1000"]
OPEN.append("accept=[long_average]")  # else the decay of the average follows the planned length


def after_step(step, action, monkeypatch):
    original = RestorationModel.train_step

    def train_step(model, batches, number):
        terms = original(model, batches, number)
        if number == step:
            action()
        return terms

    monkeypatch.setattr(RestorationModel, "train_step", train_step)


def interrupt():
    raise KeyboardInterrupt


def test_the_rate_rises_stays_and_falls(tiny, tmp_path):
    train(load_options(tiny, [*OPEN, "train.total_iter=7", "datasets.val=null"]))
    rates = [entry["lr"] for entry in history(tmp_path / "experiments/tiny").values()]
    assert rates == pytest.approx([0.5e-3, 1e-3, 1e-3, 1e-3, 0.75e-3, 0.5e-3, 0.25e-3])


@pytest.mark.parametrize("decay", [0.01, 0.2, 0.9])
def test_the_decay_can_begin_after_any_step(decay):
    schedule = WarmupStableDecayLR(base_lr=1, decay=decay)
    assert all(schedule.stable_steps(schedule.total_after(step)) == step for step in range(1, 200))


def test_a_run_that_is_finished_while_it_trains_equals_one_of_that_length(tiny, tmp_path, monkeypatch):
    train(load_options(tiny, [*OPEN, "train.total_iter=9", "name=planned"]))
    options = load_options(tiny, OPEN)
    monkeypatch.setattr("vsr.engine.planning.early_finish.POLL", 0)
    answers = []
    after_step(5, lambda: answers.append(request_finish(options)), monkeypatch)
    train(options)
    assert answers == [True]
    assert_same_run(tmp_path / "experiments/planned", tmp_path / "experiments/tiny", 9)
    note = read_budget(tmp_path / "experiments/tiny").note()
    assert note == "shortened to 9 of the recipe's 1,000 steps (ended by --finish)"


def test_a_stopped_run_is_extended_without_force_finished_and_resumed_in_its_decay(tiny, tmp_path, monkeypatch):
    command = ["-opt", str(tiny), "--set", *OPEN]
    train(load_options(tiny, [*OPEN, "train.total_iter=7", "name=planned"]))
    for step, arguments in ((5, ["train.total_iter=10"]), (6, ["--finish"])):  # the state is that of step 4
        with monkeypatch.context() as patch:
            after_step(step, interrupt, patch)
            assert train_main([*command, *arguments]) == 130
    assert train_main(command) == 0
    assert_same_run(tmp_path / "experiments/planned", tmp_path / "experiments/tiny", 7)


def test_only_a_begun_run_with_this_schedule_can_be_finished(tiny):
    with pytest.raises(ValueError, match="WarmupStableDecayLR, got CosineAnnealingRestartLR"):
        request_finish(load_options(tiny))
    with pytest.raises(ValueError, match="expected a run that has begun"):
        request_finish(load_options(tiny, OPEN))
