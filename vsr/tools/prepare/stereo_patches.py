"""Make training patches (as in iPASSR) and test sets from stereo pairs.

Source: Wang et al., Symmetric Parallax Attention for Stereo Image Super-Resolution (iPASSR, CVPRW 2021), whose
patches are used for training NAFSSR; for the layout see ``vsr.data.sets.paired_stereo_image``.
"""

import functools
import itertools
import logging
import math
import os
from collections.abc import Iterator, Mapping, Sequence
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
from vsr.tools.prepare.outputs import Work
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


def _reduced(high: Shared, scale: int) -> Shared:
    return high if scale == 1 else Shared(lambda: imresize(high.image(), 1 / scale))


# --- training ------------------------------------------------------------------------------------


class _Patches(NamedTuple):
    """The patches of one pair."""

    files: StereoFiles
    halved: bool
    scale: int
    first: int  # number of the first patch
    windows: Sequence[Region]  # their positions in LQ pixels

    def images(self) -> Iterator[ImageToStore]:
        """Yield NNNNNN/hr0, hr1, lr0 and lr1 of each patch together, so that they are neighbours in an LMDB."""
        views = (self.files.left, self.files.right)
        high = [Shared(functools.partial(high_image, path, multiple=self.scale, halved=self.halved)) for path in views]
        low = [_reduced(image, self.scale) for image in high]
        for number, window in enumerate(self.windows, start=self.first):
            for kind, images, part in (("hr", high, window.scaled(self.scale)), ("lr", low, window)):
                for view, path in enumerate(views):
                    yield ImageToStore(f"{number:06d}/{kind}{view}", path, cut=(images[view], part))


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


def make_patches(sets: Sequence[PairSet], target: Path, scale: int, work: Work) -> str:
    """Write the training patches of pairs: TARGET/NNNNNN/{hr0,hr1,lr0,lr1}.png, or an LMDB TARGET.lmdb with these keys.

    The patches are numbered in the order of the sets. Return a line that describes the result or the plan.

    Raises:
        ValueError: There are no patches; the target has other content or was started with other arguments; or an image
            is damaged.
        OSError: The disk is full.
    """
    plan = plan_patches(sets, scale)
    count = sum(len(patches.windows) for patches in plan)
    recipe = _recipe(sets, target) | {"scale": scale, "patches": count}
    pixels = 2 * count * math.prod(PATCH) * (1 + scale**2)  # two views, in LQ and in GT
    announce_images(target, _views(sets), images=4 * count, pixels=pixels, lmdb=work.lmdb)
    if work.lmdb is None:
        with target_folder(target, recipe, sources=_views(sets), dry_run=work.dry_run) as folder:
            work.write_files([(patches.images, folder) for patches in plan], str(target), "pairs")
    elif not work.dry_run:
        work.write_lmdb(Sources(sets[0].root, made=[patches.images for patches in plan]), target, recipe)
    return f"{target}{'.lmdb' if work.lmdb else ''}: {count} patches of {len(plan)} pairs{work.planned}"


# --- test sets -----------------------------------------------------------------------------------


def make_test_set(pairs: PairSet, target: Path, work: Work) -> str:
    """Write a test set: TARGET/hr/NAME/{hr0,hr1}.png, and lr_x2 and lr_x4 with NAME/{lr0,lr1}.png; or three LMDBs.

    HR images are cropped at the bottom and right to multiples of ``pairs.multiple``, and never halved. If the true
    disparity is known, TARGET/disparity/NAME.npy has it with the same crop. The result is as in ``make_patches``.
    """
    multiple = pairs.multiple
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
    views = _views([pairs])
    announce_images(target, views, images=len(_SUBSETS) * len(views), pixels=pixels, lmdb=work.lmdb)
    of_folder = recipe | {"lmdb": work.lmdb} | _maps(pairs)
    with target_folder(target, of_folder, sources=views, dry_run=work.dry_run) as folder:
        if work.lmdb is None:
            folders = {f"{name}/": scale for name, scale in _SUBSETS.items()}
            jobs = [(functools.partial(_whole_images, files, multiple, folders), folder) for files in pairs.pairs]
            work.write_files(jobs, str(target), "pairs")
        elif not work.dry_run:
            for name, scale in _SUBSETS.items():
                made = [functools.partial(_whole_images, files, multiple, {"": scale}) for files in pairs.pairs]
                work.write_lmdb(Sources(pairs.root, made=made), folder / name, recipe)
        if known and not work.dry_run:
            write = functools.partial(_write_disparity, folder / "disparity", multiple)
            run_jobs(write, known, workers=work.workers, what=f"{target}/disparity", unit="maps")
    disparities = f", {len(known)} with disparity" if known else ""
    return f"{target}: {len(pairs.pairs)} pairs{disparities}{work.planned}"


def _write_disparity(folder: Path, multiple: int, files: StereoFiles) -> None:
    write_once(folder / f"{files.name}.npy", lambda temporary: np.save(temporary, _disparity(files, multiple)))


def _disparity(files: StereoFiles, multiple: int) -> Disparity:
    """Return a pair's disparity, cropped like its images in a test set."""
    assert files.disparity is not None
    height, width = (side // multiple * multiple for side in files.size)
    return read_disparity(files.disparity, files.size)[:height, :width]


def _whole_images(files: StereoFiles, multiple: int, scales: Mapping[str, int]) -> Iterator[ImageToStore]:
    """Yield the views of a pair for a test set; ``scales`` has their reductions, by the beginning of their keys."""
    for view, path in enumerate((files.left, files.right)):
        high = Shared(functools.partial(high_image, path, multiple=multiple))
        for start, scale in scales.items():
            key = f"{start}{files.name}/{'hr' if scale == 1 else 'lr'}{view}"
            part = Region(0, 0, *(side // multiple * multiple // scale for side in files.size))
            yield ImageToStore(key, path, cut=(_reduced(high, scale), part))


# --- records -------------------------------------------------------------------------------------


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
