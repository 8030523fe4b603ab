"""Summarise and preview the data of a new option file. Drop the data that split lists reserve for val or test."""

import contextlib
import os
import re
from collections import Counter, deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import cv2
import numpy as np
import yaml

from vsr.data.degradations.pipeline import Degradations
from vsr.data.files.folders import kind_of
from vsr.data.files.roots import Clip, Roots, absolute, stem
from vsr.data.inspect.pairing.bad_truth import reduced
from vsr.data.inspect.pairing.roles import TEST, TRAIN, VAL, mentions_a_split, role_of
from vsr.media.arrays import ArrayRules, to_unit_range
from vsr.media.images import Frame
from vsr.tools.new_recipe.items import Item, LeftOut, Material
from vsr.tools.new_recipe.parts import shared_length
from vsr.tools.new_recipe.split import Split
from vsr.tools.prepare.contact_sheet import title_bar
from vsr.tools.prepare.jobs import middle_of
from vsr.utils.frame_indices import spread
from vsr.utils.levels import three_bands
from vsr.utils.own_files import is_own_folder
from vsr.utils.text import amount, and_more

TITLES = {TRAIN: "training", VAL: "validation", TEST: "test"}
SHOWN = 5  # at most this many subfolders or lists are named in a line
SHOWN_ROOTS = 2  # fewer roots are named, because their paths are longer
MADE = "made from it"
SEARCHED_FOLDERS = 200  # at most this many folders are searched for lists, breadth first
SEARCHED_SIBLINGS = 10  # folders beside the data
FOLDERS_OF_A_SIBLING = 8  # folders that are searched in each sibling
READ_LINES = 200  # lines that are read from each list


def taken_lines(split: Split, *, noisy: bool = False) -> Iterator[str]:
    """Yield a line for each data set, with the folders of GT and LQ, or of ``noisy`` footage, and their counts."""
    set_line = _noisy_line if noisy else _set_line
    for key, title in TITLES.items():
        material = split.sets.get(key)
        yield set_line(title, material, split.frames_of(key)) if material else f"{title}: none"


def _set_line(title: str, material: Material, frames: int) -> str:
    gt, lq = (material.arguments[key] for key in ("dataroot_gt", "dataroot_lq"))
    items = material.items
    count = amount(len(items), material.noun)
    of_lq = MADE
    if material.has_chosen_files or len(material.roots) > 1:
        of_gt = _chosen_photos(material, gt, [item.name for item in items])
        if lq:
            of_lq = _chosen_photos(material, lq, [partner for item in items for partner in item.partners])
    else:
        if material.kind != "photos":
            count += f", {_used_frames(material, frames)}"
        of_gt = _used_roots(gt, [item.clip for item in items]) + _subfolders(material)
        if lq:
            of_lq = _used_roots(lq, [item.lq_clip for item in items])
    return f"{title}: {count}; GT {of_gt}; LQ {of_lq}"


def _used_frames(material: Material, used: int) -> str:
    """Return '24 frames', or '20 of 24 frames'."""
    stored = sum(item.frames for item in material.items)
    if used == stored:
        return amount(stored, "frame")
    return f"{used} of {amount(stored, 'frame')}"


def _noisy_line(title: str, material: Material, frames: int) -> str:
    roots = _used_roots(material.arguments["dataroot_gt"], [item.clip for item in material.items])
    count = amount(len(material.items), material.noun)
    return f"{title}: {count}, {amount(frames, 'noisy frame')} of {roots}{_subfolders(material)}"


def _chosen_photos(material: Material, root: str, names: Sequence[str]) -> str:
    """Describe photos that are a subset of their root, by their files or by their folders with counts."""
    paths = [PurePosixPath(root, name) for name in names]
    if material.has_chosen_files:
        return f"{paths[0]} to {paths[-1]}" if len(paths) > 1 else str(paths[0])
    counts = Counter(path.parent for path in paths)
    return and_more([f"{folder} ({count})" for folder, count in counts.items()], SHOWN_ROOTS)


def _used_roots(roots: Roots, clips: Sequence[Clip | None]) -> str:
    """Return the roots that hold these clips: training and validation may select from one list."""
    if isinstance(roots, str):
        return roots
    used = {folder for clip in clips if clip for folder in (clip.folder, *clip.folder.parents)}
    return and_more([root for root in roots if absolute(root) in used], SHOWN_ROOTS)


