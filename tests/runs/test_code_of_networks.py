"""A run finds the user's files, notices their edits, and shows them."""

import importlib
import linecache
import sys

import pytest

from vsr.config import load_options
from vsr.registry import LOSSES
from vsr.runs import source
from vsr.runs.differences import differences
from vsr.runs.record import Record
from vsr.runs.source import changed_lines, files_of_run, read_copy, training_source, write_copy
from vsr.utils.source_files import source_of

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
    "lab_tools": "def describe(network):\n    return 'a network'\n\ndef late():\n    import lab_late\n",
    "lab_late": "VALUE = 1\n",
    "lab_other": "SECRET = 'of another project'\n",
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


@pytest.fixture
def options(tiny, load):
    load()
    return load_options(tiny, ["imports=[tiny_networks, lab_net]"])


def users_files(options):
    return {name: text for name, text in files_of_run(options).items() if not name.startswith("vsr/")}


def source_of_net(options):
    return source_of([sys.modules["lab_net"].Net], users_files(options))


def edited_definitions(before, now, *, same_options=True):
    one = Record(options={"scale": 2}, source=before, version="1")
    other = Record(options={"scale": 2 if same_options else 4}, source=now, version="1")
    return [label for each in differences(one, other) for label in each.definitions]


def test_the_files_are_those_that_the_options_lead_to_also_by_a_late_import(options):
    importlib.import_module("lab_other")
    assert list(users_files(options)) == [
        "lab_blocks.py", "lab_late.py", "lab_net.py", "lab_tools.py", "tiny_networks.py",
    ]  # fmt: skip
    assert "lab_late" not in sys.modules


@pytest.mark.parametrize(
    ("old", "new", "edited"),
    [
        ("(x))) * GAIN", "(x))) / GAIN", ["lab_net.Net"]),
        ("x + 0.5", "x + 0.25", ["lab_blocks.shifted"]),
        ("GAIN = 2", "GAIN = 3", ["lab_blocks.GAIN"]),
        ('["large"] = 8', '["small"] = 8', ["lab_net.other statements"]),
        ("relu as act", "gelu as act", ["lab_net.act"]),
        ("'a network'", "'the network'", ["lab_tools.describe"]),
        ("GAIN = 2", "GAIN = 2\nnn.LAB_VALUE = 1\ndel nn.LAB_VALUE", ["lab_blocks.other statements"]),
        ("factor = 5", "factor = 6", []),
        ("VALUE = 1", "VALUE = 2", []),
        ("# the only layer", "# the first layer\n", []),
        ('"""A network."""', "", []),
        ("def forward(self, x):", 'def forward(\n  self, x,\n):\n        """Restore."""', []),
        ("class Unused(", "def more():\n    pass\n\nclass Unused(", []),
        ('{"small": 1}', '{"small": 2}', []),
    ],
)
def test_edits_are_found_in_every_file_but_comments_and_additions_are_none(options, load, old, new, edited):
    before = source_of_net(options)
    load(old, new)
    assert edited_definitions(before, source_of_net(options)) == edited


def test_other_layers_are_an_edit_only_if_the_options_have_not_selected_them():
    before = {"net.Net": "1", "old.Block": "2"}
    assert edited_definitions(before, {"net.Net": "1", "new.Block": "3"}) == ["new.Block"]
    assert edited_definitions(before, {"net.Net": "1", "new.Block": "3"}, same_options=False) == []
    assert edited_definitions(before, {"net.Net": "1", "renamed.Block": "2"}) == []


def test_an_edit_after_the_start_does_not_count_for_the_loaded_code(options, tmp_path):
    before = source_of_net(options)
    (tmp_path / "lab_blocks.py").write_text(FILES["lab_blocks"].replace("0.5", "0.7"), encoding="utf-8")
    assert source_of_net(options) == before


def test_a_sum_of_hundreds_of_terms_has_a_digest():
    long_sum = f"def f(x):\n    return {' + '.join(['x'] * 400)}\n"
    assert source_of([], {"a.py": long_sum}, ["f"]) == source_of([], {"a.py": f"# a comment\n{long_sum}"}, ["f"])
    assert source_of([], {"a.py": long_sum}, ["f"]) != source_of([], {"a.py": long_sum.replace("+", "-", 1)}, ["f"])


def test_the_helpers_of_a_notebook_are_part_of_its_code(tiny, monkeypatch):
    def digests(factor):
        text = f"def helper(x):\n    return {factor} * x\n\ndef cell_loss():\n    return lambda a, b: helper(a)\n"
        monkeypatch.setitem(linecache.cache, "<cell>", (len(text), None, text.splitlines(keepends=True), "<cell>"))
        monkeypatch.setitem(sys.modules, "cell", type(sys)("cell"))
        exec(compile(text, "<cell>", "exec"), vars(sys.modules["cell"]))
        LOSSES.register(sys.modules["cell"].cell_loss)
        try:
            options = load_options(tiny, ["train.pixel_opt={type: cell_loss}"])
            return training_source(options, files_of_run(options))
        finally:
            LOSSES.remove("cell_loss")

    assert edited_definitions(digests(1), digests(2)) == ["cell.helper"]


def test_the_copy_of_a_built_in_network_has_the_files_that_it_imports():
    files = files_of_run(load_options("train/BasicVSR/basicvsr_reds"))
    assert {"vsr/archs/basicvsr.py", "vsr/archs/spynet.py"} <= set(files)


@pytest.mark.posix
def test_a_private_file_stays_private_in_its_copy_and_in_messages(options, tmp_path):
    (tmp_path / "lab_late.py").chmod(0o600)
    sources = users_files(options)
    write_copy(tmp_path / "source", sources)
    assert (tmp_path / "source/lab_late.py").stat().st_mode & 0o077 == 0
    lines = changed_lines({**sources, "lab_late.py": "VALUE = 0\n"}, sources)
    assert "lab_late.py, line 1" in lines
    assert "VALUE" not in lines


def test_a_file_above_the_limit_is_not_copied(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(source, "LARGEST_FILE", 10)
    write_copy(tmp_path / "source", {"lab/a.py": "x = 'ä'\n", "table.py": "x = [1, 2, 3, 4, 5]\n"})
    assert read_copy(tmp_path / "source") == {"lab/a.py": "x = 'ä'\n"}
    assert "table.py: is too large" in caplog.text


def test_messages_show_the_changed_lines_also_of_a_renamed_file_and_stay_short():
    text = FILES["lab_blocks"]
    now = {"blocks.py": text.replace("0.5", "0.7").replace("GAIN = 2", "# doubles\nGAIN = 2")}
    assert changed_lines({"lab_blocks.py": text}, now).splitlines()[1:] == [
        "  blocks.py, line 9:", "  -     return x + 0.5", "  +     return x + 0.7",
    ]  # fmt: skip
    assert changed_lines({"a.py": "x = 1\n" * 99}, {"a.py": "x = 2\n" * 99}).endswith("the edited files are a.py")
