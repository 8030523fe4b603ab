"""Find scenes that share a folder and differ by their names: scene1_Frame200.png, scene2_Frame200.png ...

The last number of a name counts the frames, and what stands before it names the scene. Times name no scenes.
"""

import contextlib
import itertools
import posixpath
import re
import statistics
from collections.abc import Collection, Iterator, Sequence
from contextvars import ContextVar

from vsr.data.files.roots import stem
from vsr.data.files.time_stamps import times_of

SHORTEST = 3  # frames of a typical scene; smaller groups are rather views or variants of one frame
DATE_AND_TIME = len("yymmddhhmm")  # digits
_COUNTER = re.compile(r"\d+\D*$")
_DECIMAL_OR_TIMECODE = re.compile(r"(\d[.,]\d{1,3}|(?<!\d)\d\d?\D\d\d\D\d\d(\D\d{1,3})?)\D*$")
_JOINED_NUMBERS = re.compile(r"(\d+(?:\D\d+)*)")
# A long run of digits, three pairs of them, or a number with a decimal point.
_LIKE_A_TIME = re.compile(r"\d{6}|(?<!\d)\d\d?\D\d\d\D\d\d(?!\d)|\d[.,]$")

_begun: ContextVar[Collection[str] | None] = ContextVar("begun", default=None)


def scene_ranges(files: Sequence[str]) -> list[range]:
    """Return the positions of each scene among the ordered files of a folder; empty unless it has several."""
    scenes = _by_names(files)
    return [] if scenes and _may_be_times(files, scenes) else scenes


def doubtful_times(files: Sequence[str]) -> str:
    """Return a warning if a folder stays whole only because its names may be times; else ''."""
    scenes = _by_names(files)
    if not scenes or not _may_be_times(files, scenes):
        return ""
    return (
        f"names such as {files[0]} and {files[scenes[1].start]} may be times, so the folder is one clip. If they show "
        "several scenes, move each into a folder of its own, or run `vsr data scan`"
    )


@contextlib.contextmanager
def clips_as_begun(names: Collection[str] | None) -> Iterator[None]:
    """Let the data sets of this block divide their folders as a resumed run has, whichever version began it.

    Args:
        names: The names of the clips in its state; empty: the state is older than any division. None: a new run.
    """
    token = _begun.set(names)
    try:
        yield
    finally:
        _begun.reset(token)


def begun_clips() -> Collection[str] | None:
    """Return the argument of the present ``clips_as_begun``."""
    return _begun.get()


def scenes_of_clip(name: str, files: Sequence[str]) -> list[range]:
    """Return ``scene_ranges``, or the scenes with which a resumed run has trained on the clip of this name."""
    begun = begun_clips()
    if begun is None:
        return scene_ranges(files)
    scenes = _by_names(files)  # version 0.3.0 took all of these, and 0.2.0 none
    if any(f"{name}@{scene.start}" in begun for scene in scenes):
        return scenes
    return [] if name in begun or not begun else scene_ranges(files)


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
