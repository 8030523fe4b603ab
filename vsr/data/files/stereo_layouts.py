"""Detect stereo pairs below a root: in a folder per pair, in one folder per view, in one folder, or in one picture."""

import functools
import itertools
import logging
import os
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vsr.data.files.names import spelled_as
from vsr.data.files.picture_files import SIDES
from vsr.data.files.problems import report
from vsr.data.files.roots import in_order, stem
from vsr.data.files.storage import DiskStorage
from vsr.utils.text import some

log = logging.getLogger(__name__)

# Suffixes of the names of the left and right view. A Middlebury scene of 2001 has im0 to im8, where 2 and 6 are the
# pair. Scenes of 2005 and 2006 have view0 to view6, and scenes of 2014 have im0 and im1.
MARKS = (
    ("_L", "_R"), ("_left", "_right"), ("view1", "view5"), ("im2", "im6"), ("im0", "im1"), ("hr0", "hr1"),
    ("left", "right"),
)  # fmt: skip
# Names, or parts of names, of one folder per view. image_* and colored_* are KITTI's; the last two are grey.
FOLDERS = (
    ("left", "right"), ("L", "R"), ("image_2", "image_3"), ("image_02", "image_03"), ("colored_0", "colored_1"),
    ("view1", "view5"), ("im0", "im1"), ("cam0", "cam1"), ("hr0", "hr1"), ("lr0", "lr1"),
    ("image_0", "image_1"), ("image_00", "image_01"),
)  # fmt: skip
VIEW_WORDS = {mark.strip("_").lower() for marks in (*MARKS, *FOLDERS) for mark in marks}
_GREY = FOLDERS[-2:]
_NAMED = 3  # number of files listed in a message

Files = tuple[str, str]  # left and right view


@dataclass(frozen=True)
class Views(Sequence[str]):
    """The pairs below a root. As a sequence it has their files, left, right, left ..., without storing each path.

    Args:
        keys: The names of the pairs, in order.
        same: Names of the two files in the folder of each pair, if they are the same everywhere.
        files: The two files of each pair, relative to the root. It is used if ``same`` is None.
    """

    keys: list[str]
    same: Files | None = None
    files: Mapping[str, Files] = field(default_factory=dict)

    def __len__(self) -> int:
        return 2 * len(self.keys)

    def __getitem__(self, position: Any) -> Any:
        pair, side = divmod(position, 2)
        return self.of(self.keys[pair])[side]

    def __iter__(self) -> Iterator[str]:
        return itertools.chain.from_iterable(map(self.of, self.keys))

    def spelled_as(self, known: Sequence[str]) -> "Views":
        """Return the same pairs, named in the spelling of ``known`` (another Unicode form)."""
        spelled = spelled_as(self.keys, known)
        if spelled == self.keys:
            return self
        names = dict(zip(self.keys, spelled, strict=True))
        return Views(list(names.values()), files={name: self.of(key) for key, name in names.items()})

    def of(self, key: str) -> Files:
        """Return the paths of the left and right view, relative to the root."""
        return self.files[key] if self.same is None else (f"{key}/{self.same[0]}", f"{key}/{self.same[1]}")


def pairs_in(folder: str | Path) -> list[tuple[Path, Path]]:
    """Return the files of the left and right view of each pair in a folder and its subfolders, in order."""
    root = Path(os.path.abspath(folder))
    # relative to the parent folder, so that two files in the folder itself are a pair with its name
    names = [f"{root.name}/{name}" for name in DiskStorage().images(str(root), "pairs")]
    views = find_views(names, ("lr0", "lr1"), "pairs", str(root))
    files = [views.of(key) for key in views.keys]
    return [(root.parent / left, root.parent / right) for left, right in files]


