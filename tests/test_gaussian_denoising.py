"""Denoising as in the papers' tables: noise that is not clipped, grey images, and KAIR's DnCNN."""

import itertools
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
import torch.nn.functional as F

import vsr
from vsr.data.sample import to_float
from vsr.engine.test import test as run_test
from vsr.media.images import write_image
from vsr.registry import BATCH_AUGMENTS, DATASETS
from vsr.tools.prepare.contact_sheet import contact_sheet
from vsr.weights.detect import UnknownNetworkError, deduce_option

NOISE = {"type": "Noise", "gaussian_noise_prob": 1, "gray_noise_prob": 0, "noise_range": [25, 25], "clip": False}
DARK = 10


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Three dark frames."""
    (tmp_path / "gt").mkdir()
    for number in range(3):
        write_image(tmp_path / "gt" / f"{number}.png", np.full((40, 48, 3), DARK, np.uint8))
    return tmp_path / "gt"


def sample(root: Path, kind: str, stages: list[dict[str, Any]], **arguments: Any) -> Any:
    return DATASETS.build({"type": kind, "dataroot_gt": str(root), "scale": 1, "degradations": stages, **arguments})[0]


def assert_unclipped(lq: torch.Tensor) -> None:
    noise = 255 * lq - DARK
    assert (noise.mean().item(), noise.std().item()) == pytest.approx((0, 25), abs=1.5)  # clipped: 5.8 and 17.7
    assert not torch.allclose(noise, noise.round(), atol=0.1)


@pytest.mark.parametrize(
    ("kind", "arguments"),
    [
        ("PairedImageDataset", {}),
        ("PairedImageDataset", {"gt_size": 32}),
        ("VideoRecurrentTrainDataset", {"gt_size": 32, "num_frame": 2}),
        ("VideoRecurrentTestDataset", {}),
        ("VideoTestDataset", {"num_frame": 3}),
    ],
)
def test_noise_without_clip_reaches_the_network_whole(root: Path, kind: str, arguments: dict[str, Any]) -> None:
    assert_unclipped(to_float(sample(root, kind, [NOISE], **arguments)["lq"]))
    assert sample(root, kind, [NOISE | {"clip": True}], **arguments)["lq"].dtype == torch.uint8


def test_also_within_shuffle_and_on_the_device(root: Path) -> None:
    stages = [{"type": "Shuffle", "groups": [[NOISE], [{"type": "Resize"}]]}]
    assert_unclipped(sample(root, "PairedImageDataset", stages)["lq"])
    gt = torch.full((2, 3, 32, 32), DARK / 255)
    degrade = BATCH_AUGMENTS.build({"type": "Degrade", "stages": stages})
    assert_unclipped(degrade.apply(gt, gt, np.random.default_rng(0))[0])


def test_the_preview_shows_it_as_a_picture(root: Path) -> None:
    clipped, whole = (contact_sheet(str(root), {"noise": [NOISE | {"clip": clip}]}) for clip in (True, False))
    assert whole.dtype == np.uint8
    assert np.abs(whole.astype(int) - clipped).max() <= 1


def test_a_seed_is_refused_in_training(root: Path) -> None:
    with pytest.raises(ValueError, match="expected Noise without seed in training"):
        sample(root, "PairedImageDataset", [NOISE | {"seed": 0}], gt_size=32)
    with pytest.raises(ValueError, match="expected Noise without seed in training"):
        BATCH_AUGMENTS.build({"type": "Degrade", "stages": [NOISE | {"seed": 0}]})
    with pytest.raises(ValueError, match=r"seed: expected .* gaussian_noise_prob 1, got 0 and 0\.5"):
        sample(root, "PairedImageDataset", [{"type": "Noise", "seed": 0}])


def kairs_tensors(*channels: int) -> dict[str, torch.Tensor]:
    """Random convolutions from each number of channels to the next, by KAIR's names."""
    torch.manual_seed(0)
    layers = [torch.nn.Conv2d(a, b, 3) for a, b in itertools.pairwise(channels)]
    return {f"model.{2 * i}.{k}": v for i, layer in enumerate(layers) for k, v in layer.state_dict().items()}


def test_the_recipe_measures_as_kairs_test_does(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(root.parent)
    weights = kairs_tensors(1, 4, 4, 1)
    torch.save(weights, "w.pth")
    changes = ["network_g.nc=4", "network_g.nb=3", "path.pretrain_network_g=w.pth", "datasets.test_2=null"]
    changes += ["datasets.test_1.dataroot_gt=gt", "datasets.test_1.num_worker_per_gpu=0"]
    records = run_test(vsr.load_options("test/DnCNN/dncnn_25", changes))["test_1"]
    x = noisy = torch.from_numpy(DARK / 255 + np.random.RandomState(0).normal(0, 25 / 255, (1, 1, 40, 48))).float()
    for i in (0, 2, 4):
        x = F.conv2d(x.relu() if i else x, weights[f"model.{i}.weight"], weights[f"model.{i}.bias"], padding=1)
    error = ((255 * (noisy - x).clamp(0, 1)).round() - DARK).square().mean().item()
    assert [record.metrics["psnr"] for record in records] == pytest.approx(
        [10 * np.log10(255**2 / error)] * 3, abs=1e-3
    )
    assert "PSNR, grey, crop 0" in Path("results/DnCNN_25/report.html").read_text(encoding="utf-8")


@pytest.mark.parametrize("mode", ["R", "BR"])
def test_dncnn_is_detected_from_its_tensors(mode: str) -> None:
    option = {"type": "DnCNN", "in_nc": 3, "out_nc": 3, "nc": 8, "nb": 5, "act_mode": mode}
    assert deduce_option({k: tuple(v.shape) for k, v in vsr.build_network(option).state_dict().items()})[0] == option


@pytest.mark.parametrize("channels", [(2, 8, 8, 1), (1, *[8] * 6, 1)], ids=["FDnCNN", "IRCNN"])
def test_kairs_other_plain_networks_are_not_taken_for_it(channels: tuple[int, ...]) -> None:
    with pytest.raises(UnknownNetworkError, match="a network that vsr knows"):
        deduce_option({name: tuple(value.shape) for name, value in kairs_tensors(*channels).items()})
