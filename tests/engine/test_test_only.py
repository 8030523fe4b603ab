"""``test_only`` keeps a data set out of the validations."""

import shutil

import numpy as np
import pytest

from vsr.config import OptionError, load_options
from vsr.engine.stages import is_finished
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.media.images import write_image
from vsr.runs.folder import read_log
from vsr.tools.prepare.check import check_data


def held_out(folder):
    section = f"type: VideoTestDataset, dataroot_gt: '{folder}', num_frame: 3, padding: replicate"
    return [f"datasets.test={{{section}, num_worker_per_gpu: 0, test_only: true}}", "train.total_iter=1"]


@pytest.mark.slow
def test_only_the_test_measures_the_set(tiny, tmp_path):
    (tmp_path / "own/clip").mkdir(parents=True)
    for frame in range(3):
        image = np.random.default_rng(frame).integers(256, size=(32, 32, 3), dtype=np.uint8)
        write_image(tmp_path / f"own/clip/{frame}.png", image)
    options = load_options(tiny, held_out(tmp_path / "own"))
    train(options)
    assert {entry.get("val") for entry in read_log(tmp_path / "experiments/tiny/log.jsonl")} == {None, "val"}
    assert list(run_test(options)) == ["val", "test"]


def test_a_run_without_a_validation_set_finishes_and_needs_no_test_data(tiny, tmp_path, caplog):
    caplog.set_level("INFO")
    options = load_options(tiny, [*held_out(tmp_path / "missing"), "datasets.val=null"])
    train(options)
    assert is_finished(options)
    assert "Training does not need datasets.test" in caplog.text


def test_frames_of_the_training_and_of_the_validation_are_refused(tiny, clips, tmp_path):
    with pytest.raises(ValueError, match=r"datasets\.test: expected frames that datasets\.train does not hold"):
        train(load_options(tiny, held_out(clips / "train")))
    options = load_options(tiny, held_out(shutil.copytree(clips / "val", tmp_path / "copy")))
    with pytest.raises(ValueError, match="has test_only, but the run validates on its frames"):
        train(options)
    assert "it and datasets.val share" in check_data(options)[-1].problems[0]


@pytest.mark.parametrize(
    ("overrides", "text"),
    [
        (["val.best.set=test"], "which has test_only"),
        (["datasets.train.test_only=true"], "got it in the training set"),
        (["datasets.val=null", "val.early_stop.patience=2"], "expected a validation set and val.val_freq"),
    ],
)
def test_options_that_need_a_validation_refuse_it(tiny, overrides, text):
    with pytest.raises(OptionError, match=text):
        load_options(tiny, [*held_out("anywhere"), *overrides])
