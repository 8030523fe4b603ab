"""The page of ``vsr compare``: curves, options, best values and pictures of several runs in one HTML file."""

import json
import logging
from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Any

from vsr.reports.checks import caveats, ranked
from vsr.reports.file_names import archived_name
from vsr.reports.measured import finite
from vsr.reports.pages.chart import Chart, chart_html, chip, clip_starts, thinned
from vsr.reports.pages.curves import HOW_TO_READ, Curves
from vsr.reports.pages.pictures import SetOfPictures
from vsr.reports.pages.report_page import END_OF_PAGE, asset, start_page, wide_table
from vsr.reports.pages.slider import zoom_buttons
from vsr.reports.results import decimals_of
from vsr.reports.runs import (
    Curve,
    Run,
    definitions_of,
    different_options,
    frames_of,
    metrics_of,
    worst_frames,
)
from vsr.reports.tables.ablation import compare_variants
from vsr.reports.tables.table_text import ablation_table, shown_columns
from vsr.reports.tables.variants import Variant, variants_of
from vsr.runs.origin import digest_of
from vsr.utils.files import atomic_write
from vsr.utils.provenance import Seal

log = logging.getLogger(__name__)

SEAL = Seal("<!-- {} -->\n", digest=lambda page: digest_of(page.decode(errors="replace")))

DATA = '<script type="application/json" id="data">'
NONE = "\N{EN DASH}"
MOST_WORST = 12  # rows in the table of the worst frames
# Sections of the curves
VALIDATION = "validation"
LOSSES = "losses"
COURSE = "course"
MORE = "more"
HIDDEN = ("raw/", "share/", "offset/", "mean/", "dB/")  # values shown under 'More curves'
TITLES = {"lr": "learning rate", "memory": "memory, MB", "data_time": "waiting for data, seconds per step"}
SCRIPT = asset("page.js")
STYLE = asset("page.css")


def write_page(path: Path, runs: Sequence[Run], pictures: Sequence[SetOfPictures], *, refresh: int = 0) -> None:
    """Write the comparison.

    Args:
        path: The HTML file. It is self-contained, except for pictures that ``pictures`` has placed beside it.
        refresh: Seconds between reloads by the browser; 0: never.
    """
    sets = dict.fromkeys(name for run in runs for name in run.measured)
    picture_numbers = {part.name: number for number, part in enumerate(pictures)}
    variants = variants_of(runs)
    curves = Curves(runs, variants)
    data = {
        "runs": [_about(run, curves.colour(number)) for number, run in enumerate(runs)],
        "pictures": [{"number": number, **part.data()} for number, part in enumerate(pictures)],
    }
    title = " and ".join(run.name for run in runs) if len(runs) < 3 else f"{len(runs)} runs"
    embedded = json.dumps(data, separators=(",", ":")).replace("<", "\\u003c")
    text = "".join([
        start_page(title, script=SCRIPT, style=STYLE, images="data: file: 'self'", refresh=refresh),
        _choice_of_runs(curves),
        variants_table(variants) if variants else "",
        best_table(runs, bold=not variants, curves=curves),
        _curves(curves),
        *(_pictures(number, part) for number, part in enumerate(pictures)),
        *(_frames(curves, name, picture_numbers.get(name)) for name in sets),
        _options(curves),
        f"{DATA}{embedded}</script>\n{END_OF_PAGE}",
    ])  # fmt: skip
    with atomic_write(path) as file:
        file.write(SEAL.add(text.encode()))


def earlier_page(path: Path) -> tuple[list[str], bool] | None:
    """Return the runs on the page at ``path``, and whether it was edited; None if there is no file.

    Raises:
        ValueError: Something else is there.
    """
    if not path.exists():
        return None
    whole = path.read_text(encoding="utf-8", errors="replace") if path.is_file() else ""
    try:
        embedded = whole.rpartition(DATA)[2].partition("</script>")[0]
        runs = [run["name"] for run in json.loads(embedded)["runs"]]
    except (ValueError, KeyError, TypeError):
        runs = []
    if DATA not in whole or not runs:
        raise ValueError(f"{path}: expected a new file or an earlier comparison, got something else. Name another: -o.")
    is_unsealed = whole.endswith(END_OF_PAGE)  # as earlier versions wrote it
    return runs, not is_unsealed and not SEAL.is_intact(whole.encode())


