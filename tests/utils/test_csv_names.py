"""Names that look like formulas stay text in csv files, and can be read back."""

import os
from pathlib import Path

import pytest

from vsr.utils.log_names import from_cell, to_cell

# What OWASP lists under CSV injection.
FORMULAS = ["=1+1", "+a", "-5KQ66BBWC4/0001", "@SUM(A1)", "\t=1", "\r=1", "\n=1", " =1", "\uff1d1"]


@pytest.mark.parametrize("name", FORMULAS)
def test_a_name_that_begins_as_a_formula_becomes_a_path_to_the_same_file(name: str) -> None:
    cell = to_cell(name)
    assert cell == f"./{name}"
    assert Path(cell) == Path(name)
    assert os.path.normpath(cell) == name
    assert from_cell(cell) == name


@pytest.mark.parametrize("name", ["a/0001", "trip 3", "0001", "a=b", "", "./a", ".hidden", "größe"])
def test_other_names_are_written_as_they_are(name: str) -> None:
    assert to_cell(name) == name
    assert from_cell(name) == name
