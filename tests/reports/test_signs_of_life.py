"""Without a terminal, a training still shows that it runs and how long it will take."""

import logging
import re
import threading

import pytest

import vsr
from vsr.reports.tracking import signs_of_life
from vsr.reports.tracking.signs_of_life import SignsOfLife


@pytest.fixture
def lines(monkeypatch):
    found = []
    for level in ("info", "warning"):
        monkeypatch.setattr(signs_of_life.log, level, lambda text, *values: found.append(text % values))
    return found


def run_steps(monkeypatch, seconds, total, count, *, has_bar=False):
    now = [0.0]
    monkeypatch.setattr(signs_of_life, "time", type("Clock", (), {"monotonic": lambda: now[0]}))
    signs = SignsOfLife(0, total, has_bar=has_bar)
    for step in range(1, count + 1):
        now[0] += seconds
        signs.step(step, seconds, rate=1e-3, steps_left=total - step, is_logged=step % 100 == 0)


def test_the_first_step_has_a_line_and_then_each_minute_has_one(monkeypatch, lines):
    run_steps(monkeypatch, 1.0, 3601, 150)
    assert lines[0].startswith("step 1/3601  lr 0.001  1.000 s/step  left 60 min")
    assert [int(re.match(r"step (\d+)", line)[1]) for line in lines] == [1, 11, 56, 145]  # and 100 has its own


@pytest.mark.parametrize("has_bar", [False, True])
def test_a_run_of_weeks_names_the_hours_once(monkeypatch, lines, has_bar):
    run_steps(monkeypatch, 30.0, 600_000, 9, has_bar=has_bar)
    (advice,) = [line for line in lines if "--hours" in line]
    assert "208.3 days" in advice


def test_a_step_of_minutes_does_not_keep_the_log_silent(monkeypatch):
    spoke = threading.Event()
    monkeypatch.setattr(signs_of_life, "LONGEST_SILENCE", 0.01)
    monkeypatch.setattr(signs_of_life.log, "info", lambda *_: spoke.set())
    with signs_of_life.breaking_silence(SignsOfLife(0, 10, has_bar=False).what_is_going_on):
        assert spoke.wait(60)


def test_the_device_comes_first_warnings_are_marked_and_the_file_keeps_its_interval(tiny, capsys, monkeypatch):
    monkeypatch.setattr(logging.getLogger("vsr"), "handlers", [])
    blur = {"type": "RandomBlur", "blur_sigma": [2, 2]}
    run = vsr.train(tiny, {"logger.print_freq": 100, "datasets.train.degradations": [blur, {"type": "Resize"}]})
    shown = capsys.readouterr().err
    assert shown.index("training on the CPU") < shown.index("datasets.train: ") < shown.index("step 1/8  lr")
    assert re.search(r"(?m)^[\d:]+ warning: .* blur_sigma has no effect", shown)
    assert [entry["step"] for entry in run.history if "pixel" in entry] == [8]
