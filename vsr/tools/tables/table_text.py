"""A table of results, and its text in LaTeX, Markdown or CSV."""

import csv
import io
import math
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from vsr.reports.results import decimals_of
from vsr.tools.comparing.notes import joined
from vsr.tools.tables.ablation import Ablation, Score, Verdict
from vsr.tools.tables.caption import Caption
from vsr.tools.tables.columns import HOURS, MACS, PARAMETERS, SPEED, Column, Columns, ResultColumn, usual_columns
from vsr.tools.tables.latex import LatexColumn, latex_table
from vsr.utils.log_names import to_cell
from vsr.utils.text import markdown_table

Format = Literal["latex", "markdown", "csv"]
SEEDS = "Seeds"
QUOTED = "(quoted)"
QUOTED_IN_PAPER = "\N{DAGGER}"
NONE = "-"
UNDERLINED = "<ins>{}</ins>"  # in Markdown; GitHub drops <u>
STATISTICS = ("spread", "difference", "low", "high", "verdict")  # further columns of each metric in CSV

# An underscore between letters or digits means nothing in Markdown.
_MARKDOWN = re.compile(r"[\\`*\[\]<>|~$&#]|(?<![^\W_])_|_(?![^\W_])|^[-+=]")


@dataclass(frozen=True, kw_only=True)
class Row:
    """A row of the table.

    Args:
        costs: The costs, by column; for a variant the hours are the mean over its seeds.
        values: The value of each place and metric; for a variant the mean over its seeds.
        scores: The scores, for a variant of an ablation.
        seeds: Number of a variant's runs.
        source: The source of a row that is quoted from a paper.
        places: The decimal places that this paper gives, by cost or column.
    """

    name: str
    costs: Mapping[str, float] = field(default_factory=dict)
    values: Mapping[Column, float] = field(default_factory=dict)
    scores: Mapping[Column, Score] = field(default_factory=dict)
    seeds: int | None = None
    source: str = ""
    places: Mapping[Column | str, int] = field(default_factory=dict)

    @property
    def label(self) -> str:
        """The name, and a mark if the row is quoted."""
        return f"{self.name} {QUOTED}" if self.source else self.name

    def value_text(self, column: Column, places: int) -> str:
        """Return a value with so many decimal places, but with no more than its paper gives."""
        if column not in self.values:
            return NONE
        return f"{self.values[column]:.{min(places, self.places.get(column, places))}f}"


@dataclass(frozen=True, kw_only=True)
class Table:
    """Rows, and the columns in use.

    Args:
        caption: Explains the numbers to the readers of a paper.
        details: Lines for the author of the runs: the exact definitions, and the weights that were measured.
        doubts: The caption's limits and further remarks, worded for the author of the runs.
        unranked: The columns whose values are not comparable.
        has_other_lengths: One reason for ``unranked`` is that the options state different training lengths.
        methods_in: The layout that the user has chosen; None: rows, or in LaTeX whichever fits the page.
    """

    rows: Sequence[Row]
    columns: Columns
    higher: Mapping[str, bool | None] = field(default_factory=dict)
    caption: Caption = field(default_factory=Caption)
    details: Sequence[str] = ()
    doubts: Sequence[str] = ()
    unranked: Collection[Column] = ()
    has_other_lengths: bool = False
    methods_in: Literal["rows", "columns"] | None = None

    @property
    def has_seeds(self) -> bool:
        """Whether the rows are the variants of an ablation."""
        return any(row.seeds is not None for row in self.rows)

    def known(self, costs: Sequence[str]) -> list[str]:
        """Return those of these costs that any row has."""
        return [cost for cost in costs if any(cost in row.costs for row in self.rows)]

    def text(self, kind: Format) -> str:
        return {"latex": _latex, "markdown": _markdown, "csv": _csv}[kind](self)


@dataclass(frozen=True)
class Cell:
    """A number as text, or several as in '30.53/0.8699'. Each has a rank: 1 for bold, 2 for the second best, else 0."""

    text: str
    ranks: tuple[int, ...] = (0,)

    @property
    def rank(self) -> int:
        return self.ranks[0]


@dataclass(frozen=True)
class ShownColumn:
    """A column as people read it; ``heading``, which is mostly the name of a set, is empty for costs."""

    title: str
    cells: Sequence[Cell]
    heading: str = ""

    @property
    def full_title(self) -> str:
        """'REDS4 PSNR', for a head of one line."""
        return f"{self.heading} {self.title}".strip()


@dataclass(frozen=True)
class Unit:
    """A unit of a cost. A column uses it if its smallest value, before ``factor``, is at least ``smallest``."""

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
MOST_PLACES = 6  # six decimal places of a million show single parameters


def ablation_table(ablation: Ablation) -> Table:
    """Return a row for each variant, without the costs of its network."""
    rows = []
    for variant, scores in zip(ablation.variants, ablation.scores, strict=True):
        means = {column: score.estimate.mean for column, score in scores.items()}
        costs = {} if variant.hours is None else {HOURS: variant.hours}
        rows.append(Row(name=variant.name, costs=costs, values=means, scores=scores, seeds=len(variant.runs)))
    return Table(rows=rows, columns=usual_columns(ablation.columns), details=[*ablation.method, *ablation.verdicts()])


