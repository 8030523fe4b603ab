"""Read rows of a table that are quoted from papers."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from vsr.config.reader import plain, read_file
from vsr.tools.tables.columns import MACS, PARAMETERS, Column
from vsr.tools.tables.table_text import Row
from vsr.utils.text import and_more

EXAMPLE = "EDVR: {source: 'Wang et al. 2019, table 1', REDS4: {psnr: 31.09, ssim: 0.88}}"
COSTS = {"params_m": PARAMETERS, "macs_g": MACS}


def read_quoted(path: Path, columns: Sequence[Column]) -> list[Row]:
    """Read a YAML file with an entry for each method: its ``source``, its costs, and its values by set and metric.

    Args:
        columns: The measured sets and clips, such as 'REDS4/000', with their metrics. Any other value is an error, as
            it is likely to be misspelled.

    Raises:
        ValueError, FileNotFoundError: The file has another form, or does not exist.
    """
    rows = []
    for name, entry in plain(read_file(path)).items():
        where = f"{path}: {name}"
        if not isinstance(entry, Mapping) or not entry.get("source"):
            raise ValueError(f"{where}: expected a source and values, got {entry!r}. For example: {EXAMPLE}")
        costs = {column: _number(entry[key], f"{where}.{key}") for key, column in COSTS.items() if key in entry}
        sets = {key: value for key, value in entry.items() if key != "source" and key not in COSTS}
        rows.append(Row(name=str(name), costs=costs, values=_values(sets, columns, where), source=str(entry["source"])))
    return rows


def _values(sets: Mapping[str, Any], columns: Sequence[Column], where: str) -> dict[Column, float]:
    by_spelling = {(set_name.lower(), metric.lower()): (set_name, metric) for set_name, metric in columns}
    values = {}
    for set_name, metrics in sets.items():
        if not isinstance(metrics, Mapping):
            expected = f"source, {', '.join(COSTS)} or a set with its metrics"
            raise ValueError(f"{where}: expected {expected}, got {set_name}: {metrics!r}. For example: {EXAMPLE}")
        for metric, value in metrics.items():
            column = by_spelling.get((str(set_name).lower(), str(metric).lower()))
            if column is None:
                known = and_more([".".join(each) for each in columns], 12)
                raise ValueError(f"{where}: expected one of {known}, got {set_name}.{metric}. Rename or remove it.")
            values[column] = _number(value, f"{where}.{set_name}.{metric}")
    return values


def _number(value: Any, where: str) -> float:
    if type(value) not in (int, float):
        raise ValueError(f"{where}: expected a number, got {value!r}.")
    return float(value)