def _subfolders(material: Material) -> str:
    """Return the number of frames or photos in each subfolder of a single root, as ' (a: 12, b: 10)'."""
    if not isinstance(material.arguments["dataroot_gt"], str):
        return ""
    paths = list(map(_folder_of, material.items))
    depth = shared_length(path.parts for path in paths) + 1
    counts = Counter[str]()
    for path, item in zip(paths, material.items, strict=True):
        counts[PurePosixPath(*path.parts[:depth]).as_posix()] += item.frames
    is_the_root = set(counts) <= {".", Path(material.arguments["dataroot_gt"]).stem}
    if is_the_root:
        return ""
    counted = [f"{name}: {count}" for name, count in counts.items()]
    return f" ({and_more(counted, SHOWN)})"


def _folder_of(item: Item) -> PurePosixPath:
    """Return the path in the root of a clip, or of the folder of a photo."""
    if item.clip:
        return PurePosixPath(item.clip.name)
    return PurePosixPath(item.name).parent


def without_held_out(top: Path, found: Sequence[Material], file: Path, left_out: LeftOut) -> Material:
    """Return ``found[0]`` without the items that lists such as sep_testlist.txt reserve for validation or test.

    An item stays if a training list names it, too, because the same names recur across folds and split folders.

    Args:
        top: The folder in or beside which the lists lie.
        file: The option file, whose own lists do not count.
    """
    whole = found[0]
    without_folder = {VAL, TEST} - {part.split for part in found}
    for_training: set[str] = set()
    held_out: dict[Path, set[str]] = {}
    for path in _text_files(top):
        if _owner(path).exists() or absolute(_owner(path)) == absolute(file):  # a stopped call leaves only its lists
            continue
        splits = _splits_of(path)
        if splits == {TRAIN}:
            for_training |= _listed_items(path, whole)
        elif splits and splits <= without_folder:
            held_out[path] = _listed_items(path, whole)
    dropped = set().union(*held_out.values()) - for_training
    kept = [item for item in whole.items if _listed_name(item) not in dropped]
    if not dropped or not kept:  # the user has named just the listed data
        return whole
    noun = "photo" if whole.kind == "photos" else "clip"
    for path, names in held_out.items():
        reason = f"{path.as_posix()} holds them out. To train on them, rename that list"
        left_out.add(noun, reason, sorted(names & dropped))
    return replace(whole, items=kept, unusable=[*whole.unusable, *sorted(dropped)])


def _splits_of(path: Path) -> set[str]:
    """Return the splits that the name of a list mentions: test for sep_testlist01.txt, and two for trainval.txt."""
    words = re.split(r"[\W_]+|list", path.stem.lower().replace("trainval", "train_val"))
    return {role_of(word).split for word in words} - {""}


def _listed_name(item: Item) -> str:
    return item.clip.name if item.clip else item.name


def _listed_items(path: Path, material: Material) -> set[str]:
    """Return the photos and clips that a list names. A line must begin with the item's path, or with a tail of it."""
    try:
        lines = path.read_text(encoding="utf-8-sig", errors="replace").replace("\\", "/").splitlines()
    except OSError:
        return set()
    entries = {entry for line in lines for entry in (line.strip(), *line.replace(",", " ").split()[:1])}
    names = set()
    for item in material.items:
        place = item.clip.folder if item.clip else absolute(material.arguments["dataroot_gt"]) / item.name
        ends = ["/".join(place.parts[start:]) for start in range(1, len(place.parts))]
        if not entries.isdisjoint([*ends, *map(stem, ends)]):
            names.add(_listed_name(item))
    return names


def unused_lists(top: Path, found: Sequence[Material]) -> Iterator[str]:
    """Yield a line if text files in or beside the folder ``top`` are named like a split, and name some of the data."""
    names = {name for part in found for item in part.items for name in map(stem, item.name.split("/"))}
    lists = [path.as_posix() for path in _text_files(top) if _is_split_list(path, names)]
    if lists:
        yield (
            f"did not use {amount(len(lists), 'list')} of a split ({and_more(lists, SHOWN)}), so training may take "
            "what they keep for tests. To follow a list, set it as meta_info_file, or name its clips in clips"
        )


