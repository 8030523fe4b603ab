"""Read lists of clips and images from text files: BasicSR's lines, or only names, as written by ``ls``.

A line may be ambiguous: 'trip 3' can be a clip of this name, or three frames of 'trip'. This is decided by the names
that exist, and then by the form of the other lines.
"""

import contextlib
import csv
import functools
import io
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import NamedTuple, TypeAlias

from vsr.data.files.affixes import GT_WORDS, GT_WORDS_ALONE, LQ_WORDS, LQ_WORDS_ALONE
from vsr.data.files.names import Known, check_listable, composed, has_suffix, match_names, searchable, spelled_as
from vsr.data.files.roots import existing, stem
from vsr.utils.files import read_text
from vsr.utils.log_names import from_cell

Roots: TypeAlias = Iterable[str | None]
_Candidate: TypeAlias = tuple[int, str, str]  # (line number, possible GT name, possible LQ name)

CLIPS, IMAGES = "folder n (h,w,c)", "name (h,w,c)"  # line formats of the two kinds of lists
SHOT = r"\s+frames (\d+)-(\d+)\s+rows (\d+)-(\d+)\s+columns (\d+)-(\d+)(?:\s+#.*)?$"  # see shots.py

# KAIR's lists of clips end with the number of the first frame.
_WITH_FIRST = re.compile(r"(?P<line>(?P<name>.+?)\s+\d+\s+\([\d,\s]+\))\s+(?P<first>\d+)")

_SHAPE = re.compile(r"\s*\d+\s*(?:,\s*\d+\s*){1,2}\)")  # the part after the opening bracket
_NO_PAIR = re.compile(r'"?#.*|[\s,;"]*|sep=.?,?')  # a comment, empty cells, or Excel's sep= line
_FOLDER_OR_NUMBER = re.compile(r"[/\\]|(?<!x)\d")  # the 4 of a scale, as in "LR x4", does not count
_COMMENT = re.compile(r"(?:^|\s+)#.*")
# How to read a line if the names are not known, or none of them occurs in it.
_ALONE = {
    CLIPS: re.compile(r"(\S+$|\S.*?(?=\s+\d+(?:\s|$)))(?:\s+(\d+)(?:\s+\(.*\))?)?"),
    IMAGES: re.compile(r"(\S.*?)(?:\s+\(\s*\d+\s*(?:,\s*\d+\s*)*\))?"),
}


class _Reading(NamedTuple):
    """A possible interpretation of a line."""

    form: str
    name: str
    frames: int | None = None

    def __str__(self) -> str:
        return f"'{self.name}'" if self.frames is None else f"{self.frames} frames of '{self.name}'"


def read_clip_list(path: str, known: Collection[str] | None = None, *, roots: Roots = ()) -> dict[str, int | None]:
    """Read a list of clips, BasicSR's lines ``folder n (h,w,c)`` or only names: name -> number of frames, if given.

    Empty lines and lines that start with # are skipped.

    Args:
        path: The list, in UTF-8.
        known: The existing clips. A listed name is returned as ``known`` spells it, even if its Unicode form, suffix or
            slashes differ. Unknown names are returned unchanged. None: lines are interpreted by their form.
        roots: The folders of the data set; names may start with them, as in 'C:\\data\\gt\\a' for a folder gt.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: It is not a text file, or a line is malformed, ambiguous or repeats a name.
    """
    return {reading.name: reading.frames for reading in _read(path, known, CLIPS, "meta_info_file", roots=roots)}


def read_first_frames(path: str, known: Collection[str]) -> dict[str, int]:
    """Return the number of the first frame of each clip with a line ``folder n (h,w,c) first``, as in KAIR's lists."""
    matches = [match for _, line in list_lines(path, "meta_info_file") if (match := _WITH_FIRST.fullmatch(line))]
    names = match_names([match["name"] for match in matches], known)
    return {name: int(match["first"]) for name, match in zip(names, matches, strict=True)}


def read_image_list(
    path: str, known: Collection[str] | None = None, *, argument: str = "meta_info_file", roots: Roots = ()
) -> list[str]:
    """Read BasicSR's list of images, lines ``name (h,w,c)``; return the names. For details see ``read_clip_list``."""
    return [reading.name for reading in _read(path, known, IMAGES, argument, roots=roots)]


