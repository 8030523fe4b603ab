"""Find scenes that share a folder and differ by their names: scene1_Frame200.png, scene2_Frame200.png ...

The last number of a name counts the frames, and the text before it names the scene. Timestamps do not name scenes, as
in 202007011055.png or cam_2020-07-01T10-55-00.jpg.
"""

import datetime
import itertools
import posixpath
import re
import statistics
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import NamedTuple

from vsr.data.files.listing import setting
from vsr.data.files.roots import stem

SHORTEST = 3  # least median length of the scenes; smaller groups are probably views or variants of one frame
DATE_AND_TIME = len("yymmddhhmm")  # digits
_COUNTER = re.compile(r"\d+\D*$")
_DECIMAL_OR_TIMECODE = re.compile(r"(\d[.,]\d{1,3}|(?<!\d)\d\d?\D\d\d\D\d\d(\D\d{1,3})?)\D*$")
_JOINED_NUMBERS = re.compile(r"(\d+(?:\D\d+)*)")
# A long run of digits, three pairs of them, or a number with a decimal point.
_LIKE_A_TIME = re.compile(r"\d{6}|(?<!\d)\d\d?\D\d\d\D\d\d(?!\d)|\d[.,]$")

_rule: ContextVar[str] = ContextVar("rule", default="auto")

# y: year, o: month, d: day of the month, j: day of the year, h, m, s: hour, minute, second, f: its fraction
_DATES = ("yyyyoodd", "yyoodd", "yyyyjjj")
_TIMES = ("", "hh", "hhmm", "hhmmss", "hhmmssf", "hhmmssfff", "hhmmssffffff")
_WITHOUT_DATE = ("hhmm", "hhmmss")
_FORMS = (*map("".join, itertools.product(_DATES, _TIMES)), "yyyyoo", *_WITHOUT_DATE)
_YEARS = range(1900, 2100)
_EPOCH = datetime.datetime(2000, 1, 1)
_DIGITS = re.compile(r"[0-9]+")


def scene_ranges(files: Sequence[str]) -> list[range]:
    """Return the positions of each scene among the ordered files of a folder; empty unless it has several."""
    scenes = _by_names(files)
    return [] if scenes and _may_be_times(files, scenes) else scenes


def doubtful_times(files: Sequence[str]) -> str:
    """Return a note if a folder is not split into scenes only because its names may be timestamps; else ''."""
    scenes = _by_names(files)
    if not scenes or not _may_be_times(files, scenes):
        return ""
    return (
        f"names such as {files[0]} and {files[scenes[1].start]} may be times, so the folder is one clip. If they show "
        "several scenes, move each into a folder of its own, or run `vsr data scan`"
    )


def splitting_scenes(rule: str) -> AbstractContextManager[str]:
    """Let the data sets that this block builds follow the option split_scenes."""
    return setting(_rule, rule)


def scenes_of_clip(files: Sequence[str]) -> list[range]:
    """Return the scenes of a folder, like ``scene_ranges``, but follow the current option split_scenes."""
    rule = _rule.get()
    if rule == "never":
        return []
    return _by_names(files) if rule == "always" else scene_ranges(files)


def note_on_rule(files: Sequence[str]) -> str:
    """Return a note if the option split_scenes splits a folder differently from the default; else ''."""
    if _rule.get() == "auto" or scenes_of_clip(files) == scene_ranges(files):
        return ""
    kept = "splits names that may be times into scenes" if scenes_of_clip(files) else "keeps its scenes in one clip"
    return f"split_scenes: {_rule.get()} {kept}. A run keeps the rule that it began with; the default is auto"


def _by_names(files: Sequence[str]) -> list[range]:
    if len(files) < 2 * SHORTEST:
        return []
    suffix = _suffix(files)
    if _scene(files[0], suffix) == _scene(files[-1], suffix):  # fast path: a set may have a million frames
        return []
    lengths = [len(list(group)) for _, group in itertools.groupby(files, lambda file: _scene(file, suffix))]
    are_scenes = statistics.median_high(lengths) >= SHORTEST and sorted(lengths)[-2] >= SHORTEST
    if not are_scenes or _are_times([stem(file) for file in files]):
        return []
    ends = list(itertools.accumulate(lengths))
    return [range(end - length, end) for end, length in zip(ends, lengths, strict=True)]


