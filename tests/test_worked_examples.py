"""The examples of docs/worked-examples.md, run unchanged."""

import logging
import re

import pytest
from kit import ROOT, assert_same_run, forget, history, run
from worked_examples import FOLDER, NAMES, STEPS, options_of, prepare, train_whole_and_in_parts

from vsr.engine.test import test as run_test
from vsr.engine.train import train

TERMS = {
    "without_gt": {"neighbour"},
    "truncated": {"pixel"},
    "distilling": {"pixel", "distill", "attention"},
    "all_in_one": {"pixel_noise", "pixel_blur", "raw/pixel_blur"},
    "adapting": {"pixel"},
}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    prepare(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    forget("my_lab")


def assert_resumed_exactly(folder, name):
    runs = folder / "experiments" / name
    assert_same_run(runs / "whole", runs / "parts", STEPS)
    assert TERMS[name] <= history(runs / "whole")[STEPS].keys()
    assert (runs / "parts" / "models" / "net_g_best.pth").is_file()


def test_the_page_shows_the_files_and_each_example_has_at_most_fifty_lines() -> None:
    page = (ROOT / "docs" / "worked-examples.md").read_text(encoding="utf-8")
    shown = dict(re.findall(r"```\w+\n# (\S+)\n(.*?)```", page, re.DOTALL))
    for name in NAMES:
        files = {file: (FOLDER / file).read_text(encoding="utf-8") for file in (f"my_lab/{name}.py", f"{name}.yml")}
        assert files == {file: shown[file] for file in files}
        assert sum(len(text.splitlines()) for text in files.values()) <= 50, name


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.long_cases("all_in_one", "distilling")
def test_an_example_resumes_exactly(folder, name, caplog) -> None:
    train_whole_and_in_parts(name)
    assert_resumed_exactly(folder, name)
    assert [
        each.message for each in caplog.records if each.levelno >= logging.WARNING and "Model" in each.message
    ] == []


@pytest.mark.slow
@pytest.mark.long
def test_the_examples_resume_exactly_in_two_processes(folder) -> None:
    status, output = run("tests/support/worked_examples.py", str(folder), world=2, timeout=400)
    assert status == 0, output
    for name in NAMES:
        assert_resumed_exactly(folder, name)


@pytest.mark.slow
def test_adaptation_changes_the_results_of_a_finished_run(folder) -> None:
    train(options_of("teacher"))
    weights = "path.pretrain_network_g=experiments/teacher"

    def psnr(example, *overrides):
        return [record.metrics["psnr"] for record in run_test(options_of(example, weights, *overrides))["val"]]

    plain = psnr("teacher")
    assert psnr("adapting", "adaptation.steps=0", "name=idle") == plain
    assert psnr("adapting") != plain
