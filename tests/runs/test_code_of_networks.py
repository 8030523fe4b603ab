"""The identity of a network's code notices real edits, and no others."""

import importlib
import sys

import pytest
import torch

from vsr.runs.code import code_of, edited_definitions, keep_sources
from vsr.weights.load import build_network

FILES = {
    "lab_net": '''
import torch
from torch import nn
from torch.nn.functional import relu as act

import lab_blocks
from lab_blocks import GAIN, Block
from lab_tools import describe

SIZES = {"small": 4}
SIZES["large"] = 8
x = torch.zeros(1)


class Net(lab_blocks.Base):
    """A network."""

    def __init__(self, gated: bool = False):
        super().__init__()
        self.body = Block(SIZES["small"])  # the only layer
        self.gate = lab_blocks.Gate() if gated else None
        self.label = f"{describe(self)!r:>{GAIN}} of {gated}"

    def forward(self, x):
        return lab_blocks.shifted(act(self.body(x))) * GAIN


class Unused(nn.Module):
    factor = 5


if __name__ == "__main__":
    SIZES = {"small": 1}
''',
    "lab_blocks": """
from torch import nn

GAIN = 2


def shifted(x):
    return x + 0.5


class Base(nn.Module):
    scale = 4


class Gate(nn.Module):
    pass


class Block(nn.Conv2d):
    def __init__(self, width):
        super().__init__(3, width, 3, padding=1)
""",
    "lab_tools": "def describe(network):\n    return 'a network'\n",
}


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that writes the files with some text replaced, imports them anew, and returns the class."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def forget():
        for name in [name for name in sys.modules if name.startswith("lab_")]:
            del sys.modules[name]

    def load(old="", new=""):
        assert any(old in name + text for name, text in FILES.items())
        for name, text in FILES.items():
            (tmp_path / f"{name.replace(old, new)}.py").write_text(text.replace(old, new), encoding="utf-8")
        forget()
        importlib.invalidate_caches()
        return importlib.import_module("lab_net").Net

    yield load
    forget()


@pytest.mark.parametrize(
    ("old", "new", "edited"),
    [
        ("(x))) * GAIN", "(x))) / GAIN", ["lab_net.Net"]),
        ("padding=1", "padding=1, padding_mode='reflect'", ["lab_blocks.Block"]),
        ("scale = 4", "scale = 2", ["lab_blocks.Base"]),
        ("x + 0.5", "x + 0.25", ["lab_blocks.shifted"]),
        ("GAIN = 2", "GAIN = 3", ["lab_blocks.GAIN"]),
        ('["large"] = 8', '["small"] = 8', ["lab_net.SIZES"]),
        ("relu as act", "gelu as act", ["lab_net.Net"]),
        ("# the only layer", "# the first layer\n", []),
        ('"""A network."""', "", []),
        ("def forward(self, x):", 'def forward(\n  self, x: torch.Tensor,\n):\n        """Restore."""', []),
        ("factor = 5", "factor = 6", []),
        ("torch.zeros(1)", "torch.ones(1)", []),
        ('{"small": 1}', '{"small": 2}', []),
        ("'a network'", "'the network'", []),
        ("lab_tools", "lab_helpers", []),
    ],
)
def test_only_real_edits_of_classes_bases_and_layers_count(load, old, new, edited):
    before = code_of(load()())
    assert edited_definitions(before, code_of(load(old, new)()), same_options=True) == edited


def test_other_layers_are_an_edit_only_if_the_options_have_not_selected_them():
    before = {"net.Net": "1", "old.Block": "2"}
    assert edited_definitions(before, {"net.Net": "1", "new.Block": "3"}, same_options=True) == ["new.Block"]
    assert edited_definitions(before, {"net.Net": "1", "new.Block": "3"}, same_options=False) == []
    assert edited_definitions(before, {"net.Net": "1", "renamed.Block": "2"}, same_options=True) == []
    assert edited_definitions({}, before, same_options=True) == []


def test_the_digests_are_those_of_other_versions_of_python(load):
    # From Python 3.11 and 3.14. Runs have stored such digests: they must not change.
    assert code_of(load()())["lab_net.Net"] == "a4553d588302901a"


def test_an_edit_after_the_start_does_not_count_for_the_loaded_code(load, tmp_path):
    before = code_of(load()())
    network = load()
    keep_sources()
    (tmp_path / "lab_blocks.py").write_text(FILES["lab_blocks"].replace("0.5", "0.7"), encoding="utf-8")
    assert code_of(network()) == before


@pytest.mark.slow
def test_a_network_on_the_meta_device_has_the_code_of_a_real_one():
    option = {"type": "EDVR", "num_feat": 8, "num_extract_block": 1, "num_reconstruct_block": 1, "deformable_groups": 1}
    with torch.device("meta"):
        planned = code_of(build_network(option))
    assert "edvr.EDVR" in planned
    assert planned == code_of(build_network(option))