def make_room(path: Path, runs: Sequence[Run]) -> None:
    """Rename the page at ``path`` if it was edited or shows other runs; see ``earlier_page``."""
    earlier = earlier_page(path)
    if earlier is None:
        return
    names, was_edited = earlier
    had_other_runs = bool(set(names) - {run.name for run in runs})
    if was_edited or had_other_runs:
        kept = path.rename(archived_name(path, suffix=path.suffix))
        reason = "was edited" if was_edited else "compared other runs"
        log.warning("%s: %s, and was kept as %s", path, reason, kept)


def variants_table(variants: Sequence[Variant]) -> str:
    """Return a table of each variant's mean over its seeds and its difference to the baseline, and the verdicts."""
    ablation = compare_variants(variants)
    table = ablation_table(ablation)
    columns = shown_columns(table)
    titles = "".join(f"<th>{escape(column.title)}<br>{escape(column.set_name)}</th>" for column in columns)
    lines = []
    for number, row in enumerate(table.rows):
        cells = [f"<td>{escape(row.name)}</td>"]
        for column in columns:
            cell = column.cells[number]
            mark = ' class="best"' if cell.rank else ""
            cells.append(f"<td{mark}>{escape(cell.text)}</td>")
        lines.append(f"<tr>{''.join(cells)}</tr>")
    return "".join([
        f"<h2>Variants</h2>\n{_table(f'<tr><th>variant</th>{titles}</tr>', lines)}",
        *(f"<p>{escape(line)}.</p>\n" for line in ablation.verdicts()),
        *(f'<p class="bad">{escape(line)}</p>\n' for line in ablation.doubts),
        f'<p class="faint">{"<br>".join(map(escape, ablation.method))}</p>\n',
    ])  # fmt: skip


def best_table(runs: Sequence[Run], *, bold: bool = True, curves: Curves | None = None) -> str:
    """Return a table of the best value of each metric, and the metrics' definitions.

    Args:
        bold: Mark the best run. Among seeds that would only mark luck.
        curves: The curves that have the colours of the runs; None: each run has its own.
    """
    curves = curves or Curves(runs, ())
    metrics = metrics_of(runs)
    head = "<tr><th>run</th><th>step</th>" + "".join(f"<th>{escape(m)}<br>{escape(name)}</th>" for name, m in metrics)
    columns = [ranked(runs, *pair) for pair in metrics]
    lines = []
    for number, run in enumerate(runs):
        cells = [f"<td>{_with_chip(curves, number)}</td><td>{_progress(run)}</td>"]
        for found, best, places in columns:
            own = found[number]
            if own is None:
                cells.append(f"<td>{NONE}</td>")
                continue
            value, step = own
            is_best = bold and value == best and len(runs) > 1
            mark = ' class="best"' if is_best else ""
            at = "" if step is None else f' <span class="faint">at {step}</span>'
            cells.append(f"<td{mark}>{value:.{places}f}{at}</td>")
        lines.append(f"<tr>{''.join(cells)}</tr>")
    text = "<br>".join(map(escape, definitions_of(runs, (metric for _, metric in metrics))))
    doubts = "".join(f'<p class="bad">{escape(line)}</p>\n' for line in caveats(runs, metrics, compare=bold))
    return f'<h2>Best values</h2>\n{_table(head, lines)}{doubts}<p class="faint">{text}</p>\n'


def _progress(run: Run) -> str:
    if run.step is None:
        return NONE
    return f"{run.step} of {run.total}" if run.total else str(run.step)


def _about(run: Run, colour: int) -> dict[str, Any]:
    hours = thinned(run.hours.steps, run.hours.values)
    return {"name": run.name, "colour": colour, "samples": run.samples, "hours": hours}


def _with_chip(curves: Curves, run: int) -> str:
    """Return the name of the run with this number, after a square in its colour."""
    return f"{chip(curves.colour(run))}{escape(curves.runs[run].name)}"


