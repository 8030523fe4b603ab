"""Training and validation without GT, gradients in ``restore``, and networks that cache tensors."""

import objective_lab
import pytest
import torch
from kit import history, validations, write_frames

from vsr.config import OptionError, load_options
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.runs.validations import read_state

OPTIONS = """
name: run
model_type: SmoothModel
scale: 1
imports: [objective_lab]
network_g: {type: CachingNet}
datasets:
  train: {type: PairedImageDataset, dataroot_lq: train/a, gt_size: 16, batch_size_per_gpu: 2, num_worker_per_gpu: 0}
  val: {type: PairedImageDataset, dataroot_lq: val/b, num_worker_per_gpu: 0}
train: {total_iter: 2, optim_g: {type: Adam, lr: 1e-2}}
val: {val_freq: 1}
logger: {use_tb_logger: false, print_freq: 1}
"""
VIDEO = (
    "network_g={type: ThreeFrames}",
    "datasets.val={type: VideoRecurrentTestDataset, dataroot_lq: val, num_worker_per_gpu: 0}",
)
WITH_GT = ("datasets.train.dataroot_gt=train/a", "train.losses={pixel: {type: L1Loss}}")


def clips(kind, frames):
    return (
        f"datasets.train={{type: {kind}, dataroot_lq: train, num_frame: {frames}, gt_size: 16, num_worker_per_gpu: 0}}"
    )


@pytest.fixture
def trained(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_frames(tmp_path / "train" / "a", 6, (16, 16), seed=0)
    write_frames(tmp_path / "val" / "b", 4, (16, 16), seed=1)
    (tmp_path / "run.yml").write_text(OPTIONS)

    def trained(*overrides):
        train(load_options("run.yml", overrides))
        return tmp_path / "experiments" / "run"

    return trained


def best_of(root):
    return read_state(root).to_json()["best"]


def test_a_value_of_the_class_selects_the_best_weights_without_gt_and_losses(trained) -> None:
    root = trained("val.compare_bicubic=true", "train.batch_augment=[{type: Mixup}, {type: BareFlip}]")
    first, second = (validations(root)[step, "val"] for step in (1, 2))
    assert history(root)[2]["smooth"] > 0
    assert best_of(root)["metric"] == "change"
    assert best_of(root)["value"] == min(first["change"], second["change"]) > 0
    assert first["drawn"] == second["drawn"]
    records = run_test(load_options("run.yml", ["val.compare_bicubic=true"]))["val"]
    assert len({record.metrics["drawn"] for record in records}) == 4


def test_val_best_names_a_value_of_the_class(trained) -> None:
    assert best_of(trained("val.best.metric=drawn"))["metric"] == "drawn"


def test_a_video_class_picks_its_frames_and_gives_each_frame_of_a_clip_a_value(trained, caplog) -> None:
    root = trained("model_type=NextFrameModel", *VIDEO, clips("VideoTrainDataset", 5))
    assert validations(root)[2, "val"]["number"] == 1  # the mean of 0, 1 and 2
    assert "replaces forward" not in caplog.text


@pytest.mark.parametrize("loss", ["{type: VariationLoss}", "{type: L1Loss, target: lq}"])
def test_losses_that_read_no_gt_need_no_class(trained, loss) -> None:
    root = trained("model_type=VideoModel", *VIDEO, clips("VideoRecurrentTrainDataset", 4), f"train.losses.own={loss}")
    assert history(root)[2]["own"] > 0


def test_restore_takes_a_gradient_and_leaves_the_training_alone(trained) -> None:
    plain = history(trained("model_type=ImageModel", *WITH_GT))
    adapted = trained("model_type=GradientModel", *WITH_GT, "name=adapted").with_name("adapted")
    assert history(adapted) == plain


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        (["model_type=ImageModel", WITH_GT[1]], "got none. Set it, or train.teacher. To learn from LQ alone, see"),
        ([WITH_GT[1]], "dataroot_gt: expected ground truth, which a loss or the model class reads"),
        (["train.batch_augment=[{type: CutBlur}]"], "expected ground truth for CutBlur"),
        (["val.metrics.change={type: calculate_psnr}"], "expected a name that SmoothModel does not measure itself"),
    ],
)
def test_what_needs_gt_says_so(trained, overrides, message) -> None:
    with pytest.raises((OptionError, ValueError), match=message):
        trained(*overrides)


@pytest.mark.parametrize(
    ("values", "message"),
    [({"chnage": 1}, r"names of own_metrics \(change, drawn\), got chnage"), ({"change": torch.ones(5)}, "got 5")],
)
def test_wrong_values_stop_the_run_before_its_first_step(trained, monkeypatch, tmp_path, values, message) -> None:
    monkeypatch.setattr(objective_lab.SmoothModel, "own_values", lambda self, restored, batch: values)
    with pytest.raises(ValueError, match=message):
        trained()
    assert not history(tmp_path / "experiments" / "run")
