"""Objects that do not inherit from vsr.interfaces, and the one way in which all metrics are called."""

import ast
import inspect
from pathlib import Path

import numpy as np
import pytest
import torch
from offenders import assert_no_offenders, place
from plain_lab import BareSet
from torch import nn

import vsr
from vsr import interfaces
from vsr.config import load_options
from vsr.data.wrappers import completed
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.interfaces import Metric, Network, as_loss, as_metric, spec_of, with_defaults
from vsr.jobs.chain import _measured_scale
from vsr.registry import METRICS

RNG = np.random.default_rng(0)
FRAMES = [RNG.integers(256, size=(64, 96, 3), dtype=np.uint8) for _ in range(4)]
PAIR, OTHER = (np.concatenate(FRAMES[i : i + 2], axis=2) for i in (0, 2))


def test_a_plain_module_has_the_defaults_and_stays_as_it_is() -> None:
    network = nn.Conv2d(3, 3, 3, padding=1)
    before = dict(vars(network))
    stated = with_defaults(network, Network, scale=4)
    assert (stated.temporal, stated.size_multiple, stated.scale) == ("image", 1, 4)
    assert stated.kernel_size == (3, 3)
    assert vsr.restore(network, torch.rand(2, 3, 5, 6)).shape == (2, 3, 5, 6)
    assert vars(network) == before
    assert not hasattr(nn.Conv2d, "temporal")
    with pytest.raises(AttributeError, match="num_frame"):
        _ = stated.num_frame


def test_declared_attributes_of_a_network_take_precedence() -> None:
    class Window(nn.Module):
        size_multiple = 4

        def __init__(self) -> None:
            super().__init__()
            self.num_frame = 5

    assert with_defaults(Window(), Network, size_multiple=2).size_multiple == 4
    assert spec_of(Window()).temporal == "window"
    assert spec_of(nn.Identity()).temporal == "image"


# Those that compute on a device need weights or packages: tests/metrics has them.
ON_HOST = [name for name in sorted(METRICS.table) if "device" not in inspect.signature(METRICS.get(name)).parameters]


@pytest.mark.parametrize("name", ON_HOST)
def test_every_metric_is_called_in_one_form(name: str) -> None:
    metric = METRICS.build({"type": name})
    assert isinstance(metric, Metric)
    assert as_metric(metric) is metric
    restored, target = (PAIR, OTHER) if metric.of_pairs else (np.tile(frame, (1, 2, 1)) for frame in FRAMES[:2])
    before = tuple(np.tile(frame, (1, 2, 1)) for frame in FRAMES[2:])
    disparity = np.full(target.shape[:2], 3, np.float32)
    value = metric.measure(restored, target, before=before, disparity=disparity)
    third = [before] if metric.follows else [disparity] if metric.of_pairs else []
    assert value == metric.measure(restored, target, *third)  # as it was called before there was one form


def test_metrics_without_the_form_are_called_as_they_are_written() -> None:
    class Plain:
        definition = "restored"

        def measure(self, restored, target):
            return restored

    class Following(Plain):
        follows = True

        def measure(self, restored, target, previous):
            return previous

    class OfPairs(Metric):
        of_pairs = True

        def measure(self, restored, target, disparity=None):
            return disparity

    given = {"before": 3, "disparity": 4}
    assert [as_metric(kind()).measure(1, 2, **given) for kind in (Plain, Following, OfPairs)] == [1, 3, 4]
    assert as_metric(Following()).measure(1, 2, 5) == 5
    assert as_metric(Plain()).higher_is_better
    assert as_metric(Plain()).definition == "restored"
    assert as_metric(OfPairs()).definition == "OfPairs"