def find_views(names: Sequence[str], official: Files, argument: str, root: str, *, packed: bool = False) -> Views:
    """Find the pairs among the images below a root.

    Args:
        names: Paths of all images, in natural order.
        official: Names of the two views, without suffix, in the folder of each pair, as in NAFSSR's patches. If there
            are none, pairs are detected by ``pairs_among``.
        argument, root: The option and its folder, for error messages.
        packed: If no two images form a pair, assume that each holds both views; see ``vsr.data.files.stereo_pairs``.

    Raises:
        ValueError: There are no pairs, a view has no partner, or it is ambiguous which two belong together.
    """
    counts: dict[str, int] = {}
    suffixes: dict[str, str] = {}  # each with an example
    folders: dict[str, None] = {}
    sides = {official[0]: 1, official[1]: 2}
    for name in names:  # there may be a million
        folder, _, file = name.rpartition("/")
        view, _, ending = file.rpartition(".")
        side = sides.get(view)
        folders[folder] = None
        if side is not None:
            counts[folder] = counts.get(folder, 0) | side
            suffixes.setdefault(ending, name)
    if not counts and (pairs := pairs_among(names, f"{argument}: '{root}'")):
        return Views(list(pairs), files=pairs)
    if not counts and packed:
        pairs = _in_one_picture(names, f"{argument}: '{root}'")
        return Views(list(pairs), files=pairs)
    if not counts or "" in counts:
        got = f"files such as {names[0]}" if not counts else "them in the folder itself"
        raise ValueError(
            f"{argument}: expected folders with {official[0]} and {official[1]}, two views, each in '{root}', got "
            f"{got}. "
            "Name the folder above them, or above two folders such as left and right or image_2 and image_3, or let "
            "names end with _L and _R. If each picture holds both views, a data set reads them with frame_packing."
        )
    if len(suffixes) > 1:
        files = " and ".join(list(suffixes.values())[:2])
        raise ValueError(f"{argument}: expected files of one kind in '{root}', got {files}. Convert or remove some.")
    single = {folder: official[1] if found == 1 else official[0] for folder, found in counts.items() if found != 3}
    if single:
        lacking = [f"{folder} (no {view})" for folder, view in single.items()]
        error = ValueError(
            f"{argument}: expected both views in each folder of '{root}', got one alone in {len(single)} of "
            f"{len(counts)}: {some(lacking, _NAMED)}. Complete or remove them."
        )
        report(error, (f"{os.path.join(root, folder)}: expected {view}, got none." for folder, view in single.items()))
    if others := [folder or "." for folder in folders if folder not in counts]:
        log.info("%s: ignored %d folders without %s and %s: %s", argument, len(others), *official, some(others, _NAMED))
    suffix = f".{next(iter(suffixes))}"
    return Views(
        [folder for folder in counts if folder not in single], same=(official[0] + suffix, official[1] + suffix)
    )


def pairs_among(names: Sequence[str], place: str) -> dict[str, Files]:
    """Return the pairs among images, by name: in one folder per view (see FOLDERS), or else by suffixes (MARKS).

    ``names`` are relative to the root ``place``. A pair is named after its path without the folder, mark and suffix
    that distinguish the views. A view without a partner, or with several, raises ValueError.
    """
    folders: dict[str, list[str]] = defaultdict(list)
    for name in names:
        folder, _, file = name.rpartition("/")
        folders[folder].append(file)
    pairs = in_two_folders(folders, place) or _side_by_side(folders, place)
    used = {name for files in pairs.values() for name in files}
    if pairs and (others := [name for name in names if name not in used]):
        log.info("%s: ignored %d images that belong to no pair, such as %s", place, len(others), others[0])
    return {name: pairs[name] for name in in_order(list(pairs))}


def in_two_folders(folders: Mapping[str, Sequence[str]], place: str) -> dict[str, Files]:
    """Pair the images in a folder of left views with those in a folder of right views."""
    # found[path without the mark][marks] is (left folder, right folder).
    found: dict[str, dict[Files, Files]] = defaultdict(dict)
    for left in folders:
        for common, marks, right in _partners(left, folders):
            if marks in found[common]:
                raise _unclear(place, found[common][marks][0], left)
            found[common][marks] = left, right
    pairs: dict[str, Files] = {}
    for common, by_marks in found.items():
        both = [by_marks[marks] for marks in by_marks if marks not in _GREY] or list(by_marks.values())
        if len(both) > 1:
            raise _unclear(place, both[0][0], both[1][0])
        left, right = both[0]
        names = _by_name(folders[left], 0), _by_name(folders[right], 1)
        alone = [f"{left}/{names[0][name]}" for name in names[0].keys() - names[1].keys()]
        alone += [f"{right}/{names[1][name]}" for name in names[1].keys() - names[0].keys()]
        _refuse_alone(place, alone)
        for name, file in names[0].items():
            pairs[f"{common}/{name}".lstrip("/")] = f"{left}/{file}", f"{right}/{names[1][name]}"
    return pairs


