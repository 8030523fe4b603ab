"""The name vsr on the package index belongs to another project: nothing may advise to install it."""

import re

import pytest
from kit import ROOT
from offenders import assert_no_offenders, numbered_lines

_INSTALLS_VSR = re.compile(
    r"""(\b(pip[3x]?|uv|conda|poetry)\b[\w -]*?\b(install|add|run)|\buvx)"""
    r"""( +[\w'"<>=.\[\]-]+)*? +['"]?vsr(?![\w./-]| @)"""
    r"""|['"`]vsr\[\w"""
)


@pytest.mark.parametrize(
    "line", ["pip install vsr", "pip install -U 'vsr[onnx]'", "uv add torch vsr", "or `vsr[wandb]`"]
)
def test_such_advice_is_found(line: str) -> None:
    assert _INSTALLS_VSR.search(line)


def test_no_message_and_no_page_installs_vsr_by_its_name() -> None:
    places = [ROOT / name for name in ("vsr", "docs", "scripts", "options", "examples", "benchmarks")]
    files = [*ROOT.glob("*"), *(file for place in places for file in place.rglob("*"))]
    texts = [file for file in files if file.suffix in (".py", ".md", ".yml", ".toml", ".json", ".ipynb")]
    found = [
        f"{where}: {line}" for where, line in numbered_lines(texts) if "vsr" in line and _INSTALLS_VSR.search(line)
    ]
    assert_no_offenders("Nothing advises to install vsr by its name", found)
