"""The trial of train.hours on a cold drive, and with the pictures of validation. A made clock gives the times."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import torch

from vsr.config import load_options
from vsr.engine import hours_to_steps
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.hours_to_steps import Timing
from vsr.engine.steps import StepBatches

NO_WORKERS = ["datasets.train.num_worker_per_gpu=0", "datasets.val.num_worker_per_gpu=0"]
LONG = ["train.total_iter=800", "train.scheduler.periods=[800]", "datasets.train.batch_size_per_gpu=1", *NO_WORKERS]


@pytest.fixture
def clock(monkeypatch):
    """Each call of the network takes a second."""
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(hours_to_steps, "time", SimpleNamespace(perf_counter=lambda: clock.now))

    def tick(network, *_):
        clock.now += hasattr(network, "num_frame")

    with torch.nn.modules.module.register_module_forward_hook(tick):
        yield clock


def measure(options, root):
    return hours_to_steps.measure_speed(options, None, torch.device("cpu"), root, 20)


@pytest.mark.parametrize(("again", "step", "cold"), [(0, 1, 9), (9, 10, 0)])
def test_only_first_reads_that_are_slower_count_as_cold(tiny, tmp_path, clock, monkeypatch, again, step, cold):
    options = load_options(tiny, LONG)
    train_set, val_set = StepBatches(options, 0, 0).dataset, LoadedSet("val", options).dataset
    cached = set()

    def slowed(read):
        def slow(dataset, item):
            key = type(dataset), item
            clock.now += again if key in cached else 9
            cached.add(key)
            return read(dataset, item)

        return slow

    for kind in {type(train_set), type(val_set)}:
        monkeypatch.setattr(kind, "__getitem__", slowed(kind.__getitem__))
    measured = measure(options, tmp_path)
    assert (measured.step, measured.cold) == (step, cold)
    assert measured.cold_steps < len(train_set)
    assert measured.validation == 9 * step  # frames


def test_the_first_pass_is_planned_as_slow_with_a_warning(tiny, tmp_path, monkeypatch, caplog):
    speed = Timing(step=1.0, validation=0.0, save=0.0, start=0.0, cold=9.0, cold_steps=100)
    monkeypatch.setattr(hours_to_steps, "measure_speed", lambda *_: speed)
    monkeypatch.setattr(hours_to_steps, "time", SimpleNamespace(monotonic=lambda: 0.0))
    run = hours_to_steps.Unplanned(load_options(tiny, [*LONG, "train.hours=1"]), tmp_path)
    (budget,) = hours_to_steps.plan_hours([run], 3600, torch.device("cpu"), began=0)
    assert budget.steps == 100 + (3600 - 100 * 10)
    assert "takes up to 7.5 h" in caplog.text  # 2700 steps of 10 s


@pytest.mark.parametrize(("save_img", "seconds"), [("false", 9), ("true", 9 * (1 + 4))])
def test_a_validation_is_timed_with_its_pictures(tiny, tmp_path, clock, monkeypatch, save_img, seconds):
    def write_image(path, _):
        path.touch()
        clock.now += 4

    monkeypatch.setattr("vsr.engine.evaluation.frame_pictures.write_image", write_image)
    monkeypatch.setattr(
        "vsr.engine.evaluation.methods.writing_in_thread", nullcontext
    )  # a thread would move the clock at random
    root = tmp_path / "run"
    root.mkdir()
    assert measure(load_options(tiny, [*LONG, f"val.save_img={save_img}"]), root).validation == seconds
    assert not list(root.iterdir())
