"""The hooks for a user's method: no GT, gradients in ``restore``, pieces of clips, pictures, terms, means of sets."""

from unittest import mock

import objective_lab
import pytest
import torch
from kit import history, validations, write_frames

from vsr.config import OptionError, load_options
from vsr.data.sets.mixed import MixedDataset
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.models import build_model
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
    roots = "dataroot_gt: null, dataroot_lq: train"
    return f"datasets.train={{type: {kind}, {roots}, num_frame: {frames}, gt_size: 16, num_worker_per_gpu: 0}}"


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


def test_clips_for_training_must_state_that_they_have_no_gt(trained) -> None:
    unstated = clips("VideoTrainDataset", 5).replace("dataroot_gt: null, ", "")
    with pytest.raises(ValueError, match="To train without GT, write dataroot_gt: null"):
        trained("model_type=NextFrameModel", *VIDEO, unstated)


def test_pieces_carry_the_state_and_cut_its_gradient(trained) -> None:
    overrides = ["model_type=PiecesModel", "network_g={type: RunningSum}", *WITH_GT]
    model = build_model(load_options("run.yml", overrides), "cpu")
    batch = {"lq": torch.ones(1, 3, 3, 2, 2), "gt": torch.zeros(1, 3, 3, 2, 2)}
    for step in (1, 2):  # each clip starts without a state
        terms = model.accumulate([batch], step)
        # By hand: the frames are 1, 1.5 and 1.75. Their gradients are 0, 1 and 1.5; uncut, the last would be 2.
        assert terms["pixel"].item() == pytest.approx(4.25 / 3)
        assert model.network_g.keep.grad.item() == pytest.approx(2.5 / 3)


def test_pieces_refuse_a_network_without_a_state(trained) -> None:
    with pytest.raises(ValueError, match="expected a network that carries a state, for piece_frames"):
        trained(
            "model_type=PiecesModel",
            *VIDEO,
            clips("VideoRecurrentTrainDataset", 4),
            *WITH_GT[1:],
            "train.losses.pixel.target=lq",
        )


@pytest.mark.parametrize(("asks", "sent"), [("true", ["inputs", "numbers"]), ("false", ["numbers"])])
def test_a_class_logs_pictures_and_histograms_to_tensorboard_and_trackers(trained, monkeypatch, asks, sent) -> None:
    board, tracker = mock.Mock(), mock.Mock()
    monkeypatch.setattr("vsr.reports.tracking.log.summary_writer_class", lambda: lambda *_, **__: board)
    monkeypatch.setattr("vsr.reports.tracking.log.start_trackers", lambda *_, **__: [tracker])
    trained(
        "model_type=ShowingModel", "logger.use_tb_logger=true", "datasets.val=null", f"logger.tracker_pictures={asks}"
    )
    histograms = [(tag, values.tolist(), step) for (tag, values, step), _ in board.add_histogram.call_args_list]
    assert histograms == [("numbers", [1, 2, 1], 1), ("numbers", [1, 2, 2], 2)]
    own_pictures = [call.args[1] for call in board.add_image.call_args_list if call.args[0] != "train/first batch"]
    assert [picture.shape for picture in own_pictures] == [(16, 32, 3)] * 2
    assert [call.args[0] for call in tracker.image.call_args_list] == sent * 2


def test_a_run_without_writers_warns_once_of_a_lost_picture(trained, caplog) -> None:
    trained("model_type=ShowingModel")
    assert caplog.text.count("is not logged, as the run has no writer") == 1


def test_a_loss_returns_several_terms(trained) -> None:
    logged = history(trained("model_type=ImageModel", "train.losses.both={type: TwoTermsLoss, target: lq}"))[1]
    assert logged["total"] == pytest.approx(logged["both_l1"] + logged["both_l2"])


