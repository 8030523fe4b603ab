"""Fast paths compute what is written, and step back when a layer, a hook or the result differs."""

import copy
import inspect
import io
import logging
import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import torch
import torch.nn.functional as F
from test_contracts import SMALL, build, inputs
from torch import Tensor, nn
from torch.nn.utils.parametrize import is_parametrized

from vsr.archs import nafnet, swinir
from vsr.archs.blocks import ResidualBlockNoBN
from vsr.ops import Conv2d, accelerate, accelerated, comparison, fast_paths, naf_block
from vsr.ops.folding import Reparameterized, folded
from vsr.registry import NETWORKS

OPTIONS = {
    name: {"type": name, **SMALL[name]} for name in ("EDSR", "NAFNet", "SPAN", "ECBSR", "SwinIR", "HAT", "FMANet")
}
OPTIONS["DO-Conv"] = OPTIONS["NAFNet"] | {"depthwise": "doconv", "attention": "eca", "skip": "fft"}
OPTIONS["NAFSSR"] = {"type": "NAFSSR", **SMALL["NAFSSR"]}
OPTIONS["BiPAM"] = OPTIONS["NAFSSR"] | {"fusion_block": "BiPAM"}
SHAPES = {"FMANet": (1, 3, 3, 16, 16), "NAFSSR": (1, 6, 16, 16), "BiPAM": (1, 6, 16, 16)}


@pytest.fixture(autouse=True)
def small_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vsr.archs.fast.fmanet.TILE", 8)
    monkeypatch.setattr("vsr.archs.fast.blocks.TILE", 8)
    monkeypatch.setattr("vsr.archs.fast.stereo_fusion.WEIGHTS", 999)


def written(name: str) -> tuple[Any, Tensor]:
    """Return a network without fast paths, in which every layer matters, and an input."""
    torch.manual_seed(0)
    network = NETWORKS.build(OPTIONS[name]).eval()
    for parameter in network.parameters():
        if not parameter.any():
            nn.init.normal_(parameter, std=0.3)
    return network, torch.rand(SHAPES.get(name, (1, 3, 16, 16)))


def run(network: nn.Module, x: Tensor) -> Tensor:
    torch.manual_seed(1)
    out = network(x)
    return out["output"] if isinstance(out, dict) else out


def assert_near(found: Tensor, expected: Tensor) -> None:
    assert (found - expected).abs().max() <= 1e-4 * expected.abs().max()


def assert_runs_as_written(network: nn.Module, x: Tensor) -> None:
    with torch.no_grad():
        assert_near(run(accelerate(copy.deepcopy(network)), x), run(network, x))


@pytest.mark.parametrize("name", OPTIONS)
def test_results_gradients_and_keys_stay(name: str) -> None:
    network, x = written(name)
    assert_runs_as_written(network, x)
    quick = accelerate(copy.deepcopy(network.train()))
    assert list(quick.state_dict()) == list(network.state_dict())
    assert run(quick, x).is_contiguous()
    for each in (network, quick):
        run(each, x).square().sum().backward()
    assert_near(
        *(torch.cat([p.grad.flatten() for p in n.parameters() if p.grad is not None]) for n in (quick, network))
    )