def shown_columns(table: Table) -> list[ShownColumn]:
    """Return all columns but that of the names."""

    def of_costs(costs: Sequence[str]) -> list[ShownColumn]:
        return [_cost_column(cost, table.rows) for cost in table.known(costs)]

    columns = of_costs(table.columns.before)
    if table.has_seeds:
        columns.append(ShownColumn(SEEDS, [Cell(NONE if row.seeds is None else str(row.seeds)) for row in table.rows]))
        columns += [column for result in table.columns.results for column in _score_columns(table, result)]
    else:
        columns += [_value_column(table, result) for result in table.columns.results]
    return [*columns, *of_costs(table.columns.after)]


def _cost_column(cost: str, rows: Sequence[Row]) -> ShownColumn:
    """Return a cost in the largest unit that suits its smallest value. Add digits until different counts differ.

    A quoted value keeps its digits. The column switches to a smaller unit only if the quoted values are small, too.
    """
    smallest = min((row.costs[cost] for row in rows if row.costs.get(cost)), default=math.inf)
    quoted = [row.costs[cost] for row in rows if cost in row.places]
    unit = next(unit for unit in UNITS[cost] if max([smallest, *quoted]) >= unit.smallest)
    distinct = {row.costs[cost] * unit.factor for row in rows if cost in row.costs and cost not in row.places}
    places = unit.places
    if smallest < unit.smallest:  # show two significant digits of the smallest value
        places = max(places, 1 - math.floor(math.log10(smallest * unit.factor)))
    is_counted = cost in (PARAMETERS, MACS)  # times always differ
    while is_counted and places < MOST_PLACES and len({f"{value:.{places}f}" for value in distinct}) < len(distinct):
        places += 1

    def text_of(row: Row) -> str:
        own = max(0, row.places[cost] - round(math.log10(unit.factor))) if cost in row.places else places
        return f"{row.costs[cost] * unit.factor:.{own}f}" if cost in row.costs else NONE

    return ShownColumn(unit.title, [Cell(text_of(row)) for row in rows])


def _places(table: Table, column: Column) -> int:
    values = [row.values[column] for row in table.rows if column in row.values]
    return 4 if decimals_of(values) == 4 else 2


def _value_column(table: Table, result: ResultColumn) -> ShownColumn:
    """Return the values of a column; if a cell has several, each is ranked by itself."""
    cells = []
    for numbers in zip(*(_ranked_values(table, column) for column in result.columns), strict=True):
        if all(number.text == NONE for number in numbers):
            cells.append(Cell(NONE))
        else:
            cells.append(Cell("/".join(number.text for number in numbers), tuple(number.rank for number in numbers)))
    return ShownColumn(result.title, cells, result.heading)


def _ranked_values(table: Table, column: Column) -> list[Cell]:
    """Return single values, ranked as they are printed: values that look equal share a rank."""
    metric = column[1]
    places = _places(table, column)
    texts = [row.value_text(column, places) for row in table.rows]
    printed = [math.nan if text == NONE else float(text) for text in texts]
    order = sorted(set(filter(math.isfinite, printed)), reverse=bool(table.higher[metric]))
    ranks = {}
    if len(order) > 1 and column not in table.unranked and table.higher[metric] is not None:
        ranks = {order[0]: 1, order[1]: 2}
    return [Cell(text, (ranks.get(value, 0),)) for text, value in zip(texts, printed, strict=True)]


def _score_columns(table: Table, result: ResultColumn) -> list[ShownColumn]:
    """Return the columns of means and differences. Only a variant that is significantly better is bold."""
    (column,) = result.columns
    places_of_others = _places(table, column)
    places = max(3, places_of_others)  # seeds often differ by less than 0.01 dB
    means = []
    differences = []
    for row in table.rows:
        score = row.scores.get(column)
        if score is None:
            means.append(Cell(row.value_text(column, places_of_others)))
            differences.append(Cell(NONE))
            continue
        ranks = (int(score.verdict is Verdict.BETTER),)
        means.append(Cell(score.mean_text(places), ranks))
        differences.append(Cell(score.difference_text(places) or NONE, ranks))
    of_means = ShownColumn(result.title, means, result.heading)
    return [of_means, ShownColumn(f"{result.title} difference", differences, result.heading)]


