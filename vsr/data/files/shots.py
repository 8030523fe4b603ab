"""Lists of shots, as written by `vsr data scan`: parts of clips that data sets use as clips of their own.

    film 2400 (1080,1920,3) frames 120-245 rows 140-939 columns 0-1919

A line is BasicSR's line of a clip, followed by the shot's frames and the rows and columns within its black bars.
Ranges count from 0 and include their end. This shot is named film@120.

    # scanned: 5f0c1e7a9b3d2c48 "../film.mp4"

Such a line has a hash of the file or folder that was scanned, and its path relative to the list.
"""

import itertools
import json
import math
import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from vsr.data.augment import Region
from vsr.data.files.name_lists import SHOT, Roots, list_lines
from vsr.data.files.names import match_names, pick
from vsr.data.files.roots import Clip, absolute
from vsr.utils.files import way_to
from vsr.utils.provenance import content_mark, short_digest

FORM = "clip n (h,w,c) frames A-B rows A-B columns A-B"
_LINE = re.compile(r"(.+?)\s+(\d+)\s+\((\d+),\s*(\d+),\s*\d\)" + SHOT)
_SCANNED = re.compile(r'# scanned: (?P<digest>[0-9a-f]+) (?P<path>".*")')
_SCAN_AGAIN = "Scan it again; if you have edited the list, move it away first"


