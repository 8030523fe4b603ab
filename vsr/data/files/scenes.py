"""Find scenes that share a folder and differ by their names: scene1_Frame200.png, scene2_Frame200.png ..."""

import itertools
import posixpath
import re
import statistics
from collections.abc import Sequence

from vsr.data.files.roots import stem
from vsr.data.files.time_stamps import times_of

SHORTEST = 3  # frames of a typical scene; smaller groups are rather views or variants of one frame
DATE_AND_TIME = len("yymmddhhmm")  # digits
_COUNTER = re.compile(r"\d+\D*$")
_DECIMAL_OR_TIMECODE = re.compile(r"(\d[.,]\d{1,3}|(?<!\d)\d\d?\D\d\d\D\d\d(\D\d{1,3})?)\D*$")


def scene_ranges(files: Sequence[str]) -> list[range]:
    """Return the positions of each scene among the files of a folder, which are in order; empty unless it has several.

    The last number of a name counts the frames, and what stands before it names the scene. Times name no scenes.
    """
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