def read_pair_list(
    path: str, gt: Collection[str], lq: Collection[str], *, roots: Sequence[str | None] = ()
) -> list[tuple[str, str]]:
    """Read a list of pairs, and return the names in the spelling of ``gt`` and ``lq``. Return [] for other lists.

    The list has Real-ESRGAN's lines ``gt, lq``, or is a csv file. A csv file has GT and LQ in the columns that its
    header names so, or else in its first two columns.
    """
    text = _list_text(path, "meta_info_file")
    lines = _numbered(text)
    # Ignore the lines that end in a shape (h,w,c), whose commas do not separate a pair. Only they have two readings.
    first_lines = [(number, line) for number, line in lines[:LOOKED_AT] if len(_readings(line, IMAGES)) == 1]
    if not any(mark in line for _, line in first_lines for mark in DELIMITERS):
        return []
    find = functools.partial(_pairs, gt=set(gt), lq=set(lq), roots=roots)
    rows: list[Row] = []
    with contextlib.suppress(ValueError):  # not a csv file, so quotes are part of the names
        rows = read_rows(path, text, lambda some: len(find(_in_columns(some, _heading(some, find)))))
    heading = _heading(rows, find)
    in_columns = _in_columns(rows, heading)
    if not find(in_columns[:LOOKED_AT]) and not find(_at_commas(first_lines)):
        return []
    pairs = find(in_columns)
    # Names with commas and without quotes span several cells.
    settled = {row.line for row in rows if row.line in pairs and (heading or sum(map(bool, row.cells)) == 2)}
    pairs |= find(_at_commas([(number, line) for number, line in lines if number not in settled]))
    for number, line in lines:
        is_heading = heading is not None and number == heading.line
        if number not in pairs and not is_heading and not _NO_PAIR.fullmatch(line):
            raise ValueError(
                f"{path}:{number}: expected 'gt, lq', images below dataroot_gt and dataroot_lq, got '{line[:200]}'. "
                "Correct the line, or remove it."
            )
    return [pairs[number] for number in sorted(pairs)]


class Row(NamedTuple):
    """A row of a csv file: the number of its first line, and its cells without surrounding spaces."""

    line: int
    cells: list[str]


def _heading(rows: Sequence[Row], find: Callable[[Sequence[_Candidate]], Mapping[int, object]]) -> Row | None:
    """Return the first row if it is a header, such as "GT,LQ"; None if it names images, even missing ones."""
    first = next((row for row in rows if not _NO_PAIR.fullmatch(",".join(row.cells))), None)
    if first is None or len(set(first.cells) - {""}) < 2:
        return None
    names_a_file = any(has_suffix(cell) or _FOLDER_OR_NUMBER.search(cell) for cell in first.cells)
    return None if names_a_file or find(_in_columns([first], None)) else first


def _in_columns(rows: Sequence[Row], heading: Row | None) -> list[_Candidate]:
    """Return the cells of GT and LQ in each row."""
    titles = [set(re.findall(r"[a-z]+", cell.lower())) for cell in heading.cells] if heading else []
    of_lq = [at for at, words in enumerate(titles) if words & {*LQ_WORDS, *LQ_WORDS_ALONE}]
    of_gt = [at for at, words in enumerate(titles) if words & {*GT_WORDS, *GT_WORDS_ALONE} and at not in of_lq]
    gt, lq = (of_gt[0], of_lq[0]) if of_gt and of_lq else (0, 1)
    return [(row.line, row.cells[gt], row.cells[lq]) for row in rows if len(row.cells) > max(gt, lq)]


def _at_commas(lines: Sequence[tuple[int, str]]) -> list[_Candidate]:
    """Return each way to split the lines at one comma."""
    return [
        (number, line[: comma.start()].strip(), line[comma.end() :].strip())
        for number, line in lines
        for comma in re.finditer(",", line)
    ]


def _pairs(
    candidates: Sequence[_Candidate], *, gt: AbstractSet[str], lq: AbstractSet[str], roots: Sequence[str | None]
) -> dict[int, tuple[str, str]]:
    """Return the candidates whose two images exist, by line number."""
    firsts = match_names([first for _, first, _ in candidates], gt, roots=roots[:1])
    seconds = match_names([last for *_, last in candidates], lq, roots=roots[1:])
    return {
        number: (first, second)
        for (number, *_), first, second in zip(candidates, firsts, seconds, strict=True)
        if first in gt and second in lq
    }


