"""Numbers of steps that follow the batch."""

import logging
from dataclasses import replace
from pathlib import Path

import pytest
from kit import ROOT

from vsr.config import Options, load_options
from vsr.engine.planning.plan import as_planned
from vsr.engine.planning.reference_batch import report_batch, samples_a_step

RECIPE = [
    "train.total_iter=400",
    "train.warmup_iter=40",
    "train.freeze={parts: first, until: 100}",
    "train.scheduler={type: CosineAnnealingRestartLR, periods: [300, 100], restart_weights: [1, 1], eta_min: 1e-7}",
    "train.reference_batch=32",
]


def recipe(tiny: Path, *overrides: str, batch: int = 16) -> Options:
    return load_options(tiny, [*RECIPE, f"datasets.train.batch_size_per_gpu={batch}", *overrides])


def test_half_the_batch_doubles_all_numbers_of_steps(tiny: Path) -> None:
    given = recipe(tiny, "train.scale_iterations=true", "val.val_at=[0, 30]")
    assert given.train is not None
    given = replace(given, train=replace(given.train, net_d_init_iters=20))
    train = as_planned(given).train
    assert train is not None
    assert train.scheduler is not None
    assert train.freeze is not None
    assert (train.total_iter, train.warmup_iter, train.freeze.until) == (800, 80, 200)
    assert train.net_d_init_iters == 40
    assert train.scheduler.args["periods"] == [600, 200]
    assert train.scheduler.args["restart_weights"] == [1, 1]
    assert as_planned(given).val == replace(given.val, val_at=[0, 60])


def test_step_numbers_with_a_special_meaning_are_not_scaled(tiny: Path) -> None:
    scheduler = (
        "train.scheduler={type: MultiStepRestartLR, milestones: [100, 200], restarts: [0], restart_weights: [1]}"
    )
    train = as_planned(
        recipe(tiny, "train.scale_iterations=true", "train.warmup_iter=-1", "train.freeze=null", scheduler, batch=64)
    ).train
    assert train is not None
    assert train.scheduler is not None
    assert (train.total_iter, train.warmup_iter, train.freeze) == (200, -1, None)
    assert (train.scheduler.args["milestones"], train.scheduler.args["restarts"]) == ([50, 100], [0])


def test_without_fitting_the_factor_is_logged_and_nothing_changes(tiny: Path, caplog: pytest.LogCaptureFixture) -> None:
    given = recipe(tiny, "train.fit_batch=false", batch=8)
    report_batch(given)
    assert as_planned(given) == given
    assert "takes more steps (total_iter: 1600)" in caplog.text


@pytest.mark.parametrize(("batch", "processes"), [(4, 1), (4, 16), (64, 1), (12, 2), (4, 3)])
def test_each_advice_about_the_reference_batch_gives_it(tiny, caplog, monkeypatch, batch, processes):
    monkeypatch.setattr("vsr.processes.dist.world_size", lambda: processes)
    size = f"datasets.train.batch_size_per_gpu={batch}"
    report_batch(recipe(tiny, size, "train.fit_batch=false"))
    ways = caplog.messages[-1].partition("training use ")[2].partition(". ")[0].split(", or ")
    assert len(ways) == (1 if processes == 3 else 2)
    for way in ways:
        assert samples_a_step(recipe(tiny, size, *way.replace(": ", "=").split(" with "))) == 32
    assert ("scale_iterations" in caplog.text) == (batch * processes < 32)  # fewer steps would end lower


def test_with_the_batch_of_the_recipe_nothing_is_logged(tiny: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO):
        for given in (recipe(tiny, "train.scale_iterations=true", batch=32), load_options(tiny)):
            report_batch(given)
            assert as_planned(given) == given
    assert "samples" not in caplog.text


def test_scaling_without_a_reference_batch_is_refused(tiny: Path) -> None:
    with pytest.raises(ValueError, match=r"scale_iterations=true: expected train\.reference_batch"):
        load_options(tiny, ["train.scale_iterations=true"])


def test_nafssr_at_half_its_batch_is_reported_and_scaled(caplog: pytest.LogCaptureFixture) -> None:
    file = ROOT / "options" / "train" / "NAFSSR" / "nafssr_t_x4.yml"
    half = ["datasets.train.batch_size_per_gpu=16"]
    with caplog.at_level(logging.INFO, logger="vsr"):
        given = load_options(file, [*half, "train.fit_batch=false"])
        with_scaling = load_options(file, [*half, "train.scale_iterations=true"])
        report_batch(given)
        report_batch(with_scaling)
    scaled = as_planned(with_scaling)
    assert len(caplog.messages) == 2
    assert all("total_iter: 800000" in message for message in caplog.messages)
    assert scaled.train is not None
    assert scaled.train.scheduler is not None
    assert (scaled.train.total_iter, scaled.train.scheduler.args["T_max"]) == (800000, 800000)
    assert scaled.train.optim_g == given.train.optim_g  # type: ignore[union-attr]
    assert (scaled.val, scaled.logger) == (given.val, given.logger)