def _partners(left: str, folders: Mapping[str, object]) -> Iterator[tuple[str, Files, str]]:
    """For a folder of left views, yield its path without the mark, the marks, and the folder of right views."""
    parts = left.split("/")
    for place, part in enumerate(parts):
        for marks in FOLDERS:
            other = _exchanged(part, marks)
            right = "/".join([*parts[:place], other, *parts[place + 1 :]])
            if other and right in folders:
                yield "/".join([*parts[:place], *parts[place + 1 :]]), marks, right


@functools.lru_cache(1 << 12)
def _exchanged(name: str, marks: Files) -> str:
    """Return a folder's name with the left mark replaced by the right one, keeping its case; '' without a mark."""
    match = re.search(rf"(?<![A-Za-z0-9]){marks[0]}(?![A-Za-z0-9])", name, re.IGNORECASE)
    if match is None:
        return ""
    other = marks[1].upper() if match[0].isupper() else marks[1].lower()
    if match[0].istitle() and len(other) > 1:
        other = other.capitalize()
    return name[: match.start()] + other + name[match.end() :]


def _by_name(files: Sequence[str], side: int) -> dict[str, str]:
    """Return the files of one view by their names without suffix, and without a mark that all of them share."""
    stems = [stem(file) for file in files]
    mark = next((marks[side] for marks in MARKS if all(name.endswith(marks[side]) for name in stems)), "")
    if mark:
        stems = [name.removesuffix(mark).rstrip("_-") or name for name in stems]
    return dict(zip(stems, files, strict=True))


def _side_by_side(folders: Mapping[str, Sequence[str]], place: str) -> dict[str, Files]:
    """Pair the images of each folder by the suffixes in MARKS; the first entry that gives a pair is used."""
    pairs: dict[str, Files] = {}
    alone: list[str] = []
    for folder, files in folders.items():
        for marks in MARKS:
            views = [
                {stem(file).removesuffix(mark).rstrip("_-"): file for file in files if stem(file).endswith(mark)}
                for mark in marks
            ]
            both = views[0].keys() & views[1].keys()
            if not both or (marks == ("im2", "im6") and _is_septuplet(files)):
                continue
            alone += [
                f"{folder}/{file}".lstrip("/") for view in views for name, file in view.items() if name not in both
            ]
            for name in views[0].keys() & both:
                key = "/".join(part for part in (folder, name) if part)
                if key:  # otherwise the pair would have no name
                    pairs[key] = tuple(f"{folder}/{view[name]}".lstrip("/") for view in views)  # type: ignore[assignment]
            break
    if pairs:
        _refuse_alone(place, alone)
    return pairs


def _in_one_picture(names: Sequence[str], place: str) -> dict[str, Files]:
    """Return the two views of each image, by its path without suffix."""
    files: dict[str, str] = {}
    for name in names:
        first = files.setdefault(stem(name), name)
        if first != name:
            raise ValueError(f"{place}: expected one picture for each name, got {first} and {name}. Remove one.")
    return {key: (f"{name}/{SIDES[0]}", f"{name}/{SIDES[1]}") for key, name in files.items()}


def _is_septuplet(files: Sequence[str]) -> bool:
    """Return whether images are the frames im1 to im7 of Vimeo-90K instead of views."""
    return {f"im{number}" for number in range(1, 8)} == {stem(file) for file in files}


def _refuse_alone(place: str, alone: Sequence[str]) -> None:
    if alone:
        raise ValueError(
            f"{place}: expected a left and a right view of every pair, got one without the other: "
            f"{some(in_order(list(alone)), _NAMED)} ({len(alone)} in total). Complete or remove them."
        )


def _unclear(place: str, one: str, other: str) -> ValueError:
    return ValueError(
        f"{place}: expected one folder for the left views, got {one} and {other}. Choose a folder with only one kind "
        "of pairs, or move the others away."
    )
