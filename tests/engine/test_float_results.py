"""GT that is finer than 8 bits is measured without rounding, and the definitions say so."""

from pathlib import Path

import numpy as np
import pytest
import torch

from vsr import interfaces
from vsr.config import load_options
from vsr.engine.evaluation.definitions import origin_of
from vsr.engine.evaluation.evaluate import evaluate
from vsr.engine.evaluation.frame_pictures import frame_writer
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.registry import DATASETS, METRICS, MODELS

SAMPLES = {}  # by the name of a set: its pairs (lq, gt)
OPTIONS = """
name: run
model_type: ImageModel
color: gray
datasets: {test: {type: GivenPairs, which: test, num_worker_per_gpu: 0}}
network_g: {type: DnCNN, nc: 2, nb: 3}
val: {compare_bicubic: true, metrics: {psnr: {type: calculate_psnr}, own: {type: largest_error}}}
"""


class GivenPairs(interfaces.EvaluationSet):
    def __init__(self, *, which: str):
        self.pairs = SAMPLES[which]
        self.keys = [str(number) for number in range(len(self.pairs))]

    def __len__(self):
        return len(self.pairs)

    def __getitem__(self, index):
        lq, gt = self.pairs[index]
        return {"lq": torch.from_numpy(lq), "gt": torch.from_numpy(gt), "key": self.keys[index]}


def largest_error():
    return lambda restored, target: float(np.abs(restored.astype(int) - target).max())


@pytest.fixture(autouse=True)
def _own_classes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("run.yml").write_text(OPTIONS, encoding="utf-8")
    DATASETS.register(GivenPairs)
    METRICS.register(largest_error)
    yield
    DATASETS.remove("GivenPairs")
    METRICS.remove("largest_error")
    SAMPLES.clear()


def results_of(**sets):
    """Measure sets of GT, whose LQ is 0.001 brighter; return the results of each."""
    for name, targets in sets.items():
        SAMPLES[name] = [(np.float32(in_unit(gt) + 0.001), gt) for gt in targets]
    sections = [f"datasets.{name}={{type: GivenPairs, which: {name}, num_worker_per_gpu: 0}}" for name in sets]
    options = load_options("run.yml", sections)
    model = MODELS.build({"type": "ImageModel"}, options=options, device=torch.device("cpu"), train=False)
    parts = [LoadedSet(name, options) for name in sets]
    found = [
        (part, evaluate(network_of(model), part, frame_writer(Path(part.name), None, part), among=parts))
        for part in parts
    ]
    return model, parts, [results for _, results in found]


def in_unit(gt):
    return gt if gt.dtype.kind == "f" else gt / np.iinfo(gt.dtype).max


def of_input(results):
    return [record.metrics["psnr"] for record in results.baseline]


RNG = np.random.default_rng(0)
FINE = (0.03 * RNG.random((1, 8, 8))).astype(np.float32)
LEVELS = RNG.integers(250, size=(1, 8, 8), dtype=np.uint8)
BLACK = np.zeros((1, 8, 8), np.float32)
TRUE_PSNR = pytest.approx(60, abs=1e-3)  # of an error of 0.001, which rounding to 8 bits removes


@pytest.mark.parametrize(
    "targets", [[FINE], [BLACK, FINE], [FINE.astype(np.float64)], [257 * LEVELS.astype(np.uint16)]]
)
def test_floats_and_16_bits_are_not_rounded_even_if_the_first_frame_is_black(targets):
    _, _, (results,) = results_of(test=targets)
    assert of_input(results) == [TRUE_PSNR] * len(targets)
    assert results.definitions["psnr"] == "PSNR, grey, crop 0, unrounded"
    assert results.definitions["own"].endswith(", rounded to 8 bits")


def test_the_saved_floats_have_the_measured_psnr():
    _, _, (results,) = results_of(test=[FINE])
    error = np.load("test/0.npy")[..., 0].astype(np.float64) - FINE[0]
    assert results.totals["psnr"] == pytest.approx(-10 * np.log10(np.mean(error**2)), abs=1e-6)


@pytest.mark.parametrize("channels", [1, 3])
def test_floats_on_the_grid_of_8_bits_are_measured_and_saved_as_8_bits(channels):
    levels = RNG.integers(250, size=(channels, 8, 8), dtype=np.uint8)
    _, _, (results,) = results_of(test=[np.zeros(levels.shape, np.float32), levels / np.float32(255)])
    assert results.definitions["psnr"] == "PSNR, grey, crop 0"
    assert of_input(results)[0] == np.inf
    assert sorted(file.name for file in Path("test").iterdir()) == ["0.png", "1.png"]


def test_a_set_that_mixes_depths_says_so():
    _, _, (results,) = results_of(test=[LEVELS, FINE])
    assert of_input(results) == [np.inf, TRUE_PSNR]
    assert results.definitions["psnr"].endswith(", unrounded where GT is finer than 8 bits")


def test_a_table_of_several_sets_names_those_that_are_not_rounded():
    model, parts, found = results_of(test=[LEVELS], test_2=[FINE])
    assert found[0].definitions["psnr"] == "PSNR, grey, crop 0; unrounded on test_2"
    stored = [origin_of(part, model, "").definitions["psnr"] for part in parts]
    assert stored == ["PSNR, grey, crop 0", "PSNR, grey, crop 0, unrounded"]


def test_gt_outside_the_range_is_one_finding_unless_only_edges_overshoot(caplog):
    overshooting = FINE.copy()
    overshooting[..., 0, 0] = 1.1
    results_of(test=[overshooting])
    assert "clamped" not in caplog.text
    results_of(test=[FINE + 1, FINE + 1])
    assert caplog.text.count("is clamped to [0, 1]") == 1
