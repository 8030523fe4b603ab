"""The docstring of vsr sorts the package into the framework, its support and the tools. Only tools import tools."""

import ast
import functools
import re
from collections import Counter
from importlib.util import resolve_name
from pathlib import Path
from typing import NamedTuple

import pytest
from offenders import assert_no_offenders

import vsr

PACKAGE = Path(vsr.__file__).parent
EXCEPTIONS = {  # (a file or folder, the tool that it may import): why
    ("__init__.py", "jobs/"): "offers vsr.restore, and imports it at its first use",
    ("registry.py", "compat/"): "imports it only for an option file that names a fork of BasicSR",
    ("engine/test_report.py", "reports/pages/"): "a test ends by writing its page, report.html",
    ("engine/evaluation/frame_pictures.py", "reports/pages/"): "keeps the frames that this page will show",
}


class ToolImport(NamedTuple):
    file: str  # relative to the package
    line: int
    tool: str

    def falls_under(self, exception):
        place, tool = exception
        return self.file.startswith(place) and tool == self.tool


def entries_by_part():
    """Return the files and folders before the colon of each line of the docstring's three lists."""
    parts = {}
    for line in vsr.__doc__.splitlines():
        if heading := re.match(r"\*\*The (\w+)\*\*", line):
            entries = parts.setdefault(heading[1], [])
        elif line.startswith("- "):
            names, _, _ = line.partition(": ")
            entries += re.findall(r"``(.+?)``", names)
    return parts


PARTS = entries_by_part()
LISTED = PARTS["framework"] + PARTS["support"] + PARTS["tools"]


def named_modules(source, file):
    """Yield the line and the name of each import, and of each text that is a module's name, as lazy imports have it."""
    package = ".".join(["vsr", *Path(file).parent.parts])
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = resolve_name("." * node.level + (node.module or ""), package)
            yield from ((node.lineno, f"{module}.{alias.name}") for alias in node.names)
        elif isinstance(node, ast.Constant) and re.fullmatch(r"vsr(\.\w+)+", str(node.value)):
            yield node.lineno, node.value


def tool_of(module):
    """Return the tool that a name such as 'vsr.jobs.run.restore' belongs to, or None."""
    for tool in PARTS["tools"]:
        name = tool.removesuffix("/").removesuffix(".py").replace("/", ".")
        if f"{module}.".startswith(f"vsr.{name}."):
            return tool
    return None


def tools_imported_by(source, file):
    return [ToolImport(file, line, tool) for line, module in named_modules(source, file) if (tool := tool_of(module))]


@functools.cache
def tool_imports():
    """Return the imports of tools in the framework and its support."""
    found = []
    for path in sorted(PACKAGE.rglob("*.py")):
        file = path.relative_to(PACKAGE).as_posix()
        if not file.startswith(tuple(PARTS["tools"])):
            found += tools_imported_by(path.read_text(encoding="utf-8"), file)
    return found


def test_every_entry_of_the_package_is_listed():
    files = [path.name for path in PACKAGE.glob("*.py")]
    folders = [f"{path.name}/" for path in PACKAGE.iterdir() if path.is_dir() and any(path.rglob("*.py"))]
    assert_no_offenders(
        "The docstring of vsr/__init__.py must sort each entry into the framework, the support or the tools",
        (f"vsr/{entry}: is not listed" for entry in sorted(files + folders) if entry not in LISTED),
    )


def test_every_listed_entry_exists():
    assert_no_offenders(
        "The docstring of vsr/__init__.py must list only what exists",
        (f"vsr/{entry}: does not exist" for entry in LISTED if not (PACKAGE / entry).exists()),
    )


def test_no_entry_is_listed_twice():
    assert_no_offenders(
        "An entry belongs to one part",
        (f"vsr/{entry}: is listed {count} times" for entry, count in Counter(LISTED).items() if count > 1),
    )


def test_the_framework_and_its_support_import_no_tool():
    forbidden = [found for found in tool_imports() if not any(map(found.falls_under, EXCEPTIONS))]
    assert_no_offenders(
        "Only a tool may import a tool. Move what both need into the framework or its support",
        (f"vsr/{file}:{line}: imports {tool}" for file, line, tool in forbidden),
    )


def test_every_exception_is_needed():
    stale = [exception for exception in EXCEPTIONS if not any(found.falls_under(exception) for found in tool_imports())]
    assert_no_offenders(
        "EXCEPTIONS must list only imports that exist",
        (f"vsr/{place}: does not import {tool}" for place, tool in stale),
    )


@pytest.mark.parametrize(
    ("source", "tools"),
    [
        ("import vsr.cli.main", ["cli/"]),
        ("from vsr import doctor, registry", ["doctor.py"]),
        ("def later():\n    from vsr.jobs.run import restore", ["jobs/"]),
        ("from .sweeps import sweep_file", ["engine/sweeps/"]),
        ("from .. import prepare", ["prepare/"]),
        ("importlib.import_module('vsr.reports.publish')", ["reports/publish.py"]),
        ("from vsr.reports.published import with_data", []),
    ],
)
def test_each_form_of_an_import_is_found(source, tools):
    assert [found.tool for found in tools_imported_by(source, "engine/train.py")] == tools
