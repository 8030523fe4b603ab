"""Align one clip of LQ with one of GT, shot by shot. Each result is stored when it is complete."""

import itertools
import json
import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from vsr.data.files.roots import Clip
from vsr.data.inspect.pairing.aligned import (
    BLENDED,
    DIFFERS,
    KEPT,
    REJECTED_FOLDER,
    SHORT,
    SURPLUS,
    UNMATCHED,
    AlignedShot,
    Example,
    Fit,
    Row,
)
from vsr.data.inspect.pairing.faults import SMALLEST
from vsr.data.inspect.pairing.fitting import UNRELATED, find_geometry, grey, levels, within
from vsr.media.images import Array, Frame, image_size
from vsr.tools.prepare.align.edition import Edition, clips_digest
from vsr.tools.prepare.align.matching import FASTEST, NO_PARTNER, SAMPLED, Match, Search, find_blends, match_shot
from vsr.tools.prepare.align.registration import Registration
from vsr.tools.prepare.outputs import write_image_once
from vsr.tools.prepare.scan.cuts import AROUND, FLASH, find_cuts, thumbnail
from vsr.utils.files import atomic_write, take_place
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_ahead
from vsr.utils.progress import Progress
from vsr.utils.resources import processors
from vsr.utils.trash import remove_tree

LARGEST_SCALE = 4  # the limit of the default scale; most networks, and `vsr recipes new`, support no larger one

LONGEST = 250  # frames that are fitted together; longer shots are divided
SEARCHED = 1 << 14  # frames of GT that are searched for a shot, at most
THUMBNAIL = (96, 128)  # height and width, at most
NEAR = 4  # the difference of a pair is compared with this many pairs on each side


@dataclass(frozen=True)
class Settings:
    """The arguments of ``vsr data align``; see its help."""

    scale: int | None = None
    tolerance: float = 20
    min_frames: int = 7
    most: int | None = None
    photos: bool = False
    deinterlace: str = "auto"

    def check(self) -> None:
        """Raise ValueError for a number that is out of range."""
        least_values = {"scale": 1, "tolerance": 1, "min_frames": 1, "most": self.min_frames}
        for name, least in least_values.items():
            value = getattr(self, name)
            if value is not None and not value >= least:  # NaN is refused, too
                raise ValueError(f"--{name}: expected {least} or more, got {value}.")


def default_scale(zoom: float) -> int:
    """Return the largest scale at which GT is hardly enlarged, for ``zoom`` GT pixels per LQ pixel."""
    return min(LARGEST_SCALE, max(1, int(zoom + 0.25)))


class Partners(NamedTuple):
    """The numbers of an LQ frame and of its GT frame."""

    lq: int
    gt: int


class Run(NamedTuple):
    """Consecutive pairs of a shot with the same result, such as KEPT or BLENDED, given by their positions."""

    result: str
    positions: list[int]


def read_or_make(file: Path, make: Callable[[], Any]) -> Any:
    """Return the JSON value in a file; make and write it first if an earlier run has not."""
    if not file.exists():
        text = json.dumps(make())
        with atomic_write(file, "w") as out:
            out.write(text)
    return json.loads(file.read_text(encoding="utf-8"))