class Shot(NamedTuple):
    """Consecutive frames of a clip.

    Args:
        total: Number of frames of the whole clip.
        size: (height, width) of its frames.
        frames: Positions of the shot's frames.
        region: The part of the frames within their bars.
    """

    total: int
    size: tuple[int, int]
    frames: range
    region: Region

    @property
    def has_bars(self) -> bool:
        return (self.region.height, self.region.width) != self.size

    def name(self, clip: str) -> str:
        return f"{clip}@{self.frames.start}"

    def line(self, clip: str) -> str:
        (top, left, height, width) = self.region
        frames = self.frames
        return (
            f"{clip} {self.total} ({self.size[0]},{self.size[1]},3) frames {frames[0]}-{frames[-1]} "
            f"rows {top}-{top + height - 1} columns {left}-{left + width - 1}"
        )

    def used(self, frames: Sequence[int] | None) -> range:
        """Return the shot's frames within [first, last], counted from the shot's start; -1 is its last frame."""
        if frames is not None and len(frames) != 2:
            raise ValueError(f"frames: expected [first, last], got {list(frames)}.")
        first, last = frames or (0, -1)
        return self.frames[first : last + 1 or None]

    def check_length(self, clip: str, total: int) -> None:
        """Raise ValueError unless the clip has the stated number of frames."""
        if total != self.total:
            raise ValueError(
                f"meta_info_file: clip '{clip}': expected {self.total} frames, found {total}. Scan it again, "
                "with the data set's deinterlace."
            )

    def check_size(self, clip: str, size: tuple[int, int]) -> None:
        """Raise ValueError unless frames have the stated (height, width), or another of the same proportions."""
        small, large = sorted((size, self.size), key=max)
        factor = max(large) / max(small)
        if any(abs(side / factor - reduced) > 2 for side, reduced in zip(large, small, strict=True)):
            raise ValueError(
                f"meta_info_file: clip '{clip}': expected frames of {self.size[0]}x{self.size[1]}, or resized ones of "
                f"these proportions, found {size[0]}x{size[1]}. {_SCAN_AGAIN}."
            )

    def region_in(self, size: tuple[int, int]) -> Region:
        """Return the pixels within the bars in a version of the clip that has this (height, width)."""
        down, across = self._factors(size)
        top = math.ceil(self.region.top / down)
        left = math.ceil(self.region.left / across)
        bottom = min(size[0], int((self.region.top + self.region.height) / down + 1e-9))
        right = min(size[1], int((self.region.left + self.region.width) / across + 1e-9))
        return Region(top, left, bottom - top, right - left)

    def _factors(self, size: tuple[int, int]) -> tuple[float, float]:
        """Return the vertical and horizontal downscaling factors from the listed size to this (height, width)."""
        whole = max(self.size) // max(size)
        if whole and (self.size[0] // whole, self.size[1] // whole) == size:
            return whole, whole  # downscaling by an integer drops the remaining pixels, and does not stretch
        return self.size[0] / size[0], self.size[1] / size[1]


def read_shots(path: str, known: Collection[str], *, roots: Roots = ()) -> dict[str, list[Shot]]:
    """Return the shots of each clip in a list, in order; empty for another kind of list. See ``read_clip_list``."""
    lines = list_lines(path, "meta_info_file")
    if not any(re.search(SHOT, line) for _, line in lines):
        return {}
    matches = [_LINE.fullmatch(line) for _, line in lines]
    names = match_names([match[1] if match else "" for match in matches], known, roots=roots)
    shots: dict[str, list[Shot]] = {}
    for (number, line), match, name in zip(lines, matches, names, strict=True):
        if line.startswith("#") and name not in known:
            continue
        shot = _shot(*map(int, match.groups()[1:])) if match else None
        if shot is None:
            raise ValueError(
                f"{path}:{number}: expected '{FORM}' with ranges within n, h and w, got '{line[:200]}'. Correct it."
            )
        shots.setdefault(name, []).append(shot)
    if not shots:
        raise ValueError(f"{path}: expected a shot, got only comments. Remove the # before the lines to use.")
    for name, found in shots.items():
        found.sort(key=lambda shot: shot.frames.start)
        for one, other in itertools.pairwise(found):
            if other.frames.start in one.frames:
                raise ValueError(f"{path}: expected each frame once, got {other.name(name)} within {one.name(name)}.")
    return shots


def _shot(total: int, height: int, width: int, *ends: int) -> Shot | None:
    """Return the shot with the numbers of a line; None if a range is empty or outside the clip."""
    frames, rows, columns = ranges = [range(ends[i], ends[i + 1] + 1) for i in (0, 2, 4)]
    if not all(part and part.stop <= most for part, most in zip(ranges, (total, height, width), strict=True)):
        return None
    return Shot(total, (height, width), frames, Region(rows.start, columns.start, len(rows), len(columns)))


def scanned_line(clip: Clip, list_folder: Path) -> str:
    """Return the '# scanned:' line with a clip's hash, which ``check_unchanged`` verifies."""
    return f"# scanned: {_clip_digest(clip)} {json.dumps(way_to(clip.folder, list_folder))}"


def check_unchanged(path: str, clips: Iterable[Clip]) -> None:
    """Raise ValueError if a clip's file or folder has changed since it was scanned for the list.

    Other versions of a clip, such as its LQ or an LMDB, have other paths and are not compared.
    """
    scanned = {}
    for number, line in list_lines(path, "meta_info_file"):
        if match := _SCANNED.fullmatch(line):
            scanned[match["path"]] = number, match["digest"]
    if not scanned:
        return
    list_folder = os.path.dirname(absolute(path))
    for clip in clips:
        number, digest = scanned.get(json.dumps(way_to(clip.folder, list_folder)), (0, None))
        if digest is not None and digest != _clip_digest(clip):
            raise ValueError(
                f"{path}:{number}: expected {clip.folder} as it was scanned, but it has changed since. {_SCAN_AGAIN}. "
                "If its cuts and bars are the same, remove this line instead."
            )


def _clip_digest(clip: Clip) -> str:
    if clip.is_video:
        return content_mark(clip.folder)
    positions = (0, len(clip.files) // 2, -1)
    return short_digest(" ".join(content_mark(Path(clip.path(position))) for position in positions).encode())


def selected_shots(
    shots: Mapping[str, Sequence[Shot]],
    known: Iterable[str],
    clips: Sequence[str] | None,
    exclude: Sequence[str] | None,
) -> dict[str, list[Shot]]:
    """Return the shots selected by ``clips`` and ``exclude_clips``, which name shots or whole clips."""
    names = dict.fromkeys([*(shot.name(clip) for clip in shots for shot in shots[clip]), *known])
    wanted = set(names if clips is None else pick(clips, names, "clips"))
    unwanted = set(pick(exclude or [], names, "exclude_clips"))
    chosen: dict[str, list[Shot]] = {}
    for clip, found in shots.items():
        for shot in found:
            if (own := {clip, shot.name(clip)}) & wanted and not own & unwanted:
                chosen.setdefault(clip, []).append(shot)
    return chosen
