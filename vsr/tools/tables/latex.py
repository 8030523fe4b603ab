"""Lay out a table in LaTeX so that it fits a page.

A table that is too wide is transposed. If that does not fit either, its columns continue in another block below, and
blocks that do not fit continue in another float. Such a table needs only the package booktabs. A layout that the user
has chosen is kept up to the width of a conference page. On a narrower page, graphicx shrinks the table.
"""

import itertools
import logging
import math
import re
import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from vsr.utils.text import and_more

log = logging.getLogger(__name__)

# Lengths are in points. The page is that of the class article.
PAGE_WIDTH = 345
WIDE_PAGE = 640  # fits eight cells such as 30.53/0.8699; CVPR's width of 496 shrinks them by a sixth
COLUMN_WIDTH = 229  # with the option twocolumn
PAGE_LINES = 50  # of a float, in \footnotesize
PADDING = 3  # on each side of a cell
NAME_WIDTH = 110  # longer names are wrapped
TITLE_WIDTH = 30  # longer titles are wrapped, unless their numbers or words are wider
WORD_WIDTH = 90  # longer words of titles and of the caption are broken
BOLD = 1.16  # bold text is this many times as wide
MOST_NOTES = 12  # sentences in one paragraph
MOST_ROW_LINES = 30  # of a block
MARKS = ("{}", r"\textbf{{{}}}", r"\underline{{{}}}")  # by rank
SHRINK = r"\resizebox{\ifdim\width>\linewidth\linewidth\else\width\fi}{!}{"  # shrinks, but never enlarges

EM = 8.7  # points; a little more than that of \footnotesize, as the widths are estimates

_SPECIAL = {  # pylatexenc leaves most of these unchanged, or prints a wrong symbol
    "|": r"\textbar{}",
    '"': r"\texttt{\char34}",
    "`": r"\textasciigrave{}",
    "[": "{[}",  # after \\, LaTeX would read brackets and a star as its arguments
    "]": "{]}",
    "*": "{*}",
    "±": r"$\pm$",  # written in a short form, because authors edit the many cells that have it
    "\N{MINUS SIGN}": "$-$",
    "\N{DAGGER}": r"$^\dagger$",  # as text, these two may come from a bitmap font, which publishers refuse
    "\N{MULTIPLICATION SIGN}": r"$\times$",
}
# Half of pylatexenc's commands need a package or another font encoding. The commands for these characters do not.
_IN_DEFAULT_FONTS = re.compile("(?![«»¸ÐÞðþĄąĐđĘęĮįŉŊŋŲų])[ -žΑ-ώϑϕϖϱϵ–—‘’“”†‡…⁰⁴-₉€ℓ™←-↕∂∆∇−√∞≈≠≤≥]")  # noqa: RUF001
# Accents for letters that pylatexenc lacks, as in Vietnamese. Accents above the letter come first. TeX has no others.
_ACCENTS = {
    "\u0302": "^", "\u0306": "u", "\u0308": '"', "\u0304": "=", "\u0307": ".", "\u0303": "~", "\u030c": "v",
    "\u0300": "`", "\u0301": "'", "\u0323": "d", "\u0327": "c",
}  # fmt: skip


@dataclass(frozen=True)
class LatexColumn:
    """A column of numbers.

    Args:
        texts: The text of each cell, which may have several lines.
        ranks: For each text, the rank of each number in its first line, as in '30.53/0.8699': 1 makes it bold, and 2
            underlines it.
        heading: A header that spans all adjacent columns with the same heading. Costs have none.
        stacked: The bracket that follows a number gets a line of its own.
    """

    title: str
    texts: Sequence[str]
    ranks: Sequence[Sequence[int]]
    heading: str = ""
    stacked: bool = False

    def lines(self, row: int) -> list[str]:
        text = re.sub(r"(?<!\w)-(?=\d)", "\N{MINUS SIGN}", self.texts[row])
        return re.split(r"\n| (?=[(\[])" if self.stacked else r"\n", text)

    @property
    def width(self) -> float:
        """Without the padding."""
        cells = (
            width_of(line) * (BOLD if 1 in ranks and number == 0 else 1)
            for row, ranks in enumerate(self.ranks)
            for number, line in enumerate(self.lines(row))
        )
        words = (min(width_of(word), WORD_WIDTH) for word in plain(self.title).split())
        return max(TITLE_WIDTH, *cells, *words)


@dataclass(frozen=True)
class _Part:
    """LaTeX that stays on one page, and its height in lines."""

    source: Sequence[str]
    height: float


CONTINUED = _Part([r"Table \thetable, continued\par\smallskip"], 1)
Block = Sequence[LatexColumn]  # the columns of one tabular
Names = Sequence[Sequence[str]]  # the lines of each row's name