def _training_charts(curves: Curves) -> dict[str, list[Chart]]:
    """Return the charts of losses, of learning rate and speed, and all others, by section."""
    runs = curves.runs
    charts: dict[str, list[Chart]] = {LOSSES: [], COURSE: [], MORE: []}
    for name in dict.fromkeys(name for run in runs for name in run.training):
        if name == "total" and all(only_loss(run) for run in runs):
            continue
        if name == "time":
            known = all(run.samples for run in runs if name in run.training)
            title = "speed, samples per second" if known else "speed, steps per second"
            values = [_speed(run, known=known) for run in runs]
        else:
            title = TITLES.get(name, name)
            values = [run.training.get(name) for run in runs]
        charts[_section_of(name)].append(Chart(title, curves.over_steps(values), noisy=name != "lr"))
    return charts


def _section_of(name: str) -> str:
    if name.startswith((*HIDDEN, "lr/")) or name in ("data_time", "memory", "grad_norm"):
        return MORE
    return COURSE if name in ("lr", "time") else LOSSES


def only_loss(run: Run) -> bool:
    """Return whether a run has a single loss, which then equals the total."""
    total = run.training.get("total")
    losses = (curve for name, curve in run.training.items() if name != "total" and "/" not in name)
    return total is None or any(curve == total for curve in losses)


def _speed(run: Run, *, known: bool) -> Curve | None:
    time = run.training.get("time")
    if time is None:
        return None
    per_step = run.samples if known and run.samples else 1
    speeds = [per_step / seconds if seconds else None for seconds in time.values]
    return Curve(time.steps, speeds)


def _frame_values(run: Run, set_name: str, metric: str) -> dict[str, float | None]:
    """Return a metric of each frame by its key; None where it is not finite."""
    part = run.measured.get(set_name)
    return {record.key: finite(record.metrics.get(metric)) for record in part.records} if part else {}


def _choice_of_runs(curves: Curves) -> str:
    """Return the legend: a checkbox for each variant, or for each run."""
    boxes = ""
    for colour, group in enumerate(curves.groups):
        runs = " ".join(map(str, group.runs))
        boxes += f'<label><input type="checkbox" data-run="{runs}" checked>{chip(colour)}{escape(group.label)}</label>'
    return f'<div class="panel runs hint">{boxes}</div>\n'


def _curves(curves: Curves) -> str:
    """Return the charts over the steps with their controls; empty if there is nothing to draw."""
    sections = {VALIDATION: list(curves.validation_charts().values()), **_training_charts(curves)}
    axes = "".join(
        f'<button type="button" data-axis="{axis}" aria-pressed="{pressed}">{axis}</button>'
        for axis, pressed in (("steps", "true"), ("samples", "false"), ("hours", "false"))
    )
    titles = {VALIDATION: "", LOSSES: "Losses", COURSE: "Learning rate and speed", MORE: "More curves"}
    parts = []
    for section, title in titles.items():
        drawn = "".join(chart_html(chart, group="curves") for chart in sections[section])
        if not drawn:
            continue
        charts = f'<div class="charts" id="curves-{section}">{drawn}</div>'
        if section == MORE:
            parts.append(f"<details><summary>{title}</summary>{charts}</details>\n")
        else:
            heading = f"<h3>{title}</h3>" if title else ""
            parts.append(f"{heading}{charts}\n")
    if not parts:
        return ""
    if curves.has_seeds:
        parts.insert(0, f'<p class="faint">{escape(HOW_TO_READ)}</p>\n')
    return (
        '<h2>Curves</h2>\n<noscript><p class="faint">Curves and pictures need JavaScript.</p></noscript>\n'
        f'<div class="panel hint" id="curves-panel"><span class="group">{axes}</span>\n'
        '<label>smooth <input type="range" name="smooth" min="0" max="0.98" step="0.02" value="0"></label>\n'
        '<label><input type="checkbox" name="log"> log scale of losses</label>\n'
        '<button type="button" name="whole">whole range</button>\n'
        '<span class="faint">Drag across a curve to zoom in.</span></div>\n' + "".join(parts)
    )


