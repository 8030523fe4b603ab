"""The helpers in tests/support say what differed."""

import json
import subprocess
import sys

import child_output
import numpy as np
import pytest
import torch
from differences import assert_identical, differences
from faultkit import in_child
from kit import assert_same_run
from messages import assert_parts
from offenders import assert_no_offenders

WEIGHT = torch.tensor([[1.0, 2.0], [3.0, float("inf")]])


@pytest.mark.parametrize(
    ("actual", "expected", "found"),
    [
        ({"w": WEIGHT, "more": [np.ones(2), "a", None]}, {"w": WEIGHT.double(), "more": (np.ones(2), "a", None)}, []),
        (
            {"w": WEIGHT + torch.tensor([[0.25, 0], [0.5, 0]])},
            {"w": WEIGHT},
            ["['w']: 2 of 4 values differ, by up to 0.5 at (1, 0): expected 3, got 3.5"],
        ),
        (np.uint8([1, 2]), np.uint8([1, 5]), ["1 of 2 values differ, by up to 3 at (1,): expected 5, got 2"]),
        (torch.tensor(float("nan")), torch.tensor(float("nan")), ["expected nan, got nan"]),
        (WEIGHT[0], WEIGHT, ["expected the shape (2, 2), got (2,)"]),
        (torch.ones(1), 1, ["expected 1, got tensor([1.])"]),
        ({"a": 1, "b": 2}, {"b": 3, "c": 4}, ["['b']: expected 3, got 2", "['c']: is missing", "['a']: is unexpected"]),
        ({"a": [1]}, {"a": [1, 2]}, ["['a'][1]: is missing"]),
    ],
)
def test_a_difference_has_its_place_and_its_size(actual, expected, found):
    assert list(differences(actual, expected)) == found


def test_of_many_differences_the_first_are_shown_and_all_are_counted():
    with pytest.raises(AssertionError, match=r"(?s)^differences \(20\):\n  \[0\]: expected 1, got 0\n.*and 12 more$"):
        assert_identical([0] * 20, [1] * 20)


def test_two_runs_are_told_apart_by_their_first_unequal_step_and_their_tensors(tmp_path):
    for name, loss in {"whole": 0.5, "parts": 0.75}.items():
        (tmp_path / name / "training_states").mkdir(parents=True)
        torch.save({"ema": {"w": torch.full((2,), loss)}}, tmp_path / name / "training_states" / "2.state")
        lines = [{"step": 1, "total": 1.0}, {"step": 2, "total": loss}, {"step": 2, "val": "V"}]
        (tmp_path / name / "log.jsonl").write_text("\n".join(map(json.dumps, lines)), encoding="utf-8")

    assert_same_run(tmp_path / "whole", tmp_path / "whole", 2)
    with pytest.raises(AssertionError, match="the run parts is not the same as whole") as failure:
        assert_same_run(tmp_path / "whole", tmp_path / "parts", 2)

    assert "[2]['total']: expected 0.5, got 0.75" in str(failure.value)
    assert "ema.w']: 2 of 2 values differ, by up to 0.25" in str(failure.value)


def test_a_rule_lists_all_its_offenders():
    assert_no_offenders("No tabs", [])
    with pytest.raises(AssertionError, match=r"^No tabs. Offenders \(2\):\na.py:1: tab\nb.py:7: tab$"):
        assert_no_offenders("No tabs", iter(["a.py:1: tab", "b.py:7: tab"]))


def test_an_assert_in_a_helper_shows_its_values(pytestconfig):
    if pytestconfig.getoption("assertmode") == "plain":
        pytest.skip("pytest shows no values with --assert=plain")
    with pytest.raises(AssertionError, match="where None = "):
        assert_parts("scale: wrong", "name")


def test_the_captured_output_of_a_process_is_kept_for_the_report():
    subprocess.run([sys.executable, "-c", "raise SystemExit('the ' + 'reason')"], capture_output=True, check=False)

    ((_, text),) = child_output.sections()

    assert "the reason" in text


@pytest.mark.posix
def test_the_error_of_a_fork_reaches_the_output_although_pythons_stream_is_replaced(capfd, monkeypatch):
    monkeypatch.setattr(sys, "stderr", None)
    assert in_child(lambda: 1 / 0) == 1
    assert "ZeroDivisionError" in capfd.readouterr().err