def read_any_list(path: str, known: Collection[str], *, argument: str) -> list[str]:
    """Read a list of clips, of images, or of both; return each name once, even if it is repeated."""
    return list(dict.fromkeys(reading.name for reading in _read(path, known, CLIPS, argument, once=False)))


def clips_in_lines(path: str, lines: Sequence[tuple[int, str]], known: Collection[str]) -> list[str | None]:
    """Return the clip in each numbered line, as found by ``read_clip_list``, or None."""
    readings = _matched(path, lines, searchable(known), CLIPS)
    return [reading.name if reading is not None else None for reading in readings]


def list_lines(path: str, argument: str) -> list[tuple[int, str]]:
    """Return the lines of a list, numbered, without surrounding spaces and empty lines."""
    return _numbered(_list_text(path, argument))


def _list_text(path: str, argument: str) -> str:
    file = existing(path, argument)
    if not file.is_file():
        raise ValueError(f"{argument}: expected a text file, got the folder '{path}'.")
    return read_text(file).replace("\ufeff", "")  # concatenated files contain byte-order marks


def _numbered(text: str) -> list[tuple[int, str]]:
    return [(number, stripped) for number, line in enumerate(text.split("\n"), start=1) if (stripped := line.strip())]


def check_suffixes_listed(path: str, chosen: Iterable[str], known: Collection[str]) -> None:
    """Raise ValueError if a list names an image without its suffix, and several match, such as a.png and a.jpg."""
    counts = Counter(map(stem, known))
    if not (with_twins := [name for name in chosen if counts[stem(name)] > 1]):
        return
    text = "\n".join(line for _, line in list_lines(path, "meta_info_file"))
    words = {word.rpartition("/")[2] for word in re.split(r"[\s,;\"']+", composed(text).replace("\\", "/"))}
    for name in with_twins:
        last_word = re.split(r"[\s,;\"'/]+", composed(name))[-1]
        if last_word not in words:
            both = " and ".join(other for other in known if stem(other) == stem(name))
            raise ValueError(f"{path}: expected one image for each name, got {both}. Write the suffix into the list.")


def check_list_names(names: Collection[str], root: object) -> None:
    """Raise ValueError for a name that cannot be written to a list and read back unambiguously."""
    check_listable(names, root)
    stripped: dict[str, str] = {}
    for name in names:
        if not name.strip() or stripped.setdefault(name.strip(), name) != name:
            raise ValueError(
                f"{root}: expected names that differ by more than spaces at their ends, which lists do not keep, "
                f"got '{name}'. Rename the file or folder."
            )


# --- lines ---------------------------------------------------------------------------------------


def _read(
    path: str, known: Collection[str] | None, form: str, argument: str, *, once: bool = True, roots: Roots = ()
) -> list[_Reading]:
    lines = list_lines(path, argument)
    if form == CLIPS:
        if any(" frames " in line and re.search(SHOT, line) for _, line in lines):
            once = False  # a list of shots may name a clip several times
        lines = [(number, _clip_part(line)) for number, line in lines]
    found: Sequence[_Reading | None] = [None] * len(lines)
    if known is not None:
        found = _matched(path, lines, searchable(known), form, roots)
    result: dict[str, _Reading] = {}
    for (number, line), match in zip(lines, found, strict=True):
        if match is None and not (line := _COMMENT.sub("", line)):
            continue
        reading = match or _read_alone(path, number, line, form, strict=known is None)
        if once and reading.name in result:
            raise ValueError(f"{path}:{number}: expected each name once, got '{reading.name}' again. Remove the line.")
        result[reading.name] = reading
    if not result:
        raise ValueError(f"{path}: expected lines '{form}', got an empty file.")
    return list(result.values())


def _clip_part(line: str) -> str:
    """Return a line without the ranges of a shot, or without KAIR's first frame."""
    if " frames " in line:
        line = re.sub(SHOT, "", line)
    kair = _WITH_FIRST.fullmatch(line)
    return kair["line"] if kair else line


