"""Scan the clips of a root, and write the list of their shots and a contact sheet into a folder.

``find_stretches`` divides each clip into shots and parts that are unfit for training, by the frames' measurements.
"""

import itertools
import logging
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from vsr.data.augment import Region
from vsr.data.files.name_lists import check_list_names
from vsr.data.files.names import gaps
from vsr.data.files.roots import absolute, existing, holds_lmdb
from vsr.data.files.scenes import scene_ranges
from vsr.data.files.shots import Shot, scanned_line
from vsr.data.files.storage import DiskStorage
from vsr.reports.pages.rendering import write_html
from vsr.tools.prepare.jobs import run_jobs, target_folder
from vsr.tools.prepare.outputs import write_lines
from vsr.tools.prepare.scan.frames import PART, STILL, Frames, Measured

log = logging.getLogger(__name__)

LIST, SHEET = "shots.txt", "sheet.html"
LONG = 20_000_000  # a video of at least this many bytes counts as long
DEINTERLACE = "# deinterlace: "  # starts the list's line for the option that data sets need to count the same frames

KINDS = ("shot", "blurred", "repeated", "fade", "flat", "black")  # of a frame; a later one takes precedence
SHOT, BLURRED, REPEATED, FADE, FLAT, BLACK = range(len(KINDS))


def scan_folder(root: str) -> Path:
    """Return the default folder for a root's scan, beside the root. An LMDB uses the folder of its source."""
    path = absolute(root)
    return path.parent / f"{path.stem if path.is_file() else path.name.removesuffix('.lmdb')}_scan"


def scan(
    root: str,
    folder: Path,
    *,
    deinterlace: str | None = None,
    keep: Collection[str] = (),
    workers: int = 0,
    dry_run: bool = False,
) -> list[str]:
    """Write LIST and SHEET into a folder; return a summary. Frames that an earlier run has measured are not read.

    Args:
        root: A video, a folder of frames, or a folder of these. Clips that cannot be read are left out, with a warning.
        deinterlace: The argument of the data sets.
        keep: See ``find_stretches``.
        workers: Processes, for short clips.

    Raises:
        FileNotFoundError: The root does not exist.
        ValueError: It has no clip that can be read, or the folder has other content.
    """
    path = existing(root, "root")
    if holds_lmdb(path):
        raise ValueError(f"{root}: expected videos or frames, got an LMDB. Scan its source: the list fits both.")
    found = DiskStorage().clips(root, "root")
    check_list_names(found, root)
    with target_folder(folder, {"scan": path.name}, dry_run=dry_run) as target:
        if dry_run:
            return [f"would scan {len(found)} clips into {folder}"]
        jobs = [Measured.below(target / ".measured", clip, deinterlace) for clip in found.values()]
        jobs = _measure(jobs, workers)
        clips = list(zip(jobs, find_stretches(list(map(_frames, jobs)), keep=keep), strict=True))
        write_lines(target / LIST, _lines(clips, target, deinterlace))
        shown = ((job.clip.name, _summary(stretches), _pictures(job, stretches)) for job, stretches in clips)
        write_html(target / SHEET, "scan.html", clips=shown, box_of=_box)
    return [
        _summary([stretch for _, stretches in clips for stretch in stretches]),
        f"contact sheet: {folder / SHEET}",
        f"list for meta_info_file: {folder / LIST}",
    ]


def _measure(jobs: Sequence[Measured], workers: int) -> list[Measured]:
    """Measure clips; return those that could be read, or raise ValueError if none could."""
    # Long clips are read in this process: workers log no progress, and Ctrl-C waits until they have finished.
    short = [job for job in jobs if len(job.clip.files) < PART and job.clip.folder.stat().st_size < LONG]
    errors: dict[Measured, str] = {}
    if short:
        results = run_jobs(Measured.measure, short, workers=workers, what="scanned", unit="clips")
        errors.update(zip(short, results, strict=True))
    for job in jobs:
        if job not in errors:
            errors[job] = job.measure()
    readable = [job for job in jobs if not errors[job]]
    if not readable:
        raise ValueError(errors[jobs[0]])
    for job in jobs:
        if errors[job]:
            log.warning("%s It is left out of the list", errors[job])
    return readable


