"""Write and read the results of a test or a validation: ``SET.csv`` and ``measured.json``."""

import csv
import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from vsr.reports.results import BESIDE, Results, metric_names, write_csv
from vsr.runs.budget import read_budget
from vsr.runs.origin import Origin, read_origin
from vsr.runs.record import read_record
from vsr.utils.files import atomic_write, format_of, read_json, sha256
from vsr.utils.log_names import IN_TABLES, from_cell
from vsr.utils.names import MEASURED, values_name
from vsr.utils.records import Record, totals

FORMAT = 1  # the format version of measured.json, in which every entry is optional


@dataclass(frozen=True)
class Cost:
    """The size of a network.

    Args:
        macs: Multiply-adds per frame; None: they could not be counted.
        size: Height and width of the input that they were counted for.
    """

    parameters: int
    macs: float | None = None
    size: tuple[int, int] | None = None


def read_cost(stored: Any) -> Cost | None:
    """Return the cost that ``asdict`` has stored; None if it is missing or damaged."""
    try:
        if stored["macs"] is None:
            return Cost(int(stored["parameters"]))
        height, width = stored["size"]
        return Cost(int(stored["parameters"]), float(stored["macs"]), (int(height), int(width)))
    except (KeyError, TypeError, ValueError):
        return None


@dataclass(frozen=True, kw_only=True)
class Measured:
    """The values of every frame of one set.

    Args:
        baseline: Totals of the unprocessed input, by metric; empty: not measured.
        baseline_records: The values of the baseline for each frame.
        beside: Kind of the baseline, a key of ``results.BESIDE``.
        seconds: The time per frame, to restore, measure and save it; None: unknown.
        step: The step of the weights; None: unknown.
        data: Fingerprint of the set's files; '': unknown.
        origin: The weights and conditions of the values. None: they are not recorded, or the csv file has changed.
        checkpoint: File name of the weights of a test.
        logged: The totals of a validation in log.jsonl, which has no records.
    """

    records: Sequence[Record]
    baseline: Mapping[str, float] = field(default_factory=dict)
    baseline_records: Sequence[Record] = ()
    beside: str = ""
    seconds: float | None = None
    device: str = ""
    step: int | None = None
    data: str = ""
    origin: Origin | None = None
    checkpoint: str = ""
    logged: Mapping[str, float] = field(default_factory=dict)

    @cached_property
    def totals(self) -> dict[str, float]:
        """The network's total of each metric."""
        return {**self.logged, **totals(self.records, metric_names(self.records))}


def budget_note(root: Path) -> str:
    """Return how the run in this folder was shortened, stretched or extended; '' if it has its recipe's length."""
    budget = read_budget(root)
    if budget is None:
        return ""
    record = read_record(root)
    if record.steps and record.steps > budget.last_step:  # its last start had fewer steps than it had trained
        train = record.options.get("train") or {}
        has_budget = train.get("fraction") or train.get("hours")
        whole = budget.recipe_steps if has_budget else record.steps
        budget = replace(budget, recipe_steps=whole, steps=record.steps, ended_at=None)
        budget = replace(budget, fraction=train.get("fraction"), hours=train.get("hours"))

    of_budget = ("train.fraction", "train.hours", "the last step")
    edits = {edit.step: edit for edit in reversed(record.edits or ()) if edit.text.startswith(of_budget)}
    changes = [
        f"continued with another budget after step {edit.step:,} ({edit.text})" for edit in reversed(edits.values())
    ]
    return ", and ".join(filter(None, (budget.note(), *changes)))


def write_about(
    folder: Path,
    sets: Sequence[Results],
    *,
    device: str,
    step: int | None = None,
    checkpoint: str = "",
    cost: Cost | None = None,
    restored_by: str = "",
    budget: str = "",
) -> None:
    """Write what the csv files of a folder lack: definitions, directions, seconds per frame, origins.

    Args:
        restored_by: Where the frames were, if another program has restored them.
        budget: How the run of the tested weights was shortened or stretched.
    """
    about = {
        "format": FORMAT,
        "step": step,
        "device": device,
        "definitions": dict(sets[0].definitions),
        "higher_is_better": dict(sets[0].higher_is_better),
        "totals": "frames" if any(record.pooled for part in sets for record in part.records) else "clips",
        "seconds": {part.name: part.seconds for part in sets},
        "checkpoint": checkpoint,
        "cost": asdict(cost) if cost else None,
        "restored_by": restored_by,
        "budget": budget,
        "origins": {
            part.name: {**asdict(part.origin), "csv": sha256(folder / values_name(part.name))}
            for part in sets
            if part.origin
        },
    }
    with atomic_write(folder / MEASURED, "w") as file:
        json.dump(about, file, indent=1)


