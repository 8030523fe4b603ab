"""The report of a test: one self-contained HTML file."""

import math
from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path

from vsr.reports.pages.chart import Chart, Line, chart_html, clip_starts, with_fewer_points
from vsr.reports.pages.report_page import END_OF_PAGE, start_page, wide_table
from vsr.reports.pages.slider import HINT, Layer, figure
from vsr.reports.results import (
    BESIDE,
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
from vsr.reports.summary import Example, Results
from vsr.utils.files import atomic_write
from vsr.utils.records import Record

MOST_OPEN_ROWS = 25  # clips that are listed at once; longer lists are folded


def pick_examples(records: Sequence[Record], metric: str, higher_is_better: bool = True) -> list[tuple[str, str]]:
    """Return the labels and keys of the best, the median and the worst frame, all distinct.

    Two frames are the best and the worst, one is the best. Without measurements, as without ground truth,
    the first, the middle and the last frame are returned.
    """
    measured = [r for r in records if not math.isnan(r.metrics.get(metric, math.nan))]
    if measured:
        labels = ("best", "median", "worst")
        ranked = sorted(measured, key=lambda r: r.metrics[metric], reverse=higher_is_better)
    else:
        labels = ("first", "middle", "last")
        ranked = list(records)
    if len(ranked) < 3:
        return [(label, r.key) for label, r in zip(labels[::2], ranked, strict=False)]
    return [(label, r.key) for label, r in zip(labels, (ranked[0], ranked[len(ranked) // 2], ranked[-1]), strict=True)]


def write_report(path: str | Path, *, title: str, facts: Mapping[str, str], sets: Sequence[Results]) -> None:
    """Write the page: facts, the totals of all sets, and for each its table, its first metric's curve and its examples.

    The file loads nothing from elsewhere, and its content security policy forbids it.

    Args:
        path: The path of the HTML file. It is written atomically.
        facts: Checkpoint, device, date and so on: value by name.
    """
    fact_lines = "".join(f"<dt>{escape(name)}</dt><dd>{escape(str(value))}</dd>" for name, value in facts.items())
    with atomic_write(Path(path), "w") as file:
        file.write(f'{start_page(title)}<dl class="facts">{fact_lines}</dl>\n')
        if len(sets) > 1:
            file.write(_all_sets(sets))
        for part in sets:
            for piece in _set(part):
                file.write(piece)
        file.write(END_OF_PAGE)


def common_baseline(sets: Sequence[Results]) -> str | None:
    """Return the baseline of all sets, a key of ``results.BESIDE``; None if they differ."""
    kinds = {part.beside if part.baseline is not None else None for part in sets}
    return kinds.pop() if len(kinds) == 1 else None


def _all_sets(sets: Sequence[Results]) -> str:
    """Return one table with a row per set."""
    lines = [part.row for part in sets]
    names = measured_in(lines, sets[0].definitions)
    if not names:
        return ""
    head, body = _lines("set", lines, names, common_baseline(sets))
    return f"<h2>All sets</h2>\n{wide_table(head, ''.join(body))}{_definitions(sets[0], names)}"


def _set(part: Results) -> list[str]:
    names = metric_names(part.records, part.definitions)
    columns = dict.fromkeys([*names, *part.definitions])
    caption = how(part.records, columns) + how_beside(part.baseline, columns, part.beside)
    pieces = [f"<h2>{escape(part.name)}</h2>\n", f'<p class="faint">{escape(caption)}.</p>\n']
    if names:
        pieces += [
            _tables(part, names),
            _definitions(part, names),
            _curve(part, names[0]),
            _other_curves(part, names[1:]),
        ]
    if part.examples:
        pieces.append(f"<h3>Examples</h3>\n{HINT}")
    beside = {record.key: record.metrics for record in part.baseline or ()}
    return pieces + [_example(example, part.beside, beside.get(example.key, {})) for example in part.examples]


def _tables(part: Results, names: Sequence[str]) -> str:
    shown = rows(part.records, names, part.baseline, part.lower)
    kind = "clip" if is_video(part.records) else "image"
    if steps := rows_ahead(part.records, names, part.baseline, part.lower):  # instead of the sequences
        shown, kind = [*steps, shown[-1]], "step"
    compared = part.beside if part.baseline is not None else None
    head, body = _lines(kind, shown, names, compared)
    total = body.pop().replace("<tr>", '<tr class="total">', 1)
    each = "".join(body)
    if len(body) <= MOST_OPEN_ROWS:
        return wide_table(head, each + total)
    return (
        wide_table(head, total)
        + f"<details><summary>all {len(body)} {kind}s</summary>{wide_table(head, each)}</details>\n"
    )


def _lines(kind: str, shown: Sequence[Row], names: Sequence[str], beside: str | None) -> tuple[str, list[str]]:
    """Return the head and the rows of a table: per metric the value and, if compared, the baseline's and the gain."""
    places = {name: _decimals(shown, name) for name in names}
    span = ' colspan="3" class="group"' if beside else ' class="first"'
    head = f"<tr><th>{kind}</th>" + "".join(f"<th{span}>{escape(n)}</th>" for n in names) + "</tr>"
    if beside:
        each = f'<th class="first">restored</th><th>{beside}</th><th>gain</th>'
        head += f"<tr><th></th>{each * len(names)}</tr>"
    body = []
    for row in shown:
        cells = [f"<td>{escape(row.label)}</td>"]
        for name in names:
            cells.append(f'<td class="first">{_number(row.restored.get(name), places[name])}</td>')
            if beside:
                cells.append(f"<td>{_number(row.baseline.get(name), places[name])}</td>")
                gain = row.gain(name)
                mark = _gain_class(gain)
                cells.append(f"<td{mark}>{_number(gain, places[name], sign=True)}</td>")
        body.append(f"<tr>{''.join(cells)}</tr>\n")
    return head, body


def _decimals(shown: Sequence[Row], metric: str) -> int:
    values = [side.get(metric) for row in shown for side in (row.restored, row.baseline)]
    return decimals_of(value for value in values if value is not None)


def _gain_class(gain: float | None) -> str:
    """Return the attribute that colours a gain green or red."""
    if not gain:
        return ""
    return ' class="good"' if gain > 0 else ' class="bad"'


def _definitions(part: Results, names: Sequence[str]) -> str:
    texts = [f"{name}: {part.definitions[name]}" for name in names if name in part.definitions]
    texts += [f"{name}: lower is better" for name in names if not part.higher_is_better.get(name, True)]
    if part.baseline is not None:
        texts.append(f"{part.beside}: {BESIDE[part.beside]}; {gain_text(part.beside, names, part.lower)}")
    for baseline in part.others:
        means = part.baselines[baseline]
        if values := ", ".join(f"{name} {value:.{decimals_of([value])}f}" for name, value in means.items()):
            texts.append(f"baseline {baseline}: {values}")
    return f'<p class="faint">{"<br>".join(escape(text) for text in texts)}</p>\n' if texts else ""


def _other_curves(part: Results, names: Sequence[str]) -> str:
    """Draw the other metrics of a video over its frames, folded."""
    curves = "".join(_curve(part, name) for name in names) if is_video(part.records) else ""
    return f"<details><summary>{escape(', '.join(names))} of each frame</summary>{curves}</details>\n" if curves else ""


def _curve(part: Results, name: str) -> str:
    """Draw a metric over the frames: restored, and the baseline if it was measured."""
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
    return chart_html(with_fewer_points(chart), legend=True)


def _curve_ahead(steps: Sequence[Row], name: str, beside: str) -> str:
    """Draw a metric over the steps ahead of a prediction."""
    ahead = range(1, len(steps) + 1)
    lines = [Line("restored", ahead, [step.restored.get(name) for step in steps])]
    if steps[0].baseline:
        lines.append(Line(beside, ahead, [step.baseline.get(name) for step in steps], colour=1, dashed=True))
    return chart_html(Chart(f"{name} of each step ahead", lines, unit="step"), legend=True)


def _example(example: Example, beside: str, baseline: Mapping[str, float]) -> str:
    values = []
    for name, value in example.metrics.items():
        places = decimals_of([value, baseline.get(name, value)])
        compared = f" ({beside} {_number(baseline[name], places)})" if name in baseline else ""
        values.append(f"{name} {_number(value, places)}{compared}")
    layers = [Layer("restored", "restored", example.after)]
    if example.target is not None:
        layers.append(Layer("truth", "ground truth", example.target))
    layers.append(Layer("input", "input", example.before))
    return figure(example.label, example.key, ", ".join(values), layers)


def _number(value: float | None, places: int, *, sign: bool = False) -> str:
    if value is None:
        return "\N{EN DASH}"
    text = f"{value:+.{places}f}" if sign else f"{value:.{places}f}"
    return text.replace("inf", "∞").replace("-", "\N{MINUS SIGN}")
