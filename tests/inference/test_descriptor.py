"""The descriptor of a network: its facts, its identity and its way to run; and that vsr leaves the network alone."""

import dataclasses
import linecache
import subprocess
import sys
from typing import Any

import pytest
import torch
from torch import Tensor, nn

import vsr
from vsr.inference import RunMode, Runner, Settings, describe_network
from vsr.interfaces import NetworkSpec, WindowNetwork, has_frames, outputs_of, size_factor, spec_of

EDSR = {"type": "EDSR", "num_feat": 4, "num_block": 1, "upscale": 2}


def built(option: dict[str, Any]) -> nn.Module:
    torch.manual_seed(0)
    return vsr.build_network(option)


def defined(source: str) -> nn.Module:
    """Return a network as a notebook would define it, without a file."""
    scope: dict[str, Any] = {"nn": nn, "__name__": "notebook"}
    cell = f"<cell {len(linecache.cache)}>"
    linecache.cache[cell] = (len(source), None, source.splitlines(keepends=True), cell)
    exec(compile(source, cell, "exec"), scope)
    return scope["Net"]()


def test_the_spec_has_defaults_and_ignores_attributes_that_mean_something_else() -> None:
    foreign = nn.Identity()
    foreign.scale, foreign.in_chans, foreign.num_frame = 0.125, 1, 5
    assert spec_of(foreign) == NetworkSpec(temporal="window", num_frame=5, channels=1, channels_attribute="in_chans")
    with pytest.raises(dataclasses.FrozenInstanceError):
        describe_network(foreign).spec = NetworkSpec()


def test_entries_have_the_size_of_lq_or_gt_or_none() -> None:
    lq = torch.zeros(5, 3, 4, 6)
    shapes = [(1, 4, 6), (5, 1, 8, 12), (1, 12, 18), (6, 4), (6,)]
    assert [size_factor(torch.zeros(shape), lq.shape, 2) for shape in shapes] == [1, 2, None, None, None]
    assert size_factor(torch.zeros(4, 6), lq.shape, 2, batched=True) is None  # four vectors
    assert [has_frames(torch.zeros(shape), lq) for shape in ((5, 1, 1, 1), (5, 4, 6), (5,))] == [True, False, False]


def test_a_dict_without_the_picture_is_refused() -> None:
    with pytest.raises(ValueError, match="got a dict with 'out'"):
        outputs_of({"out": torch.zeros(1)})


def test_arguments_and_weights_are_part_of_the_identity_but_mode_and_use_are_not() -> None:
    network = built(EDSR)
    first = describe_network(network).identity
    scaled = describe_network(built({**EDSR, "res_scale": 0.1})).identity
    assert (scaled.architecture != first.architecture, scaled.weights == first.weights) == (True, True)
    vsr.restore(network.eval(), torch.rand(1, 3, 4, 4))
    assert describe_network(network).identity == first
    next(network.parameters()).data += 1
    assert describe_network(network).identity.digest != first.digest


SOURCE = """
GAIN = 2
def helper(x):
    return x + 1
class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.calls, self.seen = 0, []
    def forward(self, x):
        "Docstring."
        self.calls += 1
        self.seen.append(x.shape)
        return GAIN * helper(x)
"""


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("GAIN * helper", "GAIN + helper", False),
        ("x + 1", "x + 2", False),
        ('"Docstring."', '"Other words."  # and a comment', True),
    ],
)
def test_edited_code_is_another_network(old: str, new: str, is_same: bool) -> None:
    used = defined(SOURCE)
    used(torch.zeros(1))  # what it counts and logs is no argument
    assert (describe_network(defined(SOURCE.replace(old, new))).identity == describe_network(used).identity) == is_same


def test_a_function_is_known_by_the_network_that_it_calls() -> None:
    def wrapped(network: nn.Module) -> Any:
        return describe_network(lambda x: network(x).clamp(0, 1)).identity

    assert wrapped(built(EDSR)) == wrapped(built(EDSR))
    assert wrapped(built(EDSR)) != wrapped(vsr.build_network(EDSR))  # other random weights


@pytest.mark.slow
def test_the_identity_is_the_same_in_another_process() -> None:
    option = {"type": "BasicVSR", "num_feat": 4, "num_block": 1}
    code = (
        "import torch, vsr, vsr.inference; torch.manual_seed(0);"
        f"print(vsr.inference.describe_network(vsr.build_network({option})).identity)"
    )
    printed = subprocess.run([sys.executable, "-c", code], text=True, capture_output=True, check=True).stdout
    network = built(option)
    vsr.restore(network, torch.rand(2, 3, 4, 4))
    assert printed.strip() == str(describe_network(network).identity)


def test_an_edit_that_weights_of_zero_would_hide_stops_the_shortcut() -> None:
    class Mixing(WindowNetwork):
        num_frame = 3

        def __init__(self) -> None:
            super().__init__()
            self.gain = nn.Parameter(torch.zeros(1))

        def extract(self, frames: Tensor) -> list[Tensor]:
            return [frames + self.gain * frames.mean(0)]

        def reconstruct(self, pyramid: Any, center: Tensor) -> Tensor:
            return pyramid[0][:, 0]

    assert describe_network(Mixing()).mode is RunMode.CALLED


@pytest.mark.parametrize("hooked", [False, True])
def test_a_runner_changes_no_class_attribute_mode_or_device(hooked: bool, monkeypatch: Any) -> None:
    monkeypatch.setattr(torch, "compile", lambda function, **_: function)

    def snapshot() -> list[Any]:
        layers = [(type(layer), layer.training, sorted(vars(layer))) for layer in network.modules()]
        return [layers, [(id(weight), weight.device, weight.stride()) for weight in network.parameters()]]

    network = built({"type": "BasicVSR", "num_feat": 4, "num_block": 1})
    network.spynet.eval()
    if hooked:
        network.forward_trunk.register_forward_hook(lambda *_: None)
    before = snapshot()
    vsr.restore(network, torch.rand(3, 3, 4, 4), chunk=2, chunk_overlap=1)
    elsewhere = Runner(network, Settings(device="meta", compile=True))
    assert {weight.device.type for weight in elsewhere.network.parameters()} == {"meta"}
    assert snapshot() == before