LAB = """
name: lab
model_type: ImageModel
scale: 2
imports: [plain_lab]
datasets:
  train: {{type: PlainTrain, batch_size_per_gpu: 2, num_worker_per_gpu: 0}}
  val: {{type: PlainTest, num_worker_per_gpu: 0}}
  val_2: {{type: BareSet, num_worker_per_gpu: 0}}
network_g: {{type: PlainNet}}
network_d: {{type: PlainJudge}}
path: {{experiments_root: {root}/experiments, results_root: {root}/results}}
train:
  total_iter: 1
  optim_g: {{type: Adam, lr: 1e-3}}
  optim_d: {{type: Adam, lr: 1e-3}}
  losses: {{pixel: {{type: PlainLoss}}, called: {{type: CalledLoss}}, gan: {{type: GANLoss, gan_type: vanilla}}}}
val: {{val_freq: 1, metrics: {{error: {{type: PlainError, better: higher}}, bias: {{type: bias, crop_border: 2}}}}}}
logger: {{print_freq: 1, use_tb_logger: false}}
"""


def test_classes_without_declared_attributes_train_and_test(tmp_path: Path) -> None:
    (tmp_path / "lab.yml").write_text(LAB.format(root=tmp_path), encoding="utf-8")
    options = load_options(tmp_path / "lab.yml")
    train(options)
    results = run_test(options)
    assert [record.key for record in results["val"]] == ["0", "1"]
    assert all(record.metrics["error"] > abs(record.metrics["bias"]) for record in results["val"])
    assert [record.key for record in results["val_2"]] == ["0", "1", "2"]
    darker = [record.metrics["bias"] for record in results["val_2"]]  # against GT of 0, 64 and 128
    assert darker[0] - darker[2] == pytest.approx(128, abs=5)


@pytest.mark.parametrize(
    ("option", "temporal"),
    [
        ({"type": "PlainNet"}, "image"),
        ({"type": "PlainClip"}, "clip"),
        ({"type": "PlainWindow"}, "window"),
        ({"type": "PlainWindow", "num_frame": 9}, "window"),
    ],
)
def test_a_video_network_need_not_state_what_it_takes(option: dict[str, object], temporal: str) -> None:
    network = vsr.build_network(option)
    assert network.training
    assert spec_of(network).temporal == temporal
    assert (spec_of(network).scale or _measured_scale(network)) == 2
    assert vsr.restore(network, torch.rand(9, 3, 8, 8)).shape == (9, 3, 16, 16)


def test_a_training_set_that_knows_no_draws_is_read_in_a_reproducible_way() -> None:
    train = completed(BareSet(), seed=1, train=True)
    first, again, other = (train[item] for item in ((2, 5), (2, 5), (2, 6)))
    assert torch.equal(first["lq"], again["lq"])
    assert not torch.equal(first["lq"], other["lq"])
    assert first["key"] == "2"
    assert float(first["gt"].mean()) == 0.5


def test_samples_that_are_no_dicts_are_refused() -> None:
    with pytest.raises(ValueError, match=r"expected samples \{'lq': tensor, .*got tuple"):
        completed([(torch.zeros(3, 4, 4), torch.zeros(3, 4, 4))], seed=0, train=True)
    with pytest.raises(ValueError, match=r"expected samples in list, got none"):
        completed([], seed=0, train=True)


def test_what_is_no_metric_or_loss_is_refused() -> None:
    with pytest.raises(ValueError, match=r"int: expected a metric with measure\(restored, target\), got none"):
        as_metric(3)
    with pytest.raises(ValueError, match=r"int: expected a loss with forward\(restored, target\), got none"):
        as_loss(3)


def test_no_module_uses_getattr_for_attributes_of_metrics_and_data_sets() -> None:
    kinds = (interfaces.Metric, interfaces.DataSet, interfaces.EvaluationSet)
    declared = {name for kind in kinds for name in kind.__annotations__} - {"min_size", "parts"}  # also of others
    assert {"follows", "is_train"} <= declared
    sources = {path: path.read_text(encoding="utf-8") for path in Path(vsr.__file__).parent.rglob("*.py")}
    found = [
        f"{place(path, node.lineno)}: {ast.unparse(node)}"
        for path, source in sources.items()
        if "getattr(" in source or "hasattr(" in source
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call) and ast.unparse(node.func) in ("getattr", "hasattr")
        if isinstance(node.args[1], ast.Constant) and node.args[1].value in declared
    ]
    assert_no_offenders("Declared attributes are read without getattr and hasattr", found)
