"""README.md beside this file names a test for every fault: they exist, and are marked."""

import ast
import re
from pathlib import Path

import pytest
from offenders import assert_no_offenders, numbered_lines

pytestmark = pytest.mark.fault
TESTS = Path(__file__).parents[1]
ROWS = {
    where: line.split("|")[1:-1]
    for where, line in numbered_lines([TESTS / "faults" / "README.md"])
    if line.startswith("| F")
}


def marked(path: Path) -> dict[str, bool]:
    """Return the tests of a file, and whether each is marked as one of faults."""
    body = ast.parse(path.read_text(encoding="utf-8")).body
    marks = [node.value for node in body if isinstance(node, ast.Assign) and "pytestmark" in ast.unparse(node)]
    everywhere = any("mark.fault" in ast.unparse(mark) for mark in marks)
    functions = [node for node in body if isinstance(node, ast.FunctionDef) and node.name.startswith("test_")]
    return {f.name: everywhere or any("mark.fault" in ast.unparse(d) for d in f.decorator_list) for f in functions}


def test_every_fault_has_its_row() -> None:
    assert [row[0].strip() for row in ROWS.values()] == [f"F{number}" for number in range(1, 23)]


def test_the_tests_of_the_rows_exist_and_are_marked() -> None:
    offenders = []
    for where, row in ROWS.items():
        for entry in row[2].split(";"):
            file, *names = re.findall(r"`([\w/.]+)`", entry) or [""]
            if not names or not (TESTS / file).is_file():
                offenders.append(f"{where}: expected a file and its tests, got {entry.strip()!r}")
                continue
            there = marked(TESTS / file)
            offenders += [f"{where}: {file} has no {name}" for name in names if name not in there]
            offenders += [f"{where}: {name} in {file} lacks the mark" for name in names if there.get(name) is False]
    assert_no_offenders("Each row names tests that are marked as those of faults", offenders)
