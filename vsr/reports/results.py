"""The ``Results`` of a validation or a test on one set, and their totals, tables for the screen and CSV files."""

import csv
import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from vsr.runs.origin import Origin
from vsr.utils.files import atomic_write
from vsr.utils.log_names import IN_TABLES, to_cell
from vsr.utils.records import Record, by_clip, totals
from vsr.utils.text import aligned, amount, and_more

if TYPE_CHECKING:
    import numpy as np


WIDTH = 100  # columns of the screen
BESIDE = {  # baselines: the input, resized to the output
    "bicubic": "the input enlarged by antialiased bicubic interpolation",
    "input": "the input as it is",
    "copy": "the last input frame, as if nothing moved",
}
REFERENCES = {  # references for the disparities of restored pairs
    "truth": "true disparity",
    "SGBM": "the SGBM estimate from the target",
}
MOST_ROWS = 40  # clips or images listed on the screen; above that only the total is shown
LONGEST_LABEL = 32  # characters of a clip's name on the screen


@dataclass(frozen=True, kw_only=True)
class Example:
    """The pictures of one frame: uint8 (h, w, 3) RGB, all of one size."""

    label: str  # reason for showing it: 'best', 'median', 'worst'
    key: str
    metrics: Mapping[str, float]
    before: "np.ndarray"  # the input, enlarged to the size of the output
    after: "np.ndarray"
    target: "np.ndarray | None" = None

    def __post_init__(self) -> None:
        images = {"after": self.after, "before": self.before, "target": self.target}
        for name, image in images.items():
            if image is not None and (image.dtype != "uint8" or image.ndim != 3 or image.shape[2] != 3):
                raise ValueError(f"{name}: expected a uint8 image (h, w, 3), got {image.dtype} {image.shape}.")
            if image is not None and image.shape != self.after.shape:
                raise ValueError(
                    f"{name}: expected the size of the restored frame {self.after.shape}, got {image.shape}."
                )


