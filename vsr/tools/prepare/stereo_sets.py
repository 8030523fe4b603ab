"""Make training patches and test sets of Flickr1024, Middlebury, KITTI and other stereo pairs.

The patches are those of Wang et al., Symmetric Parallax Attention for Stereo Image Super-Resolution (iPASSR, CVPRW
2021), on which NAFSSR is trained. For the layout see ``vsr.data.sets.paired_stereo_image``.
"""

import functools
import itertools
import logging
import math
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from vsr.data.augment import Region
from vsr.data.files.disparity import KITTI_MULTIPLE, MULTIPLE, Disparity, read_disparity
from vsr.data.files.folders import is_litter
from vsr.data.files.name_lists import read_image_list
from vsr.data.files.names import log_left_out, pick
from vsr.data.files.roots import absolute, existing
from vsr.data.inspect.pairing.bad_truth import check_before_cutting
from vsr.data.inspect.pairing.roles import GT, LQ, role_of
from vsr.media.images import Frame, read_image
from vsr.tools.prepare.downloads import NOT_UNPACKED, unpacked_name
from vsr.tools.prepare.jobs import announce_images, images_in, run_jobs, target_folder
from vsr.tools.prepare.lmdb_sources import ImageToStore, Shared, Sources
from vsr.tools.prepare.outputs import Work
from vsr.tools.prepare.stereo_files import (
    KITTI,
    StereoFiles,
    find_kitti,
    find_marked,
    holds_only_lq,
    subfolders,
    without_wrapping,
)
from vsr.utils.archives import safe_unpack
from vsr.utils.files import way_to, write_once
from vsr.utils.resize import imresize
from vsr.utils.text import some

log = logging.getLogger(__name__)

FLICKR = {"train": ("Train", 800), "val": ("Validation", 112), "test": ("Test", 112)}  # folder, number of pairs
TEST_NAMES = {"middlebury": "Middlebury", "kitti2012": "KITTI2012", "kitti2015": "KITTI2015"}
PUBLISHED = {2: 298143, 4: 49020}  # number of patches from Middlebury's 60 and Flickr1024's 800 pairs, by scale
# The five test scenes of Middlebury, in any version: Piano-perfect, MotorcycleE.
_MIDDLEBURY_TEST = re.compile(r"(cloth2|motorcycle|piano|pipes|sword2)", re.IGNORECASE)
SCALES = (2, 4)


def prepare_flickr1024(
    root: str,
    output: str,
    *,
    middlebury: str | None = None,
    scales: Sequence[int] = (4,),
    parts: Sequence[str] = (),
    **how: Any,
) -> list[str]:
    """Run ``vsr data prepare flickr1024``, whose help explains the arguments; ``how`` has those of ``Work``.

    All images are checked before anything is written. Return lines that describe the result or the plan.
    """
    work = Work(**how)
    output = os.path.expanduser(output)
    top = _unpacked(root, output, "root", named="flickr1024", dry_run=work.dry_run)
    scenes = _unpacked(middlebury, output, "middlebury", dry_run=work.dry_run) if middlebury is not None else None
    if top is None or (middlebury is not None and scenes is None):
        return [NOT_UNPACKED]
    inside = _by_small_name(top)
    if "flickr1024" in inside and not _flickr_parts(top):  # iPASSR's data/train
        top = inside["flickr1024"]
        trains = "train" in (parts or _flickr_parts(top))
        if trains and scenes is None and "middlebury" in inside and images_in(inside["middlebury"]):
            scenes = inside["middlebury"]
            log.info("%s: taken as --middlebury", scenes)
    there = _flickr_parts(top)
    chosen = list(parts or there)
    missing = [FLICKR[part][0] for part in chosen if part not in there]
    if missing or not chosen:
        wanted = ", ".join(missing or [name for name, _ in FLICKR.values()])
        is_test_set = "hr" in _by_small_name(top)
        advice = f" {top} is a test set of iPASSR, which needs no preparation: move it to {output}/test." * is_test_set
        raise FileNotFoundError(
            f"root: expected the folders {wanted} of Flickr1024 in '{root}', got none of them.{advice}"
        )
    if middlebury is not None and "train" not in chosen:
        raise ValueError("middlebury: expected Flickr1024's Train as well, got none. Use `vsr data prepare stereo`.")
    sets = {}
    for part in chosen:
        _, published = FLICKR[part]
        folder = there[part]
        if not parts and len(chosen) > 1 and holds_only_lq(folder):
            log.info("%s: skipped, as it has only folders that are named like LQ", folder)
            continue
        sets[part] = PairSet(folder, find_marked(folder))
        if len(sets[part].pairs) != published:
            log.warning("%s: has %d pairs, but %d were published", folder, len(sets[part].pairs), published)
    train = [sets["train"]] if "train" in sets else []
    if scenes is not None:
        train.insert(0, PairSet(scenes, _without_test_scenes(find_marked(scenes, "middlebury")), halved=True))
    lines = []
    for scale in scales if train else ():
        lines.append(make_patches(train, Path(output) / f"patches_x{scale}", scale, work))
        if scenes is not None and scale in PUBLISHED:
            lines[-1] += f" (published: {PUBLISHED[scale]})"
    for part in [part for part in sets if part != "train"]:
        lines.append(make_test_set(sets[part], Path(output) / part / "Flickr1024", work))
    return lines


def _flickr_parts(top: Path) -> dict[str, Path]:
    """Return the folder of each part. Images directly in ``top`` are the part that its name states, or else train."""
    inside = _by_small_name(top)
    found = {part: inside[name.lower()] for part, (name, _) in FLICKR.items() if name.lower() in inside}
    if found or not images_in(top):
        return found
    words = re.findall("[a-z]+", top.name.lower())  # Test, Validation, Flickr1024_val
    named = (part for part, (name, _) in FLICKR.items() if part in words or name.lower() in words)
    return {next(named, "train"): top}