def latex_table(
    names: Sequence[str],
    columns: Block,
    caption: Sequence[str],
    *,
    notes: Sequence[str] = (),
    comments: Sequence[str] = (),
    methods_in: Literal["rows", "columns"] | None = None,
) -> str:
    """Return a table with a row or a column for each name.

    Args:
        caption, notes: Sentences without their full stops, for above and below the table.
        methods_in: Where the names stand; None: where the table fits a narrow page best.
    """
    titles = (column.heading + column.title for column in columns)
    if missing := unprintable(" ".join([*names, *titles, *caption, *notes])):
        log.warning(
            "--format latex: pdfTeX has no font for %s, and prints their codes. Use XeLaTeX or LuaLaTeX, or --names",
            and_more(missing, 8),
        )
    layout = _best_layout(names, columns, methods_in)
    parts = [_caption(caption)]
    for block in layout.blocks:
        parts += _tabulars(layout, block)
    parts += [_notes(notes[start : start + MOST_NOTES]) for start in range(0, len(notes), MOST_NOTES)]
    first, *further = _pages(parts, PAGE_LINES)
    # With two columns, table* spans both; with one, it is the same as table.
    environment = "table" if layout.width <= COLUMN_WIDTH else "table*"
    floats = [_float(environment, page) for page in (first, *([CONTINUED, *page] for page in further))]
    packages = "booktabs,graphicx" if layout.shrinks else "booktabs"
    return "\n".join([rf"% \usepackage{{{packages}}}", *(f"% {latex(line)}" for line in comments), *floats])


@dataclass(frozen=True)
class _Layout:
    """The name column with its header ``corner``, the other columns in blocks, and the widest block's ``width``."""

    corner: str
    names: Names
    blocks: Sequence[Block]
    width: float

    @property
    def shrinks(self) -> bool:
        """Whether it may be wider than the page."""
        return self.width > PAGE_WIDTH


def _best_layout(names: Sequence[str], columns: Block, methods_in: str | None) -> _Layout:
    """Return the layout with the fewest blocks."""
    if methods_in == "columns":
        return _transposed(names, columns, WIDE_PAGE)
    if methods_in is None:
        columns = sorted(columns, key=lambda column: bool(column.heading))  # all costs stay together
    page = PAGE_WIDTH if methods_in is None else WIDE_PAGE
    stacked = [replace(column, stacked=True) for column in columns]
    layouts = [_layout("Method", names, columns, page), _layout("Method", names, stacked, page)]
    if methods_in is None and len((transposed := _transposed(names, stacked, page)).blocks) == 1:
        layouts.append(transposed)
    return min(layouts, key=lambda each: len(each.blocks))


def _layout(corner: str, names: Sequence[str], columns: Block, page: float) -> _Layout:
    lines = [wrapped(name, NAME_WIDTH) for name in names]
    of_names = 2 * PADDING + max(map(width_of, [corner, *itertools.chain(*lines)]))
    blocks = _blocks(columns, page - of_names)
    return _Layout(corner, lines, blocks, of_names + max(map(_width, blocks)))


def _transposed(names: Sequence[str], columns: Block, page: float) -> _Layout:
    """Return the layout with a column for each name. It lets a table of few methods and many sets fit a page."""
    of_names = []
    for row, name in enumerate(names):
        texts = [column.texts[row] for column in columns]
        of_names.append(LatexColumn(name, texts, [column.ranks[row] for column in columns], stacked=True))
    titles = [f"{column.heading} {column.title}" for column in columns]
    return _layout("", titles, of_names, page)


def _width(columns: Block) -> float:
    return sum(column.width + 2 * PADDING for column in columns)


def _blocks(columns: Block, room: float) -> list[list[LatexColumn]]:
    """Distribute the columns over blocks of at most this width; a set is split only if it is wider than a block."""
    blocks: list[list[LatexColumn]] = [[]]
    for _, under_heading in itertools.groupby(columns, lambda column: column.heading):
        together = list(under_heading)
        groups = [together] if _width(together) <= room else [[column] for column in together]
        for group in groups:
            if blocks[-1] and _width([*blocks[-1], *group]) > room:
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


def _float(environment: str, parts: Sequence[_Part]) -> str:
    body = [r"\centering", r"\footnotesize", rf"\setlength{{\tabcolsep}}{{{PADDING}pt}}"]
    body += [line for part in parts for line in part.source]
    return "\n".join([rf"\begin{{{environment}}}", *(f"  {line}" for line in body), rf"\end{{{environment}}}"])


def _tabulars(layout: _Layout, columns: Block) -> list[_Part]:
    """Return the tabular of a block; several if it has too many rows for a page."""
    rows = []
    for row, name in enumerate(layout.names):
        lines = _rows([list(map(latex, name)), *(_cell(column, row) for column in columns)])
        space = [r"\addlinespace[2pt]"] if len(lines) > 1 and row else []  # shows which lines are one row
        rows.append(_Part([*space, *lines], len(lines) + 0.25 * len(space)))
    head = _head(layout.corner, columns)
    tabulars = []
    for page in _pages(rows, MOST_ROW_LINES):
        body = [r"\toprule", *head.source, r"\midrule", *(line for row in page for line in row.source), r"\bottomrule"]
        alignments = ("c" if any("/" in text for text in column.texts) else "r" for column in columns)
        begin = rf"\begin{{tabular}}{{l{''.join(alignments)}}}"
        before, after = (SHRINK, "}") if layout.shrinks else ("", "")
        source = [before + begin, *(f"  {line}" for line in body), rf"\end{{tabular}}{after}\par\medskip"]
        rules_and_space = 3
        tabulars.append(_Part(source, rules_and_space + head.height + sum(row.height for row in page)))
    return tabulars


