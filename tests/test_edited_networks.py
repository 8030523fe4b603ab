"""What a network says is what runs: in validation, ``vsr.restore`` and `vsr restore`, however it was edited."""

import copy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from test_contracts import NAMES, SMALL, inputs, kind_of
from torch import Tensor, nn

import vsr
from vsr.archs.spynet import SpyNet
from vsr.cli.main import main
from vsr.inference import frames_first
from vsr.interfaces import RecurrentNetwork, WindowNetwork, example_extras
from vsr.media.images import write_image
from vsr.media.photo_files import read_photo
from vsr.registry import MODELS, NETWORKS

RESTORING = [name for name in NAMES if kind_of(name) in ("restoration", "stereo")]
QUICK = {"BasicVSR", "EDVR", "NAFNet", "NAFSSR", "SwinIR", "MSRResNet"}
CHUNKS = {"chunk": 2, "chunk_overlap": 1}


def each(names: list[str]) -> Any:
    return pytest.mark.parametrize(
        "name", [pytest.param(n, marks=[pytest.mark.slow] * (n not in QUICK)) for n in names]
    )


@pytest.fixture
def cheap_flow(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SpyNet, "along", lambda self, x: (x.diff(dim=1)[:, :, :2], -x.diff(dim=1)[:, :, :2]))


def build(name: str) -> Any:
    """Return a small network with its fast paths, in which no branch starts at zero."""
    torch.manual_seed(0)
    network = vsr.build_network({"type": name, **SMALL[name]}).eval().requires_grad_(False)
    for parameter in network.parameters():
        if not parameter.any():
            parameter.normal_(std=0.02)
    return network


def subclassed(network: Any, change: Callable[[Tensor], Tensor]) -> Any:
    class Mine(type(network)):
        def forward(self, x: Tensor, **extras: Any) -> Any:
            out = super().forward(x, **extras)
            return {**out, "output": change(out["output"])} if isinstance(out, dict) else change(out)

    mine = copy.deepcopy(network)
    mine.__class__ = Mine
    return mine


def validated(network: Any, frames: Tensor, tiny: Path) -> Tensor:
    facts = frames_first(network)
    kind = "Stereo" if facts.kind == "stereo" else "Image" if facts.temporal == "image" else "Video"
    options = vsr.load_options(tiny, ["val.chunk=2", "val.chunk_overlap=1"])
    model = MODELS.build({"type": f"{kind}Model"}, options=options, device=torch.device("cpu"), train=False)
    model.network_g = network
    if facts.temporal == "window":
        batches = [{"lq": frames[None, [i % 3 for i in range(j, j + facts.num_frame)]], "key": ["a"]} for j in (0, 1)]
    elif facts.temporal == "clip":
        batches = [{"lq": frame[None, None], "key": ["a"], "frames": [[str(i)]]} for i, frame in enumerate(frames)]
    else:
        batches = [{"lq": frames[:1], "key": ["a"]}]
    batches = [{**batch, **example_extras(network, batch["lq"])} for batch in batches]
    return torch.cat([restored for _, restored in model.restored(batches)])


@each(RESTORING)
@pytest.mark.long_except(*QUICK, "FMANet", "LKVSR")
@pytest.mark.usefixtures("cheap_flow")
def test_a_subclass_whose_forward_adds_1_is_larger_by_1(name: str, tiny: Path) -> None:
    network = build(name)
    same, larger = subclassed(network, lambda out: out), subclassed(network, lambda out: out + 1)
    frames = torch.rand(3, 6 if network.kind == "stereo" else 3, 8, 8)
    for restore in (lambda net: vsr.restore(net, frames, **CHUNKS), lambda net: validated(net, frames, tiny)):
        torch.testing.assert_close(restore(larger), restore(same) + 1, rtol=0, atol=1e-4)


