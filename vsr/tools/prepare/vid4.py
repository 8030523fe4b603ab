"""Prepare Vid4 as the test recipes read it, from a copy in any of the usual layouts or by a download.

    ROOT/GT/calendar/00000000.png      the frames
         BIx4/calendar/00000000.png    reduced by antialiased bicubic interpolation, like MATLAB's
         BDx4/calendar/00000000.png    blurred (sigma 1.6) and subsampled

Source: Liu and Sun, On Bayesian Adaptive Video Super Resolution (TPAMI 2014).
"""

import logging
import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from vsr.data.files.folders import walk
from vsr.data.files.roots import absolute, in_order
from vsr.media.images import image_size, read_image
from vsr.tools.prepare import vid4_copy
from vsr.tools.prepare.downloads import opened, refuse_file_as_root
from vsr.tools.prepare.jobs import announce_images, run_jobs, target_folder
from vsr.tools.prepare.outputs import write_image_once
from vsr.tools.prepare.vimeo90k import reduced
from vsr.utils.download import download
from vsr.utils.progress import Progress
from vsr.utils.provenance import FOLDER_RECORD

log = logging.getLogger(__name__)


class Clip(NamedTuple):
    frames: int
    size: tuple[int, int]  # height, width


class FrameJob(NamedTuple):
    """A frame to write; ``kind`` is that of ``reduced``, or None for a copy."""

    source: Path
    target: Path
    kind: str | None


CLIPS = {
    "calendar": Clip(41, (576, 720)),
    "city": Clip(34, (576, 704)),
    "foliage": Clip(49, (480, 720)),
    "walk": Clip(47, (480, 720)),
}
SCALE = 4
REDUCED = {"BIx4": "bicubic", "BDx4": "bd"}
# Copies also hold enlarged and restored frames of the same size. These names of folders mark the ground truth.
GT_NAMES = frozenset({"gt", "hr", "truth", "original", "inputs"})
Frames = Mapping[str, Sequence[Path]]  # by clip


def prepare_vid4(source: str | None, root: str, *, fetch: bool, workers: int, dry_run: bool = False) -> list[str]:
    """Write GT, BIx4 and BDx4 below ``root``, and return lines that describe them. Call it again to continue.

    Those of the three folders that the user has put there are checked and kept.

    Args:
        source: A folder or an archive with Vid4; None: ``root`` is searched.
        fetch: Download the frames instead (114 MB).

    Raises:
        FileNotFoundError: A clip is missing.
        ValueError: A clip is incomplete or ambiguous, or a folder in ``root`` has other content.
        OSError: The download failed, or the disk is full or read-only.
    """
    home = absolute(root)
    refuse_file_as_root(home)
    if fetch and source is not None:
        raise ValueError(f"--download: expected no SOURCE beside it, got '{source}'. Give one of the two.")
    if fetch and dry_run:
        return [f"{home / 'download'}: to be downloaded from {vid4_copy.ADDRESS}"]
    if not fetch and source is None and not home.exists():
        raise FileNotFoundError(
            f"root: expected Vid4 in '{root}', got no such folder. Name a SOURCE, or add --download."
        )

    if fetch:
        source = str(_downloaded(home / "download"))
    searched = opened([source or str(home)], home, dry_run=dry_run)
    if not searched:
        return ["the archive is complete; its content is only listed after unpacking"]
    found = {name: _frames_of(name, searched[0], home / "GT") for name in CLIPS}

    lines = [f"{name}: {len(files)} frames in {files[0].parent}" for name, files in found.items()]
    gt = _provide(home / "GT", found, None, workers=workers, dry_run=dry_run)
    for folder, kind in REDUCED.items():
        _provide(home / folder, found if dry_run else gt, kind, workers=workers, dry_run=dry_run)
    state = "would be written" if dry_run else "are complete"
    return [*lines, f"GT, {' and '.join(REDUCED)} in {home} {state}"]


def _downloaded(folder: Path) -> Path:
    """Download the frames that are missing or damaged, and return their folder."""
    progress = Progress(str(folder), sum(clip.frames for clip in CLIPS.values()), unit="frames")
    for name, digests in vid4_copy.DIGESTS.items():
        for number, digest in enumerate(digests, 1):
            address = f"{vid4_copy.ADDRESS}/{name}/Frame%20{number:0{vid4_copy.DIGITS[name]}d}.png"
            download(address, folder / name / f"{number:03d}.png", digest=digest)
            progress.step()
    progress.end()
    return folder


