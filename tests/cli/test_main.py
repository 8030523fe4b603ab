"""The command vsr: which module runs, what is printed where, the exit status, and how quickly --help comes."""

import argparse
import builtins
import re
import shlex
import subprocess
import sys
from types import SimpleNamespace
from typing import Any

import pytest
from kit import ROOT

import vsr
from vsr.cli import main as cli

LEAVES = [name for name in cli.COMMANDS if not any(other.startswith(f"{name} ") for other in cli.COMMANDS)]


@pytest.fixture
def command(monkeypatch: pytest.MonkeyPatch) -> Any:
    """``vsr info`` that raises what its argument names."""

    def run(given: argparse.Namespace) -> int:
        if given.error:
            raise getattr(builtins, given.error)("the reason")
        return 0

    def add_arguments(parser: argparse.ArgumentParser) -> None:
        parser.add_argument("error", nargs="?")

    module = SimpleNamespace(__doc__="Does it.\n\n    vsr info", add_arguments=add_arguments, run=run)
    monkeypatch.setitem(sys.modules, "vsr.cli.info", module)
    monkeypatch.setitem(globals(), "__name__", "vsr.cli.info")  # or the error would be one in the user's code
    return module


@pytest.mark.parametrize(
    ("error", "status", "output"),
    [
        ("ValueError", 1, "error: the reason\n"),
        ("FileNotFoundError", 1, "error: the reason\n"),
        ("RuntimeError", 1, "error: the reason\n"),
        ("ImportError", 1, "error: the reason\n"),
        ("BrokenPipeError", 1, ""),
        ("KeyboardInterrupt", 130, "stopped\n"),
    ],
)
def test_an_error_in_a_command_becomes_one_line_and_an_exit_status(
    command: Any, error: str, status: int, output: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert cli.main(["info"]) == 0
    assert cli.main(["info", error]) == status
    assert capfd.readouterr().err == output


def test_an_internal_error_keeps_its_traceback(command: Any) -> None:
    with pytest.raises(KeyError):
        cli.main(["info", "KeyError"])


def test_arguments_that_do_not_go_together_are_a_usage_error(
    command: Any, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def run(given: argparse.Namespace) -> int:
        raise argparse.ArgumentError(None, "one of the two")

    monkeypatch.setattr(command, "run", run)
    with pytest.raises(SystemExit, match="2"):
        cli.main(["info"])
    assert "vsr info: error: one of the two" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "status", "out", "err"),
    [
        (["--version"], 0, f"vsr {vsr.__version__}\n", ""),
        (["trian"], 2, "", "vsr: unknown command 'trian'. Did you mean 'train'?"),
        (["weights", "lits"], 2, "", "vsr weights: unknown command 'lits'. Did you mean 'list'?"),
        (["-h"], 0, "  train ", ""),
        ([], 2, "", "  train "),
        (["data", "prepare", "--help"], 0, "usage: vsr data prepare COMMAND ...", ""),
    ],
)
def test_groups_list_their_commands_and_unknown_names_get_a_suggestion(
    words: list[str], status: int, out: str, err: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert cli.main(words) == status
    printed = capsys.readouterr()
    assert out in printed.out
    assert err in printed.err
    assert bool(printed.out) != bool(printed.err)


@pytest.mark.parametrize("name", LEAVES)
def test_each_command_has_help_with_an_example_that_it_takes(name: str) -> None:
    parser = cli.make_parser(name, f"vsr {name}")
    text = parser.format_help()
    examples = re.findall(rf"^ +(?:torchrun .* -m )?vsr {name}\b((?:.*\\\n)*.*?)(?: {{3,}}.*)?$", text, re.MULTILINE)
    assert examples
    assert parser.description
    for example in examples:
        words = shlex.split(re.sub(r"\[(.*?)\]", r"\1", example).replace("\\\n", "").partition(" > ")[0])
        assert parser.parse_args(words)


def test_the_page_of_commands_names_each() -> None:
    page = (ROOT / "docs" / "commands.md").read_text(encoding="utf-8")
    names = {"data prepare" if name.startswith("data prepare ") else name for name in LEAVES}
    assert [name for name in names if f"`{name}`" not in page] == []


def test_help_imports_nothing_heavy() -> None:
    """The time of --help is that of these imports: torch takes seconds, NumPy and OpenCV tenths of one."""
    code = (
        "import sys; from vsr.cli.main import COMMANDS, main, make_parser\n"
        f"main(['--help']); [make_parser(name) for name in {LEAVES!r}]\n"
        "print(*sorted({'torch', 'numpy', 'cv2', 'yaml', 'av'} & set(sys.modules)), file=sys.stderr)"
    )
    run = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True)
    assert run.stderr.strip() == ""


def test_a_typographic_dash_from_a_web_page_is_named(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        cli.main(["train", "-opt", "x.yml", "\u2013set", "name=y"])
    assert "U+2013 (en dash)" in capsys.readouterr().err
