"""How a training step runs: cuDNN's benchmark, deterministic algorithms, and compiled blocks."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import test_fmanet_model as fmanet
import torch
from test_combinations import SETTINGS, batch_for, built
from tiny_networks import ClipNet, FrameNet
from torch import nn

from vsr import build_network
from vsr.config import load_options
from vsr.engine.train import train
from vsr.models.step.algorithms import MOST_SIZES, Benchmark, warn_of_atomics
from vsr.ops.compiling import CACHE_VARIABLE, blocks_of, compile_blocks
from vsr.ops.deform_conv import ModulatedDeformConv2d

PLAIN = {name: next(iter(values)) for name, values in SETTINGS.items()}


@pytest.mark.parametrize(
    ("overrides", "benchmark", "deterministic"),
    [
        ([], True, False),
        (["train.cudnn_benchmark=false"], False, False),
        (["train.cudnn_benchmark=true", "train.deterministic=true"], False, True),
    ],
)
def test_the_settings_hold_in_training_and_end_with_it(
    tiny: Path, monkeypatch: pytest.MonkeyPatch, overrides: list[str], benchmark: bool, deterministic: bool
) -> None:
    monkeypatch.setattr(os, "environ", dict(os.environ))
    seen = set()

    def settings() -> tuple[bool, bool, bool]:
        cudnn = torch.backends.cudnn
        return cudnn.benchmark, cudnn.deterministic, torch.are_deterministic_algorithms_enabled()

    with torch.nn.modules.module.register_module_forward_pre_hook(
        lambda module, _: seen.add((module.training, *settings())) if isinstance(module, torch.nn.Conv2d) else None
    ):
        train(load_options(tiny, ["train.total_iter=1", "val.compare_bicubic=false", *overrides]))
    assert seen == {(True, benchmark, deterministic, deterministic), (False, False, deterministic, deterministic)}
    assert settings() == (False, False, False)


@pytest.mark.parametrize(("option", "timed"), [("null", MOST_SIZES), ("true", 40)])
def test_sizes_that_keep_changing_end_the_benchmark(tiny: Path, option: str, timed: int) -> None:
    benchmark, flags = Benchmark(load_options(tiny, [f"train.cudnn_benchmark={option}"]).train), []
    for size in range(40):
        with benchmark.of({"lq": torch.empty(size)}):
            flags.append(torch.backends.cudnn.benchmark)
    assert flags == [True] * timed + [False] * (40 - timed)


def test_deformable_convolutions_on_a_gpu_are_named_as_not_deterministic(caplog: pytest.LogCaptureFixture) -> None:
    layer = ModulatedDeformConv2d.__new__(ModulatedDeformConv2d)
    torch.nn.Module.__init__(layer)
    warn_of_atomics(layer, torch.device("cpu"))
    warn_of_atomics(torch.nn.Conv2d(1, 1, 1), torch.device("cuda"))
    assert not caplog.records
    warn_of_atomics(layer, torch.device("cuda"))
    assert "does not cover the deformable convolutions" in caplog.text


@pytest.fixture
def graphs(monkeypatch: pytest.MonkeyPatch) -> Iterator[list[str | None]]:
    """Make torch.compile refuse graph breaks and only record the mode of each graph."""
    found: list[str | None] = []
    compile_ = torch.compile

    def cheaply(function: Any, *, mode: str | None, **arguments: Any) -> Any:
        def backend(graph: torch.fx.GraphModule, _: object) -> Any:
            found.append(mode)
            return graph.forward

        return compile_(function, backend=backend, fullgraph=True, **arguments)

    monkeypatch.setattr(torch, "compile", cheaply)
    monkeypatch.setattr("vsr.models.step.algorithms.find_compiler", lambda _: None)
    monkeypatch.setitem(SETTINGS["layout"], "compiled", ("train.compile=reduce-overhead",))
    torch.compiler.reset()
    yield found
    torch.compiler.reset()


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [
        {"network": "MSRResNet", "loss": "two", "accumulate": "2"},
        {"network": "EDSR", "adversary": "vanilla, R1, gradient penalty", "precision": "bfloat16"},
        {"network": "EDVR"},
    ],
    ids=lambda settings: settings["network"],
)
@pytest.mark.long_cases("MSRResNet")
def test_a_step_is_one_graph_that_is_compiled_once(tiny: Path, graphs: list[str], settings: dict[str, str]) -> None:
    row, totals = PLAIN | settings, []
    for layout in ("NCHW", "compiled"):
        model = built(tiny, row | {"layout": layout})
        for step in (1, 2, 3):
            batches = [batch_for(row, step + i) | {"key": [f"{step}/{i}"]} for i in range(int(row["accumulate"]))]
            terms = model.train_step(batches, step)
        totals.append(float(terms["total"]))
    assert totals[1] == pytest.approx(totals[0], rel=1e-3)
    model.validate([batch_for(row, 0)])
    assert graphs == ["default"] * {"EDVR": 3}.get(row["network"], 1)  # vsr records the CUDA graph of reduce-overhead


@pytest.mark.parametrize(
    ("network", "blocks"),
    [
        (lambda: build_network({"type": "EDSR", "num_feat": 4, "num_block": 2}), ["body.0", "body.1"]),
        (lambda: nn.Sequential(nn.ReLU(), nn.Sequential(FrameNet(), FrameNet())), ["1.0", "1.1"]),  # they repeat
        (ClipNet, [""]),
    ],
)
def test_the_blocks_are_the_declared_ones_or_those_that_repeat_or_the_network(network, blocks) -> None:
    built = network()
    assert blocks_of(built) == [built.get_submodule(name) for name in blocks]


@pytest.mark.parametrize(("stated", "taken"), [("/tmp/torchinductor_me", "cache/compiled"), ("mine", "mine")])
def test_compiled_code_stays_in_the_cache_of_vsr_unless_another_is_stated(stated, taken, monkeypatch) -> None:
    monkeypatch.setenv("VSR_CACHE", "cache")
    monkeypatch.setenv(CACHE_VARIABLE, stated)
    monkeypatch.setattr(torch, "compile", lambda function, **_: function)
    compile_blocks(FrameNet(), None)
    assert Path(os.environ[CACHE_VARIABLE]).is_relative_to(taken)


@pytest.mark.slow
@pytest.mark.long
def test_the_blocks_of_fma_net_are_compiled_once(tmp_path: Path, graphs: list[str]) -> None:
    model = fmanet.build(fmanet.write_options(tmp_path, 1, fmanet.TINY, "train.compile=true"))
    model.train_step([fmanet.made_batch(key="a/1")], 1)
    of_first_step = len(graphs)
    model.train_step([fmanet.made_batch(key="a/2")], 2)
    assert 0 < of_first_step == len(graphs)
