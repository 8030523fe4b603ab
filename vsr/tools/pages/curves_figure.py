"""The validation curves of several runs as PNG and PDF, for a slide or a paper."""

import math
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import MaxNLocator

from vsr.reports.pages.rendering import Chart
from vsr.tools.comparing.checks import caveats
from vsr.tools.comparing.runs import Run, metrics_of
from vsr.tools.pages.curves import HOW_TO_READ, Curves
from vsr.tools.pages.figure import save_figure
from vsr.tools.tables.ablation import compare_variants, variants_of

COLOURS = ("#0b62c4", "#d1570a", "#107a45", "#a12fa0", "#b3261e", "#007f8c", "#7a6100", "#5c636b")  # as in chart.css
MARKERS = "os^Dv"  # they tell variants apart in grey print, and where the colours repeat
MOST_MARKERS = 20  # on a line
WIDTH = 7.0  # inches: the two columns of a page
PANEL_HEIGHT = 2.7  # inches
LINE_HEIGHT = 0.16  # inches, of the legend and the notes
FONT_SIZE = 8
LETTERS = 95  # characters that fit into the width of the figure
NOTE_LETTERS = 115  # the same for the smaller font of the notes
MOST_CAVEATS = 4


def write_curves(path: Path, runs: Sequence[Run]) -> list[Path]:
    """Write a panel for each validated set and metric as PNG and PDF, and return both files.

    Args:
        path: The path of either file.

    Raises:
        ValueError: No run has a validation, or another file is in the way.
    """
    variants = variants_of(runs)
    curves = Curves(runs, variants)
    all_charts = curves.validation_charts()
    charts = {pair: all_charts[pair] for pair in metrics_of(runs) if all_charts[pair].lines}
    if not charts:
        raise ValueError(
            f"--curves: expected training runs with validations, found none in {runs[0].root}. "
            "Name folders below experiments/."
        )
    of_variants = compare_variants(variants).doubts if variants else []
    doubts = [note.text for note in (*of_variants, *caveats(runs, list(charts), compare=not variants))]
    if len(doubts) > MOST_CAVEATS:
        doubts = [*doubts[:MOST_CAVEATS], f"vsr compare lists {len(doubts) - MOST_CAVEATS} more remarks."]
    notes = [HOW_TO_READ, *doubts] if curves.has_seeds else doubts
    return save_figure(path, lambda: _draw(charts, [group.label for group in curves.groups], notes))


def _draw(charts: Mapping[tuple[str, str], Chart], labels: Sequence[str], notes: Sequence[str]) -> Figure:
    """Set the legend above the panels, and the notes below them."""
    labels = [textwrap.fill(label, LETTERS) for label in labels]
    handle = 8  # width of a legend's line symbol, in characters
    legend_columns = max(1, min(len(labels), LETTERS // (handle + max(map(len, labels)))))
    legend_lines = math.ceil(sum(label.count("\n") + 1 for label in labels) / legend_columns)
    note_lines = [line for note in notes for line in textwrap.wrap(note, NOTE_LETTERS)]
    columns = min(len(charts), 2)
    rows = math.ceil(len(charts) / columns)
    height = rows * PANEL_HEIGHT + (legend_lines + len(note_lines) + 1) * LINE_HEIGHT

    figure = Figure((WIDTH, height), layout="constrained")
    for number, ((set_name, metric), chart) in enumerate(charts.items(), start=1):
        _draw_panel(figure.add_subplot(rows, columns, number), chart, set_name, metric)
    handles = [Line2D([], [], color=_colour(n), marker=_marker(n), markersize=3) for n in range(len(labels))]
    # matplotlib drops a label that starts with an underscore, so the names are set afterwards.
    legend = figure.legend(
        handles, ["name"] * len(labels),
        loc="outside upper center", ncols=legend_columns, fontsize=FONT_SIZE, frameon=False,
    )  # fmt: skip
    for text, label in zip(legend.get_texts(), labels, strict=True):
        text.set_text(label)
    if note_lines:
        figure.supxlabel("\n".join(note_lines), x=0.01, ha="left", fontsize=FONT_SIZE - 1, color="dimgrey")
    return figure


def _draw_panel(axes: Axes, chart: Chart, set_name: str, metric: str) -> None:
    for line in chart.lines:
        colour = _colour(line.colour)
        if line.band:
            low, high = (np.array(values, float) for values in line.band)
            axes.fill_between(line.x, low, high, color=colour, alpha=0.18, linewidth=0)
        axes.plot(
            line.x, np.array(line.y, float),  # None becomes NaN, which interrupts the line
            color=colour, linestyle="--" if line.dashed else "-", linewidth=0.8 if line.dashed else 1.4,
            marker=_marker(line.colour), markersize=3, markevery=math.ceil(len(line.x) / MOST_MARKERS),
        )  # fmt: skip
    if chart.level:
        axes.axhline(chart.level.value, color="grey", linestyle=":", linewidth=1)
        place = axes.get_yaxis_transform()  # x is a share of the width
        axes.text(0.99, chart.level.value, chart.level.name, transform=place, ha="right", va="bottom", size=FONT_SIZE)
    axes.set_title(textwrap.fill(set_name, LETTERS // 3), fontsize=FONT_SIZE + 1)
    axes.set_xlabel(chart.unit, fontsize=FONT_SIZE)
    axes.set_ylabel(f"{metric} (dB)" if "psnr" in metric.lower() else metric, fontsize=FONT_SIZE)
    axes.xaxis.set_major_locator(MaxNLocator(5, integer=True, steps=[1, 2, 5, 10]))
    axes.ticklabel_format(useOffset=False, style="plain")
    axes.tick_params(labelsize=FONT_SIZE)
    axes.margins(y=0.1)  # room for the name of the level
    axes.grid(alpha=0.25)


def _colour(number: int) -> str:
    return COLOURS[number % len(COLOURS)]


def _marker(number: int) -> str:
    return MARKERS[number % len(MARKERS)]