class ClipAligner:
    """Finds the frames of an LQ clip in a GT clip, and writes the pairs below ``root``.

    Args:
        work: The folder for this clip's thumbnails and for the results of its shots.
    """

    def __init__(self, lq: Clip, gt: Clip, root: Path, work: Path, settings: Settings) -> None:
        work.mkdir(parents=True, exist_ok=True)
        self.name = lq.name
        self.root = root
        self.work = work
        self.settings = settings
        self.lq = Edition(lq, settings.deinterlace)
        self.gt = Edition(gt, "auto")
        height, width = next(self.lq.frames([0])).shape[:2]
        size = min(height, THUMBNAIL[0]), min(width, THUMBNAIL[1])
        self.lq.index(size, work / "lq.grey")
        self.gt.index(size, work.parent / f"{clips_digest([gt])} {size}.grey")  # several clips of LQ may use it

        self.are_photos = settings.photos or _has_several_sizes(lq) or _has_several_sizes(gt)
        self.cuts: list[int] = []
        if not self.are_photos:
            self.cuts = read_or_make(work / "cuts.json", self._find_cuts)
            most_are_new_scenes = len(self.cuts) >= (len(self.lq) - 1) / 2
            self.are_photos = not lq.is_video and most_are_new_scenes

        search_step = 1 if self.are_photos else math.ceil(len(self.gt) / SEARCHED)
        self.search = Search(self.gt, search_step)
        self.gt_numbers = {self.gt.name(number): number for number in range(len(gt.files))}
        self.last_match: Match | None = None
        self.progress = Progress(f"aligning {lq.folder}", len(self.lq), unit="frames")

    def run(self) -> list[AlignedShot]:
        starts = range(len(self.lq)) if self.are_photos else [0, *self.cuts]
        shots: list[AlignedShot] = []
        for start, stop in itertools.pairwise([*starts, len(self.lq)]):
            for part in np.array_split(range(start, stop), math.ceil((stop - start) / LONGEST)):
                shots += self._shots(part.tolist())
            self.progress.others(stop)
        self.progress.end()
        return shots

    def _find_cuts(self) -> list[int]:
        progress = Progress(f"finding cuts in {self.lq.clip.folder}", len(self.lq), unit="frames")
        context = AROUND + FLASH  # frames on each side that decide about a cut
        cuts = []
        for first in range(0, len(self.lq), LONGEST):
            start = max(0, first - context)
            thumbnails = [thumbnail(picture) for picture in self.lq.thumbnails(start, LONGEST + 2 * context)]
            found = [start + position for position in find_cuts(thumbnails)]
            cuts += [number for number in found if first <= number < first + LONGEST]
            progress.step(min(LONGEST, len(self.lq) - first))
        return cuts

    def _shots(self, numbers: list[int]) -> Iterator[AlignedShot]:
        """Align these LQ frames and yield the results. Frames without a match in GT are retried in smaller groups."""
        stored = read_or_make(self.work / f"{numbers[0]}-{numbers[-1]}.json", lambda: self._shot_as_json(numbers))
        lost = numbers
        if stored:
            partners, geometry, error = stored["match"]
            self.last_match = Match(partners, np.array(geometry), error)
            lost = [number for number, partner in zip(numbers, partners, strict=True) if partner == NO_PARTNER]
            yield AlignedShot.from_json(stored)
        if lost == numbers:  # the search uses the middle frame, so each half gets a new attempt with another frame
            middle = len(lost) // 2
            parts = [lost[:middle], lost[middle:]]
        else:
            parts = [part.tolist() for part in np.split(np.array(lost, int), np.flatnonzero(np.diff(lost) > 1) + 1)]
        for part in filter(None, parts):
            if len(part) >= max(2, self.settings.min_frames):
                yield from self._shots(part)
            else:
                self.progress.step(len(part))
                yield AlignedShot([Row(self.name, self.lq.name(number), "", None, UNMATCHED) for number in part])

    def _shot_as_json(self, numbers: list[int]) -> dict[str, Any]:
        """Align consecutive frames; return the shot with its match, or an empty dict if it is not in GT."""
        thumbnails = self.lq.thumbnails(numbers[0], len(numbers))
        if self.are_photos:
            match = self._match_photo(numbers[0])
        else:
            match = match_shot(thumbnails, self.gt, self.search, self.last_match)
        if match is None:
            return {}
        found = [Partners(lq, gt) for lq, gt in zip(numbers, match.partners, strict=True) if gt != NO_PARTNER]
        if not found:
            return {}
        pairs = found[: self.settings.most]
        surplus = found[len(pairs) :]
        registration = Registration(
            list(self._frames(list(spread(pairs, SAMPLED)))),
            match.geometry,
            self._scale,
            perspective=self.are_photos,
            tolerance=self.settings.tolerance,
        )
        if min(registration.region.height, registration.region.width) < SMALLEST:
            return {}
        blended = [False] * len(pairs)
        if not self.are_photos:
            compared = thumbnails[[pair.lq - numbers[0] for pair in pairs]]
            blended = find_blends(compared, self.gt, [pair.gt for pair in pairs], registration.geometry)
        shot = self._write(pairs, blended, registration)
        self.progress.step(len(surplus))
        unused = [Row(self.name, self.lq.name(pair.lq), self.gt.name(pair.gt), None, SURPLUS) for pair in surplus]
        stored = replace(shot, rows=[*shot.rows, *unused]).to_json()
        stored["match"] = match.partners, registration.geometry.tolist(), match.error
        return stored

    def _match_photo(self, number: int) -> Match | None:
        """Find a photo in GT: under its own name, or else by what it shows."""
        lq = _grey_picture(self.lq, number, side=512)
        candidates = self.search.places(self.lq.thumbnails(number)[0], 0)
        namesake = self.gt_numbers.get(self.lq.name(number))
        if namesake is not None:
            candidates = itertools.chain([(namesake, np.eye(3))], candidates)
        matches = []
        for gt_number, rough in candidates:
            geometry, error = find_geometry(lq, _grey_picture(self.gt, gt_number, side=1024), rough, perspective=True)
            if error < UNRELATED:
                matches.append(Match([gt_number], geometry, error))
            if error < UNRELATED / 3:  # certain enough to skip the other candidates
                break
        return min(matches, key=lambda match: match.error, default=None)

    def _frames(self, pairs: Sequence[Partners]) -> Iterator[tuple[Frame, Frame]]:
        lq = self.lq.frames([pair.lq for pair in pairs])
        gt = self.gt.frames([pair.gt for pair in pairs])
        return zip(lq, gt, strict=True)

    def _scale(self, zoom: float) -> int:
        """Return the scale of all pairs; by default the first shot of the job decides it."""
        return self.settings.scale or int(read_or_make(self.work.parent / "scale.json", lambda: default_scale(zoom)))

    def _write(self, pairs: Sequence[Partners], blended: Sequence[bool], registration: Registration) -> AlignedShot:
        """Write all pairs to a temporary folder. Move those whose LQ matches GT to the output, as gapless clips."""
        differences = self._write_aside(pairs, registration)
        rows: list[Row] = []
        names: dict[int, str] = {}  # of the kept pairs in the output, by position
        for result, positions in find_runs(pairs, differences, blended, self.settings.tolerance):
            clip = self.name
            if result == KEPT and not self.are_photos:
                if len(positions) < self.settings.min_frames:
                    result = SHORT
                else:
                    clip = f"{self.name}_{pairs[positions[0]].lq:06d}"
            for position in positions:
                pair = pairs[position]
                row = Row(clip, self.lq.name(pair.lq), self.gt.name(pair.gt), round(differences[position], 1), result)
                rows.append(row)
                if result == KEPT:
                    frame = row.lq if self.are_photos else f"{pair.lq:08d}"
                    names[position] = f"{clip}/{frame}"
                    self._place(position, self.root, names[position])

        examples = []
        by_difference = sorted(range(len(pairs)), key=differences.__getitem__)
        if kept := [position for position in by_difference if position in names]:
            examples.append(Example("", names[kept[-1]], rows[kept[-1]]))
        if rejected := [position for position in by_difference if rows[position].result in (DIFFERS, BLENDED)]:
            worst = rejected[-1]
            examples.append(Example(REJECTED_FOLDER, f"{self.name}/{rows[worst].lq}", rows[worst]))
            self._place(worst, self.root / REJECTED_FOLDER, examples[-1].name)
        fit = Fit(
            scale=registration.scale,
            zoom=tuple(registration.zoom.tolist()),
            region=registration.region,
            colour_change=registration.colour_change,
            is_photo=self.are_photos,
            had_logo=registration.had_logo,
        )
        return AlignedShot(rows, fit, examples)

    def _write_aside(self, pairs: Sequence[Partners], registration: Registration) -> list[float]:
        """Write the pairs into the temporary work folder, and return their differences."""
        remove_tree(self.work / "frames", ignore_errors=True)

        def write(item: tuple[int, tuple[Frame, Frame]]) -> float:
            position, frames = item
            lq, gt, difference = registration.pair(*frames)
            write_image_once(self._aside(position, "lq"), lq)
            write_image_once(self._aside(position, "gt"), gt)
            return difference

        differences = []
        for difference in map_ahead(write, enumerate(self._frames(pairs)), threads=min(8, processors())):
            differences.append(difference)
            self.progress.step()
        return differences

    def _aside(self, position: int, side: str) -> Path:
        return self.work / "frames" / f"{side}{position}.png"

    def _place(self, position: int, folder: Path, name: str) -> None:
        for side in ("lq", "gt"):
            path = folder / side / f"{name}.png"
            path.parent.mkdir(parents=True, exist_ok=True)
            take_place(self._aside(position, side), path)


