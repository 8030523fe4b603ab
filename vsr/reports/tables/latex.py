"""Lay out a table in LaTeX so that it fits a page. It needs only the package booktabs.

Columns that do not fit continue in another block below, and blocks that do not fit continue in another float.
"""

import itertools
import logging
import math
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from vsr.reports.tables.latex_text import latex, plain, unprintable, width_of, wrapped
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

# Lengths are in points. The page is that of the class article.
PAGE_WIDTH = 345
PAGE_LINES = 50  # of a float, in \footnotesize
PADDING = 3  # on each side of a cell
NAME_WIDTH = 110  # longer names are wrapped
TITLE_WIDTH = 30  # longer titles are wrapped, unless their numbers or words are wider
WORD_WIDTH = 90  # longer words of titles and of the caption are broken
BOLD = 1.16  # times as wide
CAPTION_LENGTH = 400  # characters; further sentences stand below the table
MOST_NOTES = 12  # sentences in one paragraph
MOST_ROW_LINES = 30  # of a block
MARKS = ("{}", r"\textbf{{{}}}", r"\underline{{{}}}")  # by rank


@dataclass(frozen=True)
class LatexColumn:
    """A column of numbers.

    Args:
        ranks: The rank of each text: 1 is bold, 2 is underlined.
        stacked: The bracket that follows a number gets a line of its own.
    """

    title: str
    texts: Sequence[str]
    ranks: Sequence[int]
    set_name: str = ""
    stacked: bool = False

    def lines(self, row: int) -> list[str]:
        """Return the lines of a cell."""
        return re.split(r" (?=\()", self.texts[row]) if self.stacked else [self.texts[row]]

    @property
    def width(self) -> float:
        """Without the padding."""
        cells = (
            width_of(line) * (BOLD if rank == 1 else 1)
            for row, rank in enumerate(self.ranks)
            for line in self.lines(row)
        )
        words = (min(width_of(word), WORD_WIDTH) for word in plain(self.title).split())
        return max(TITLE_WIDTH, *cells, *words)


@dataclass(frozen=True)
class _Part:
    """LaTeX that stays on one page, and its height in lines."""

    source: Sequence[str]
    height: float


CONTINUED = _Part([r"Table \thetable, continued\par\smallskip"], 1)
Group = Sequence[LatexColumn]  # columns that stay side by side, such as a mean and its difference


def latex_table(names: Sequence[str], groups: Sequence[Group], caption: Sequence[str]) -> str:
    """Return a table with a row for each name; ``caption`` has sentences without their full stops."""
    titles = (column.set_name + column.title for group in groups for column in group)
    if missing := unprintable(" ".join([*names, *titles, *caption])):
        log.warning(
            "--format latex: pdfTeX has no font for %s, and prints their codes. Use XeLaTeX or LuaLaTeX, or --names",
            and_more(missing, 8),
        )
    wrapped_names = [wrapped(name, NAME_WIDTH) for name in names]
    room = PAGE_WIDTH - 2 * PADDING - max(map(width_of, ["Method", *itertools.chain(*wrapped_names)]))
    groups = sorted(groups, key=lambda group: bool(group[0].set_name))  # all costs stay together
    stacked = [[replace(column, stacked=True) for column in group] for group in groups]
    blocks = min(_blocks(groups, room), _blocks(stacked, room), key=len)

    lengths = itertools.accumulate(map(len, caption))
    in_caption = max(1, sum(length <= CAPTION_LENGTH for length in lengths))
    parts = [_caption(caption[:in_caption])]
    for columns in blocks:
        parts += _tabulars(wrapped_names, columns)
    parts += [_notes(caption[start : start + MOST_NOTES]) for start in range(in_caption, len(caption), MOST_NOTES)]
    first, *further = _pages(parts, PAGE_LINES)
    floats = [_float(first), *(_float([CONTINUED, *page]) for page in further)]
    return "\n".join([r"% \usepackage{booktabs}", *floats])


def _width(groups: Sequence[Group]) -> float:
    return sum(column.width + 2 * PADDING for group in groups for column in group)


def _blocks(groups: Sequence[Group], room: float) -> list[list[LatexColumn]]:
    """Distribute the columns over blocks of at most this width; a set is split only if it is wider than a block."""
    blocks: list[list[LatexColumn]] = [[]]
    for _, of_set in itertools.groupby(groups, lambda group: group[0].set_name):
        together = list(of_set)
        if _width(together) <= room:
            together = [list(itertools.chain(*together))]
        for group in together:
            if blocks[-1] and _width([blocks[-1], group]) > room:
                blocks.append([])
            blocks[-1] += group
    return blocks