def _frames(job: Measured) -> Frames:
    """Return the measures of a clip, with cuts also where frames are missing, or their size or scene name changes."""
    frames = job.frames()
    resumed = {after for _, after, _ in gaps(job.clip.files)}
    frames["cut"][[at for at, file in enumerate(job.clip.files) if file in resumed]] = True
    frames["cut"][[scene.start for scene in scene_ranges(job.clip.files)[1:]]] = True
    frames["cut"][1:] |= (frames["size"][1:] != frames["size"][:-1]).any(1)
    return frames


class Stretch(NamedTuple):
    """Consecutive frames of one of the KINDS, without a cut."""

    kind: str
    shot: Shot


def _lines(clips: Sequence[tuple[Measured, Sequence[Stretch]]], folder: Path, deinterlace: str | None) -> Iterator[str]:
    yield "# Shots for meta_info_file, found by vsr data scan. Only lines without # at their start are used."
    if deinterlace:
        yield DEINTERLACE + deinterlace
    for job, stretches in clips:
        for kind, shot in stretches:
            yield shot.line(job.clip.name) if kind == "shot" else f"# {shot.line(job.clip.name)} # {kind}"
    for job, _ in clips:
        yield scanned_line(job.clip, folder)


def _summary(stretches: Sequence[Stretch]) -> str:
    frames = Counter[str]()
    for kind, shot in stretches:
        frames[kind] += len(shot.frames)
    shots = [shot for kind, shot in stretches if kind == "shot"]
    barred = sum(shot.has_bars for shot in shots)
    dropped = ", ".join(f"{frames[kind]} {kind}" for kind in KINDS[1:] if frames[kind]) or "none"
    return f"{len(shots)} shots, {barred} with bars: {frames['shot']} of {frames.total()} frames; dropped: {dropped}"


def _pictures(job: Measured, stretches: Sequence[Stretch]) -> Iterator[tuple[Stretch, list[bytes]]]:
    """Yield each stretch of a clip with JPEGs of its start, its middle and its end."""
    previews = job.previews()
    upcoming = next(previews, None)
    for stretch in stretches:
        shot = stretch.shot
        files: dict[int, bytes] = {}  # by the third of the stretch
        while upcoming is not None:
            position, jpeg = upcoming
            if position not in shot.frames:
                break
            third = 3 * shot.frames.index(position) // len(shot.frames)
            if third not in files or third == 2:  # keep the first picture of a third, but the last of the final third
                files[third] = jpeg
            upcoming = next(previews, None)
        yield stretch, list(files.values())


def _box(shot: Shot) -> str:
    """Return the place of the picture within the bars, in CSS."""
    shares = zip(("top", "left", "height", "width"), shot.region, 2 * shot.size, strict=True)
    return ";".join(f"{name}:{pixels / side:.1%}" for name, pixels, side in shares)


# --- dividing a clip ----------------------------------------------------------------------------------

BLUR = 0.5  # a frame is blurred if it has less than this share of the typical sharpness
SMOOTHED = 9  # window in frames; a frame counts as blurred only if most of its window is
EDGE = 2  # pixels next to a bar that are dropped with it: they are often darker


def find_stretches(clips: Sequence[Frames], *, keep: Collection[str] = ()) -> Iterator[list[Stretch]]:
    """Yield the stretches of each clip, which cover all its frames.

    The clips are judged together. A frame's sharpness is compared with all frames of the same size, and a shot may
    repeat a shot of an earlier clip.

    Args:
        keep: The kinds of frames to keep without a check: 'blurred', 'repeated', or both.
    """
    by_size = defaultdict(list)
    for frames in clips:
        by_size[tuple(frames["size"][0])].append(frames["sharpness"][~(frames["black"] | frames["flat"])])
    usual = {size: np.quantile(np.concatenate([[0], *values]), 0.75) for size, values in by_size.items()}
    seen: dict[tuple[int, int], list[NDArray[Any]]] = defaultdict(list)
    for frames in clips:
        size = (int(frames["size"][0, 0]), int(frames["size"][0, 1]))
        least_sharpness = 0 if "blurred" in keep else BLUR * usual[size]
        kinds = _kinds(frames, least_sharpness, stills="repeated" not in keep)
        has_picture = kinds < FADE
        bars = np.zeros((2, 2))
        if has_picture.any():
            bars = np.quantile(frames["bars"][has_picture], 0.25, axis=0)
        stretches = []
        for part in _runs(kinds, np.flatnonzero(frames["cut"] & has_picture).tolist()):
            own = frames[part.start : part.stop]
            kind = kinds[part.start]
            if kind == SHOT and "repeated" not in keep and _occurred(own, seen):
                kind = REPEATED
            stretches.append(Stretch(KINDS[kind], Shot(len(frames), size, part, _picture(own, size, bars))))
        yield stretches