def _caption(table: Table, columns: Sequence[ShownColumn], quoted_mark: str) -> Caption:
    """Return the caption with the sentences that explain the marks."""
    first, further = table.caption.needed[:1], table.caption.needed[1:]
    is_ranked = not table.has_seeds and any(any(cell.ranks) for column in columns for cell in column.cells)
    marks = ["Best in bold, second best underlined"] if is_ranked else []
    by_source: dict[str, list[str]] = {}
    for row in table.rows:
        if row.source:
            by_source.setdefault(row.source, []).append(row.name)
    if len(by_source) == 1:
        quoted = [f"{quoted_mark}Quoted from {source}" for source in by_source]
    else:
        sources = "; ".join(f"{joined(names)} from {source}" for source, names in by_source.items())
        quoted = [f"{quoted_mark}Quoted: {sources}"] if sources else []
    return replace(table.caption, needed=[*first, *marks, *further, *quoted])


def _latex(table: Table) -> str:
    """Return the table for a paper; what only its author needs is in comments."""
    same_seeds = len({row.seeds for row in table.rows} - {None}) == 1  # the caption has their number
    shown = [column for column in shown_columns(table) if not (column.title == SEEDS and same_seeds)]
    caption, notes = _caption(table, shown, QUOTED_IN_PAPER).fitted()
    columns = []
    while shown:
        column = shown.pop(0)
        texts = [cell.text for cell in column.cells]
        if table.has_seeds and column.heading:
            texts = list(map(_above, texts, shown.pop(0).cells))
        columns.append(LatexColumn(column.title, texts, [cell.ranks for cell in column.cells], column.heading))
    names = [row.name + QUOTED_IN_PAPER * bool(row.source) for row in table.rows]
    comments = [*table.details, *table.doubts]
    return latex_table(names, columns, caption, notes=notes, comments=comments, methods_in=table.methods_in)


def _above(mean: str, difference: Cell) -> str:
    """Return a mean with its difference on a second line, and the interval as papers write it."""
    if difference.text == NONE:
        return mean
    with_brackets = re.sub(r"\((\S+) to (\S+)\)", r"[\1, \2]", difference.text)
    return f"{mean}\n{with_brackets}"


def _markdown(table: Table) -> str:
    """Return the table as Markdown for the author of the runs, with the caveats in vsr's own terms."""
    caption, notes = replace(_caption(table, shown_columns(table), ""), limits=()).fitted()
    return in_markdown(table, [". ".join(caption)], [*notes, *table.doubts], underline=True)


def in_markdown(table: Table, *paragraphs: Sequence[str], underline: bool = False) -> str:
    """Return the table, and below it these paragraphs; each has lines without their full stops."""
    columns = shown_columns(table)
    marks = ("{}", "**{}**", UNDERLINED if underline else "{}")  # by rank
    rows = [["method", *(markdown(column.full_title) for column in columns)]]
    for number, row in enumerate(table.rows):
        rows.append([markdown(row.label), *(_marked(column.cells[number], marks) for column in columns)])
    lines = markdown_table(_as_chosen(table, rows), numbers=True)
    for paragraph in filter(None, paragraphs):
        lines += ["", *(f"{markdown(text)}.  " for text in paragraph)]
    return "\n".join(lines)


def _marked(cell: Cell, marks: Sequence[str]) -> str:
    numbers = zip(cell.text.split("/"), cell.ranks, strict=True)
    return "/".join(marks[rank].format(number) for number, rank in numbers)


def _as_chosen(table: Table, rows: Sequence[Sequence[Any]]) -> Sequence[Sequence[Any]]:
    return list(zip(*rows, strict=True)) if table.methods_in == "columns" else rows


def _csv(table: Table) -> str:
    """Return the table as CSV, with all digits, one number in each cell, and without the caption."""
    before, after = table.known(table.columns.before), table.known(table.columns.after)
    columns = list(table.columns.sources)
    titles = ["method", *before]
    if table.has_seeds:
        titles.append("seeds")
    for place, metric in columns:
        titles.append(to_cell(f"{place} {metric}"))
        if table.has_seeds:
            titles += [to_cell(f"{place} {metric} {statistic}") for statistic in STATISTICS]

    rows: list[Sequence[object]] = [[*titles, *after]]
    for row in table.rows:
        cells: list[object] = [to_cell(row.label), *(row.costs.get(cost) for cost in before)]
        if table.has_seeds:
            cells.append(row.seeds)
        for column in columns:
            cells.append(row.values.get(column))
            if table.has_seeds:
                known = _statistics(row.scores.get(column))
                cells += [known.get(statistic) for statistic in STATISTICS]
        rows.append([*cells, *(row.costs.get(cost) for cost in after)])
    file = io.StringIO()
    csv.writer(file, lineterminator="\n").writerows(_as_chosen(table, rows))  # it writes None as an empty cell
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


def markdown(text: str) -> str:
    """Return text for Markdown, on one line."""
    return re.sub(r"^(\d+)([.)](?: |$))", r"\1\\\2", _MARKDOWN.sub(r"\\\g<0>", _line(text)))


def markdown_code(text: str) -> str:
    """Return text as a code span of Markdown."""
    fence = "`" * (1 + max(map(len, re.findall("`+", text)), default=0))
    return f"{fence} {_line(text)} {fence}" if "`" in text else f"`{_line(text)}`"


def _line(text: str) -> str:
    return " ".join(text.split())
