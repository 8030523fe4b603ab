"""NIQE against BasicSR's code, with a model of photographs made up here, and with the published one where it is."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from golden.metric_cases import HERE, cases

from vsr import metrics
from vsr.metrics import niqe
from vsr.metrics.niqe import NIQE
from vsr.utils.download import InterruptedTransferError
from vsr.utils.files import cache_root

PUBLISHED = cache_root() / "weights" / "niqe_pris_params.npz"
NOISE = np.load(HERE / "metrics_basicsr.npz")["N"]


@pytest.fixture
def model(tmp_path: Path) -> Path:
    path = tmp_path / "model.npz"
    np.savez(path, mu_pris_param=np.linspace(0.5, 2, 36)[None], cov_pris_param=np.diag(np.linspace(0.1, 1, 36)))
    return path


@pytest.mark.parametrize(
    ("option", "expected"),  # of BasicSR's calculate_niqe at 8d56e3a, given this model
    [
        ({}, 13.192845911214755),
        ({"crop_border": 4}, 13.185522786393667),
        ({"convert_to": "gray"}, 13.147653547949636),
    ],
)
def test_values_equal_basicsr(model: Path, option: dict[str, Any], expected: float) -> None:
    metric = metrics.build({"type": "calculate_niqe", "weights": str(model), **option})
    assert metric(NOISE) == pytest.approx(expected, abs=1e-4)
    rgb = np.ascontiguousarray(NOISE[..., ::-1])
    assert metric.measure(rgb, None) == pytest.approx(expected, abs=1e-4)
    tensor = torch.from_numpy(rgb).permute(2, 0, 1) / 255
    assert metric(tensor) == pytest.approx(expected, abs=1e-4)
    assert metric.measure(np.concatenate([rgb, rgb], 2), None) == pytest.approx(expected, abs=1e-4)


def test_a_grey_image_is_measured_as_it_is(model: Path) -> None:
    metric = metrics.build({"type": "calculate_niqe", "weights": str(model)})
    assert metric(NOISE[..., 1]) == pytest.approx(13.11110827858847, abs=1e-4)


@pytest.mark.skipif(not PUBLISHED.is_file(), reason=f"needs published weights: {PUBLISHED}")
@pytest.mark.parametrize("case", cases("basicsr", "niqe"), ids=str)
def test_values_of_the_published_model_equal_basicsr(case: dict[str, Any]) -> None:
    kept = {key: case[key] for key in ("crop_border", "convert_to") if key in case}
    image = NOISE if case["img"] == "N" else NOISE[..., 1]
    value = metrics.build({"type": "calculate_niqe", "weights": str(PUBLISHED), **kept})(image)
    assert value == pytest.approx(case["value"], abs=1e-4)


def test_images_without_texture_or_of_one_block_have_no_value(model: Path) -> None:
    metric = metrics.build({"type": "calculate_niqe", "weights": str(model)})
    assert np.isnan(metric(np.full((192, 192, 3), 7, np.uint8)))
    assert np.isnan(metric(NOISE[:150, :150]))
    assert metric.min_size == 96


def test_the_model_is_downloaded_once_or_named(model: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def fetch(url: str, digest: str) -> Path:
        asked.append((url.rpartition("/")[2], len(digest)))
        return model

    monkeypatch.setattr(niqe, "fetch_once", fetch)
    assert isinstance(metrics.build({"type": "calculate_niqe"}), NIQE)
    assert asked == [("niqe_pris_params.npz", 64)]

    def offline(url: str, digest: str) -> Path:
        raise InterruptedTransferError("URL: could not fetch it. Put it here as /cache/niqe_pris_params.npz")

    monkeypatch.setattr(niqe, "fetch_once", offline)
    with pytest.raises(OSError, match=r"calculate_niqe: URL: could not fetch it.*, or name it in the option weights"):
        metrics.build({"type": "calculate_niqe"})


def test_a_file_other_than_the_model_is_refused_by_name(tmp_path: Path) -> None:
    other = tmp_path / "other.npz"
    for write in (lambda: np.savez(other, weights=np.ones(3)), lambda: other.write_bytes(b"PK\3\4 not whole")):
        write()
        with pytest.raises(ValueError, match=r"other.npz: expected BasicSR's niqe_pris_params.npz, got another"):
            metrics.build({"type": "calculate_niqe", "weights": str(other)})
    with pytest.raises(FileNotFoundError, match=r"none.npz: expected .* does not exist"):
        metrics.build({"type": "calculate_niqe", "weights": str(tmp_path / "none.npz")})