def _kinds(frames: Frames, least_sharpness: float, *, stills: bool) -> NDArray[Any]:
    kinds = np.full(len(frames), SHOT)
    for part in _runs(kinds, np.flatnonzero(frames["cut"]).tolist()):
        blurred = np.pad(frames["sharpness"][part] < least_sharpness, SMOOTHED // 2, "reflect")
        kinds[part] = BLURRED * (np.convolve(blurred, np.ones(SMOOTHED), "valid") > SMOOTHED / 2)
    for at in np.flatnonzero(frames["still"] & stills):
        kinds[at - STILL + 1 : at + 1] = REPEATED
    kinds[frames["dissolve"]] = FADE
    empty = frames["black"] | frames["flat"]
    for order in (slice(None), slice(None, None, -1)):
        _mark_fades(kinds[order], frames["contrast"][order], empty[order])
    kinds[frames["flat"]] = FLAT
    kinds[frames["black"]] = BLACK
    return kinds


def _mark_fades(kinds: NDArray[Any], contrast: NDArray[Any], empty: NDArray[Any]) -> None:
    """Mark the frames after empty ones in which the contrast rises from a low value."""
    for first in np.flatnonzero(empty[:-1] & ~empty[1:]) + 1:
        last = first
        while contrast[last : last + 4].max() > 1.02 * contrast[last]:
            last += 1
        if contrast[first] < 0.6 * contrast[last]:
            kinds[first : last + 1] = FADE


def _runs(kinds: NDArray[Any], cuts: Iterable[int]) -> list[range]:
    """Return the ranges of frames with one kind and no cut."""
    ends = {0, len(kinds), *cuts, *(np.flatnonzero(np.diff(kinds)) + 1).tolist()}
    return list(itertools.starmap(range, itertools.pairwise(sorted(ends))))


def _picture(frames: Frames, size: tuple[int, int], usual: NDArray[Any]) -> Region:
    """Return the part of a shot's frames within the bars.

    Dark scenery can look like a bar. So a bar counts only as far as it is symmetric, or within the ``usual`` bars.
    """
    own = np.median(frames["bars"], axis=0)
    rows = _between_bars(own[0], usual[0], size[0])
    columns = _between_bars(own[1], usual[1], size[1])
    return Region(rows.start, columns.start, len(rows), len(columns))


def _between_bars(own: NDArray[Any], usual: NDArray[Any], side: int) -> range:
    """Return the rows or columns to keep, from the widths of a shot's two opposite bars and those of its clip."""
    symmetric_or_usual = np.maximum(own.min(), np.minimum(own, usual))
    for bars in (symmetric_or_usual, usual):
        if bars.sum() <= 0.75 * side:  # wider ones are a dark scene
            before, after = (int(bar) + EDGE * int(bar >= 1) for bar in bars)
            return range(before, side - after) or range(side)
    return range(side)


def _occurred(frames: Frames, seen: dict[tuple[int, int], list[NDArray[Any]]]) -> bool:
    """Return whether ``seen`` has a shot with the same length and pictures; else add this one."""
    signs = frames["sign"][np.linspace(0, len(frames) - 1, 8, dtype=int)].astype(np.int16)
    if np.ptp(signs, axis=0).max() <= 2:  # all shots of a fixed camera look alike at this size
        return False
    level = round(signs.mean())
    alike = (other for near in (-1, 0, 1) for other in seen.get((len(frames), level + near), ()))
    if len(frames) > STILL and any(np.abs(other - signs).max() <= 1 for other in alike):
        return True
    seen[len(frames), level].append(signs)
    return False
