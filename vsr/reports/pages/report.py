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
    is_video,
    measured_in,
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
    """Write the page: the facts, the totals of all sets, and each set's table, curves and example frames.

    The file loads nothing from elsewhere, and its content security policy forbids it.

    Args:
        facts: Checkpoint, device, date and so on: value by name.
    """
    write_html(
        Path(path),
        "results.html",
        title=title,
        facts=facts,
        all_sets=_all_sets(sets),
        sections=map(_section, sets),
        most_open_rows=MOST_OPEN_ROWS,
        number=_number,
    )


def common_baseline(sets: Sequence[Results]) -> str | None:
    """Return the baseline of all sets, a key of ``results.BESIDE``; None if they differ."""
    kinds = {part.compared_with for part in sets}
    return kinds.pop() if len(kinds) == 1 else None


def _all_sets(sets: Sequence[Results]) -> _Table | None:
    """Return one table with a row per set; None for a single set, or if nothing was measured."""
    if len(sets) < 2:
        return None
    lines = [part.row for part in sets]
    names = measured_in(lines, sets[0].definitions)
    if not names:
        return None
    decimals = {name: _decimals(lines, name) for name in names}
    return _Table("set", lines, decimals, common_baseline(sets), _definitions(sets[0], names))


def _section(part: Results) -> _Section:
    drawn = part.metrics
    if not is_video(part.records):  # the order of images means nothing, so one curve is enough
        drawn = drawn[:1]
    charts = [_curve(part, name) for name in drawn]
    baseline = {record.key: record.metrics for record in part.baseline or ()}
    examples = [_example(example, part.beside, baseline.get(example.key, {})) for example in part.examples]
    return _Section(part.name, part.caption, _table(part), charts, examples)


def _table(part: Results) -> _Table | None:
    """Return a row for each clip, image or predicted step, and the total; None if nothing was measured."""
    names = part.metrics
    if not names:
        return None
    shown = rows(part.records, names, part.baseline, part.lower)
    steps = rows_ahead(part.records, names, part.baseline, part.lower)
    if steps:
        kind = "step"
        shown = [*steps, shown[-1]]
    elif is_video(part.records):
        kind = "clip"
    else:
        kind = "image"
    decimals = {name: _decimals(shown, name) for name in names}
    return _Table(kind, shown, decimals, part.compared_with, _definitions(part, names))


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
        values = [f"{name} {value:.{decimals_of([value])}f}" for name, value in means.items()]
        if values:
            texts.append(f"baseline {baseline}: {', '.join(values)}")
    return texts


def _curve(part: Results, name: str) -> Chart:
    """Return a metric over the frames: restored, and the baseline if it was measured."""
    steps = rows_ahead(part.records, [name], part.baseline)
    if steps:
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
    """Return the pictures of a frame, with a caption such as 'psnr 30.530 (bicubic 26.140)'."""
    values = []
    for name, value in example.metrics.items():
        places = decimals_of([value, baseline.get(name, value)])
        text = f"{name} {_number(value, places)}"
        if name in baseline:
            text += f" ({beside} {_number(baseline[name], places)})"
        values.append(text)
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