def _pages(parts: Sequence[_Part], height: float) -> list[list[_Part]]:
    pages: list[list[_Part]] = [[]]
    for part in parts:
        if pages[-1] and sum(each.height for each in [*pages[-1], part]) > height:
            pages.append([])
        pages[-1].append(part)
    return pages


def _float(parts: Sequence[_Part]) -> str:
    body = [r"\centering", r"\footnotesize", rf"\setlength{{\tabcolsep}}{{{PADDING}pt}}"]
    body += [line for part in parts for line in part.source]
    return "\n".join([r"\begin{table}", *(f"  {line}" for line in body), r"\end{table}"])


def _tabulars(names: Sequence[Sequence[str]], columns: Group) -> list[_Part]:
    """Return the tabular of a block; several if it has too many rows for a page."""
    rows = []
    for row, name in enumerate(names):
        cells = [_stack([latex(line) for line in name], "l"), *(_cell(column, row) for column in columns)]
        height = max([len(name), *(len(column.lines(row)) for column in columns)])
        rows.append(_Part([_row(cells)], height))
    head = _head(columns)
    tabulars = []
    for page in _pages(rows, MOST_ROW_LINES):
        body = [r"\toprule", *head.source, r"\midrule", *(row.source[0] for row in page), r"\bottomrule"]
        begin = rf"\begin{{tabular}}{{l{'r' * len(columns)}}}"
        source = [begin, *(f"  {line}" for line in body), r"\end{tabular}\par\medskip"]
        rules_and_space = 3
        tabulars.append(_Part(source, rules_and_space + head.height + sum(row.height for row in page)))
    return tabulars


def _head(columns: Group) -> _Part:
    """Return the names of the sets above their columns, and the titles."""
    spans = [""]
    rules = []
    set_lines = 0
    first = 2
    for set_name, of_set in itertools.groupby(columns, lambda column: column.set_name):
        spanned = list(of_set)
        if set_name:
            lines = wrapped(set_name, _width([spanned]) - 2 * PADDING)
            set_lines = max(set_lines, len(lines))
            spans.append(rf"\multicolumn{{{len(spanned)}}}{{c}}{{{_stack(list(map(latex, lines)), 'c', 'b')}}}")
            rules.append(rf"\cmidrule(lr){{{first}-{first + len(spanned) - 1}}}")
        else:
            spans += [""] * len(spanned)
        first += len(spanned)
    titles = [wrapped(column.title, column.width) for column in columns]
    source = [_row(spans), " ".join(rules)] if rules else []
    source.append(_row(["Method", *(_stack(list(map(latex, lines)), "r", "b") for lines in titles)]))
    return _Part(source, set_lines + max(map(len, titles), default=1))


def _cell(column: LatexColumn, row: int) -> str:
    with_minus = [re.sub(r"(?<!\w)-(?=\d)", "\N{MINUS SIGN}", line) for line in column.lines(row)]
    return _stack([MARKS[column.ranks[row]].format(latex(line)) for line in with_minus], "r")


def _row(cells: Sequence[str]) -> str:
    return rf"{' & '.join(cells)} \\"


def _stack(lines: Sequence[str], side: str, anchor: str = "t") -> str:
    """Return a cell of several lines; its top ('t') or bottom ('b') line is level with the other cells."""
    if len(lines) == 1:
        return lines[0]
    body = r" \\ ".join(lines)
    return rf"\begin{{tabular}}[{anchor}]{{@{{}}{side}@{{}}}}{body}\end{{tabular}}"


def _caption(sentences: Sequence[str]) -> _Part:
    larger = 1.6  # its letters are wider and higher than those of the table
    return _Part([rf"\caption{{{_paragraph(sentences)}}}", r"\smallskip"], 2 + larger * _line_count(sentences))


def _notes(sentences: Sequence[str]) -> _Part:
    return _Part([rf"{{\raggedright {_paragraph(sentences)}\par}}"], 1 + _line_count(sentences))


def _paragraph(sentences: Sequence[str]) -> str:
    """Return running text; TeX may break its long words, such as paths."""
    words = " ".join(f"{sentence}." for sentence in sentences).split()
    return " ".join(r"\allowbreak{}".join(map(latex, wrapped(word, WORD_WIDTH))) for word in words)


def _line_count(sentences: Sequence[str]) -> int:
    return math.ceil(width_of(". ".join(sentences)) / PAGE_WIDTH)