def _read_alone(path: str, number: int, line: str, form: str, *, strict: bool) -> _Reading:
    """Parse a line that has no known name, by its form alone."""
    match = _ALONE[form].fullmatch(line)
    if match is None:
        if strict:
            raise ValueError(f"{path}:{number}: expected '{form}', got '{line[:100]}'.")
        return _Reading("name", line)  # the caller reports unknown names
    return _Reading(form, match[1], int(match[2]) if form == CLIPS and match[2] else None)


def _matched(
    path: str, lines: Sequence[tuple[int, str]], known: Known, form: str, roots: Roots = ()
) -> list[_Reading | None]:
    """Return the interpretation of each line with a known name, else None."""
    possible = _possible([_readings(line, form) for _, line in lines], known, spelled_as)
    rest = [at for at, found in enumerate(possible) if not found]
    plain = [_readings(_COMMENT.sub("", lines[at][1]), form) for at in rest]
    match = functools.partial(match_names, roots=roots)
    for at, found in zip(rest, _possible(plain, known, match), strict=True):
        possible[at] = found
    forms = {found[0].form for found in possible if len(found) == 1}  # of the unambiguous lines
    result: list[_Reading | None] = []
    for (number, line), found in zip(lines, possible, strict=True):
        alike = [reading for reading in found if reading.form in forms]
        if len(alike) > 1:
            raise ValueError(
                f"{path}:{number}: expected an unambiguous line, got '{line}': {alike[0]}, or "
                f"{alike[1]}. Write all lines as '{form}'."
            )
        result.append(next(iter(alike or found), None))
    return result


def _possible(
    readings: Sequence[Sequence[_Reading]], known: Known, match: Callable[[Iterable[str], Known], list[str]]
) -> list[list[_Reading]]:
    """Return the interpretations of each line whose name is known, in its known spelling."""
    names = iter(match([reading.name for found in readings for reading in found], known))
    return [
        [
            reading if name == reading.name else reading._replace(name=name)
            for reading, name in zip(found, names, strict=False)
            if name in known
        ]
        for found in readings
    ]


def _readings(line: str, form: str) -> list[_Reading]:
    """Return the possible interpretations of a line, most likely first."""
    if not line:
        return []
    readings = [_Reading("name", line)]
    head = line
    shaped = False
    if line.endswith(")"):
        head, _, shape = line.rpartition("(")
        if not head[-1:].isspace() or not _SHAPE.fullmatch(shape):
            return readings
        head = head.rstrip()
        shaped = True
    if form == CLIPS:
        name, *count = head.rsplit(None, 1)
        if count and count[0].isdecimal():
            readings.append(_Reading(CLIPS if shaped else "name n", name, int(count[0])))
    if shaped:
        readings.append(_Reading(IMAGES, head))
    return readings


# --- csv files, as spreadsheets save them -------------------------------------------------------------

DELIMITERS = ",;\t"
LOOKED_AT = 100  # the delimiter is chosen on this many rows


def read_rows(file: str | Path, text: str, count_known: Callable[[Sequence[Row]], int]) -> list[Row]:
    """Return the rows of a csv file that are not empty.

    Args:
        text: The content of the file.
        count_known: Returns how many rows name something that exists. Names may contain commas or semicolons, so each
            delimiter is tried, and the delimiter with the highest count is used.

    Raises:
        ValueError: No delimiter gives a valid csv file.
    """
    tables, errors = [], []
    for delimiter in [mark for mark in DELIMITERS if mark in text] or DELIMITERS[0]:
        try:
            tables.append(_rows(text, delimiter))
        except csv.Error as error:
            errors.append(error)
    if not tables:
        raise ValueError(f"{file}: expected a csv file in UTF-8, got something else ({errors[0]}).")
    if len(tables) == 1:
        return tables[0]
    return max(tables, key=lambda rows: count_known(rows[:LOOKED_AT]))


def _rows(text: str, delimiter: str) -> list[Row]:
    reader = csv.reader(io.StringIO(text), delimiter=delimiter, skipinitialspace=True, strict=True)
    rows = []
    line = 1
    for cells in reader:
        if any(map(str.strip, cells)):
            rows.append(Row(line, [from_cell(cell.strip()) for cell in cells]))
        line = reader.line_num + 1
    return rows