def _suffix(files: Sequence[str]) -> str:
    """Return what follows the counter in all names, such as _4k or x2."""
    ends = [stem(file)[::-1] for file in (*files[:SHORTEST], files[-1])]
    return posixpath.commonprefix(ends)[::-1].lstrip("0123456789")


def _scene(file: str, suffix: str) -> str:
    return _COUNTER.sub("", stem(file).removesuffix(suffix))


def _are_times(names: Sequence[str]) -> bool:
    if all(map(_DECIMAL_OR_TIMECODE.search, names)):
        return True
    is_long = sum(map(str.isdecimal, names[0])) >= DATE_AND_TIME
    return any(times.is_certain or is_long for times in times_of(names))


def _may_be_times(files: Sequence[str], scenes: Sequence[range]) -> bool:
    """Return whether the names of the scenes differ only in numbers, of which one looks like a time."""
    suffix = _suffix(files)
    pieces = [_JOINED_NUMBERS.split(_scene(files[scene.start], suffix)) for scene in scenes]  # text and numbers in turn
    if len({tuple(each[::2]) for each in pieces}) > 1:
        return False
    first = pieces[0]
    varying = [at for at in range(1, len(first), 2) if any(each[at] != first[at] for each in pieces)]
    return any(_LIKE_A_TIME.search(first[at] + first[at + 1]) for at in varying)


# --- names as dates and times ----------------------------------------------------------------------


class Times(NamedTuple):
    """Names parsed as times, in seconds. ``is_certain`` means a four-digit year, which a counter rarely resembles."""

    seconds: list[float]
    is_certain: bool


def times_of(names: Sequence[str]) -> Iterator[Times]:
    """Yield each way to parse all names as increasing times. The names must be equal apart from the time."""
    first, last = (_DIGITS.findall(name) for name in (names[0], names[-1]))
    if len(first) != len(last):
        return
    for start, stop in itertools.combinations(range(len(first) + 1), 2):
        if (first[:start], first[stop:]) != (last[:start], last[stop:]):
            continue
        length = sum(map(len, first[start:stop]))
        for form in (form for form in _FORMS if len(form) == length):
            if seconds := _read_all(names, slice(start, stop), form):
                yield Times(seconds, "yyyy" in form)


def _read_all(names: Sequence[str], part: slice, form: str) -> list[float]:
    """Parse the digit groups ``part`` of each name as a time in ``form``. Return [] if any name does not fit."""
    first, letters = _DIGITS.findall(names[0]), _DIGITS.split(names[0])
    seconds: list[float] = []
    for name in names:
        groups = _DIGITS.findall(name)
        is_alike = (groups[: part.start], groups[part.stop :]) == (first[: part.start], first[part.stop :])
        try:
            time = _seconds("".join(groups[part]), form)
        except ValueError:
            return []
        if not is_alike or _DIGITS.split(name) != letters or (seconds and time <= seconds[-1]):
            return []
        seconds.append(time)
    return seconds


def _seconds(digits: str, form: str) -> float:
    """Return the time since 2000; raise ValueError unless the digits have this form."""
    fields = dict.fromkeys(form, "")
    for letter, digit in zip(form, digits, strict=True):
        fields[letter] += digit
    values = {"y": 0, "o": 1, "d": 1, "j": 1, "h": 0, "m": 0, "s": 0} | {key: int(text) for key, text in fields.items()}
    year = values["y"] if "yyyy" in form else _EPOCH.year + values["y"]
    if year not in _YEARS or not 1 <= values["j"] <= 366:
        raise ValueError(f"{digits} is no date")
    time = datetime.datetime(year, values["o"], values["d"], values["h"], values["m"], values["s"])
    time += datetime.timedelta(days=values["j"] - 1)
    return (time - _EPOCH).total_seconds() + float(f"0.{fields.get('f', '')}")
