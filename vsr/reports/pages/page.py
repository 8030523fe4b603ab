"""The page of ``vsr compare``: curves, options, best values and pictures of several runs in one HTML file."""

import json
import logging
import math
from collections.abc import Iterable, Mapping, Sequence
from html import escape
from pathlib import Path
from typing import Any

from vsr.reports.checks import caveats, ranked
from vsr.reports.file_names import archived_name
from vsr.reports.measured import finite
from vsr.reports.pages.pictures import SetOfPictures
from vsr.reports.pages.report_page import END_OF_PAGE, start_page, wide_table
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
MOST_POINTS = 1000  # per line; neighbours are averaged above that
NONE = "\N{EN DASH}"
MOST_WORST = 12  # rows in the table of the worst frames
LOSSES, COURSE = "losses", "course"
HIDDEN = ("raw/", "share/", "offset/", "mean/", "dB/")  # values shown under 'More curves'
SCRIPT, STYLE = (Path(__file__).with_name(f"page.{kind}").read_text(encoding="utf-8") for kind in ("js", "css"))


def write_page(path: Path, runs: Sequence[Run], pictures: Sequence[SetOfPictures], *, refresh: int = 0) -> None:
    """Write the comparison.

    Args:
        path: The HTML file. It is self-contained, except for pictures that ``pictures`` has placed beside it.
        refresh: Seconds between reloads by the browser; 0: never.
    """
    sets = list(dict.fromkeys(name for run in runs for name in run.measured))
    frames = [chart for number, name in enumerate(sets) if (chart := _frame_chart(runs, name, number))]
    by_name = {part.name: number for number, part in enumerate(pictures)}
    for chart in frames:
        chart["number"] = by_name.get(chart["name"], len(by_name) + chart["number"])
    curves = [*_validation_curves(runs), *_training_curves(runs)]
    data = {
        "runs": [_about(run) for run in runs],
        "curves": curves,
        "frames": frames,
        "pictures": [{"number": number, **part.data()} for number, part in enumerate(pictures)],
    }
    variants = variants_of(runs)
    title = " and ".join(run.name for run in runs) if len(runs) < 3 else f"{len(runs)} runs"
    embedded = json.dumps(data, separators=(",", ":")).replace("<", "\\u003c")
    text = "".join([
        start_page(title, script=SCRIPT, style=STYLE, images="data: file: 'self'", refresh=refresh),
        _choice_of_runs(runs),
        variants_table(variants) if variants else "",
        best_table(runs, bold=not variants),
        _curves(curves) if curves else "",
        *(_pictures(number, part, len(runs)) for number, part in enumerate(pictures)),
        *(_frames(chart, runs) for chart in frames),
        _options(runs),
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
        runs = [run["name"] for run in json.loads(whole.rpartition(DATA)[2].partition("</script>")[0])["runs"]]
    except (ValueError, KeyError, TypeError):
        runs = []
    if DATA not in whole or not runs:
        raise ValueError(f"{path}: expected a new file or an earlier comparison, got something else. Name another: -o.")
    is_unsealed = whole.endswith(END_OF_PAGE)  # as earlier versions wrote it
    return runs, not is_unsealed and not SEAL.is_intact(whole.encode())


def make_room(path: Path, runs: Sequence[Run]) -> None:
    """Rename the page at ``path`` if it was edited or shows other runs; see ``earlier_page``."""
    if (found := earlier_page(path)) and (found[1] or set(found[0]) - {run.name for run in runs}):
        kept = path.rename(archived_name(path, suffix=path.suffix))
        log.warning("%s: %s, and was kept as %s", path, "was edited" if found[1] else "compared other runs", kept)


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


def best_table(runs: Sequence[Run], *, bold: bool = True) -> str:
    """Return a table of the best value of each metric, and the metrics' definitions.

    Args:
        bold: Mark the best run. Among seeds that would only mark luck.
    """
    metrics = metrics_of(runs)
    head = "<tr><th>run</th><th>step</th>" + "".join(f"<th>{escape(m)}<br>{escape(name)}</th>" for name, m in metrics)
    columns = [ranked(runs, *pair) for pair in metrics]
    lines = []
    for number, run in enumerate(runs):
        step = NONE if run.step is None else f"{run.step}" + (f" of {run.total}" if run.total else "")
        cells = [f"<td>{_chip(number)}{escape(run.name)}</td><td>{step}</td>"]
        for found, best, places in columns:
            own = found[number]
            if own is None:
                cells.append(f"<td>{NONE}</td>")
                continue
            mark = ' class="best"' if bold and own[0] == best and len(runs) > 1 else ""
            at = "" if own[1] is None else f' <span class="faint">at {own[1]}</span>'
            cells.append(f"<td{mark}>{own[0]:.{places}f}{at}</td>")
        lines.append(f"<tr>{''.join(cells)}</tr>")
    text = "<br>".join(map(escape, definitions_of(runs, (metric for _, metric in metrics))))
    doubts = "".join(f'<p class="bad">{escape(line)}</p>\n' for line in caveats(runs, metrics))
    return f'<h2>Best values</h2>\n{_table(head, lines)}{doubts}<p class="faint">{text}</p>\n'


def thinned(xs: Sequence[float], ys: Sequence[float | None]) -> list[list[Any]]:
    """Return a line as two lists of at most MOST_POINTS, averaging neighbours if it has more."""
    size = math.ceil(len(xs) / MOST_POINTS)
    if size <= 1:
        return [list(xs), [_short(y) for y in ys]]
    parts = [slice(start, start + size) for start in range(0, len(xs), size)]
    means = []
    for part in parts:
        known = [y for y in ys[part] if y is not None]
        means.append(_short(math.fsum(known) / len(known)) if known else None)
    return [[xs[part][-1] for part in parts], means]


def _about(run: Run) -> dict[str, Any]:
    return {"name": run.name, "samples": run.samples, "hours": thinned(run.hours.steps, run.hours.values)}


def _curve(title: str, group: str, curves: Iterable[Curve | None], **more: Any) -> dict[str, Any]:
    lines = [thinned(curve.steps, curve.values) if curve and curve.steps else None for curve in curves]
    return {"title": title, "group": group, "lines": lines, **more}


def _validation_curves(runs: Sequence[Run]) -> list[dict[str, Any]]:
    """Return the validation curves, with the values of the unprocessed input."""
    found = []
    names = dict.fromkeys([*metrics_of(runs), *(pair for run in runs for pair in run.validation)])
    for name, metric in names:
        curves = [run.validation.get((name, metric)) for run in runs]
        beside = next(
            ((part.beside, part.baseline[metric]) for run in runs
             if (part := run.measured.get(name)) and math.isfinite(part.baseline.get(metric, math.nan))),
            None,
        )  # fmt: skip
        if any(curves):
            found.append(_curve(f"{metric}, {name}", "validation", curves, beside=beside))
    return found


def _training_curves(runs: Sequence[Run]) -> list[dict[str, Any]]:
    """Return the curves of losses, then of learning rate and speed, then all others."""
    names = list(dict.fromkeys(name for run in runs for name in run.training))
    found = []
    for name in names:
        if name == "time":
            known = all(run.samples for run in runs if name in run.training)
            title = "speed, samples per second" if known else "speed, steps per second"
            curves = [_speed(run, known=known) for run in runs]
            found.append(_curve(title, COURSE, curves, noisy=True))
            continue
        titles = {"lr": "learning rate", "memory": "memory, MB", "data_time": "waiting for data, seconds per step"}
        if name == "total" and all(only_loss(run) for run in runs):
            continue
        more = name.startswith((*HIDDEN, "lr/")) or name in ("data_time", "memory", "grad_norm")
        group = "more" if more else COURSE if name == "lr" else LOSSES
        curves = [run.training.get(name) for run in runs]
        found.append(_curve(titles.get(name, name), group, curves, noisy=name != "lr"))
    return found


def only_loss(run: Run) -> bool:
    """Return whether a run has a single loss, which then equals the total."""
    total = run.training.get("total")
    losses = (curve for name, curve in run.training.items() if name != "total" and "/" not in name)
    return total is None or any(curve == total for curve in losses)


def _speed(run: Run, *, known: bool) -> Curve | None:
    time = run.training.get("time")
    each = (run.samples or 1) if known else 1
    return time and Curve(time.steps, [each / seconds if seconds else None for seconds in time.values])


def _frame_chart(runs: Sequence[Run], name: str, number: int) -> dict[str, Any] | None:
    """Return the first metric of each frame of a set, and the frames with the worst values."""
    metric = next((metric for part, metric in metrics_of(runs) if part == name), None)
    keys = frames_of(runs, name)
    if metric is None or len(keys) < 2:
        return None
    values = []
    for run in runs:
        part = run.measured.get(name)
        known = {record.key: record.metrics.get(metric) for record in part.records} if part else {}
        values.append([_short(finite(known.get(key))) for key in keys])
    lines = [[list(range(len(keys))), line] if any(v is not None for v in line) else None for line in values]
    curve = {"title": f"{metric} of each frame, {name}", "lines": lines, "whole": True}
    worst = worst_frames(runs, name, metric)[:MOST_WORST]
    return {"name": name, "number": number, "metric": metric, "keys": keys, "curve": curve, "worst": worst}


def _choice_of_runs(runs: Sequence[Run]) -> str:
    boxes = "".join(
        f'<label><input type="checkbox" data-run="{number}" checked>{_chip(number)}{escape(run.name)}</label>'
        for number, run in enumerate(runs)
    )
    return f'<div class="panel runs hint">{boxes}</div>\n'


def _curves(curves: Sequence[Mapping[str, Any]]) -> str:
    axes = "".join(
        f'<button type="button" data-axis="{axis}" aria-pressed="{pressed}">{axis}</button>'
        for axis, pressed in (("steps", "true"), ("samples", "false"), ("hours", "false"))
    )
    groups = {"validation": "", LOSSES: "Losses", COURSE: "Learning rate and speed", "more": "More curves"}
    parts = []
    for group, title in groups.items():
        if not any(curve["group"] == group for curve in curves):
            continue
        charts = f'<div class="charts" id="curves-{group}"></div>'
        if group == "more":
            parts.append(f"<details><summary>{title}</summary>{charts}</details>\n")
        else:
            parts.append(f"{f'<h3>{title}</h3>' if title else ''}{charts}\n")
    return (
        '<h2>Curves</h2>\n<noscript><p class="faint">Curves and pictures need JavaScript.</p></noscript>\n'
        f'<div class="panel hint" id="curves-panel"><span class="group">{axes}</span>\n'
        '<label>smooth <input type="range" name="smooth" min="0" max="0.98" step="0.02" value="0"></label>\n'
        '<label><input type="checkbox" name="log"> log scale of losses</label>\n'
        '<button type="button" name="whole">whole range</button>\n'
        '<span class="faint">Drag across a curve to zoom in.</span></div>\n' + "".join(parts)
    )


def _pictures(number: int, part: SetOfPictures, runs: int) -> str:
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
    zooms = "".join(
        f'<button type="button" data-zoom="{zoom}" aria-pressed="{"false" if zoom else "true"}">{text}</button>'
        for zoom, text in ((0, "fit"), (1, "1:1"), (2, "2:1"), (4, "4:1"), (8, "8:1"))
    )
    modes = (
        '<span class="group"><button type="button" data-mode="beside" aria-pressed="true">side by side</button>'
        '<button type="button" data-mode="slider" aria-pressed="false">slider</button></span>'
    )
    return (
        f'<section data-pictures="{number}" class="hint">\n<h2>Pictures of {escape(part.name)}</h2>\n'
        f'<div class="panel"><label>frame <select name="frame">{frames}</select></label>{step if last > 0 else ""}\n'
        f'<span class="group">{zooms}</span>{modes if len(names) > 1 else ""}\n'
        f'<span class="group pair" hidden>{choice("left", 0)}{choice("right", min(1, len(names) - 1))}</span></div>\n'
        '<div class="views"></div>\n'
        '<p class="faint">A double click zooms in on a spot, another one out; drag to move.</p></section>\n'
    )


def _frames(chart: Mapping[str, Any], runs: Sequence[Run]) -> str:
    """Return the curve over a set's frames, and the table of the worst frames."""
    place = {key: i for i, key in enumerate(chart["keys"])}
    lines = []
    for key in chart["worst"]:
        values = [line[1][place[key]] if line else None for line in chart["curve"]["lines"]]
        cells = "".join(f"<td>{NONE}</td>" if v is None else f"<td>{v:.{decimals_of([v])}f}</td>" for v in values)
        lines.append(f'<tr data-set="{chart["number"]}" data-frame="{escape(key)}"><td>{escape(key)}</td>{cells}</tr>')
    names = "".join(f"<th>{_chip(number)}{escape(run.name)}</th>" for number, run in enumerate(runs))
    return (
        f"<h2>Frames of {escape(chart['name'])}</h2>\n"
        f'<div class="charts one"><div class="chart" data-frames="{chart["number"]}"></div></div>\n'
        f"<h3>Worst frames by {escape(chart['metric'])}</h3>\n{_table(f'<tr><th>frame</th>{names}</tr>', lines)}"
    )


def _options(runs: Sequence[Run]) -> str:
    rows = different_options(runs)
    if len(runs) < 2:
        return ""
    if not rows:
        return '<h2>Options that differ</h2>\n<p class="faint">None: the runs have the same options.</p>\n'
    names = "".join(f'<th class="text">{_chip(number)}{escape(run.name)}</th>' for number, run in enumerate(runs))
    lines = [
        f'<tr><td class="key">{escape(key)}</td>'
        + "".join(f'<td class="text">{escape(value) or NONE}</td>' for value in values)
        + "</tr>"
        for key, values in rows
    ]
    return f"<h2>Options that differ</h2>\n{_table(f'<tr><th>option</th>{names}</tr>', lines)}"


def _table(head: str, lines: Sequence[str]) -> str:
    return wide_table(head, "\n".join(lines))


def _chip(number: int) -> str:
    return f'<i class="chip" style="--colour: var(--run{number % 8})"></i>'


def _short(value: float | None) -> float | None:
    """Round a value to the digits that a curve can show."""
    return None if value is None else float(f"{value:.6g}")