def test_the_label_of_a_mix_is_the_number_of_the_set(trained) -> None:
    parts = [{"type": "PairedImageDataset", "dataroot_lq": root, "gt_size": 8} for root in ("train/a", "val/b")]
    mix = MixedDataset(datasets=parts, label="task", scale=1)
    assert [mix[index]["task"].item() for index in range(len(mix))] == [0] * 6 + [1] * 4
    with pytest.raises(ValueError, match="label: expected a name that no other entry has, got 'gt'"):
        MixedDataset(datasets=parts, label="gt", scale=1)


def test_the_mean_of_sets_selects_the_best_weights_also_of_a_finished_run(trained, tmp_path) -> None:
    write_frames(tmp_path / "other", 1, (16, 16), seed=2)
    second_set = "datasets.val_2={type: PairedImageDataset, dataroot_lq: other, num_worker_per_gpu: 0}"
    assert best_of(trained(second_set))["set"] == "val"
    for name in ("run", "new"):
        root = trained(second_set, "val.best.set=[val, val_2]", f"name={name}").with_name(name)
        logged = validations(root)
        means = [(logged[step, "val"]["change"] + logged[step, "val_2"]["change"]) / 2 for step in (1, 2)]
        assert best_of(root)["set"] == "mean(val, val_2)"
        assert best_of(root)["value"] == pytest.approx(min(means))


@pytest.mark.parametrize(("sets", "message"), [("[val, val]", "Name each set once"), ("[val, vol]", "got 'vol'")])
def test_a_wrong_list_of_sets_is_refused(trained, sets, message) -> None:
    with pytest.raises(OptionError, match=message):
        trained(f"val.best.set={sets}")


def test_a_mix_with_unlabelled_parts_has_partial_gt(trained) -> None:
    unlabelled = {"type": "PairedImageDataset", "dataroot_lq": "val/b", "gt_size": 8}
    parts = [unlabelled | {"dataroot_gt": "train/a", "dataroot_lq": "train/a"}, unlabelled]
    mix = MixedDataset(datasets=parts, label="part", scale=1)
    assert [bool(mix[index]["partial_gt"].any()) for index in range(len(mix))] == [True] * 6 + [False] * 4
    assert "gt" not in mix[0]
    with pytest.raises(ValueError, match="label: expected a name, because only some parts have GT"):
        MixedDataset(datasets=parts, scale=1)

    train_set = {"type": "MixedDataset", "datasets": parts, "label": "part", "batch_size_per_gpu": 8}
    options = (
        "model_type=ImageModel",
        "datasets.val=null",
        f"datasets.train={train_set | {'num_worker_per_gpu': 0}}",
    )
    assert history(trained(*options, "train.losses={own: {type: LabelledLoss}}"))[2]["own"] > 0
    with pytest.raises(ValueError, match="expected ground truth"):
        trained(*options, "name=plain", "train.losses={pixel: {type: L1Loss}}")


def test_train_step_may_return_numbers(trained, monkeypatch) -> None:
    assert history(trained("model_type=CountingModel"))[2]["further"] == 7
    monkeypatch.setattr(objective_lab.CountingModel, "further", torch.ones(3))
    with pytest.raises(ValueError, match=r"got the shape \(3,\) as 'further'"):
        trained("model_type=CountingModel", "name=other")


def test_forgotten_losses_are_refused_if_the_class_asks_for_them_and_has_gt(trained) -> None:
    with pytest.raises(ValueError, match=r"train\.losses: expected at least one loss"):
        trained("datasets.train.dataroot_gt=train/a")


def test_own_values_without_own_metrics_get_a_warning(trained, monkeypatch, caplog) -> None:
    monkeypatch.setattr(objective_lab.SmoothModel, "own_metrics", {})
    trained()
    assert "SmoothModel.own_values is never called" in caplog.text


def test_psnr_without_gt_names_the_other_choice(trained, caplog) -> None:
    trained("val.metrics={psnr: {type: calculate_psnr}}")
    assert "psnr has no value on val. It needs GT" in caplog.text


def test_a_missing_entry_lists_those_of_the_batch(trained) -> None:
    with pytest.raises(KeyError, match="The batch has the entries lq, key"):
        trained("train.losses={own: {type: LabelledLoss}}")
