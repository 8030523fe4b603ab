"""Restoring, exporting and publishing give the pictures of a model class that was written for BasicSR."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pytest
import torch
import yaml
from torch import Tensor, nn

import vsr
from vsr.cli.main import main
from vsr.compat.basicsr import ARCH_REGISTRY, MODEL_REGISTRY, SRModel
from vsr.compat.metrics import reported_metrics
from vsr.models.as_network import ModelAsNetwork, load_to_restore
from vsr.models.validation.measures import higher_is_better
from vsr.registry import MODELS, NETWORKS

pytestmark = pytest.mark.slow

SET = {"type": "PairedImageDataset", "dataroot_gt": "gt", "dataroot_lq": "lq", "num_worker_per_gpu": 0}
OPTIONS = {
    "name": "own",
    "model_type": "AddsInput",
    "scale": 1,
    "datasets": {
        "train": {**SET, "dataroot_gt": "train_gt", "dataroot_lq": "train_lq", "gt_size": 16, "batch_size_per_gpu": 1},
        "val": SET,
    },
    "network_g": {"type": "Correction"},
    "train": {"total_iter": 2, "optim_g": {"type": "Adam", "lr": 0.05}, "pixel_opt": {"type": "L1Loss"}},
    "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}},
    "logger": {"use_tb_logger": False},
}
WITH_AVERAGE = {"train.ema_decay": 0.5, "accept": ["long_average"]}


class Correction(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.conv = nn.Conv2d(3, 3, 3, padding=1)

    def forward(self, x: Tensor) -> Tensor:
        return 0.1 + 0.2 * self.conv(x)


class AddsInput(SRModel):
    def feed_data(self, data: dict[str, Any]) -> None:
        self.lq, self.gt = data["lq"].to(self.device), data["gt"].to(self.device)

    def test(self) -> None:
        self.net_g.eval()
        self.output = self.net_g(self.lq) + self.lq
        self.net_g.train()


class AddsToInherited(SRModel):
    def test(self) -> None:
        super().test()
        self.output = self.output + self.lq


class OnlyCalls(SRModel):
    def test(self) -> None:
        self.output = self.net_g(self.lq).clamp(0, 1)


class TwoNetworks(SRModel):
    def __init__(self, opt: Any) -> None:
        self.net_r = Correction()
        super().__init__(opt)

    def setup_optimizers(self) -> None:
        self.optimizer_g = torch.optim.Adam([*self.net_g.parameters(), *self.net_r.parameters()], 0.05)
        self.optimizers.append(self.optimizer_g)

    def optimize_parameters(self, current_iter: int) -> None:
        self.optimizer_g.zero_grad()
        self.test()
        loss = self.cri_pix(self.output, self.gt)
        loss.backward()
        self.optimizer_g.step()
        self.log_dict = {"l_pix": loss}

    def test(self) -> None:
        self.output = self.net_g(self.lq) + self.net_r(self.lq)


class TakesMeanOfGT(SRModel):
    def test(self) -> None:
        self.output = self.net_g(self.lq) + self.gt.mean()


class AddsInValidation(SRModel):
    share = 1.0

    def nondist_validation(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool) -> None:
        for data in dataloader:
            self.feed_data(data)
            self.output = self.net_g(self.lq) + self.share * self.lq
            self.get_current_visuals()


class OnlyValidates(AddsInValidation):
    share = 0.0


@pytest.fixture(autouse=True)
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    for seed, part in enumerate(("", "train_")):
        picture = cv2.resize(np.random.default_rng(seed).integers(40, 200, (6, 6, 3), np.uint8), (32, 32))
        for folder, content in ((f"{part}gt", picture), (f"{part}lq", cv2.blur(picture, (3, 3)))):
            Path(folder).mkdir()
            cv2.imwrite(f"{folder}/a.png", content)
    models = (AddsInput, AddsToInherited, OnlyCalls, TwoNetworks, TakesMeanOfGT, AddsInValidation, OnlyValidates)
    ARCH_REGISTRY.register(Correction)
    for model in models:
        MODEL_REGISTRY.register(model)
    yield
    NETWORKS.remove("Correction")
    for model in models:
        MODELS.remove(model.__name__)


def trained(model_type: str, **changes: Any) -> tuple[Any, np.ndarray]:
    """Return a run, and the picture of its test."""
    run = vsr.train(OPTIONS, {"model_type": model_type, **changes})
    (file,) = vsr.test(run).folder.rglob("a*.png")
    return run, cv2.imread(str(file))


def restored(*flags: str) -> np.ndarray:
    assert main(["restore", "lq/a.png", "out.png", "--overwrite", *flags]) == 0
    return cv2.imread("out.png")


@pytest.mark.parametrize("model_type", ["AddsInput", "AddsToInherited", "OnlyCalls"])
def test_a_run_and_its_published_folder_restore_the_picture_of_its_test(model_type: str) -> None:
    run, expected = trained(model_type, **WITH_AVERAGE)
    assert main(["publish", "experiments/own", "shared", "--licence", "mit"]) == 0
    assert "Not measured" not in Path("shared/README.md").read_text()
    for weights in ("experiments/own", "shared"):
        np.testing.assert_allclose(restored("--weights", weights), expected, atol=1)
    assert isinstance(load_to_restore(run.weights), ModelAsNetwork) == (model_type != "OnlyCalls")


def test_tiles_and_onnx_run_the_class_too() -> None:
    runtime = pytest.importorskip("onnxruntime")
    _, expected = trained("AddsInput")
    np.testing.assert_allclose(restored("--weights", "experiments/own", "--tile", "24"), expected, atol=1)
    assert main(["export", "experiments/own", "own.onnx", "--size", "16", "16", "--dynamic", "size"]) == 0
    session = runtime.InferenceSession("own.onnx")
    lq = (cv2.imread("lq/a.png")[..., ::-1] / 255).astype(np.float32).transpose(2, 0, 1)
    (result,) = session.run(None, {session.get_inputs()[0].name: lq[None]})
    np.testing.assert_allclose(255 * result[0].clip(0, 1).transpose(1, 2, 0)[..., ::-1], expected, atol=1)


def test_another_option_file_takes_the_class_and_the_average_of_the_run() -> None:
    run, expected = trained("AddsToInherited", **WITH_AVERAGE)
    plain = {**OPTIONS, "name": "other", "model_type": "ImageModel", "train": None, "datasets": {"val": SET}}
    assert vsr.test(plain, weights=run).metrics["val"] == pytest.approx(run.metrics["val"])
    assert vsr.test(plain, {"path.pretrain_network_g": run}).metrics["val"] == pytest.approx(run.metrics["val"])
    Path("plain.yml").write_text(yaml.safe_dump(plain))
    np.testing.assert_allclose(restored("-opt", "plain.yml", "--weights", "experiments/own"), expected, atol=1)


@pytest.mark.parametrize("model_type", ["AddsInput", "TwoNetworks"])
def test_an_export_gives_the_picture_of_the_test(model_type: str) -> None:
    _, expected = trained(model_type)
    assert main(["export", "experiments/own", "own.pt2", "--size", "32", "32"]) == 0
    lq = torch.from_numpy(cv2.imread("lq/a.png")[..., ::-1] / 255).float().permute(2, 0, 1)
    result = torch.export.load("own.pt2").module()(lq[None].contiguous())[0].detach().clamp(0, 1)
    np.testing.assert_allclose(255 * result.permute(1, 2, 0).flip(-1), expected, atol=1)


def test_a_second_network_restores_and_is_not_left_out_of_a_published_folder(capsys: Any) -> None:
    _, expected = trained("TwoNetworks")
    np.testing.assert_allclose(restored("--weights", "experiments/own"), expected, atol=1)
    assert main(["publish", "experiments/own", "shared", "--licence", "mit"]) != 0
    assert "TwoNetworks also has net_r" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("model_type", "cause"), [("TakesMeanOfGT", "uses GT"), ("AddsInValidation", "in its validation method")]
)
def test_a_class_that_needs_more_than_frames_is_refused(model_type: str, cause: str) -> None:
    run = vsr.train(OPTIONS, {"model_type": model_type})
    with pytest.raises(ValueError, match=f"{model_type} .*{cause}"):
        vsr.restore(run, "lq/a.png", "out.png")
    assert isinstance(load_to_restore(run.weights, bare=True), Correction)


def test_the_metrics_of_an_own_validation_have_their_direction_or_none() -> None:
    kinds = ("calculate_psnr", "calculate_niqe", "calculate_lpips", "own_score")
    changes = {"model_type": "OnlyValidates", "val": {"metrics": {kind: {"type": kind} for kind in kinds}}}
    options = vsr.load_options(OPTIONS | changes)
    metrics = reported_metrics(options, "OnlyValidates")
    assert [higher_is_better(options, metrics, kind) for kind in kinds] == [True, False, False, None]


def test_a_validation_that_only_calls_the_network_is_no_obstacle() -> None:
    run = vsr.train(OPTIONS, {"model_type": "OnlyValidates"})
    assert isinstance(load_to_restore(run.weights), Correction)