def pick_examples(
    records: Sequence[Record], metric: str, higher_is_better: bool | None = True
) -> list[tuple[str, str]]:
    """Return the labels and keys of the best, the median and the worst frame, all distinct.

    With two frames, they are the best and the worst. A single frame is the best. If there are no values (as without
    ground truth), or the metric has no direction, the first, the middle and the last frame are returned.
    """
    measured = [r for r in records if not math.isnan(r.metrics.get(metric, math.nan))]
    if measured and higher_is_better is not None:
        labels = ("best", "median", "worst")
        ranked = sorted(measured, key=lambda r: r.metrics[metric], reverse=higher_is_better)
    else:
        labels = ("first", "middle", "last")
        ranked = list(records)
    if len(ranked) < 3:
        return [(label, r.key) for label, r in zip(labels[::2], ranked, strict=False)]
    return [(label, r.key) for label, r in zip(labels, (ranked[0], ranked[len(ranked) // 2], ranked[-1]), strict=True)]


@dataclass(frozen=True)
class Row:
    """The means of one clip, one image or the whole set, by metric; metrics without values are missing.

    In the row of a whole set, ``reference`` is the reference of disparity metrics, a key of REFERENCES, or else None.
    ``unlike`` has the metrics whose two means cover different frames, because some values are finite on one side only.
    ``lower`` has the metrics for which a lower value is better.
    """

    label: str
    restored: Mapping[str, float]
    baseline: Mapping[str, float]
    reference: str | None = None
    unlike: frozenset[str] = frozenset()
    lower: Collection[str] = ()

    def gain(self, name: str) -> float | None:
        """Return by how much the restored mean is better; None if a mean is missing, unlike, or both are infinite."""
        if name not in self.restored or name not in self.baseline or name in self.unlike:
            return None
        restored, baseline = self.restored[name], self.baseline[name]
        gain = baseline - restored if name in self.lower else restored - baseline
        return None if math.isnan(gain) else gain


@dataclass(frozen=True, kw_only=True)
class Results:
    """The measurements of one set, and how to read them.

    Args:
        baseline: Records of the unprocessed input; None: no comparison.
        beside: Kind of the baseline, a key of ``vsr.reports.results.BESIDE``.
        others: Records of more baselines, by name (``Restorer.baselines``).
        alone: Records of the network without neighbours, or without the other view; None: not measured.
        alone_means: A description of the network's input for ``alone``.
        reference: Reference of disparity metrics, a key of ``vsr.reports.results.REFERENCES``.
        definitions: Each metric's exact definition, by its name, in the order of the columns.
        higher_is_better: Whether higher values are better, by metric; None: the metric does not say; missing: True.
        seconds: The time per frame, to restore, measure and save it.
        examples: Pictures for the report.
        origin: The weights and the conditions of these values; only rank 0 knows it.
    """

    name: str
    records: Sequence[Record]
    baseline: Sequence[Record] | None = None
    beside: str = "bicubic"
    others: Mapping[str, Sequence[Record]] = field(default_factory=dict)
    alone: Sequence[Record] | None = None
    alone_means: str = ""
    reference: str | None = None
    definitions: Mapping[str, str] = field(default_factory=dict)
    higher_is_better: Mapping[str, bool | None] = field(default_factory=dict)
    seconds: float = 0.0
    examples: Sequence[Example] = ()
    origin: Origin | None = None

    @cached_property
    def totals(self) -> dict[str, float]:
        """The network's total of each metric."""
        return totals(self.records, self.definitions)

    @cached_property
    def totals_alone(self) -> dict[str, float]:
        """The totals of ``alone``; empty if it was not measured."""
        return totals(self.alone or (), self.definitions)

    @cached_property
    def baselines(self) -> dict[str, dict[str, float]]:
        """The totals of each baseline, by its name; 'input' is ``baseline``."""
        measured = {**({} if self.baseline is None else {"input": self.baseline}), **self.others}
        return {name: totals(records, self.definitions) for name, records in measured.items()}

    @property
    def lower(self) -> list[str]:
        """The metrics of which a lower value is better."""
        return [name for name, is_higher in self.higher_is_better.items() if is_higher is False]

    @cached_property
    def row(self) -> Row:
        """The totals as a row of a table of several sets."""
        total = rows(self.records, metric_names(self.records), self.baseline, self.lower)[-1]
        return replace(total, label=self.name, reference=self.reference)

    @cached_property
    def metrics(self) -> list[str]:
        """The names of the metrics that have values, in the order of the columns."""
        return metric_names(self.records, self.definitions)

    @property
    def compared_with(self) -> str | None:
        """The kind of the baseline; None if it was not measured."""
        return None if self.baseline is None else self.beside

    @property
    def caption(self) -> str:
        """How the totals are formed, and where the network or the baseline has no value."""
        columns = dict.fromkeys([*self.metrics, *self.definitions])
        text = how(self.records, columns)
        for name in columns:
            if keys := _lacking(self.baseline or (), name):
                text += f"; {self.beside} has no {name} in {_named(keys)}"
        return text

    def line(self) -> str:
        """Return the totals in one line: 'REDS4: 400 frames  psnr 30.530 (bicubic 26.140)  ssim 0.8699'."""
        others = {self.beside: self.baselines.get("input", {}), "alone": self.totals_alone}
        parts = []
        for metric, total in self.totals.items():
            places = decimals_of([total])
            beside = ", ".join(f"{who} {its[metric]:.{places}f}" for who, its in others.items() if metric in its)
            parts.append(f"{metric} {total:.{places}f}" + (f" ({beside})" if beside else ""))
        count = amount(len(self.records), "frame" if is_video(self.records) else "image")
        return f"{self.name}: {count}  {'  '.join(parts) or 'nothing was measured'}"

    def table(self, *, explained: bool = True) -> str:
        """Return the table for the screen, and below it the other baselines and the comparison with ``alone``.

        The table has the means of each clip or step ahead, and the total. With a baseline it also has the baseline's
        means, and the gain over them. Metrics that do not fit into WIDTH columns continue in further blocks below.

        Args:
            explained: Whether the definitions of the metrics stand below the table.
        """
        shown = _on_screen(rows(self.records, self.metrics, self.baseline, self.lower))
        if steps := rows_ahead(self.records, self.metrics, self.baseline, self.lower):  # instead of the sequences
            shown = [*steps, shown[-1]]
        lines = [f"{self.name}: {self.caption}", *_blocks(shown, self.metrics, self.compared_with)]
        if explained:
            lines += _legend(self.metrics, self.definitions, self.compared_with, self.lower)

        others = [Row(name, self.baselines[name], {}) for name in self.others if self.baselines[name]]
        if others:
            lines += ["", "totals of other baselines", *_blocks(others, measured_in(others, self.definitions), None)]
        if self.alone is not None:
            beside_alone = _on_screen(rows(self.records, self.metrics, self.alone, self.lower))
            lines += ["", f"{self.name}, beside the network alone", *_blocks(beside_alone, self.metrics, "alone")]
            lines.append(f"alone: {self.alone_means}; {gain_text('alone', self.metrics, self.lower)}")
        return "\n".join(lines)


def is_video(records: Iterable[Record]) -> bool:
    """Return whether the records belong to frames of clips."""
    return any(record.clip for record in records)


def metric_names(records: Iterable[Record], first: Iterable[str] = ()) -> list[str]:
    """Return the names of the metrics in the records: first those in ``first``, then by appearance."""
    present = dict.fromkeys(name for record in records for name in record.metrics)
    return [*(name for name in first if name in present), *(name for name in present if name not in set(first))]


def how(records: Sequence[Record], names: Iterable[str]) -> str:
    """Describe how the totals of these records are formed, and what is unusual in them."""
    if not records:
        return "nothing was measured"
    if records[0].ahead is not None:
        sequences = amount(len(by_clip(records)), "sequence")
        text = f"{amount(len(records), 'predicted frame')} of {sequences}; totals are means over all of them"
    elif is_video(records):
        clips = amount(len(by_clip(records)), "clip")
        means = "all frames" if records[0].pooled else "each clip's frames, then over clips"
        text = f"{amount(len(records), 'frame')} of {clips}; totals are means over {means}"
    else:
        text = f"{amount(len(records), 'image')}; totals are means over images"
    unmeasured = sum(not record.metrics for record in records)
    if unmeasured:
        text += f"; {unmeasured} not measured (no ground truth, no val.metrics, or no metric has a value)"
    return "; ".join([text, *(remark for name in names for remark in _remarks(records, name))])


def _remarks(records: Sequence[Record], metric: str) -> list[str]:
    """Describe where a metric is missing, infinite or NaN."""
    values = [record.metrics[metric] for record in records if metric in record.metrics]
    remarks = []
    if lacking := _lacking(records, metric):
        remarks.append(f"{metric} has no value in {_named(lacking)}, which is not counted")
    if infinite := sum(map(math.isinf, values)):
        consequence = ", which the totals do not count" if infinite < len(values) else ""
        remarks.append(f"{metric} is infinite in {infinite} of {len(values)}{consequence}")
    if undefined := sum(map(math.isnan, values)):
        remarks.append(f"{metric} is NaN in {undefined} of {len(values)}")
    return remarks


def _lacking(records: Sequence[Record], name: str) -> list[str]:
    return [record.key for record in records if record.image and record.metrics and name not in record.metrics]


def rows(
    records: Sequence[Record],
    names: Sequence[str],
    baseline: Sequence[Record] | None = None,
    lower: Collection[str] = (),
) -> list[Row]:
    """Return the means of each clip, or the values of each image, followed by the total."""
    groups = by_clip(records) if is_video(records) else {record.key: [record] for record in records}
    labelled = [(label or "(no clip)", part) for label, part in groups.items()]
    return _rows([*labelled, ("total", records)], names, baseline, lower)


def rows_ahead(
    records: Sequence[Record],
    names: Sequence[str],
    baseline: Sequence[Record] | None = None,
    lower: Collection[str] = (),
) -> list[Row]:
    """Return the means of each step ahead, if several frames were predicted; else nothing."""
    steps: dict[int, list[Record]] = {}
    for record in records:
        if record.ahead is None:
            return []
        steps.setdefault(record.ahead, []).append(record)
    return _rows([(f"{step} ahead", part) for step, part in steps.items()], names, baseline, lower)


def _rows(
    groups: Iterable[tuple[str, Sequence[Record]]],
    names: Sequence[str],
    baseline: Sequence[Record] | None,
    lower: Collection[str],
) -> list[Row]:
    """Return the means of each group of records, given with its label."""
    beside = {record.key: record for record in baseline or ()}

    def row(label: str, part: Sequence[Record]) -> Row:
        def counts(record: Record, name: str) -> bool:
            return name in record.metrics and (len(part) == 1 or not math.isinf(record.metrics[name]))

        pairs = [(record, beside[record.key]) for record in part if record.key in beside]
        unlike = {name for name in names for one, other in pairs if counts(one, name) != counts(other, name)}
        others = [other for _, other in pairs]
        return Row(label, totals(part, names), totals(others, names), unlike=frozenset(unlike), lower=lower)

    return [row(label, part) for label, part in groups]


def decimals_of(values: Iterable[float]) -> int:
    """Return the decimals to print for a metric: 4 for values up to about 1, such as SSIM, else 3, as for PSNR."""
    return 4 if all(abs(v) <= 1.5 for v in values if math.isfinite(v)) else 3


def gain_text(beside: str, names: Iterable[str], lower: Collection[str]) -> str:
    """Explain the column 'gain', in which a positive value is always better."""
    turned = ", ".join(name for name in names if name in lower)
    return f"gain: restored minus {beside}" + f"; for {turned}: {beside} minus restored" * bool(turned)


def _on_screen(every_row: list[Row]) -> list[Row]:
    return every_row[-1:] if len(every_row) - 1 > MOST_ROWS else every_row


def format_sets(sets: Sequence[Row], definitions: Mapping[str, str], beside: str | None = None) -> str:
    """Return one table of several sets, a row per set, in the layout of ``Results.table``.

    Args:
        sets: The ``Results.row`` of each set.
        beside: Kind of their baseline, a key of BESIDE; None: no comparison.
    """
    names = measured_in(sets, definitions)
    legend = _legend(names, definitions, beside, sets[0].lower)
    return "\n".join([f"totals of {len(sets)} sets", *_blocks(sets, names, beside), *legend])


def measured_in(sets: Sequence[Row], first: Iterable[str] = ()) -> list[str]:
    """Return the names of the metrics in any of the sets, in the order of ``metric_names``."""
    return metric_names([Record(row.label, row.restored) for row in sets], first)


@dataclass(frozen=True)
class Best:
    """A metric on a set: its current value, and its best one so far."""

    set_name: str
    metric: str
    now: float
    best: float | None  # None: no finite value so far
    step: int | None
    picks: bool  # this metric selects the best weights


def format_bests(bests: Sequence[Best]) -> str:
    """Return a table of current and best values: one row per set and metric."""
    columns: list[list[str]] = [["best so far"], [""], ["now"], ["best"], ["at step"]]
    for entry in bests:
        places = decimals_of([entry.now, *([] if entry.best is None else [entry.best])])
        best = "-" if entry.best is None else f"{entry.best:.{places}f}"
        step = "-" if entry.step is None else f"{entry.step}{'*' if entry.picks else ' '}"
        cells = [_shorten(entry.set_name), _shorten(entry.metric), f"{entry.now:.{places}f}", best, step]
        for column, cell in zip(columns, cells, strict=True):
            column.append(cell)
    lines = lay_out(columns)
    return "\n".join([*lines, "*: selects the best weights"] if any(entry.picks for entry in bests) else lines)


def write_csv(
    path: str | Path,
    records: Sequence[Record],
    baseline: Sequence[Record] | None = None,
    *,
    beside: str = "bicubic",
    fingerprint: str | None = None,
    reference: str | None = None,
) -> None:
    """Write one line per frame: key, clip, frame, each metric, each metric of the baseline, reference, fingerprint.

    Numbers have all their digits; missing values are empty. Names that a spreadsheet would execute as formulas get the
    prefix ``./`` (``vsr.utils.log_names``). The file is written atomically.
    """
    names = metric_names(records)
    measured = {record.key: record.metrics for record in baseline or ()}
    with atomic_write(Path(path), "w") as file:
        writer = csv.writer(file, lineterminator="\n")
        titles = [IN_TABLES.stored(name) for name in names]
        others = [f"{beside} {title}" for title in titles] if baseline is not None else []
        ends = {"disparity reference": reference, "fingerprint": fingerprint}
        ends = {title: value for title, value in ends.items() if value}
        writer.writerow(["key", "clip", "frame", *map(to_cell, titles), *others, *ends])
        for record in records:
            frame = record.key.removeprefix(f"{record.clip}/")
            values = [record.metrics.get(name, "") for name in names]
            if others:
                values += [measured.get(record.key, {}).get(name, "") for name in names]
            writer.writerow([*map(to_cell, (record.key, record.clip, frame)), *values, *ends.values()])


def write_sets_csv(path: str | Path, sets: Sequence[Row], beside: str | None = None) -> None:
    """Write one line per set: name, totals, totals of the baseline, reference; numbers as in ``write_csv``."""
    names = measured_in(sets)
    titles = [IN_TABLES.stored(name) for name in names]
    others = [f"{beside} {title}" for title in titles] if beside is not None else []
    with atomic_write(Path(path), "w") as file:
        writer = csv.writer(file, lineterminator="\n")
        compared_with = ["disparity reference"] if any(row.reference for row in sets) else []
        writer.writerow(["set", *map(to_cell, titles), *others, *compared_with])
        for row in sets:
            compared = [row.baseline.get(name, "") for name in names] if others else []
            if compared_with:
                compared.append(row.reference or "")
            writer.writerow([to_cell(row.label), *(row.restored.get(name, "") for name in names), *compared])


def _named(keys: Sequence[str]) -> str:
    return and_more([_shorten(key) for key in keys], 3)


def _shorten(label: str) -> str:
    half = LONGEST_LABEL // 2
    return label if len(label) <= LONGEST_LABEL else f"{label[: half - 1]}...{label[-(half - 2) :]}"


def _legend(
    names: Sequence[str], definitions: Mapping[str, str], beside: str | None, lower: Collection[str]
) -> list[str]:
    """Return the lines that explain the columns of a table; without a baseline ``beside`` is None."""
    lines = [f"{metric}: {definitions[metric]}" for metric in names if metric in definitions]
    if names and beside is not None:
        lines.append(f"{beside}: {BESIDE[beside]}; {gain_text(beside, names, lower)}")
    return lines


def _blocks(shown: Sequence[Row], names: Sequence[str], beside: str | None) -> list[str]:
    """Return the lines of a table; metrics that do not fit the screen are placed in further blocks below."""
    labels = ["", *(_shorten(row.label) for row in shown)]
    lines: list[str] = []
    table: list[list[str]] = []
    for metric in names:
        columns = _columns(metric, shown, beside)
        if table and max(map(len, lay_out([*table, *columns]))) > WIDTH:
            lines += [*lay_out(table), ""]
            table = []
        table = [*(table or [labels]), *columns]
    return lines + lay_out(table)


def _columns(metric: str, shown: Sequence[Row], beside: str | None) -> list[list[str]]:
    """Return the columns of one metric with headings: its values and, if compared, the baseline's and the gain."""
    restored = [row.restored.get(metric) for row in shown]
    baseline = [row.baseline.get(metric) for row in shown]
    places = decimals_of(v for v in [*restored, *baseline] if v is not None)
    columns = [[_shorten(metric), *_cells(restored, f".{places}f")]]
    if beside is not None:
        gains = [row.gain(metric) for row in shown]
        columns.append([beside, *_cells(baseline, f".{places}f")])
        columns.append(["gain", *_cells(gains, f"+.{places}f")])
    return columns


def _cells(values: Sequence[float | None], form: str) -> list[str]:
    return ["-" if value is None else format(value, form) for value in values]


def lay_out(columns: Sequence[Sequence[str]]) -> list[str]:
    """Return the lines of a table of results, given by column: names first, then numbers."""
    return aligned(list(zip(*columns, strict=True)), numbers=True)