def _by_small_name(folder: Path) -> dict[str, Path]:
    return {name.lower(): folder / name for name in subfolders(folder)}


def prepare_stereo(
    kind: str,
    root: str,
    output: str,
    *,
    names_file: str | None = None,
    name: str | None = None,
    train: bool = False,
    scales: Sequence[int] | None = None,
    **how: Any,
) -> list[str]:
    """Run ``vsr data prepare stereo``, in the way of ``prepare_flickr1024``; ``names_file`` is its --list."""
    work = Work(**how)
    if train and name is not None:
        raise ValueError(f"name: expected none with train, got '{name}': patches are named by their scale. Remove it.")
    if scales is not None and not train:
        raise ValueError("scale: expected none for a test set, which has lr_x2 and lr_x4. Remove it, or add train.")
    if name is not None and (not name.strip(".") or os.path.basename(name) != name):
        raise ValueError(f"name: expected the name of a folder, got '{name}'.")
    output = os.path.expanduser(output)
    folder = _unpacked(root, output, "root", dry_run=work.dry_run)
    if folder is None:
        return [NOT_UNPACKED]
    if kind in KITTI:
        found = find_kitti(folder, kind, names_file)
    else:
        found = find_marked(folder)
        if names_file is not None:
            by_name = {files.name: files for files in found}
            listed = read_image_list(names_file, by_name, argument="list")
            found = [by_name[name] for name in pick(listed, by_name, f"list {names_file}")]
        elif train and kind == "middlebury":
            found = _without_test_scenes(found)
    multiple = KITTI_MULTIPLE if kind in KITTI else MULTIPLE
    pairs = PairSet(folder, found, halved=train and kind == "middlebury", multiple=multiple)
    if train:
        check_before_cutting(folder, [files.left.relative_to(folder).as_posix() for files in found])
        return [make_patches([pairs], Path(output) / f"patches_x{scale}", scale, work) for scale in scales or (4,)]
    _refuse_lq_beside_gt(folder)
    name = name or TEST_NAMES.get(kind) or unpacked_name(absolute(root))
    return [make_test_set(pairs, Path(output) / "test" / name, work)]


def _refuse_lq_beside_gt(folder: Path) -> None:
    """Raise ValueError for a folder such as lr_x4 beside hr. Without a GT sibling, a name such as input is allowed."""
    if role_of(folder.name).side != LQ:
        return
    if truths := [name for name in subfolders(folder.parent) if role_of(name).side == GT]:
        raise ValueError(
            f"root: expected the GT of a test set, got '{folder}', which is named like the LQ of {truths[0]} beside "
            "it. Name that folder: vsr makes LQ from GT. If this one is GT, too, rename it."
        )


def _without_test_scenes(pairs: Sequence[StereoFiles]) -> list[StereoFiles]:
    """Drop Middlebury's test scenes, as papers do. The downloads have no split, and the patches lose their names."""
    kept = [files for files in pairs if not _MIDDLEBURY_TEST.match(files.name)]
    names = [files.name for files in pairs]
    if not kept:
        raise ValueError(
            f"middlebury: expected scenes for training, got only those of the test: {', '.join(names)}. Add others."
        )
    log_left_out("middlebury", names, [files.name for files in kept], "pairs, which are of the published test set")
    return kept


def _unpacked(source: str, output: str, argument: str, *, named: str = "", dry_run: bool) -> Path | None:
    """Return the folder of a data set; archives are unpacked into OUTPUT/unpacked. None: a dry run would unpack.

    ``source`` is a folder with the data, an archive, a folder that holds only archives (Middlebury has one for each
    scene), or a folder without Train, Validation or Test that has an archive whose name starts with ``named``.
    """
    path = existing(source, argument)
    archives = [path]
    if path.is_dir():
        entries = sorted(entry for entry in path.iterdir() if entry.name[0] != "." and not is_litter(entry.name))
        archives = [
            entry for entry in entries if entry.suffix.lower() == ".zip" and entry.name.lower().startswith(named)
        ]
        has_parts = {name.lower() for name, _ in FLICKR.values()} & {entry.name.lower() for entry in entries}
        if not archives or (has_parts if named else len(archives) < len(entries)):
            return without_wrapping(path) if named else path
    elif path.suffix.lower() in (".rar", ".7z"):
        raise ValueError(f"{argument}: expected a folder, or a zip or tar archive, got '{source}'. Unpack it first.")
    folder = absolute(output) / "unpacked" / unpacked_name(path)
    for archive in archives:
        safe_unpack(archive, folder, dry_run=dry_run)
    return without_wrapping(folder) if folder.is_dir() else None


# --- patches and test sets ----------------------------------------------------------------------------

PATCH = (30, 90)  # height and width in LQ pixels
STRIDE = 20  # distance between patches in LQ pixels
MARGIN = (2, 4)  # unused LQ pixels before the first patch, and at least after the last one
_SUBSETS = {"hr": 1} | {f"lr_x{scale}": scale for scale in SCALES}  # the folders of a test set, with their scales


class PairSet(NamedTuple):
    """Pairs from which patches are cut."""

    root: Path
    pairs: Sequence[StereoFiles]
    halved: bool = False  # reduce them to half their size first, as for training on Middlebury
    multiple: int = MULTIPLE  # a test set's images are cropped to a multiple of this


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
    """Yield the views of a pair for a test set. ``scales`` maps each key prefix to its downscaling factor."""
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