def write_newest(folder: Path, sets: Sequence[Results], *, device: str, step: int, cost: Cost | None = None) -> None:
    """Write every frame's values of the newest validation, replacing the previous ones."""
    folder.mkdir(exist_ok=True)
    for part in sets:
        write_csv(folder / values_name(part.name), part.records, part.baseline, beside=part.beside)
    write_about(folder, sets, device=device, step=step, cost=cost)


def read_about(folder: Path) -> dict[str, Any]:
    """Return the data that ``write_about`` has written; empty if it is missing or damaged."""
    about = read_json(folder / MEASURED, dict)
    format_of(about, FORMAT, folder / MEASURED)
    return about


def read_measured(folder: Path, *, pooled: bool = False) -> dict[str, Measured]:
    """Read the csv file of each set in a folder. Skip other csv files, and those of sets that the run no longer has.

    Args:
        folder: The folder of a test, or ``validation`` in a run folder.
        pooled: Totals are means over all frames; ``measured.json`` overrides this.
    """
    about = read_about(folder)
    if "totals" in about:
        pooled = about["totals"] == "frames"
    seconds = about.get("seconds")
    step = about.get("step")
    found = {}
    origins = about["origins"] if isinstance(about.get("origins"), dict) else {}
    for path in sorted(folder.glob(values_name("*"))):
        if isinstance(seconds, dict) and path.stem not in seconds:
            continue
        origin = read_origin(origins.get(path.stem))
        with path.open(encoding="utf-8", errors="replace", newline="") as file:
            lines = csv.DictReader(file)
            if (lines.fieldnames or [])[:3] != ["key", "clip", "frame"]:
                continue
            records, baseline, beside, data = _read(lines, pooled=pooled)
        if origin is not None:
            data = data or origin.data
            if origins[path.stem].get("csv") != sha256(path):  # the table was edited or replaced
                origin = None
        found[path.stem] = Measured(
            records=records,
            baseline=totals(baseline, metric_names(baseline)),
            baseline_records=baseline,
            beside=beside,
            seconds=seconds.get(path.stem) if isinstance(seconds, dict) else None,
            device=str(about.get("device", "")),
            step=step if type(step) is int else None,
            data=data,
            origin=origin,
            checkpoint=str(about.get("checkpoint", "")),
        )
    return found


def _read(lines: "csv.DictReader[str]", *, pooled: bool) -> tuple[list[Record], list[Record], str, str]:
    """Return the network's records, the baseline's, the kind of baseline, and the fingerprint of the data."""
    columns = [name for name in list(lines.fieldnames or [])[3:] if name not in ("disparity reference", "fingerprint")]
    beside = next((kind for kind in BESIDE if any(f"{kind} {name}" in columns for name in columns)), "")
    own = [name for name in columns if not (beside and name.startswith(f"{beside} "))]
    records: list[Record] = []
    baseline: list[Record] = []
    data = ""
    for line in lines:
        data = line.get("fingerprint") or data
        key = from_cell(line["key"])
        image = not line["clip"]
        for target, start in ((records, ""), (baseline, f"{beside} ")):
            values = {IN_TABLES.stated(from_cell(name)): _number(line.get(f"{start}{name}")) for name in own}
            known = {name: value for name, value in values.items() if value is not None}
            target.append(Record(key, known, image=image, pooled=pooled))
    if not beside:
        baseline = []
    return records, baseline, beside, data


def _number(cell: str | None) -> float | None:
    """Return a cell's value; None if it is empty or truncated."""
    try:
        return float(cell) if cell else None
    except ValueError:
        return None


def finite(value: float | None) -> float | None:
    """Return a value for JSON: None if it is not finite."""
    return value if value is not None and math.isfinite(value) else None
