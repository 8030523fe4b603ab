"""Read the names of frames as dates and times, such as 202007011055.png or cam_2020-07-01T10-55-00.jpg."""

import datetime
import itertools
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

# y: year, o: month, d: day of the month, j: day of the year, h, m, s: hour, minute, second, f: its fraction
_DATES = ("yyyyoodd", "yyoodd", "yyyyjjj")
_TIMES = ("", "hh", "hhmm", "hhmmss", "hhmmssf", "hhmmssfff", "hhmmssffffff")
_WITHOUT_DATE = ("hhmm", "hhmmss")
_FORMS = (*map("".join, itertools.product(_DATES, _TIMES)), "yyyyoo", *_WITHOUT_DATE)
_YEARS = range(1900, 2100)
_EPOCH = datetime.datetime(2000, 1, 1)
_DIGITS = re.compile(r"[0-9]+")


class Times(NamedTuple):
    """One way to read names: in seconds, and whether it has a year of four digits, which few counters have."""

    seconds: list[float]
    is_certain: bool


def times_of(names: Sequence[str]) -> Iterator[Times]:
    """Yield each way to read all names as rising times. Besides the time they must be equal."""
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
    """Return the times of all names, or nothing if one does not have this form in these groups of its digits."""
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
