"""Metrics of torchmetrics. Where it needs torchvision, weights or other packages, stand-ins take their place."""

import importlib
import sys
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import numpy as np
import pytest
import torch
from torch import Tensor, nn

from vsr import losses, metrics
from vsr.metrics import learned
from vsr.metrics.learned import FID
from vsr.utils import optional, perceptual_networks

RNG = np.random.default_rng(0)
FRAME, OTHER = (RNG.integers(256, size=(180, 184, 3), dtype=np.uint8) for _ in range(2))


def difference(one: Tensor, other: Tensor, **_: bool) -> Tensor:
    """A stand-in for LPIPS: mean difference of the first channel, so that the order of channels counts."""
    return (one - other)[:, :1].abs().mean((1, 2, 3), keepdim=True)


@pytest.mark.parametrize(("name", "title"), [("lpips", "LPIPS"), ("dists", "DISTS")])
def test_learned_metrics_get_rgb_from_0_to_1(name: str, title: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(learned, "perceptual_judge", lambda *_: (nn.Identity(), difference))
    metric = metrics.build({"type": f"calculate_{name}", "crop_border": 2})
    expected = np.abs(FRAME[2:-2, 2:-2, 0] / 255 - OTHER[2:-2, 2:-2, 0] / 255).mean()
    assert metric.measure(FRAME, OTHER) == pytest.approx(expected, rel=1e-5)
    assert metric(FRAME[..., ::-1], OTHER[..., ::-1]) == pytest.approx(expected, rel=1e-5)  # called with B, G, R
    tensors = [torch.from_numpy(image).permute(2, 0, 1) / 255 for image in (FRAME, OTHER)]
    assert metric(*tensors) == pytest.approx(expected, rel=1e-5)
    assert metric.definition.startswith(f"{title} (torchmetrics 1.")
    assert metric.definition.endswith("RGB, crop 2")
    assert not metric.higher_is_better
    with pytest.raises(ValueError, match=f"target: expected the ground truth for {title}"):
        metric(FRAME)


def test_ms_ssim_is_one_minus_the_loss_of_that_name() -> None:
    metric = metrics.build({"type": "calculate_ms_ssim"})
    loss = losses.build({"type": "MSSSIMLoss"})
    blurred = (FRAME // 2 + np.roll(FRAME, 1, 0) // 2).astype(np.uint8)
    tensors = [torch.from_numpy(image).permute(2, 0, 1)[None] / 255 for image in (blurred, FRAME)]
    assert metric.measure(blurred, FRAME) == pytest.approx(1 - loss(*tensors).item(), abs=1e-4)
    assert metric.measure(FRAME, FRAME) == pytest.approx(1)
    assert metric.min_size == 176
    assert np.isnan(metric.measure(FRAME[:175], FRAME[:175]))


class Means(nn.Module):
    """Features of an image instead of Inception's: the means of its channels."""

    num_features = 3

    def forward(self, images: Tensor) -> Tensor:
        return images.float().mean((2, 3))


def test_fid_covers_all_images_since_the_last_value() -> None:
    from torchmetrics.image.fid import FrechetInceptionDistance  # takes seconds, which each collection would pay

    settings = {"definition": "FID", "needs_gt": True, "higher_is_better": False, "crop_border": 0, "device": "cpu"}
    metric = FID(FrechetInceptionDistance(feature=Means()), **settings)
    assert metric.total() is None
    restored, true = (RNG.integers(256, size=(4, 8, 8, 3), dtype=np.uint8) // (i + 1) for i in range(2))
    for _ in range(2):
        for pair in zip(restored, true, strict=True):
            assert np.isnan(metric.measure(*pair))
        features = [images.mean((1, 2)) for images in (restored, true)]
        covariances = [np.cov(f.T) for f in features]
        root = np.sqrt(np.linalg.eigvals(covariances[0] @ covariances[1]).astype(complex)).real.sum()
        expected = ((features[0].mean(0) - features[1].mean(0)) ** 2).sum() + sum(map(np.trace, covariances)) - 2 * root
        assert metric.total() == pytest.approx(expected, rel=1e-3)
    metric.measure(restored[0], true[0])
    assert np.isnan(metric.total())


def test_clip_iqa_needs_no_ground_truth(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("VSR_CACHE", str(tmp_path))

    class Brightness(nn.Module):
        def reset(self) -> None:
            pass

        def forward(self, images: Tensor) -> Tensor:
            return images.mean()

    library = SimpleNamespace(CLIPImageQualityAssessment=Brightness)
    monkeypatch.setattr(learned, "require_torchvision", lambda _: None)
    monkeypatch.setattr(learned, "require", lambda *_: library)
    metric = metrics.build({"type": "calculate_clip_iqa"})
    assert metric.measure(FRAME) == pytest.approx(FRAME.mean() / 255, rel=1e-5)
    assert not metric.needs_gt

    def offline() -> None:
        raise OSError("no route")

    library.CLIPImageQualityAssessment = offline
    with pytest.raises(OSError, match=r"calculate_clip_iqa: its weights could not be downloaded or read. no route"):
        metrics.build({"type": "calculate_clip_iqa"})


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[tuple[Any, ...]]:
    """torchvision and the networks of torchmetrics are stand-ins; what would be downloaded is noted here."""
    found: list[tuple[Any, ...]] = []
    monkeypatch.setattr(torch.hub, "get_dir", lambda: str(tmp_path))
    monkeypatch.setattr(
        perceptual_networks, "fetch_once", lambda url, digest, folder: found.append((url, digest, folder))
    )
    monkeypatch.setattr(perceptual_networks, "require_torchvision", lambda _: None)

    class Network(nn.Linear):
        def __init__(self, **given: str) -> None:
            super().__init__(2, 2)
            found.append(tuple(given.items()))

        @property
        def net(self) -> nn.Module:
            return self

        def forward(self, one: Tensor, other: Tensor, **how: bool) -> Any:
            return how

    library = SimpleNamespace(DISTSNetwork=Network, LearnedPerceptualImagePatchSimilarity=Network)
    monkeypatch.setattr(perceptual_networks, "require", lambda *_: library)
    return found


def test_backbones_are_downloaded_once_to_where_torchvision_looks(asked: list[Any], tmp_path: Path) -> None:
    address, folder = "https://download.pytorch.org/models/", tmp_path / "checkpoints"
    _, compare = perceptual_networks.perceptual_judge("alex", "test")
    assert asked == [(f"{address}alexnet-owt-7be5be79.pth", "7be5be79", folder), (("net_type", "alex"),)]
    assert compare(FRAME, OTHER) == {"normalize": True}  # else it takes images for -1 to 1
    module, compare = perceptual_networks.perceptual_judge("dists", "test")
    assert asked[2:] == [(f"{address}vgg16-397923af.pth", "397923af", folder), ()]
    assert compare(FRAME, OTHER) == {"require_grad": True}
    assert not any(parameter.requires_grad for parameter in module.parameters())


@pytest.mark.parametrize("error", [ImportError("No module named torchvision"), RuntimeError("operator nms\nTrace")])
def test_a_torchvision_that_does_not_fit_is_named_with_the_version_that_does(
    error: Exception, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fails(name: str) -> ModuleType:
        raise error

    monkeypatch.setattr(importlib, "import_module", fails)
    monkeypatch.setattr(optional.importlib.metadata, "version", lambda _: "0.99.0")
    monkeypatch.setattr(torch, "__version__", "2.13.0+cpu")
    text = r"expected a torchvision for torch 2\.13\.0.*, got 0\.99\.0, .* pip install -U torchvision torch==2\.13\.0,"
    with pytest.raises(ImportError, match=text):
        optional.require_torchvision("x")


def test_a_missing_torchmetrics_is_named_with_its_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "torchmetrics.functional.image.ssim", None)
    with pytest.raises(ImportError, match=r"calculate_ms_ssim: needs the package torchmetrics, .* pip install 'torchm"):
        metrics.build({"type": "calculate_ms_ssim"})
