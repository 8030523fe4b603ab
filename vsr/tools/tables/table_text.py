"""A table of results, and its text in LaTeX, Markdown or CSV."""

import csv
import io
import math
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from vsr.reports.results import decimals_of
from vsr.tools.comparing.notes import metric_title
from vsr.tools.tables.ablation import Ablation, Column, Score
from vsr.tools.tables.intervals import Verdict
from vsr.tools.tables.latex import LatexColumn, latex_table
from vsr.tools.tables.markup import markdown
from vsr.utils.log_names import to_cell
from vsr.utils.text import markdown_table

Format = Literal["latex", "markdown", "csv"]
PARAMETERS = "Params (M)"
MACS = "MACs (G)"
SPEED = "Time (ms)"
HOURS = "Training (h)"
SEEDS = "Seeds"
QUOTED = "(quoted)"
NONE = "-"
STATISTICS = ("spread", "difference", "low", "high", "verdict")  # further columns of each metric in CSV


@dataclass(frozen=True, kw_only=True)
class Row:
    """A row of the table.

    Args:
        costs: The costs, by column.
        values: The total of each set and metric; for a variant the mean over its seeds.
        scores: The scores, for a variant of an ablation.
        seeds: Number of a variant's runs.
        hours: The hours of training; for a variant the mean over its seeds.
        source: The source of a row that is quoted from a paper.
    """

    name: str
    costs: Mapping[str, float] = field(default_factory=dict)
    values: Mapping[Column, float] = field(default_factory=dict)
    scores: Mapping[Column, Score] = field(default_factory=dict)
    seeds: int | None = None
    source: str = ""
    hours: float | None = None

    @property
    def label(self) -> str:
        """The name, and a mark if the row is quoted."""
        return f"{self.name} {QUOTED}" if self.source else self.name


@dataclass(frozen=True, kw_only=True)
class Table:
    """Rows, and the columns in use.

    Args:
        caption: Lines that explain the numbers to the author of the runs.
        paper_caption: Sentences that explain them to the readers of a paper.
        unranked: The columns that do not compare.
    """

    rows: Sequence[Row]
    costs: Sequence[str]
    metrics: Sequence[Column]
    higher: Mapping[str, bool | None]
    caption: Sequence[str]
    paper_caption: Sequence[str] = ()
    unranked: Collection[Column] = ()

    @property
    def has_seeds(self) -> bool:
        """Whether the rows are the variants of an ablation."""
        return any(row.seeds is not None for row in self.rows)

    @property
    def has_hours(self) -> bool:
        """Whether the time of training is known for a row."""
        return any(row.hours is not None for row in self.rows)

    def text(self, kind: Format) -> str:
        """Return the table in one of three formats."""
        return {"latex": _latex, "markdown": _markdown, "csv": _csv}[kind](self)


@dataclass(frozen=True)
class Cell:
    """A number as text; ``rank`` is 1 for bold, 2 for the second best, else 0."""

    text: str
    rank: int = 0


@dataclass(frozen=True)
class ShownColumn:
    """A column as people read it; ``set_name`` is empty for costs."""

    title: str
    cells: Sequence[Cell]
    set_name: str = ""


@dataclass(frozen=True)
class Unit:
    """A unit of a cost, for columns whose smallest value is at least ``smallest``, before it is multiplied."""

    title: str
    factor: float
    places: int
    smallest: float = 0.0


UNITS = {
    PARAMETERS: (Unit(PARAMETERS, 1, 2, smallest=0.1), Unit("Params (K)", 1e3, 1)),
    MACS: (Unit(MACS, 1, 1, smallest=1), Unit("MACs (M)", 1e3, 1, smallest=1e-3), Unit("MACs (K)", 1e6, 1)),
    SPEED: (Unit(SPEED, 1, 1, smallest=1), Unit(SPEED, 1, 3)),
    HOURS: (
        Unit(HOURS, 1, 1, smallest=1),
        Unit("Training (min)", 60, 1, smallest=1 / 60),
        Unit("Training (s)", 3600, 1),
    ),
}
MOST_PLACES = 6  # in millions, these are single parameters


def ablation_table(ablation: Ablation) -> Table:
    """Return a row for each variant, without costs."""
    rows = []
    for variant, scores in zip(ablation.variants, ablation.scores, strict=True):
        means = {column: score.estimate.mean for column, score in scores.items()}
        rows.append(Row(name=variant.name, values=means, scores=scores, seeds=len(variant.runs), hours=variant.hours))
    caption = [*ablation.method, *ablation.verdicts()]
    return Table(rows=rows, costs=(), metrics=ablation.columns, higher={}, caption=caption)


def shown_columns(table: Table) -> list[ShownColumn]:
    """Return all columns but that of the names."""
    columns = [_cost_column(cost, [row.costs.get(cost) for row in table.rows]) for cost in table.costs]
    if table.has_seeds:
        columns.append(ShownColumn(SEEDS, [Cell(NONE if row.seeds is None else str(row.seeds)) for row in table.rows]))
    for column in table.metrics:
        if table.has_seeds:
            columns += _score_columns(table, column)
        else:
            columns.append(_value_column(table, column))
    if table.has_hours:
        columns.append(_cost_column(HOURS, [row.hours for row in table.rows]))
    return columns