def _pictures(number: int, part: SetOfPictures) -> str:
    """Return the controls for a set's pictures; the page's script inserts the pictures below them."""
    names = [source.name for source in part.sources]

    def choice(kind: str, chosen: int) -> str:
        options = "".join(
            f'<option value="{i}"{" selected" if i == chosen else ""}>{escape(name)}</option>'
            for i, name in enumerate(names)
        )
        return f'<label>{kind} <select name="{kind}">{options}</select></label>'

    frames = "".join(f'<option value="{escape(key)}">{escape(key)}</option>' for key in part.frames)
    last = len(part.steps) - 1
    step = f'<label>step <input type="range" name="step" min="0" max="{last}" value="{last}"><output></output></label>'
    modes = (
        '<span class="group"><button type="button" data-mode="beside" aria-pressed="true">side by side</button>'
        '<button type="button" data-mode="slider" aria-pressed="false">slider</button></span>'
    )
    return (
        f'<section data-pictures="{number}" class="hint">\n<h2>Pictures of {escape(part.name)}</h2>\n'
        f'<div class="panel"><label>frame <select name="frame">{frames}</select></label>{step if last > 0 else ""}\n'
        f'<span class="group">{zoom_buttons()}</span>{modes if len(names) > 1 else ""}\n'
        f'<span class="group pair" hidden>{choice("left", 0)}{choice("right", min(1, len(names) - 1))}</span></div>\n'
        '<div class="views"></div>\n'
        '<p class="faint">A double click zooms in on a spot, another one out; drag to move.</p></section>\n'
    )


def _frames(curves: Curves, name: str, pictures: int | None) -> str:
    """Return the first metric of a set as a curve over its frames, and the table of the worst frames.

    Args:
        pictures: The number of the set's pictures, if it has some. A click on a frame shows it there.
    """
    runs = curves.runs
    metric = next((metric for part, metric in metrics_of(runs) if part == name), None)
    keys = frames_of(runs, name)
    if metric is None or len(keys) < 2:
        return ""
    values = [_frame_values(run, name, metric) for run in runs]
    frames = list(range(len(keys)))
    lines = curves.lines([Curve(frames, [own.get(key) for key in keys]) if own else None for own in values])
    clip_of = {record.key: record.clip for run in runs if name in run.measured for record in run.measured[name].records}
    clips = clip_starts([clip_of.get(key, "") for key in keys])
    chart = Chart(f"{metric} of each frame, {name}", lines, unit="frame", labels=keys, clips=clips)
    rows = []
    for key in worst_frames(runs, name, metric)[:MOST_WORST]:
        cells = "".join(_number_cell(own.get(key)) for own in values)
        rows.append(f'<tr data-frame="{escape(key)}"><td>{escape(key)}</td>{cells}</tr>')
    names = "".join(f"<th>{_with_chip(curves, number)}</th>" for number in range(len(runs)))
    table = _table(f"<tr><th>frame</th>{names}</tr>", rows)
    return (
        f'<section data-frames="{"" if pictures is None else pictures}">\n<h2>Frames of {escape(name)}</h2>\n'
        f"{chart_html(chart)}<h3>Worst frames by {escape(metric)}</h3>\n{table}</section>\n"
    )


def _number_cell(value: float | None) -> str:
    return f"<td>{NONE}</td>" if value is None else f"<td>{value:.{decimals_of([value])}f}</td>"


def _options(curves: Curves) -> str:
    runs = curves.runs
    rows = different_options(runs)
    if len(runs) < 2:
        return ""
    if not rows:
        return '<h2>Options that differ</h2>\n<p class="faint">None: the runs have the same options.</p>\n'
    names = "".join(f'<th class="text">{_with_chip(curves, number)}</th>' for number in range(len(runs)))
    lines = [
        f'<tr><td class="key">{escape(key)}</td>'
        + "".join(f'<td class="text">{escape(value) or NONE}</td>' for value in values)
        + "</tr>"
        for key, values in rows
    ]
    return f"<h2>Options that differ</h2>\n{_table(f'<tr><th>option</th>{names}</tr>', lines)}"


def _table(head: str, lines: Sequence[str]) -> str:
    return wide_table(head, "\n".join(lines))
