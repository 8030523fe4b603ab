"""Make training patches (as in iPASSR) and test sets from stereo pairs.

Source: Wang et al., Symmetric Parallax Attention for Stereo Image Super-Resolution (iPASSR, CVPRW 2021), whose
patches are used for training NAFSSR; for the layout see ``vsr.data.sets.paired_stereo_image``.
"""

import functools
import itertools
import logging
import math
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from vsr.data.augment import Region
from vsr.data.files.disparity import MULTIPLE, Disparity, read_disparity
from vsr.data.files.roots import absolute
from vsr.media.images import Frame, read_image
from vsr.tools.prepare.estimates import announce_images
from vsr.tools.prepare.jobs import run_jobs, target_folder
from vsr.tools.prepare.lmdb_sources import ImageToStore, Shared, Sources
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.tools.prepare.outputs import write_image_once
from vsr.tools.prepare.stereo_files import StereoFiles
from vsr.utils.files import way_to, write_once
from vsr.utils.resize import imresize
from vsr.utils.text import some

log = logging.getLogger(__name__)

PATCH = (30, 90)  # height and width in LQ pixels
STRIDE = 20  # distance between patches in LQ pixels
MARGIN = (2, 4)  # unused LQ pixels before the first patch, and at least after the last one
SCALES = (2, 4)
_SUBSETS = {"hr": 1} | {f"lr_x{scale}": scale for scale in SCALES}  # of a test set: by how much each is reduced


class PairSet(NamedTuple):
    """Pairs from which patches are cut."""

    root: Path
    pairs: Sequence[StereoFiles]
    halved: bool = False  # reduce them to half their size first, as for training on Middlebury
    multiple: int = MULTIPLE  # to which the sides are cropped in a test set


def patch_windows(height: int, width: int) -> list[Region]:
    """Return the patches of an LQ image, row by row from the top."""
    rows, columns = (
        range(MARGIN[0], length - part - MARGIN[1] + 1, STRIDE)
        for length, part in zip((height, width), PATCH, strict=True)
    )
    return [Region(top, left, *PATCH) for top, left in itertools.product(rows, columns)]


