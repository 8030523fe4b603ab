"""Metrics that need no ground truth, and metrics with one value for a whole set."""

from pathlib import Path

import pytest
import torch

from vsr.config import load_options
from vsr.interfaces import Array, Metric
from vsr.models.image import ImageModel
from vsr.models.validation.measures import check_measurable
from vsr.registry import METRICS, MODELS


class Brightness(Metric):
    """Mean of the restored frame."""

    needs_gt = False
    min_size = 8

    def measure(self, restored: Array, target: Array | None, **_: object) -> float:
        return float(restored.mean())


class SetError(Metric):
    """Root of the mean squared error over all frames of a set: the mean of the frames' roots is less."""

    def __init__(self) -> None:
        self.squares: list[float] = []

    def measure(self, restored: Array, target: Array, **_: object) -> float:
        self.squares.append(float(((restored.astype(float) - target) ** 2).mean()))
        return 0.0

    def total(self) -> float | None:
        squares, self.squares = self.squares, []
        return (sum(squares) / len(squares)) ** 0.5 if squares else None


@pytest.fixture
def model(tiny: Path) -> ImageModel:
    options = load_options(tiny, ["model_type=ImageModel", "network_g={type: EDSR, num_feat: 4, num_block: 1}",
                                  "scale=4", "val.metrics.ssim=null"])  # fmt: skip
    model: ImageModel = MODELS.build({"type": "ImageModel"}, options=options, device=torch.device("cpu"), train=False)
    model.metrics = {**model.metrics, "bright": Brightness(), "error": SetError()}
    return model


def frames(*values: int, gt: int | None) -> list[dict[str, object]]:
    """Batches of one grey image each."""
    images = [torch.full((1, 3, 8, 8), value, dtype=torch.uint8) for value in values]
    with_gt = {} if gt is None else {"gt": torch.full((1, 3, 8, 8), gt, dtype=torch.uint8)}
    return [{"lq": image, "key": [str(i)], **with_gt} for i, image in enumerate(images)]


def test_without_ground_truth_the_metrics_that_need_none_are_measured(model: ImageModel) -> None:
    records = model.validate(frames(10, 30, gt=None), restore=lambda batch: batch["lq"])
    assert [record.metrics for record in records] == [{"bright": 10}, {"bright": 30}]
    records = model.validate(frames(10, gt=12), restore=lambda batch: batch["lq"] * torch.nan)
    assert set(records[0].metrics) == {"psnr", "bright", "error"}
    assert records[0].metrics["bright"] != records[0].metrics["bright"]  # not a number


def test_a_metric_of_a_whole_set_has_one_value_for_all_its_frames(model: ImageModel) -> None:
    for _ in range(2):  # nothing of the first set is left in the second
        records = model.validate(frames(20, 24, gt=20), restore=lambda batch: batch["lq"])
        assert [record.metrics["error"] for record in records] == [8**0.5] * 2


def test_frames_too_small_for_a_metric_are_refused_before_the_run(model: ImageModel) -> None:
    sample = {"lq": torch.zeros(3, 1, 9, dtype=torch.uint8)}
    with pytest.raises(ValueError, match=r"val.metrics.bright: expected frames of 8x8 pixels or more .* got 4x36"):
        model.check_sample(sample, "datasets.val", train=False)


def test_metrics_compute_on_the_network_s_device_by_default(tiny: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def judge(*, device: str = "cpu") -> Metric:
        metric = Brightness()
        metric.definition = f"on {device}"
        return metric

    monkeypatch.setitem(METRICS._entries, "judge", judge)
    metrics = "val.metrics={a: {type: judge}, b: {type: judge, device: cpu}}"
    options = load_options(tiny, [metrics])
    model = MODELS.build({"type": "VideoModel"}, options=options, device=torch.device("meta"), train=False)
    assert [metric.definition for metric in model.metrics.values()] == ["on meta", "on cpu"]


@pytest.mark.parametrize(
    ("metric", "smallest"),
    [("calculate_psnr", 9), ("calculate_ssim", 19), ("calculate_skimage_ssim", 15), ("calculate_l1", 9)],
)
def test_a_border_that_leaves_too_little_is_found_before_the_first_validation(metric: str, smallest: int) -> None:
    metrics = {"a": METRICS.build({"type": metric, "crop_border": 4})}
    check_measurable(metrics, "datasets.val", smallest, smallest, video=False)
    with pytest.raises(ValueError, match=f"val.metrics.a: expected frames of {smallest}x{smallest} pixels or more"):
        check_measurable(metrics, "datasets.val", smallest - 1, 64, video=False)