def _head(corner: str, columns: Block) -> _Part:
    """Return the headings above their columns, and the titles."""
    spans = [""]
    rules = []
    heading_lines = 0
    first = 2
    for heading, under_heading in itertools.groupby(columns, lambda column: column.heading):
        spanned = list(under_heading)
        if heading:
            lines = wrapped(heading, _width(spanned) - 2 * PADDING)
            heading_lines = max(heading_lines, len(lines))
            spans.append(rf"\multicolumn{{{len(spanned)}}}{{c}}{{{_stack(list(map(latex, lines)))}}}")
            rules.append(rf"\cmidrule(lr){{{first}-{first + len(spanned) - 1}}}")
        else:
            spans += [""] * len(spanned)
        first += len(spanned)
    titles = [[corner], *(wrapped(column.title, column.width) for column in columns)]
    source = [_row(spans), " ".join(rules)] if rules else []
    upwards = _rows([[latex(line) for line in reversed(lines)] for lines in titles])  # titles end on the same line
    return _Part([*source, *reversed(upwards)], heading_lines + len(upwards))


def _cell(column: LatexColumn, row: int) -> list[str]:
    first, *further = ("--" if line == "-" else latex(line) for line in column.lines(row))
    numbers = zip(first.split("/"), column.ranks[row], strict=True)
    return ["/".join(MARKS[rank].format(number) for number, rank in numbers), *further]


def _rows(cells: Sequence[Sequence[str]]) -> list[str]:
    """Return the rows of a tabular for cells of several lines."""
    return [_row(line) for line in itertools.zip_longest(*cells, fillvalue="")]


def _row(cells: Sequence[str]) -> str:
    return rf"{' & '.join(cells)} \\"


def _stack(lines: Sequence[str]) -> str:
    body = r" \\ ".join(lines)
    return body if len(lines) == 1 else rf"\shortstack{{{body}}}"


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


def latex(text: str) -> str:
    """Escape text for LaTeX, on one line. pdfTeX prints the code point of a character in ``unprintable``."""
    parts = []
    for character in plain(text):
        command = _command(character)
        # Only XeTeX and LuaTeX define \Umathchar.
        parts.append(command or rf"\ifdefined\Umathchar {character}\else {_code(character)}\fi{{}}")
    return re.sub("-(?=-)", "-{}", "".join(parts))  # two hyphens would become a dash


def plain(text: str) -> str:
    """Return text on one line, without control characters, and with each accent joined to its letter."""
    line = " ".join(unicodedata.normalize("NFC", text).split())
    return "".join(character for character in line if character.isprintable())


def unprintable(text: str) -> list[str]:
    """Return the characters for which pdfTeX has no font, such as Chinese and Cyrillic ones."""
    return [character for character in dict.fromkeys(plain(text)) if _command(character) is None]


def width_of(text: str) -> float:
    """Return an upper estimate of the printed width, in points."""
    return EM * sum(map(_ems, text))


def wrapped(text: str, width: float) -> list[str]:
    """Break text into lines of at most ``width`` points: after spaces and separators, or else anywhere."""
    lines = [""]
    for word in re.split(r"(?<=[ _,/=])", plain(text)):
        for piece in [word] if width_of(word) <= width else word:
            if lines[-1] and width_of((lines[-1] + piece).rstrip()) > width:
                lines.append("")
            lines[-1] += piece
    return [line.strip() for line in lines]


def _command(character: str) -> str | None:
    """Return the LaTeX command that prints a character in the default fonts; None if there is none."""
    from pylatexenc.latexencode import unicode_to_latex  # slow to import

    if character in _SPECIAL:
        return _SPECIAL[character]
    if _IN_DEFAULT_FONTS.fullmatch(character):
        return unicode_to_latex(character)
    parts = unicodedata.normalize("NFKD", character)
    command = parts.encode("ascii", "ignore").decode()
    if not (character.isalpha() and command.isalpha()):
        return None
    for mark, accent in _ACCENTS.items():
        if mark in parts:
            command = f"\\{accent}{{{command}}}"
    return command


def _code(character: str) -> str:
    return f"(U+{ord(character):04X})"


def _ems(character: str) -> float:
    if character in "±\N{MINUS SIGN}":
        return 0.78
    if not character.isascii():
        return 1.0 if _command(character) else sum(map(_ems, _code(character)))
    if character in " .,:;!'ijlf[]|-":
        return 0.33
    if character in "()rstI":
        return 0.4
    if character in "mMW":
        return 1.0
    if character.isupper() or character in "w+=<>%&#@":
        return 0.78
    return 0.5 if character.isdigit() else 0.55