def _has_several_sizes(clip: Clip) -> bool:
    return len({image_size(clip.folder / file, most_bits=16) for file in clip.files}) > 1


def _grey_picture(edition: Edition, number: int, *, side: int) -> Array:
    (frame,) = edition.frames([number])
    return grey(levels(frame, within(frame.shape, side)))


def find_runs(
    pairs: Sequence[Partners], differences: Sequence[float], blended: Sequence[bool], tolerance: float
) -> list[Run]:
    """Divide the pairs of a shot into runs of consecutive pairs with the same result and no gap in LQ or GT."""
    runs: list[Run] = []
    for position, pair in enumerate(pairs):
        near = range(max(0, position - NEAR), min(len(pairs), position + NEAR + 1))
        usual = float(np.median([differences[other] for other in near]))
        # If GT lacks a frame, two LQ frames match the same GT frame, and the worse match is wrong.
        best_with_partner = min(differences[other] for other in near if pairs[other].gt == pair.gt)
        limit = min(tolerance, 2 * usual + 2, 1.5 * best_with_partner + 0.5)
        result = KEPT if differences[position] <= limit else DIFFERS
        if blended[position]:
            result = BLENDED
        previous = pairs[position - 1]
        jumps = pair.lq != previous.lq + 1 or pair.gt > previous.gt + 2 * FASTEST
        if not runs or jumps or runs[-1].result != result:
            runs.append(Run(result, []))
        runs[-1].positions.append(position)
    return runs