def _frames_of(name: str, source: Path, output: Path) -> list[Path]:
    """Return the GT files of a clip: those in a folder of its name, or below one, that have its size.

    What an earlier run has written into ``output`` may be incomplete, so it counts only if there is nothing else.
    """
    clip = CLIPS[name]
    candidates: dict[Path, list[Path]] = {}
    for folder, images, _ in walk(source) if source.is_dir() else ():
        if images and name in _names(folder, source):
            files = [folder / image for image in in_order(images)]
            if image_size(files[0]) == clip.size:
                candidates[folder] = files
    if not candidates:
        raise FileNotFoundError(
            f"{source}: expected a folder {name} with frames of {clip.size[0]}x{clip.size[1]}, at any depth, got none. "
            "Name the folder or archive of Vid4, or add --download."
        )

    if len(candidates) > 1 and (output / FOLDER_RECORD).exists():
        candidates.pop(output / name, None)
    marked = [folder for folder in candidates if GT_NAMES & _names(folder, source)]
    folders = marked or list(candidates)
    if len(folders) > 1:
        raise ValueError(
            f"{source}: expected one folder with the ground truth of {name}, got {', '.join(map(str, folders))}. "
            "Name a folder that holds only one of them."
        )
    files = candidates[folders[0]]
    if len(files) != clip.frames:
        raise ValueError(
            f"{folders[0]}: expected the {clip.frames} frames of {name}, got {len(files)}. Results on a part of Vid4 "
            "do not compare with published ones: use another copy, or --download."
        )
    return files


def _names(folder: Path, source: Path) -> set[str]:
    """Return the names of the folders from ``source`` down to ``folder``, in lower case."""
    return {name.lower() for name in folder.relative_to(source).parts}


def _provide(folder: Path, frames: Frames, kind: str | None, *, workers: int, dry_run: bool) -> Frames:
    """Write the frames into a folder, reduced in the way ``kind``, unless it is the user's; return its files."""
    if any((folder / name).is_dir() for name in CLIPS) and not (folder / FOLDER_RECORD).exists():
        return _users_frames(folder, frames, kind)

    targets = {}
    jobs = []
    for name, files in frames.items():
        stems = [file.stem if kind else f"{number:08d}" for number, file in enumerate(files)]  # LQ is named as GT is
        targets[name] = [folder / name / f"{stem}.png" for stem in stems]
        jobs += [FrameJob(file, target, kind) for file, target in zip(files, targets[name], strict=True)]
    recipe = {"data": "Vid4", "kind": kind}
    sources = [job.source for job in jobs]
    with target_folder(folder, recipe, sources=sources, dry_run=dry_run):
        if kind is None:  # the reduced frames add little
            pixels = sum(len(files) * math.prod(image_size(files[0])) for files in frames.values())
            announce_images(folder, sources, images=len(jobs), pixels=pixels)
        if not dry_run:
            run_jobs(_write, jobs, workers=workers, what=str(folder), unit="frames")
    return targets


def _users_frames(folder: Path, frames: Frames, kind: str | None) -> Frames:
    """Return the files of a folder that vsr has not written; raise ValueError unless they are all frames."""
    found = {}
    for name, clip in CLIPS.items():
        height, width = (side // SCALE if kind else side for side in clip.size)
        images = next(walk(folder / name))[1] if (folder / name).is_dir() else []
        found[name] = [folder / name / image for image in in_order(images)]
        if len(images) != len(frames[name]) or image_size(found[name][0]) != (height, width):
            raise ValueError(
                f"{folder / name}: expected {clip.frames} frames of {height}x{width}, got {len(images)} files that are "
                f"not these. Move {folder} away, or choose another --root."
            )
    log.info("%s: is complete, and is kept as it is", folder)
    return found


def _write(job: FrameJob) -> None:
    if job.target.exists():
        return
    frame = read_image(job.source)
    write_image_once(job.target, reduced(frame, job.kind, SCALE, str(job.source)) if job.kind else frame)