def _text_files(top: Path) -> Iterator[Path]:
    """Yield the files that may be lists: beside ``top``, in folders without pictures beside it, and below it."""
    if top.parent != top:
        beside = list(_entries(top.parent, folders=1))
        yield from filter(_is_text, beside)
        siblings = [path for path in beside if path.name != top.name and os.path.isdir(path)]
        for sibling in siblings[:SEARCHED_SIBLINGS]:
            yield from _texts_without_pictures(sibling)
    yield from filter(_is_text, _entries(top, SEARCHED_FOLDERS))


def _texts_without_pictures(folder: Path) -> list[Path]:
    """Return the text files of a folder such as DAVIS's ImageSets; [] if it has pictures, as it is then another set."""
    texts = []
    for path in _entries(folder, FOLDERS_OF_A_SIBLING):
        if kind_of(path):
            return []
        if _is_text(path):
            texts.append(path)
    return texts


def _entries(top: Path, folders: int) -> Iterator[Path]:
    """Yield the visible entries of the first ``folders`` folders, breadth first. Skip vsr's runs and results."""
    pending = deque([top])
    for _ in range(folders):
        if not pending:
            return
        folder = pending.popleft()
        with contextlib.suppress(OSError):
            entries = {entry.name: entry for entry in os.scandir(folder) if not entry.name.startswith(".")}
            if folder != top and is_own_folder(str(folder), entries):
                continue
            for name, entry in sorted(entries.items()):
                yield folder / name
                if entry.is_dir():
                    pending.append(folder / name)


def _is_text(path: Path) -> bool:
    return path.suffix.lower() in (".txt", ".csv", ".json", ".lst")


def _owner(path: Path) -> Path:
    """Return the option file for which vsr would write a list: mine.yml for mine_train.txt."""
    return path.with_name(f"{path.stem.rpartition('_')[0]}.yml")


def _is_split_list(path: Path, names: set[str]) -> bool:
    if _owner(path).exists() or not mentions_a_split(path.stem):
        return False
    try:
        with path.open(encoding="utf-8", errors="replace") as file:
            text = " ".join(line[:1000] for line in islice(file, READ_LINES))
    except OSError:
        return False
    words = text.translate(str.maketrans('/\\,;"[]', " " * 7)).split()
    return not names.isdisjoint(map(stem, words))


# --- a picture of a few pairs or noisy frames, with their paths ------------------------------------

ROWS = {TRAIN: 4, VAL: 1, TEST: 1}
HEIGHT, WIDTH = 180, 320  # size of a whole picture on the sheet; its square centre crop stands beside it
HALF = WIDTH + HEIGHT + 30  # with a gap
ZOOM = 2  # magnification of the centre crop, relative to GT
DEGRADED = 720  # side of the part of a large picture from which LQ is made
CHARACTERS = 60  # at most this many characters of a path fit above a picture


class _Shown(NamedTuple):
    path: str
    picture: Frame


def sheet_file(option_file: Path, data: Path, content: str = "pairs") -> Path:
    """Return the sheet's path. Inside the data folder it is a hidden file, so that it is not taken for data."""
    is_in_data = absolute(option_file).is_relative_to(absolute(data))
    return option_file.with_name(f"{'.' * is_in_data}{option_file.stem}_{content}.png")


