"""The report of a test: one self-contained HTML file."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from vsr.reports.pages.rendering import Chart, Figure, Layer, Line, clip_starts, with_fewer_points, write_html
from vsr.reports.results import (
    BESIDE,
    Example,
    Results,
    Row,
    decimals_of,
    gain_text,
    how,
    how_beside,
    is_video,
    measured_in,
    metric_names,
    rows,
    rows_ahead,
)

MOST_OPEN_ROWS = 25  # clips that are listed at once; longer lists are folded


class _Table(NamedTuple):
    kind: str  # what a row stands for
    rows: Sequence[Row]
    decimals: dict[str, int]  # by metric
    beside: str | None  # the name of the baseline
    notes: list[str]


class _Section(NamedTuple):
    name: str
    caption: str
    table: _Table | None  # its last row is the total
    charts: list[Chart]
    examples: list[Figure]


def write_report(path: str | Path, *, title: str, facts: Mapping[str, str], sets: Sequence[Results]) -> None:
    """Write the page: facts, the totals of all sets, and for each its table, its first metric's curve and its examples.

    The file loads nothing from elsewhere, and its content security policy forbids it.

    Args:
        facts: Checkpoint, device, date and so on: value by name.
    """
    write_html(
        Path(path),
        "results.html",
        title=title,
        facts=facts,
        all_sets=_all_sets(sets) if len(sets) > 1 else None,
        sections=map(_section, sets),
        most_open_rows=MOST_OPEN_ROWS,
        number=_number,
    )


def common_baseline(sets: Sequence[Results]) -> str | None:
    """Return the baseline of all sets, a key of ``results.BESIDE``; None if they differ."""
    kinds = {part.beside if part.baseline is not None else None for part in sets}
    return kinds.pop() if len(kinds) == 1 else None


def _all_sets(sets: Sequence[Results]) -> _Table | None:
    """Return one table with a row per set."""
    lines = [part.row for part in sets]
    names = measured_in(lines, sets[0].definitions)
    if not names:
        return None
    decimals = {name: _decimals(lines, name) for name in names}
    return _Table("set", lines, decimals, common_baseline(sets), _definitions(sets[0], names))


def _section(part: Results) -> _Section:
    names = metric_names(part.records, part.definitions)
    columns = dict.fromkeys([*names, *part.definitions])
    caption = how(part.records, columns) + how_beside(part.baseline, columns, part.beside)
    table = _table(part, names) if names else None
    drawn = names if is_video(part.records) else names[:1]
    beside = {record.key: record.metrics for record in part.baseline or ()}
    examples = [_example(example, part.beside, beside.get(example.key, {})) for example in part.examples]
    return _Section(part.name, caption, table, [_curve(part, name) for name in drawn], examples)


def _table(part: Results, names: Sequence[str]) -> _Table:
    shown = rows(part.records, names, part.baseline, part.lower)
    kind = "clip" if is_video(part.records) else "image"
    if steps := rows_ahead(part.records, names, part.baseline, part.lower):  # instead of the sequences
        shown, kind = [*steps, shown[-1]], "step"
    decimals = {name: _decimals(shown, name) for name in names}
    compared = part.beside if part.baseline is not None else None
    return _Table(kind, shown, decimals, compared, _definitions(part, names))


def _decimals(shown: Sequence[Row], metric: str) -> int:
    values = [side.get(metric) for row in shown for side in (row.restored, row.baseline)]
    return decimals_of(value for value in values if value is not None)


def _definitions(part: Results, names: Sequence[str]) -> list[str]:
    texts = [f"{name}: {part.definitions[name]}" for name in names if name in part.definitions]
    texts += [f"{name}: lower is better" for name in names if name in part.lower]
    if part.baseline is not None:
        texts.append(f"{part.beside}: {BESIDE[part.beside]}; {gain_text(part.beside, names, part.lower)}")
    for baseline in part.others:
        means = part.baselines[baseline]
        if values := ", ".join(f"{name} {value:.{decimals_of([value])}f}" for name, value in means.items()):
            texts.append(f"baseline {baseline}: {values}")
    return texts


def _curve(part: Results, name: str) -> Chart:
    """Return a metric over the frames: restored, and the baseline if it was measured."""
    if steps := rows_ahead(part.records, [name], part.baseline):
        return _curve_ahead(steps, name, part.beside)
    keys = [record.key for record in part.records]
    frames = range(len(keys))
    lines = [Line("restored", frames, [record.metrics.get(name) for record in part.records])]
    if part.baseline:
        beside = {record.key: record.metrics.get(name) for record in part.baseline}
        lines.append(Line(part.beside, frames, [beside.get(key) for key in keys], colour=1, dashed=True))
    unit = "frame" if is_video(part.records) else "image"
    clips = clip_starts([record.clip for record in part.records])
    chart = Chart(f"{name} of each {unit}", lines, unit=unit, labels=keys, clips=clips)
    return with_fewer_points(chart)


def _curve_ahead(steps: Sequence[Row], name: str, beside: str) -> Chart:
    """Return a metric over the steps ahead of a prediction."""
    ahead = range(1, len(steps) + 1)
    lines = [Line("restored", ahead, [step.restored.get(name) for step in steps])]
    if steps[0].baseline:
        lines.append(Line(beside, ahead, [step.baseline.get(name) for step in steps], colour=1, dashed=True))
    return Chart(f"{name} of each step ahead", lines, unit="step")


def _example(example: Example, beside: str, baseline: Mapping[str, float]) -> Figure:
    values = []
    for name, value in example.metrics.items():
        places = decimals_of([value, baseline.get(name, value)])
        compared = f" ({beside} {_number(baseline[name], places)})" if name in baseline else ""
        values.append(f"{name} {_number(value, places)}{compared}")
    layers = [Layer("restored", "restored", example.after)]
    if example.target is not None:
        layers.append(Layer("truth", "ground truth", example.target))
    layers.append(Layer("input", "input", example.before))
    return Figure(example.key, ", ".join(values), layers, example.label)


def _number(value: float | None, places: int, *, sign: bool = False) -> str:
    if value is None:
        return "\N{EN DASH}"
    text = f"{value:+.{places}f}" if sign else f"{value:.{places}f}"
    return text.replace("inf", "∞").replace("-", "\N{MINUS SIGN}")
