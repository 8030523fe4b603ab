"""Prepare Flickr1024, Middlebury, KITTI and other stereo pairs for training and testing."""

import logging
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from vsr.data.files.disparity import KITTI_MULTIPLE, MULTIPLE
from vsr.data.files.folders import is_litter
from vsr.data.files.name_lists import read_image_list
from vsr.data.files.names import log_left_out, pick
from vsr.data.files.roots import absolute, existing
from vsr.data.inspect.pairing.misnamed import check_before_cutting
from vsr.data.inspect.pairing.roles import GT, LQ, role_of
from vsr.tools.prepare.downloads import NOT_UNPACKED, unpacked_name
from vsr.tools.prepare.jobs import images_in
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
from vsr.tools.prepare.stereo_patches import PairSet, make_patches, make_test_set
from vsr.utils.archives import safe_unpack

log = logging.getLogger(__name__)

FLICKR = {"train": ("Train", 800), "val": ("Validation", 112), "test": ("Test", 112)}  # folder, number of pairs
TEST_NAMES = {"middlebury": "Middlebury", "kitti2012": "KITTI2012", "kitti2015": "KITTI2015"}
PUBLISHED = {2: 298143, 4: 49020}  # number of patches from Middlebury's 60 and Flickr1024's 800 pairs, by scale
# The five test scenes of Middlebury, in any version: Piano-perfect, MotorcycleE.
_MIDDLEBURY_TEST = re.compile(r"(cloth2|motorcycle|piano|pipes|sword2)", re.IGNORECASE)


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
    """Return the folder of each part. Pairs in ``top`` itself are iPASSR's training set, or the part in its name."""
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
    """Raise ValueError for lr_x4 beside hr. A name alone shows nothing: the user's photos may lie in input."""
    if role_of(folder.name).side != LQ:
        return
    if truths := [name for name in subfolders(folder.parent) if role_of(name).side == GT]:
        raise ValueError(
            f"root: expected the GT of a test set, got '{folder}', which is named like the LQ of {truths[0]} beside "
            "it. Name that folder: vsr makes LQ from GT. If this one is GT, too, rename it."
        )


def _without_test_scenes(pairs: Sequence[StereoFiles]) -> list[StereoFiles]:
    """Return the pairs of Middlebury that papers train on. Its downloads have no split, and patches have no names."""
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