def high_image(path: Path, *, multiple: int, halved: bool = False) -> Frame:
    """Read a view, halve it if requested, and crop it at the bottom and right to a multiple."""
    image = read_image(path)
    image = imresize(image, 1 / 2) if halved else image
    height, width = (side // multiple * multiple for side in image.shape[:2])
    return image[:height, :width]


# --- training ------------------------------------------------------------------------------------


class _Patches(NamedTuple):
    """The patches of one pair."""

    files: StereoFiles
    halved: bool
    scale: int
    first: int  # number of the first patch
    windows: Sequence[Region]  # their positions in LQ pixels
    folder: Path = Path()  # folder of all patches; unused for an LMDB

    def named(self, kind: str, view: int) -> Iterator[tuple[str, Region]]:
        """Yield each patch's name, such as NNNNNN/hr0, and its position in the image."""
        for number, window in enumerate(self.windows, start=self.first):
            yield f"{number:06d}/{kind}{view}", window.scaled(self.scale if kind == "hr" else 1)


def plan_patches(sets: Sequence[PairSet], scale: int) -> list[_Patches]:
    """Number the patches of all pairs consecutively from 1; raise ValueError if there are none."""
    plan = []
    first = 1
    for pairs in sets:
        for files in pairs.pairs:
            height, width = ((side + pairs.halved) // (1 + pairs.halved) // scale for side in files.size)
            windows = patch_windows(height, width)
            plan.append(_Patches(files, pairs.halved, scale, first, windows))
            first += len(windows)
    if first == 1:
        size = " x ".join(str(scale * (part + sum(MARGIN))) for part in PATCH)
        raise ValueError(
            f"{sets[0].root}: expected images of {size} pixels or more at scale {scale}, got smaller ones."
        )
    if small := [patches.files.name for patches in plan if not patches.windows]:
        log.info("%d pairs are too small for a patch at scale %d, and are left out: %s", len(small), scale, some(small))
    return plan


def make_patches(
    sets: Sequence[PairSet], target: str | Path, *, scale: int, lmdb: str | None, workers: int, dry_run: bool
) -> str:
    """Write the training patches of pairs: TARGET/NNNNNN/{hr0,hr1,lr0,lr1}.png, or an LMDB TARGET.lmdb with these keys.

    The same call continues an interrupted run, as in ``make_test_set``.

    Args:
        sets: The pairs; patches are numbered in this order.
        scale: HR size / LR size.
        lmdb: Encoding of the LMDB: png, tiles or raw; None: write files.
        workers: Number of processes (for an LMDB: threads); 0: use only this one.
        dry_run: Make the same checks, write nothing.

    Returns:
        A line that describes the result or the plan.

    Raises:
        ValueError: There are no patches; the target has other content or was started with other arguments; or an image
            is damaged.
        OSError: The disk is full.
    """
    plan = plan_patches(sets, scale)
    target = Path(target)
    count = sum(len(patches.windows) for patches in plan)
    recipe = _recipe(sets, target) | {"scale": scale, "patches": count}
    pixels = 2 * count * math.prod(PATCH) * (1 + scale**2)  # two views, in LQ and in GT
    announce_images(target, _views(sets), images=4 * count, pixels=pixels, lmdb=lmdb)
    if lmdb is not None:
        images = tuple(functools.partial(_patch_images, patches) for patches in plan)
        sources = _MadeSources(sets[0].root, (), (), images)
        target = _make_lmdb(sources, target, lmdb, recipe, workers=workers, dry_run=dry_run)
    else:
        with target_folder(target, recipe, sources=_views(sets), dry_run=dry_run) as folder:
            if not dry_run:
                jobs = [patches._replace(folder=folder) for patches in plan]
                run_jobs(write_patches, jobs, workers=workers, what=str(target), unit="pairs")
    return f"{target}: {count} patches of {len(plan)} pairs{' (planned)' if dry_run else ''}"


def write_patches(patches: _Patches) -> int:
    """Write the missing patches of a pair as files; return the number of written files."""
    written = 0
    for view, path in enumerate((patches.files.left, patches.files.right)):
        missing = {
            kind: [(name, region) for name, region in patches.named(kind, view) if not _file(patches, name).exists()]
            for kind in ("hr", "lr")
        }
        if not any(missing.values()):
            continue
        high = high_image(path, multiple=patches.scale, halved=patches.halved)
        for kind, parts in missing.items():
            image = high if kind == "hr" else imresize(high, 1 / patches.scale)
            for name, part in parts:
                pixels = image[part.top : part.top + part.height, part.left : part.left + part.width]
                write_image_once(_file(patches, name), pixels)
            written += len(parts)
    return written


def _file(patches: _Patches, name: str) -> Path:
    return patches.folder / f"{name}.png"


def _patch_images(patches: _Patches) -> Iterator[ImageToStore]:
    """Yield the patches of a pair for an LMDB."""
    paths = (patches.files.left, patches.files.right)
    made: dict[str, list[Shared]] = {"hr": [], "lr": []}
    for path in paths:
        high = Shared(functools.partial(high_image, path, multiple=patches.scale, halved=patches.halved))
        made["hr"].append(high)
        made["lr"].append(Shared(functools.partial(_low_image, high, patches.scale)))
    named = [
        [(name, path, image, part) for name, part in patches.named(kind, view)]
        for kind, images in made.items()
        for view, (path, image) in enumerate(zip(paths, images, strict=True))
    ]
    for four in zip(*named, strict=True):  # keep the four images of each patch together
        for name, path, image, part in four:
            yield ImageToStore(name, path, cut=(image, part))


def _low_image(high: Shared, scale: int) -> Frame:
    return imresize(high.image(), 1 / scale)


# --- test sets -----------------------------------------------------------------------------------


def make_test_set(pairs: PairSet, target: str | Path, *, lmdb: str | None, workers: int, dry_run: bool) -> str:
    """Write a test set: TARGET/hr/NAME/{hr0,hr1}.png, and lr_x2 and lr_x4 with NAME/{lr0,lr1}.png; or three LMDBs.

    HR images are cropped at the bottom and right to multiples of ``pairs.multiple``, and never halved. If the true
    disparity is known, TARGET/disparity/NAME.npy has it with the same crop. Arguments and result are as in
    ``make_patches``.
    """
    target, multiple = Path(target), pairs.multiple
    for files in pairs.pairs:
        if min(files.size) < multiple:
            size = "x".join(map(str, files.size))
            raise ValueError(f"{files.left}: expected {multiple} pixels a side or more, got {size}. Move it away.")
    recipe = _recipe([pairs], target)
    if multiple != MULTIPLE:
        recipe["multiple"] = multiple
    known = [files for files in pairs.pairs if files.disparity]
    for files in known:  # before locking the folder, because corrected data may have other file names
        _disparity(files, multiple)
    pixels = sum(2 * math.prod(files.size) // scale**2 for files in pairs.pairs for scale in _SUBSETS.values())
    announce_images(target, _views([pairs]), images=2 * len(_SUBSETS) * len(pairs.pairs), pixels=pixels, lmdb=lmdb)
    with target_folder(
        target, recipe | {"lmdb": lmdb} | _maps(pairs), sources=_views([pairs]), dry_run=dry_run
    ) as folder:
        if lmdb is not None:
            for name, scale in _SUBSETS.items():
                images = tuple(functools.partial(_whole_images, files, scale, multiple) for files in pairs.pairs)
                sources = _MadeSources(pairs.root, (), (), images)
                _make_lmdb(sources, folder / name, lmdb, recipe, workers=workers, dry_run=dry_run)
        elif not dry_run:
            jobs = [(files, folder) for files in pairs.pairs]
            write = functools.partial(write_pair, multiple=multiple)
            run_jobs(write, jobs, workers=workers, what=str(target), unit="pairs")
        if known and not dry_run:
            maps = [(files, folder) for files in known]
            write = functools.partial(write_disparity, multiple=multiple)
            run_jobs(write, maps, workers=workers, what=f"{target}/disparity", unit="maps")
    disparities = f", {len(known)} with disparity" if known else ""
    return f"{target}: {len(pairs.pairs)} pairs{disparities}{' (planned)' if dry_run else ''}"


def write_pair(job: tuple[StereoFiles, Path], multiple: int = MULTIPLE) -> int:
    """Write the missing files of a pair into the folder of a test set; return their number."""
    files, folder = job
    written = 0
    for view, path in enumerate((files.left, files.right)):
        targets = {
            scale: folder / name / files.name / f"{_view_name(scale, view)}.png" for name, scale in _SUBSETS.items()
        }
        missing = {scale: target for scale, target in targets.items() if not target.exists()}
        if not missing:
            continue
        high = high_image(path, multiple=multiple)
        for scale, target in missing.items():
            write_image_once(target, _reduced(high, scale))
        written += len(missing)
    return written


def write_disparity(job: tuple[StereoFiles, Path], multiple: int = MULTIPLE) -> int:
    """Write a pair's disparity into the folder of a test set unless it exists; return the number of written files."""
    files, folder = job
    target = folder / "disparity" / f"{files.name}.npy"
    return int(write_once(target, lambda temporary: np.save(temporary, _disparity(files, multiple))))


def _disparity(files: StereoFiles, multiple: int) -> Disparity:
    """Return a pair's disparity, cropped like its images in a test set."""
    assert files.disparity is not None
    height, width = (side // multiple * multiple for side in files.size)
    return read_disparity(files.disparity, files.size)[:height, :width]


def _whole_images(files: StereoFiles, scale: int, multiple: int) -> Iterator[ImageToStore]:
    """Yield the two images of a pair for one LMDB of a test set."""
    part = Region(0, 0, *(side // multiple * multiple // scale for side in files.size))
    for view, path in enumerate((files.left, files.right)):
        made = Shared(functools.partial(_test_image, path, scale, multiple))
        yield ImageToStore(f"{files.name}/{_view_name(scale, view)}", path, cut=(made, part))


def _test_image(path: Path, scale: int, multiple: int) -> Frame:
    return _reduced(high_image(path, multiple=multiple), scale)


def _reduced(high: Frame, scale: int) -> Frame:
    return high if scale == 1 else imresize(high, 1 / scale)


def _view_name(scale: int, view: int) -> str:
    return f"hr{view}" if scale == 1 else f"lr{view}"


# --- writing -------------------------------------------------------------------------------------


def _recipe(sets: Sequence[PairSet], target: Path) -> dict[str, Any]:
    """Return everything that affects the content of a target."""
    return {
        "made_of": [way_to(pairs.root, target) for pairs in sets],
        "pairs": [len(pairs.pairs) for pairs in sets],
        "names": [files.name for pairs in sets for files in pairs.pairs],
    }


def _views(sets: Sequence[PairSet]) -> list[Path]:
    return [absolute(view) for pairs in sets for files in pairs.pairs for view in (files.left, files.right)]


def _maps(pairs: PairSet) -> dict[str, list[str]]:
    """Return the files with the disparities of a test set, relative to the root; empty if there are none."""
    root = os.path.expanduser(pairs.root)
    known = [os.path.relpath(files.disparity, root) for files in pairs.pairs if files.disparity]
    return {"disparity": known} if known else {}


@dataclass(frozen=True)
class _MadeSources(Sources):
    """Images for an LMDB that are made from other images.

    Args:
        made: Functions, one per pair, that yield the images without computing them.
    """

    made: tuple[Callable[[], Iterator[ImageToStore]], ...] = ()

    def stills(self) -> Iterator[ImageToStore]:
        for images in self.made:
            yield from images()

    def still_count(self) -> int:
        return sum(1 for _ in self.stills())

    def files(self) -> dict[str, Path]:
        return {source.key: source.path for source in self.stills()}


def _make_lmdb(
    sources: Sources, target: Path, encoding: str, recipe: Mapping[str, Any], *, workers: int, dry_run: bool
) -> Path:
    """Build TARGET.lmdb, or continue it; return its folder."""
    target = target.with_name(f"{target.name}.lmdb")
    if not dry_run:
        target.parent.mkdir(parents=True, exist_ok=True)
        arguments = Recipe(str(sources.root), str(target), encoding, cut=recipe)
        make_lmdb(arguments, sources=sources, workers=max(1, workers), resume=True)
    return target
