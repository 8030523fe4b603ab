"""Read the cells of a list as a spreadsheet saves it: with commas, semicolons or tabs, and with quotes."""

import csv
import io
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from vsr.utils.log_names import from_cell

DELIMITERS = ",;\t"
LOOKED_AT = 100  # rows that decide between the delimiters


class Row(NamedTuple):
    """The number of a row's first line, and its cells without surrounding spaces."""

    line: int
    cells: list[str]


def read_rows(file: str | Path, text: str, count_known: Callable[[Sequence[Row]], int]) -> list[Row]:
    """Return the rows of a csv file that are not empty.

    Args:
        text: The content of the file.
        count_known: Returns how many rows name something that exists. Names may contain delimiters, so the one that
            gives the most of such rows is taken.

    Raises:
        ValueError: No delimiter gives a valid csv file.
    """
    tables, errors = [], []
    for delimiter in [mark for mark in DELIMITERS if mark in text] or DELIMITERS[0]:
        try:
            tables.append(_rows(text, delimiter))
        except csv.Error as error:
            errors.append(error)
    if not tables:
        raise ValueError(f"{file}: expected a csv file in UTF-8, got something else ({errors[0]}).")
    if len(tables) == 1:
        return tables[0]
    return max(tables, key=lambda rows: count_known(rows[:LOOKED_AT]))


def _rows(text: str, delimiter: str) -> list[Row]:
    reader = csv.reader(io.StringIO(text), delimiter=delimiter, skipinitialspace=True, strict=True)
    rows = []
    line = 1
    for cells in reader:
        if any(map(str.strip, cells)):
            rows.append(Row(line, [from_cell(cell.strip()) for cell in cells]))
        line = reader.line_num + 1
    return rows