def pair_sheet(sets: Mapping[str, Material], stages: Sequence[str], scale: int) -> bytes:
    """Return a PNG with GT on the left and LQ on the right.

    Args:
        sets: The data sets by the keys of ROWS.
        stages: The degradations for sets without LQ files, as lines of YAML.
    """

    def halves(title: str, material: Material, item: Item) -> tuple[Frame, Frame]:
        gt, lq = _pair(material, item)
        if lq is None:
            gt, lq = _degraded(gt, stages, scale, material.arguments.get("gt_downscale", 1))
        return _half(f"{title} GT", gt, HEIGHT // ZOOM), _half("LQ", lq, HEIGHT // ZOOM // scale)

    return _sheet(sets, halves)


def neighbour_sheet(sets: Mapping[str, Material], rules: ArrayRules) -> bytes:
    """Return a PNG with a noisy frame on the left and the next one on the right, whose noise should differ."""

    def halves(title: str, material: Material, item: Item) -> tuple[Frame, Frame]:
        clip, shot = item.footage
        first, last = material.arguments.get("frames", (0, -1))
        used = range(item.frames)[first : last + 1 or None]
        middle = used[len(used) // 2]
        pictures = material.stored_frames(item, slice(middle, middle + 2))
        frame, following = (
            _Shown(_name(clip, at), three_bands(to_unit_range(picture, clip.folder, rules)))
            for at, picture in zip(shot.frames[middle:], pictures, strict=False)
        )
        return _half(title, frame, HEIGHT // ZOOM), _half("next", following, HEIGHT // ZOOM)

    return _sheet(sets, halves)


def _sheet(sets: Mapping[str, Material], halves: Callable[[str, Material, Item], tuple[Frame, Frame]]) -> bytes:
    rows = []
    for title, material in sets.items():
        for item in spread(material.items, ROWS[title]):
            try:
                rows.append(np.concatenate(halves(title, material, item), 1))
            except ValueError as error:  # a damaged file, which `vsr data check` reports, too
                rows.append(title_bar(f"{title}: {error}", 2 * HALF))
    return cv2.imencode(".png", np.concatenate(rows)[..., ::-1])[1].tobytes()


def _pair(material: Material, item: Item) -> tuple[_Shown, _Shown | None]:
    """Return the GT of an item, and its LQ if there is an LQ file. For a clip, use the middle frame."""
    arguments = material.arguments

    def photo(root: str, name: str) -> _Shown:
        return _Shown(os.path.join(root, name), material.storage.read(str(absolute(root) / name)))

    if item.clip is None or item.shot is None:
        lq = photo(arguments["dataroot_lq"], item.partners[0]) if item.partners else None
        return photo(arguments["dataroot_gt"], item.name), lq
    middle = item.shot.frames[len(item.shot.frames) // 2]
    return _frame(material, item.clip, middle), _frame(material, item.lq_clip, middle) if item.lq_clip else None


def _frame(material: Material, clip: Clip, position: int) -> _Shown:
    return _Shown(_name(clip, position), material.picture(clip, position))


def _name(clip: Clip, position: int) -> str:
    return f"{clip.folder}, frame {position}" if clip.is_video or clip.numbered else clip.path(position)


def _degraded(gt: _Shown, stages: Sequence[str], scale: int, gt_downscale: int) -> tuple[_Shown, _Shown]:
    """Return GT as the data set reduces it, and an LQ that the degradations make from it."""
    picture = reduced(gt.picture, gt_downscale)
    height, width = (min(side, DEGRADED) // scale for side in picture.shape[:2])
    picture = middle_of(picture, height * scale, width * scale)
    planes = np.ascontiguousarray(picture.transpose(2, 0, 1))
    degradations = Degradations([yaml.safe_load(stage) for stage in stages], scale=scale)
    name = os.path.basename(gt.path)
    [made] = degradations.degrade_whole(lambda *_: planes, [[name]], (height, width), name, [name])
    return _Shown(gt.path, picture), _Shown("made from GT", made.lq.transpose(1, 2, 0))


def _half(label: str, shown: _Shown, detail: int) -> Frame:
    """Return a picture beside its enlarged centre crop of side ``detail``, under a title with the end of its path."""
    picture = (shown.picture >> 8).astype(np.uint8) if shown.picture.dtype == np.uint16 else shown.picture
    factor = min(HEIGHT / picture.shape[0], WIDTH / picture.shape[1])
    height, width = (max(1, int(side * factor)) for side in picture.shape[:2])
    canvas = np.full((HEIGHT, HALF, 3), 32, np.uint8)
    canvas[:height, :width] = cv2.resize(picture, (width, height), interpolation=cv2.INTER_AREA)
    side = min(detail, *picture.shape[:2])
    canvas[:, WIDTH : WIDTH + HEIGHT] = cv2.resize(
        middle_of(picture, side, side), (HEIGHT, HEIGHT), interpolation=cv2.INTER_NEAREST
    )
    path = shown.path.removeprefix(os.getcwd() + os.sep)
    room = CHARACTERS - len(label)
    path = path if len(path) <= room else f"...{path[3 - room :]}"
    return np.concatenate((title_bar(f"{label}: {path}", canvas.shape[1]), canvas))
