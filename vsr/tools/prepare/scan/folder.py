"""Scan the clips of a root, and write the list of their shots and a contact sheet into a folder."""

import logging
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from vsr.data.files.images import DiskStorage
from vsr.data.files.name_lists import check_list_names
from vsr.data.files.names import gaps
from vsr.data.files.roots import absolute, existing, holds_lmdb
from vsr.data.files.scenes import scene_ranges
from vsr.data.files.shots import Shot, scanned_line
from vsr.reports.pages.report_page import write_html
from vsr.tools.prepare.jobs import run_jobs, target_folder
from vsr.tools.prepare.outputs import write_lines
from vsr.tools.prepare.scan.frames import PART, Frames, Measured
from vsr.tools.prepare.scan.stretches import KINDS, Stretch, find_stretches

log = logging.getLogger(__name__)

LIST, SHEET = "shots.txt", "sheet.html"
LONG = 20_000_000  # bytes from which a video is long
DEINTERLACE = "# deinterlace: "  # begins a line of the list if data sets need this option to count the same frames


def scan_folder(root: str) -> Path:
    """Return the default folder for the scan of a root: beside it. An LMDB shares that of its source."""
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
            if third not in files or third == 2:  # of the last third the last picture, else the first
                files[third] = jpeg
            upcoming = next(previews, None)
        yield stretch, list(files.values())


def _box(shot: Shot) -> str:
    """Return the place of the picture within the bars, in CSS."""
    shares = zip(("top", "left", "height", "width"), shot.region, 2 * shot.size, strict=True)
    return ";".join(f"{name}:{pixels / side:.1%}" for name, pixels, side in shares)
