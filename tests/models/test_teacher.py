"""A frozen teacher as the target, with and without GT; a loss as a validation metric."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from kit import assert_same_run, history, validations
from runs_in_parts import interrupted, options_of
from test_algorithms import graphs  # noqa: F401  (a fixture)

import vsr
from vsr.config import OptionError
from vsr.engine.train import train
from vsr.metrics import build as build_metric
from vsr.registry import MODELS

NETWORKS = {
    "image": "{type: FrameNet}",
    "window": "{type: WindowNet, num_frame: 3}",
    "long window": "{type: WindowNet, num_frame: 5}",
    "clip": "{type: ClipNet}",
}
TWO_LOSSES = "train.losses={truth: {type: L1Loss}, taught: {type: MSELoss}}"


def teacher_of(tiny: Path, network: str, seed: int = 1) -> tuple[Any, str]:
    """Return a network with random weights, and the override that makes it the teacher."""
    torch.manual_seed(seed)
    built = vsr.build_network(options_of(tiny, f"network_g={network}", "datasets=null", "train=null").network_g)
    torch.save({"params": built.state_dict()}, tiny.with_name("teacher.pth"))
    return built.eval(), f"train.teacher={{weights: '{tiny.with_name('teacher.pth')}', network: {network}}}"


def model_of(tiny: Path, *overrides: str) -> Any:
    options = options_of(tiny, "network_g.dropout=0.0", *overrides)
    return MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu"))


def without_gt(clips: Path) -> tuple[str, ...]:
    return "datasets.train.dataroot_gt=null", f"datasets.train.dataroot_lq={clips}/train"


@pytest.mark.parametrize("frames", [3, 6])  # a window, and a clip whose frames all have a target
@pytest.mark.parametrize("kind", ["image", "window", "clip"])
def test_the_target_is_what_vsr_restore_makes_of_the_same_frames(tiny: Path, kind: str, frames: int) -> None:
    network, override = teacher_of(tiny, NETWORKS[kind])
    teacher, lq = model_of(tiny, override).frozen_teacher, torch.rand(2, frames, 3, 8, 8)
    expected = torch.stack([vsr.restore(network, clip) for clip in lq]).clamp(0, 1)
    found = teacher.add_teacher_targets(teacher.with_gt({"lq": lq}))["gt"]
    torch.testing.assert_close(found, expected[:, 1] if frames == 3 else expected)


def test_a_teacher_of_images_restores_each_view_and_one_of_long_windows_repeats_frames(tiny: Path) -> None:
    network, override = teacher_of(tiny, NETWORKS["image"])
    lq = torch.rand(2, 6, 8, 8)
    found = model_of(tiny, override, "model_type=StereoModel").frozen_teacher.add_teacher_targets({"lq": lq})["gt"]
    torch.testing.assert_close(found, torch.cat([network(lq[:, :3]), network(lq[:, 3:])], 1).clamp(0, 1))
    network, override = teacher_of(tiny, NETWORKS["long window"])
    lq = torch.rand(1, 3, 3, 8, 8)
    found = model_of(tiny, override).frozen_teacher.add_teacher_targets({"lq": lq, "gt": lq[:, 1]})["gt"]
    torch.testing.assert_close(found, network(lq[:, [0, 0, 1, 2, 2]]).clamp(0, 1))


def test_named_losses_compare_with_the_teacher_and_the_others_with_gt(tiny: Path) -> None:
    network, override = teacher_of(tiny, NETWORKS["clip"])
    model = model_of(tiny, TWO_LOSSES, override, "train.teacher.losses=[taught]")
    lq, gt = torch.rand(2, 3, 3, 8, 8), torch.rand(2, 3, 16, 16)
    restored = model.network_g(lq).detach()
    terms = model.train_step([{"lq": lq, "gt": gt}], 1)
    torch.testing.assert_close(terms["truth"], (restored - gt).abs().mean())
    torch.testing.assert_close(terms["taught"], (restored - network(lq)[:, 1].clamp(0, 1)).square().mean())
    assert all(parameter.grad is None for parameter in model.frozen_teacher.network.parameters())


@pytest.mark.slow
def test_a_run_without_gt_resumes_exactly_and_refuses_another_teacher(
    tiny: Path, clips: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = (teacher_of(tiny, NETWORKS["clip"])[1], *without_gt(clips), "train.batch_augment=[{type: Mixup}]")
    train(options_of(tiny, *settings, name="whole"))
    interrupted(monkeypatch, options_of(tiny, *settings, name="parts"), before=7)
    train(options_of(tiny, *settings, name="parts"))
    assert_same_run(tmp_path / "experiments/whole", tmp_path / "experiments/parts", 8)
    teacher_of(tiny, NETWORKS["clip"], seed=2)
    with pytest.raises(ValueError, match=r"the digest of train\.teacher\.weights was"):
        train(options_of(tiny, *settings, name="parts"))


def test_photos_without_gt_learn_from_a_run_folder(tiny: Path, clips: Path, tmp_path: Path) -> None:
    photos = f"datasets={{train: {{type: PairedImageDataset, dataroot_gt: '{clips}/train', gt_size: 16}}}}"
    images = ("model_type=ImageModel", "network_g={type: FrameNet}", photos, "datasets.train.num_worker_per_gpu=0")
    train(options_of(tiny, *images, "train.total_iter=1", "train.ema_decay=0", name="first"))
    first = tmp_path / "experiments/first"
    same = (f"train.teacher.weights={first}", f"path.pretrain_network_g={first}", "train.losses.pixel={type: L1Loss}")
    train(options_of(tiny, *images, *without_gt(clips), *same, "train.total_iter=1"))
    assert history(tmp_path / "experiments/tiny")[1]["pixel"] < 0.01  # only clamping differs from the student


@pytest.mark.slow
def test_each_stage_of_a_taught_run_is_compiled_once(tiny: Path, graphs: list[str]) -> None:  # noqa: F811
    taught = (TWO_LOSSES, teacher_of(tiny, NETWORKS["clip"])[1], "train.teacher.losses=[taught]")
    schedule = "datasets.train.schedule.large={from_step: 3, gt_size: 24}"
    train(options_of(tiny, *taught, schedule, "train.compile=true", "train.total_iter=4", "datasets.val=null"))
    assert len(graphs) == 3  # the trial for memory, and the two stages


def test_what_cannot_be_taught_is_refused_before_the_first_step(tiny: Path, clips: Path) -> None:
    override = teacher_of(tiny, NETWORKS["clip"])[1]
    with pytest.raises(OptionError, match=r"expected ground truth for training, got none\. Set it, or train\.teacher"):
        options_of(tiny, *without_gt(clips))
    with pytest.raises(OptionError, match=r"expected names in train\.losses, got 'pixl'.*pixel"):
        options_of(tiny, override, "train.teacher.losses=[pixl]")
    with pytest.raises(ValueError, match=r"train\.teacher\.losses: expected all losses, as datasets\.train has no GT"):
        train(options_of(tiny, TWO_LOSSES, override, "train.teacher.losses=[taught]", *without_gt(clips)))
    with pytest.raises(FileNotFoundError, match=r"train\.teacher: nowhere\.pth: expected a checkpoint"):
        train(options_of(tiny, "train.teacher.weights=nowhere.pth"))
    larger = {"type": "MSRResNet", "num_feat": 4, "num_block": 1, "upscale": 4}
    torch.save({"params": vsr.build_network(larger).state_dict()}, tiny.with_name("x4.pth"))
    with pytest.raises(ValueError, match="expected a network of scale 2, got MSRResNet of scale 4"):
        train(options_of(tiny, f"train.teacher.weights={tiny.with_name('x4.pth')}"))


def test_a_loss_measures_frames_with_its_weight_and_lower_is_better(tiny: Path, tmp_path: Path) -> None:
    metric = build_metric({"type": "calculate_loss", "loss": {"type": "MSELoss", "loss_weight": 2}})
    assert metric(np.zeros((4, 4, 3), np.uint8), np.full((4, 4, 3), 51, np.uint8)) == pytest.approx(2 * 0.2**2)
    metrics = "val.metrics={loss: {type: calculate_loss, loss: L1Loss}, l1: {type: calculate_l1}}"
    train(options_of(tiny, metrics))
    found = validations(tmp_path / "experiments/tiny")
    assert found[8, "val"]["loss"] == pytest.approx(found[8, "val"]["l1"], rel=1e-5)
    assert not metric.higher_is_better
    with pytest.raises(ValueError, match="expected a loss of a frame and its GT, got TemporalLoss"):
        build_metric({"type": "calculate_loss", "loss": "TemporalLoss"})
