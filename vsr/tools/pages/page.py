"""The page of ``vsr compare``: curves, options, best values and pictures of several runs in one HTML file."""

import json
import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from vsr.reports.file_names import archived_name
from vsr.reports.measured import finite
from vsr.reports.pages.rendering import Chart, clip_starts, render, thinned
from vsr.reports.results import decimals_of
from vsr.reports.runs import Curve
from vsr.runs.origin import digest_of
from vsr.tools.comparing.checks import caveats, ranked
from vsr.tools.comparing.runs import Run, definitions_of, different_options, frames_of, metrics_of, worst_frames
from vsr.tools.pages.curves import HOW_TO_READ, Curves
from vsr.tools.pages.pictures import SetOfPictures
from vsr.tools.tables.ablation import Variant, compare_variants, variants_of
from vsr.tools.tables.table_text import ablation_table, shown_columns
from vsr.utils.files import atomic_write
from vsr.utils.provenance import Seal

log = logging.getLogger(__name__)

SEAL = Seal("<!-- {} -->\n", digest=lambda page: digest_of(page.decode(errors="replace")))

DATA = '<script type="application/json" id="data">'
END_OF_PAGE = "</body>\n</html>\n"
NONE = "\N{EN DASH}"
MOST_WORST = 12  # rows in the table of the worst frames
# Sections of the curves
VALIDATION = "validation"
LOSSES = "losses"
COURSE = "course"
MORE = "more"
HIDDEN = ("raw/", "share/", "offset/", "mean/", "dB/")  # values shown under 'More curves'
TITLES = {"lr": "learning rate", "memory": "memory, MB", "data_time": "waiting for data, seconds per step"}


class _Cell(NamedTuple):
    text: str
    step: int | None = None
    is_best: bool = False


class _Frames(NamedTuple):
    name: str  # of the set
    metric: str
    chart: Chart
    worst: dict[str, list[str]]  # the value of each run, by the key of the frame


def write_page(path: Path, runs: Sequence[Run], pictures: Sequence[SetOfPictures], *, refresh: int = 0) -> None:
    """Write the comparison.

    Args:
        path: The HTML file. It is self-contained, except for pictures that ``pictures`` has placed beside it.
        refresh: Seconds between reloads by the browser; 0: never.
    """
    sets = dict.fromkeys(name for run in runs for name in run.measured)
    variants = variants_of(runs)
    curves = Curves(runs, variants)
    data = {
        "runs": [_about(run, curves.colour(number)) for number, run in enumerate(runs)],
        "pictures": [{"number": number, **part.data()} for number, part in enumerate(pictures)],
    }
    page = render(
        "compare.html",
        runs=runs,
        curves=curves,
        variants=_variants(variants) if variants else None,
        best=_best_values(runs, bold=not variants),
        charts=_charts(curves),
        how_to_read=HOW_TO_READ,
        pictures=pictures,
        picture_numbers={part.name: number for number, part in enumerate(pictures)},
        frames=filter(None, (_frames(curves, name) for name in sets)),
        options=different_options(runs),
        data=data,
        refresh=refresh,
    )
    with atomic_write(path) as file:
        file.write(SEAL.add(page))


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
    is_unsealed = whole.endswith(END_OF_PAGE)  # without a seal, an edit cannot be detected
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
        log.info("%s: %s, and was kept as %s", path, reason, kept)


def _variants(variants: Sequence[Variant]) -> dict[str, Any]:
    """Return each variant's mean over its seeds and its difference to the baseline, and the verdicts."""
    ablation = compare_variants(variants)
    table = ablation_table(ablation)
    return {"ablation": ablation, "rows": table.rows, "columns": shown_columns(table)}


def _best_values(runs: Sequence[Run], *, bold: bool) -> dict[str, Any]:
    """Return the best value of each metric for each run, and the metrics' definitions.

    Args:
        bold: Mark the best run. This is off for runs with several seeds, where the best run is only the luckiest.
    """
    metrics = metrics_of(runs)
    rows: list[list[_Cell]] = [[_Cell(_progress(run))] for run in runs]
    for set_name, metric in metrics:
        found, best, places = ranked(runs, set_name, metric)
        for row, own in zip(rows, found, strict=True):
            if own is None:
                row.append(_Cell(NONE))
                continue
            value, step = own
            row.append(_Cell(f"{value:.{places}f}", step, is_best=bold and value == best and len(runs) > 1))
    return {
        "metrics": metrics,
        "rows": rows,
        "doubts": caveats(runs, metrics, compare=bold),
        "definitions": definitions_of(runs, (metric for _, metric in metrics)),
    }


def _progress(run: Run) -> str:
    if run.step is None:
        return NONE
    return f"{run.step} of {run.total}" if run.total else str(run.step)


def _about(run: Run, colour: int) -> dict[str, Any]:
    hours = thinned(run.hours.steps, run.hours.values)
    return {"name": run.name, "colour": colour, "samples": run.samples, "hours": hours}


def _charts(curves: Curves) -> dict[str, list[Chart]]:
    """Return the charts over the steps that have something to draw, by section."""
    runs = curves.runs
    charts = {VALIDATION: list(curves.validation_charts().values()), LOSSES: [], COURSE: [], MORE: []}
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
    return {section: [chart for chart in each if chart.has_values] for section, each in charts.items()}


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


def _frames(curves: Curves, name: str) -> _Frames | None:
    """Return the first metric of a set as a curve over its frames, and its worst frames."""
    runs = curves.runs
    metric = next((metric for part, metric in metrics_of(runs) if part == name), None)
    keys = frames_of(runs, name)
    if metric is None or len(keys) < 2:
        return None
    values = [_frame_values(run, name, metric) for run in runs]
    frames = list(range(len(keys)))
    lines = curves.lines([Curve(frames, [own.get(key) for key in keys]) if own else None for own in values])
    clip_of = {record.key: record.clip for run in runs if name in run.measured for record in run.measured[name].records}
    clips = clip_starts([clip_of.get(key, "") for key in keys])
    chart = Chart(f"{metric} of each frame, {name}", lines, unit="frame", labels=keys, clips=clips)
    worst = worst_frames(runs, name, metric)[:MOST_WORST]
    return _Frames(name, metric, chart, {key: [_number(own.get(key)) for own in values] for key in worst})


def _number(value: float | None) -> str:
    return NONE if value is None else f"{value:.{decimals_of([value])}f}"