@each([name for name in RESTORING if kind_of(name) == "restoration"])
@pytest.mark.long_except(*QUICK)
@pytest.mark.usefixtures("cheap_flow")
def test_vsr_restore_writes_what_the_forward_of_a_subclass_returns(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    white = subclassed(build(name), lambda out: out.clamp(0, 1) + 1)
    monkeypatch.setattr("vsr.models.as_network.load_network", lambda *_, **__: white)
    (tmp_path / "in").mkdir()
    (tmp_path / "w.pth").touch()
    for i in range(3):
        write_image(tmp_path / f"in/{i:08d}.png", np.full((8, 8, 3), 10 * i, np.uint8))
    assert main(["restore", f"{tmp_path}/in", f"{tmp_path}/out", "--weights", f"{tmp_path}/w.pth"]) == 0
    assert [read_photo(path).pixels.min() for path in (tmp_path / "out").glob("*.png")] == [255] * 3


def halved(network: Any, how: str, monkeypatch: pytest.MonkeyPatch) -> Any:
    if how == "instance":
        forward = network.forward
        network.forward = lambda x: forward(x) / 2
    elif how == "hook":
        network.register_forward_hook(lambda _, given, out: out / 2)
    elif how == "call":
        half = {"__call__": lambda self, x: nn.Module.__call__(self, x) / 2}
        network.__class__ = type("Called", (type(network),), half)
    elif how in ("class", "base class"):  # as after an edit of the file
        base = WindowNetwork if isinstance(network, WindowNetwork) else RecurrentNetwork
        kind = type(network) if how == "class" else base
        forward = kind.forward
        monkeypatch.setattr(kind, "forward", lambda self, x: forward(self, x) / 2)
    else:
        return nn.DataParallel(subclassed(network, lambda out: out / 2))
    return network


@pytest.mark.parametrize("how", ["instance", "hook", "call", "class", "base class", "wrapper"])
@pytest.mark.parametrize("name", ["EDVR", "BasicVSR"])
@pytest.mark.usefixtures("cheap_flow")
def test_every_way_to_change_the_result_counts(name: str, how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if (name, how) == ("EDVR", "base class"):
        name = "LKVSR"  # EDVR has a forward of its own, and this window network inherits one
    frames = torch.rand(3, 3, 8, 8)
    expected = vsr.restore(subclassed(build(name), lambda out: out), frames, **CHUNKS) / 2
    torch.testing.assert_close(vsr.restore(halved(build(name), how, monkeypatch), frames, **CHUNKS), expected)


def test_a_hook_on_a_layer_of_edvr_sees_whole_windows() -> None:
    network, sizes = build("EDVR"), []
    network.conv_first.register_forward_hook(lambda _, given, out: sizes.append(len(out)))
    vsr.restore(network, torch.rand(4, 3, 8, 8))
    assert sizes == [3] * 4


def outputs(network: Any, given: tuple[Tensor, ...]) -> Tensor:
    with torch.no_grad():
        out = frames_first(network)(*given)
    return out if isinstance(out, Tensor) else out[0]


@each(NAMES)
def test_edited_layers_give_in_float32_what_they_give_in_float64(name: str) -> None:
    network = build(name)
    for layer in network.modules():
        if isinstance(layer, nn.Conv2d) and (layer.kernel_size, layer.padding) == ((3, 3), (1, 1)):
            layer.dilation = layer.padding = (2, 2)
    given = inputs(frames_first(network), batch=1)
    expected = outputs(copy.deepcopy(network).double(), tuple(x.double() for x in given))
    scale = max(1.0, float(expected.abs().max()))
    torch.testing.assert_close(outputs(network, given).double(), expected, rtol=0, atol=1e-4 * scale)


@each(NAMES)
def test_all_hooks_fire_that_fire_without_fast_paths(name: str) -> None:
    def fired(network: nn.Module, dtype: torch.dtype) -> set[str]:
        names = set[str]()
        for path, layer in network.to(dtype).named_modules():
            if path and not any(layer.children()):  # the blocks around them have no hooks, and so may be fused
                layer.register_forward_hook(lambda *_, path=path: names.add(path))
        outputs(network, tuple(x.to(dtype) for x in inputs(frames_first(network), batch=1)))
        return names

    expected = fired(NETWORKS.build({"type": name, **SMALL[name]}).eval(), torch.float64)
    assert expected
    assert fired(build(name), torch.float32) == expected