@pytest.mark.slow
@pytest.mark.parametrize("name", OPTIONS)
def test_a_hook_on_any_one_layer_sees_what_it_sees_without_fast_paths(name: str) -> None:
    network, x = written(name)
    quick = accelerate(copy.deepcopy(network))
    kinds = {(type(layer), path.rpartition(".")[2]): path for path, layer in network.named_modules()}
    paths = [
        path for path in kinds.values() if name != "FMANet" or any(part in path for part in ("ffn2", "r_conv", "ups"))
    ]
    for path in paths:
        seen: list[Any] = []
        for each in (network, quick):
            hook = each.get_submodule(path).register_forward_pre_hook(
                lambda _, given, to=seen: to.append(given[0].shape)
            )
            with hook, torch.no_grad():
                each(x)
            seen.append(None)
        if len(seen) > 2:
            assert seen[: len(seen) // 2] == seen[len(seen) // 2 :], path


@pytest.mark.parametrize("name", OPTIONS)
def test_every_layer_with_weights_is_called(name: str) -> None:
    network, x = written(name)
    idle = {path for path, layer in accelerate(network).named_modules() if list(layer.parameters(recurse=False))}
    for path in idle:
        network.get_submodule(path).register_forward_hook(lambda *_, path=path: idle.discard(path))
    network(x)
    assert not idle


@pytest.mark.parametrize("name", OPTIONS)
@pytest.mark.parametrize("edit", ["dilation", "reflection", "wrapped"])
def test_edited_convolutions_run(name: str, edit: str) -> None:
    network, x = written(name)
    before = run(network, x)
    for path, layer in list(network.named_modules()):
        if not isinstance(layer, nn.Conv2d | nn.Conv3d):
            continue
        if edit == "wrapped":
            network.set_submodule(path, nn.Sequential(layer, nn.Hardtanh(-0.05, 0.05)))
        elif edit == "reflection":
            layer.padding_mode = "reflect"
        elif layer.padding[-1] == 1:
            layer.dilation, layer.padding = (*layer.dilation[:-2], 2, 2), (*layer.padding[:-2], 2, 2)
    assert not torch.allclose(run(network, x), before)
    assert_runs_as_written(network, x)


def in_training_only(norm: Any, x: Tensor) -> Tensor:
    return (
        F.layer_norm(x.movedim(1, 3), norm.weight.shape, norm.weight, norm.bias, norm.eps).movedim(3, 1) + norm.training
    )


@pytest.mark.parametrize(
    ("name", "owner", "attribute", "replacement"),
    [
        ("NAFNet", nafnet, "simple_gate", lambda x: x.chunk(2, 1)[0].tanh()),
        ("NAFNet", nafnet.LayerNorm2d, "forward", in_training_only),
        ("NAFNet", nn.Identity, "forward", lambda _, x: 2 * x),
        ("DO-Conv", nafnet.DepthwiseOverConv2d, "forward", lambda _, x: x),
        ("EDSR", nn.Conv2d, "forward", lambda conv, x: conv._conv_forward(x, 2 * conv.weight, None)),
        ("SwinIR", swinir.WindowAttention, "forward", lambda _, windows, mask: windows.flip(1)),
    ],
)
def test_code_that_is_replaced_at_run_time_runs(
    name: str, owner: Any, attribute: str, replacement: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    network, x = written(name)
    before = run(accelerate(copy.deepcopy(network.train())), x)
    monkeypatch.setattr(owner, attribute, replacement)
    assert not torch.allclose(run(network, x), before)
    assert_runs_as_written(network, x)


EDITS = {  # of the line ``return first * second`` in NAFNet's gate
    "another function": "return first * second.tanh()",
    "a clamp": "return (first * second).clamp(-100, 100)",
    "no gradient": "return first * second.detach()",
    "rare noise": "return first * second * (torch.rand(()) > 1e-9)",
    "a note": "return first * second  # the same",
}


@pytest.mark.parametrize("edit", EDITS)
def test_an_edited_file_turns_the_fusion_off_with_one_line(
    edit: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    network, x = written("NAFNet")
    if not naf_block.usable(x):
        pytest.skip("no compiled CPU kernels")
    accelerate(network.train())(x)
    fast_paths._FAST_PATHS[nafnet.NAFBlock]["forward"][0]._by_fingerprint.clear()  # as in a new process
    source = inspect.getsource(nafnet.simple_gate).replace("return first * second", EDITS[edit])
    file = tmp_path / "edited.py"
    file.write_text(f"import torch\nfrom torch import Tensor\n{source}")
    monkeypatch.setattr(nafnet, "simple_gate", runpy.run_path(str(file))["simple_gate"])
    with caplog.at_level(logging.INFO, fast_paths.log.name):
        assert is_fused(network, x, monkeypatch) == (edit == "a note")
    assert caplog.text.count("runs as written") == (edit != "a note")


def is_fused(network: nn.Module, x: Tensor, monkeypatch: pytest.MonkeyPatch) -> bool:
    calls, mix = [], naf_block.mix
    with monkeypatch.context() as patch:
        patch.setattr(naf_block, "mix", lambda *given: calls.append(comparison.is_running()) or mix(*given))
        network(x)
    return False in calls


def test_an_edit_that_a_setting_switches_on_later_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    block, x = accelerate(nafnet.NAFBlock(8)), torch.rand(1, 8, 6, 6)
    if not naf_block.usable(x):
        pytest.skip("no compiled CPU kernels")
    forward = nafnet.NAFBlock.forward
    monkeypatch.setattr(nafnet.NAFBlock, "forward", lambda self, x: forward(self, x) * getattr(self, "gain", 1))
    assert is_fused(block, x, monkeypatch)
    block.gain = 2
    torch.testing.assert_close(block(x), 2 * x)


def test_a_block_whose_layers_and_arguments_an_edit_has_renamed_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    block, x = accelerate(ResidualBlockNoBN(4)), torch.rand(1, 4, 6, 6)
    block.only = block.conv1
    del block.conv1, block.conv2
    monkeypatch.setattr(ResidualBlockNoBN, "forward", lambda self, given: self.only(given[0]))
    for given in ([x], x[None]):
        torch.testing.assert_close(block(given), block.only(x))


def test_a_subclass_reaches_the_fast_path_through_super(monkeypatch: pytest.MonkeyPatch) -> None:
    class Shifted(nafnet.NAFBlock):
        def forward(self, x: Tensor) -> Tensor:
            return super().forward(x) + 1

    block, x = accelerate(Shifted(8)), torch.rand(1, 8, 6, 6)
    assert is_fused(block, x, monkeypatch) == naf_block.usable(x)
    torch.testing.assert_close(block(x), x + 1)


WITH_FAST_PATHS = (
    *("EDSR", "EDVR", "FMANet", "LKVSR", "NAFNet", "NAFSSR"),
    *("RealBasicVSRNet", "RealViformer", "SPAN", "SwinIR", "TSPANv2"),
)


@pytest.mark.slow
@pytest.mark.parametrize("name", WITH_FAST_PATHS)
def test_every_fast_path_agrees_with_the_code_as_it_is(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    refused, applies = set(), fast_paths.FastPath.applies

    def compared_also_if_not_needed(path: Any, method: Any, module: nn.Module, args: Any) -> bool:
        for_inference = path.title in ("RDB.forward", "Conv3XC.fused") and torch.is_grad_enabled()
        if path.example and not comparison.is_running() and not for_inference:
            verdict = path._judge(path.example, method, module, args)
            refused.update([] if verdict.agrees else [path.title])
        return applies(path, method, module, args)

    network = build(name)
    monkeypatch.setattr(fast_paths.FastPath, "applies", compared_also_if_not_needed)
    for training in (False, True):
        with torch.set_grad_enabled(training):
            network.train(training)(*inputs(network))
    assert not refused


@pytest.mark.parametrize("name", ["NAFNet", "FMANet", "SwinIR"])
def test_the_first_call_draws_no_random_numbers_and_changes_no_class(name: str) -> None:
    network, x = written(name)
    methods = {type(layer): dict(vars(type(layer))) for layer in network.modules()}
    state = torch.get_rng_state()
    accelerated(network)(x)
    assert torch.equal(torch.get_rng_state(), state)
    for layer in network.modules():
        assert methods[type(layer)].items() <= vars(type(layer)).items()


@pytest.mark.parametrize("name", sorted(SMALL))
def test_counters_find_every_layer_by_its_exact_class(name: str) -> None:
    counted = (nn.Conv1d, nn.Conv2d, nn.Conv3d, nn.Linear, nn.BatchNorm2d, nn.BatchNorm3d, nn.LayerNorm)
    with torch.device("meta"):
        network = NETWORKS.build({"type": name, **SMALL[name]})
    layers = [layer for layer in network.modules() if isinstance(layer, counted)]
    assert all(type(layer) in counted or is_parametrized(layer) for layer in layers)


def test_an_accelerated_network_is_saved_and_copied_with_its_fast_paths() -> None:
    network, x = written("NAFNet")
    file = io.BytesIO()
    torch.save(accelerate(network), file)
    file.seek(0)
    for each in (copy.deepcopy(network), torch.load(file, weights_only=False)):
        assert [type(layer) for layer in each.modules()] == [type(layer) for layer in network.modules()]
        assert torch.equal(each(x), network(x))


@pytest.mark.parametrize("name", ["SPAN", "DO-Conv"])
def test_a_folded_copy_has_ordinary_convolutions_and_leaves_the_network(name: str) -> None:
    network, x = written(name)
    keys, copied = list(network.state_dict()), folded(network)
    assert not any(isinstance(layer, Reparameterized) for layer in copied.modules())
    assert list(network.state_dict()) == keys
    assert_near(copied(x), network(x))
    assert folded(copied) is copied


def own_network() -> nn.Sequential:
    return nn.Sequential(nn.Conv2d(48, 48, 3, padding=1), nn.ReLU(inplace=True), nn.Conv2d(48, 48, 3, padding="same"))


@pytest.mark.parametrize("layout", [torch.contiguous_format, torch.channels_last])
def test_an_own_network_keeps_its_results_and_their_layout_also_when_saved(layout: torch.memory_format) -> None:
    network, x = own_network(), torch.randn(2, 48, 16, 16).to(memory_format=layout)
    expected, file = network(x), io.BytesIO()
    torch.save(accelerate(network), file)
    file.seek(0)
    for each in (network, copy.deepcopy(network), torch.load(file, weights_only=False)):
        assert type(each[0]) is Conv2d
        assert each(x).stride() == expected.stride()
        assert_near(each(x), expected)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*torch.jit")
def test_an_own_network_is_traced_as_plain_convolutions() -> None:
    network, x = accelerate(own_network()), torch.randn(1, 48, 16, 16)
    exported = torch.export.export(network, (x,))
    assert "vsr" not in exported.graph_module.code
    compiled = torch.compile(network, backend="eager", fullgraph=True)
    for each in (exported.module(), compiled, torch.jit.script(network), torch.fx.symbolic_trace(network)):
        assert_near(each(x), network(x))
