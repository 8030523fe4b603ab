"""The plan of a run, with schedules and losses of users; and how the loop ends."""

import signal
from typing import Annotated

import pytest
import torch
from kit import history

from vsr.config import Trait, load_options
from vsr.engine.checks import log_unreached
from vsr.engine.ending import Ending, Outcome
from vsr.engine.planning.plan import as_planned
from vsr.engine.train import train
from vsr.models.restoration import RestorationModel
from vsr.optim import build_schedule
from vsr.registry import LOSSES, SCHEDULERS

QUARTER_BATCH = ["train.reference_batch=8", "train.scale_iterations=true"]  # the tiny file takes 2 samples
RAMP = ["train.scheduler={type: RampLR, decay_steps: 2}", "train.total_iter=2", "datasets.val=", *QUARTER_BATCH]
RAMP.append("accept=[idle_steps]")


@pytest.fixture(autouse=True)
def _own_classes():
    @SCHEDULERS.register
    def RampLR(*, base_lr: float, decay_steps: int):
        return lambda step: base_lr * max(0.0, 1 - (step - 1) / decay_steps)

    @SCHEDULERS.register
    def AnnotatedRampLR(*, base_lr: float, decay_steps: Annotated[int, Trait(steps="count")]):
        return RampLR(base_lr=base_lr, decay_steps=decay_steps)

    @LOSSES.register
    class LateLoss(torch.nn.L1Loss):
        def __init__(self, *, begin: Annotated[int, Trait(steps="first")], ramp_steps: int = 3):
            super().__init__()

    yield
    SCHEDULERS.remove("RampLR")
    SCHEDULERS.remove("AnnotatedRampLR")
    LOSSES.remove("LateLoss")


def interrupt_in(step, monkeypatch, interrupt):
    original = RestorationModel.train_step

    def train_step(model, batches, number):
        if number == step:
            interrupt()
        return original(model, batches, number)

    monkeypatch.setattr(RestorationModel, "train_step", train_step)


def lose_the_gpu():
    raise RuntimeError("the GPU is gone")


@pytest.mark.parametrize("name", ["RampLR", "AnnotatedRampLR"])
@pytest.mark.parametrize(
    "fourfold", [["train.fraction=4"], QUARTER_BATCH, ["train.reference_batch=4", QUARTER_BATCH[1], "train.fraction=2"]]
)
def test_a_schedule_of_the_user_ends_with_the_run_whatever_has_stretched_it(tiny, name, fourfold):
    own = [f"train.scheduler={{type: {name}, decay_steps: 1000}}", "train.total_iter=1000"]
    section = as_planned(load_options(tiny, [*own, *fourfold])).training
    rate = build_schedule(section.scheduler.as_option(), 1.0)
    assert section.total_iter == 4000
    assert [rate(step) for step in (1, 1001, 3001)] == [1, 0.75, 0.25]
    assert 0 < rate(4000) < 0.002


@pytest.mark.slow
def test_a_run_that_began_with_an_unscaled_schedule_keeps_its_rates(tiny, tmp_path, monkeypatch):
    with monkeypatch.context() as patch:  # earlier versions left the schedule as it was
        patch.setattr("vsr.config.steps._stretched", lambda scheduler, _: scheduler)
        interrupt_in(4, patch, lose_the_gpu)
        with pytest.raises(RuntimeError, match="GPU is gone"):
            train(load_options(tiny, RAMP))
    with pytest.raises(ValueError, match="decay_steps was 2 and is 3 now"):
        train(load_options(tiny, [*RAMP, "train.scheduler.decay_steps=3"]))

    with monkeypatch.context() as patch:
        interrupt_in(6, patch, lose_the_gpu)
        with pytest.raises(RuntimeError, match="GPU is gone"):
            train(load_options(tiny, RAMP))
    train(load_options(tiny, RAMP))
    steps = history(tmp_path / "experiments/tiny")
    assert [steps[step]["lr"] for step in range(4, 9)] == [0] * 5


def test_scale_iterations_warns_of_the_numbers_of_steps_that_it_does_not_know(tiny, caplog):
    train(load_options(tiny, [*RAMP, "train.total_iter=1", "train.losses.late={type: LateLoss, begin: 1}"]))
    assert "train.losses.late.ramp_steps: unchanged" in caplog.text
    assert "multiply them by 4" in caplog.text


def test_annotated_arguments_beyond_the_last_step_cause_warnings(tiny, caplog):
    caplog.set_level("INFO", "vsr")
    own = ["train.losses.late={type: LateLoss, begin: 20}", "train.scheduler={type: AnnotatedRampLR, decay_steps: 12}"]
    log_unreached(as_planned(load_options(tiny, [*own, "train.fraction=0.5"])))
    assert "ends at step 4: train.losses.late.begin is 10" in caplog.text
    assert "ends at step 4: train.scheduler.decay_steps reaches to step 6" in caplog.text


def test_ctrl_c_ends_the_loop_as_stopped_with_a_saved_state(tiny, tmp_path, monkeypatch):
    answers = []
    original = Ending.after

    def after(ending, step):
        answers.append(original(ending, step))
        return answers[-1]

    monkeypatch.setattr(Ending, "after", after)
    interrupt_in(2, monkeypatch, lambda: signal.raise_signal(signal.SIGINT))
    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits SIG_IGN
    try:
        with pytest.raises(KeyboardInterrupt):
            train(load_options(tiny))
    finally:
        signal.signal(signal.SIGINT, before)
    assert answers == [None, None, Outcome.STOPPED]
    assert (tmp_path / "experiments/tiny/training_states/2.json").is_file()


def test_options_without_a_section_train_are_refused_before_a_folder_is_made(tiny, tmp_path):
    with pytest.raises(ValueError, match="train: expected this section"):
        train(load_options(tiny, ["train=null", "datasets.train=null"]))
    assert not (tmp_path / "experiments").exists()
