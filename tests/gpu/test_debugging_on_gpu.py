"""--debug, --overfit and --profile on the simulated GPU, for every model class."""

import pytest
from kit import validations
from noisy_clips import write_run
from test_option_files import place, reduced, save_pretrained, tree  # noqa: F401  (fixtures)
from test_runs_on_gpu import RECIPES

from vsr import load_options
from vsr.engine.debugging import DEBUG, OVERFIT, PROFILE, Trial, try_out

pytestmark = [pytest.mark.cuda, pytest.mark.slow, pytest.mark.usefixtures("gpu")]


def try_all(options, runs):
    for flag in (DEBUG, OVERFIT, PROFILE):
        try_out([options], Trial(flag, keeps_length=True))
    assert (runs / f"debug_{options.name}" / "batch.png").is_file()
    assert len(validations(runs / f"overfit_{options.name}")[2, "batches"]) > 2  # a value besides step and set
    assert (runs / f"overfit_{options.name}" / "curves.png").is_file()
    assert (runs / f"profile_{options.name}" / "trace.json").is_file()


@pytest.mark.parametrize(("recipe", "precision"), RECIPES)
@pytest.mark.long
def test_the_trials_of_a_recipe(recipe, precision, place):  # noqa: F811
    file = f"options/train/{recipe}.yml"
    short = ["train.total_iter=2", "train.reference_batch=null", "train.reference_batch_per_gpu=null"]
    options = load_options(file, [*reduced(load_options(file)), f"train.precision={precision}", *short])
    save_pretrained(options)
    try_all(options, place / "experiments")


@pytest.mark.long
def test_the_trials_of_noisy_video(tmp_path):
    try_all(load_options(write_run(tmp_path), ["train.total_iter=2"]), tmp_path / "experiments")


def test_a_profile_splits_the_steps_of_a_run_with_a_cuda_graph(tiny, caplog, monkeypatch):
    monkeypatch.setattr("tiny_networks.WindowNet.replayable", True, raising=False)
    with caplog.at_level("INFO", "vsr"):
        try_out([load_options(tiny, ["train.cuda_graph=true"])], Trial(PROFILE))
    assert "takes a CUDA graph" in caplog.text
    assert "\nbackward " in caplog.text