def _cost_column(cost: str, values: Sequence[float | None]) -> ShownColumn:
    """Return a cost in the largest unit that shows its smallest value; counts that differ get the digits to show it."""
    smallest = min(filter(None, values), default=math.inf)
    unit = next(unit for unit in UNITS[cost] if smallest >= unit.smallest)
    distinct = {value * unit.factor for value in values if value is not None}
    places = unit.places
    is_counted = cost in (PARAMETERS, MACS)  # times always differ
    while is_counted and places < MOST_PLACES and len({f"{value:.{places}f}" for value in distinct}) < len(distinct):
        places += 1
    texts = [NONE if value is None else f"{value * unit.factor:.{places}f}" for value in values]
    return ShownColumn(unit.title, [Cell(text) for text in texts])


def _places(table: Table, column: Column) -> int:
    values = [row.values[column] for row in table.rows if column in row.values]
    return 4 if decimals_of(values) == 4 else 2


def _value_column(table: Table, column: Column) -> ShownColumn:
    """Return single values, ranked as they are printed: values that look equal share a rank."""
    set_name, metric = column
    places = _places(table, column)
    texts = [f"{row.values[column]:.{places}f}" if column in row.values else NONE for row in table.rows]
    finite = {text for text in texts if text != NONE and math.isfinite(float(text))}
    order = sorted(finite, key=float, reverse=bool(table.higher[metric]))
    ranks = {}
    if len(order) > 1 and column not in table.unranked and table.higher[metric] is not None:
        ranks = {order[0]: 1, order[1]: 2}
    return ShownColumn(metric_title(metric), [Cell(text, ranks.get(text, 0)) for text in texts], set_name)


def _score_columns(table: Table, column: Column) -> list[ShownColumn]:
    """Return means and differences; only a variant that is better beyond noise is bold."""
    set_name, metric = column
    places = max(3, _places(table, column))  # seeds often differ by less than 0.01 dB
    means = []
    differences = []
    for row in table.rows:
        score = row.scores.get(column)
        if score is None:
            value = row.values.get(column)
            means.append(Cell(NONE if value is None else f"{value:.{_places(table, column)}f}"))
            differences.append(Cell(NONE))
            continue
        rank = int(score.verdict is Verdict.BETTER)
        means.append(Cell(score.mean_text(places), rank))
        differences.append(Cell(score.difference_text(places) or NONE, rank))
    title = metric_title(metric)
    return [ShownColumn(title, means, set_name), ShownColumn(f"{title} difference", differences, set_name)]


def _latex(table: Table) -> str:
    """Return the table for a paper; what only its author needs is in comments."""
    same_seeds = len({row.seeds for row in table.rows} - {None}) == 1  # the caption has their number
    shown = [column for column in shown_columns(table) if not (column.title == SEEDS and same_seeds)]
    columns = []
    while shown:
        column = shown.pop(0)
        texts = [cell.text for cell in column.cells]
        if table.has_seeds and column.set_name:
            texts = list(map(_above, texts, shown.pop(0).cells))
        columns.append(LatexColumn(column.title, texts, [cell.rank for cell in column.cells], column.set_name))
    caption = list(table.paper_caption)
    if not table.has_seeds and any(any(column.ranks) for column in columns):
        caption.insert(1, "The best value is bold, and the second best is underlined")
    return latex_table([row.label for row in table.rows], columns, caption, table.caption)


def _above(mean: str, difference: Cell) -> str:
    """Return a mean with its difference on a second line, and the interval as papers write it."""
    if difference.text == NONE:
        return mean
    with_brackets = re.sub(r"\((\S+) to (\S+)\)", r"[\1, \2]", difference.text)
    return f"{mean}\n{with_brackets}"


def _markdown(table: Table) -> str:
    columns = shown_columns(table)
    titles = ["method", *(markdown(f"{column.set_name} {column.title}") for column in columns)]
    rows = []
    for number, row in enumerate(table.rows):
        cells = [column.cells[number] for column in columns]
        rows.append([markdown(row.label), *(f"**{cell.text}**" if cell.rank == 1 else cell.text for cell in cells)])
    lines = markdown_table([titles, *rows], numbers=True)
    caption = [f"{markdown(text)}.  " for text in table.caption]
    return "\n".join([*lines, "", *caption])


def _csv(table: Table) -> str:
    """Return the table as CSV, with all digits and without the caption."""
    titles = ["method", *table.costs]
    if table.has_seeds:
        titles.append("seeds")
    for set_name, metric in table.metrics:
        titles.append(to_cell(f"{set_name} {metric}"))
        if table.has_seeds:
            titles += [to_cell(f"{set_name} {metric} {statistic}") for statistic in STATISTICS]
    if table.has_hours:
        titles.append(HOURS)

    file = io.StringIO()
    writer = csv.writer(file, lineterminator="\n")  # it writes None as an empty cell
    writer.writerow(titles)
    for row in table.rows:
        cells: list[object] = [to_cell(row.label), *(row.costs.get(cost) for cost in table.costs)]
        if table.has_seeds:
            cells.append(row.seeds)
        for column in table.metrics:
            cells.append(row.values.get(column))
            if table.has_seeds:
                known = _statistics(row.scores.get(column))
                cells += [known.get(statistic) for statistic in STATISTICS]
        if table.has_hours:
            cells.append(row.hours)
        writer.writerow(cells)
    return file.getvalue().rstrip("\n")


def _statistics(score: Score | None) -> dict[str, object]:
    if score is None:
        return {}
    known: dict[str, object] = {"spread": score.estimate.spread, "verdict": score.verdict}
    if difference := score.difference:
        known["difference"] = difference.mean
        if difference.margin is not None:
            known["low"] = difference.mean - difference.margin
            known["high"] = difference.mean + difference.margin
    return known
