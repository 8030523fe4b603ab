"""Find the clips of one partition of a data set for prediction, and the frames that it uses.

The clips are split into train, val and test by csv lists, by people, or by a hash of their names.
"""

import csv
import difflib
import hashlib
import io
import itertools
import logging
import os
import re
import sys
import unicodedata
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, NamedTuple, TypeAlias

from vsr.data.files.clip_selection import note_early_ends, require_used, used_range
from vsr.data.files.listing import without_garbage_collection
from vsr.data.files.name_lists import Row, clips_in_lines, read_rows
from vsr.data.files.names import check_listable, each_once, gap_lines, gaps, log_left_out, match_names
from vsr.data.files.part_names import whole_name
from vsr.data.files.problems import report, reported
from vsr.data.files.roots import Clip, existing
from vsr.data.files.storage import RootStorage
from vsr.data.files.video_cache import frames_of_video, list_frames, reserve_videos
from vsr.utils.files import atomic_write, read_text
from vsr.utils.log_names import to_cell
from vsr.utils.text import natural_key

log = logging.getLogger(__name__)

MANY_VIDEOS = 100  # number of videos above which the log recommends preparing the frames


PARTITIONS = ("train", "val", "test")
SHARES = {"train": 0.8, "val": 0.1, "test": 0.1}
SPLIT_SEED = 0  # constant, so that clips stay in their partition

_HEADINGS = {"clip", "clips", "file", "filename", "folder", "id", "name", "path", "video", "video_id"}
_CAMERA = re.compile(r"_\([A-Z]+\d+\)$")

Naming: TypeAlias = Callable[[str], str]
Split: TypeAlias = Callable[[Sequence[str]], Mapping[str, Sequence[str]]]


class Layout(NamedTuple):
    """How a data set arranges its clips.

    Args:
        folders: Possible folders with clips in dataroot; the first existing one is used.
        own_name: Returns a clip's name in keys and lists, from its relative path.
        unlisted: Which clips a partition has if there are no lists at all.
    """

    folders: tuple[str, ...]
    own_name: Naming
    unlisted: Literal["by hash", "all", "refused"]


@dataclass(frozen=True)
class Choice:
    """The options that choose clips and frames; see the data sets in prediction.py."""

    layout: Layout
    partition: str
    meta_info_file: str | None
    frames: Sequence[int] | None
    allow_gaps: bool
    deinterlace: str | None

    @without_garbage_collection()
    def clips(self, dataroot: str, storage: RootStorage) -> list[Clip]:
        """Return the partition's clips in natural order of their names, videos decoded."""
        root = existing(_as_written(dataroot), "dataroot")
        clips_root = self._clips_root(root, storage)
        found = storage.clips(str(clips_root), "dataroot")
        paths = named_once(found, self.layout.own_name, root=clips_root)  # below clips_root, by the name of the clip
        lists_folder = root
        if clips_root == root and root.name.removesuffix(".lmdb") in self.layout.folders:
            lists_folder = root.parent  # dataroot is the folder of clips itself, so the lists are beside it
        names = set(self._names(list(paths), lists_folder, clips_root))
        chosen = {name: found[path] for name, path in paths.items() if name in names}
        log_left_out(f"partition {self.partition}", paths, chosen, "clips")
        if not chosen:
            raise ValueError(
                f"partition: expected clips of '{self.partition}' in '{clips_root}', got none of its {len(found)}. "
                f"Name them in {list_name(self.partition)} or meta_info_file."
            )
        videos = [clip.folder for clip in chosen.values() if clip.is_video]
        if len(videos) > MANY_VIDEOS:
            log.info(
                "dataroot: %d videos are decoded at full size into the cache. Faster: `vsr data prepare charades` and "
                "`vsr data prepare humaneva` extract their frames once, as JPEG, in several processes", len(videos),
            )  # fmt: skip
        lengths = {name: len(clip.files) for name, clip in chosen.items() if not clip.is_video}
        require_used(lengths, {}, self.frames, omit=f"remove them from {list_name(self.partition)} or meta_info_file")
        if self.frames:
            note_early_ends([name for name, length in lengths.items() if length <= self.frames[-1]], self.frames)
        reserve_videos(videos, whole=self.frames is None, deinterlace=self.deinterlace)
        opened = []
        for name, clip in chosen.items():
            with reported():
                opened.append(self._opened(name, clip))
        return opened

    def _clips_root(self, root: Path, storage: RootStorage) -> Path:
        """Return the first of ``folders`` that exists in dataroot, or else dataroot itself."""
        names = list(self.layout.folders)
        if storage.expects_lmdb:
            names = [f"{folder}.lmdb" for folder in self.layout.folders] + names
        for name in names:
            if (root / name).exists():
                return root / name
        return root

    def _names(self, known: list[str], lists_folder: Path, clips_root: Path) -> list[str]:
        """Return the ``known`` names that belong to the partition."""
        if self.meta_info_file is not None:
            file = existing(self.meta_info_file, "meta_info_file")
            if not file.is_file():
                raise ValueError(f"meta_info_file: expected a csv file, got the folder '{self.meta_info_file}'.")
        else:
            file = lists_folder / list_name(self.partition)
            lists = [name for name in map(list_name, PARTITIONS) if (lists_folder / name).is_file()]
            if not lists:
                return self._unlisted(known, lists_folder)
            if file.name not in lists:
                raise FileNotFoundError(
                    f"partition: expected {file.name} beside {lists[0]} in '{lists_folder}', got none. "
                    "Add it, or set meta_info_file."
                )
        return read_list(file, dict.fromkeys(known), self.layout.own_name, root=clips_root)

    def _unlisted(self, known: list[str], lists_folder: Path) -> list[str]:
        if self.layout.unlisted == "refused":
            raise FileNotFoundError(
                f"partition: expected {list_name(self.partition)} in '{lists_folder}', got none. Let "
                "`vsr data prepare humaneva` write the lists, or name one in meta_info_file."
            )
        return known if self.layout.unlisted == "all" else split_by_hash(known)[self.partition]

    def _opened(self, name: str, clip: Clip) -> Clip:
        """Return a clip with the files of the frames that the set uses."""
        if clip.is_video:
            folder, files = self._decoded(name, clip.folder)
        else:
            folder, files = clip.folder, self._used_images(name, clip)
        shared = tuple(map(sys.intern, files))  # ten thousand clips share names such as 0000000.jpg
        return Clip(name, folder, shared, numbered=clip.numbered)

    def _decoded(self, name: str, video: Path) -> tuple[Path, tuple[str, ...]]:
        """Decode the used frames of a video into the cache; return their folder and their files."""
        if self.frames is None:
            return frames_of_video(video, deinterlace=self.deinterlace)
        folder, files = list_frames(video, deinterlace=self.deinterlace)
        used = used_range(name, len(files), None, self.frames)
        frames_of_video(video, used.start, used.stop - 1, deinterlace=self.deinterlace)
        return folder, files[used]

    def _used_images(self, name: str, clip: Clip) -> tuple[str, ...]:
        """Return the files of the used frames of a folder. ``report`` duplicate and missing frames."""
        files = tuple(each_once(clip.files, clip.folder))
        files = files[used_range(name, len(files), None, self.frames)]
        missing = [] if self.allow_gaps else gaps(files)
        if missing:
            before, after, lost = missing[0]
            error = ValueError(
                f"{clip.folder}: expected frames without a gap, since intervals are counted in frames, but {after} "
                f"follows {before}: {lost} missing; {len(missing)} gaps in total. Complete the clip, take it off the "
                "lists, or set allow_gaps: true."
            )
            report(error, gap_lines(Clip(name, clip.folder, files)))
        return files


def _as_written(root: str) -> str:
    """Return the root. If it is missing, return its only sibling whose name differs just in case, if there is one."""
    path = Path(os.path.expanduser(root))
    if path.exists() or not path.parent.is_dir():
        return root
    alike = [other for other in path.parent.iterdir() if other.name.lower() == path.name.lower()]
    return str(alike[0]) if len(alike) == 1 else root


# --- names ---------------------------------------------------------------------------------------


def charades_name(name: str) -> str:
    """Return a clip's name in lists and keys, in composed Unicode form, since systems differ in this."""
    return unicodedata.normalize("NFC", name.replace("\\", "/").strip("/"))


def humaneva_name(name: str) -> str:
    """Normalise a clip's name: S1/Box_1_(C1) and the official S1/Image_Data/Box_1_(C1) become S1_Box_1_(C1)."""
    return "_".join(part for part in charades_name(name).split("/") if part.lower() != "image_data")


def is_background(name: str) -> bool:
    """Return whether a clip of HumanEva, named by ``humaneva_name``, shows only the empty room."""
    return "background" in name.lower().split("_")


# --- splits --------------------------------------------------------------------------------------


def hash_partition(name: str) -> str:
    """Return the partition of a clip, depending only on its name: 80 % train, 10 % val, 10 % test."""
    at = _hash_fraction(whole_name(name))  # the sub-images of a clip stay together
    if at < SHARES["train"]:
        return "train"
    return "val" if at < SHARES["train"] + SHARES["val"] else "test"


def split_by_hash(names: Sequence[str]) -> dict[str, list[str]]:
    """Split clips so that each partition assignment is independent of the other clips."""
    parts: dict[str, list[str]] = {partition: [] for partition in PARTITIONS}
    for name in names:
        parts[hash_partition(name)].append(name)
    return parts


def split_by_scene(names: Sequence[str]) -> dict[str, list[str]]:
    """Split HumanEva, keeping the cameras of a scene together; with three or more scenes no partition is empty."""
    names = [name for name in names if not is_background(name)]
    scenes: dict[str, list[str]] = {}
    for name in names:
        scenes.setdefault(_CAMERA.sub("", whole_name(name)), []).append(name)
    order = sorted(scenes, key=lambda scene: (_hash_fraction(scene), scene))
    held_out = max(1, round(SHARES["val"] * len(order))) if len(order) >= 3 else 0
    chosen = {"val": order[:held_out], "test": order[held_out : 2 * held_out], "train": order[2 * held_out :]}
    members = {partition: {name for scene in chosen[partition] for name in scenes[scene]} for partition in PARTITIONS}
    return {partition: [name for name in names if name in members[partition]] for partition in PARTITIONS}


def split_by_people(names: Sequence[str], *, train: Mapping[str, str], test: Collection[str]) -> dict[str, list[str]]:
    """Split Charades by the official lists, which share no people. A tenth of the training people go to val.

    Args:
        train: The person in each clip of the official training list.
        test: The clips of the official test list.
    """
    people = sorted(set(train.values()), key=lambda person: (_hash_fraction(person), person))
    held_out = set(people[: max(1, round(SHARES["val"] * len(people)))] if len(people) > 1 else ())
    partition_of = {clip: "val" if person in held_out else "train" for clip, person in train.items()}
    partition_of |= dict.fromkeys(test, "test")
    return {part: [name for name in names if partition_of.get(whole_name(name)) == part] for part in PARTITIONS}


def read_people(file: Path) -> dict[str, str]:
    """Return the person in each clip of an official list of Charades."""
    rows = csv.DictReader(io.StringIO(read_text(file)))
    if not {"id", "subject"} <= set(rows.fieldnames or ()):
        raise ValueError(f"{file}: expected the columns id and subject, got {rows.fieldnames}. Download it again.")
    return {charades_name(row["id"]): row["subject"] for row in rows}


def _hash_fraction(name: str) -> float:
    """Return a number in [0, 1) that only depends on the name and SPLIT_SEED."""
    return int.from_bytes(hashlib.sha256(f"{SPLIT_SEED}:{name}".encode()).digest()[:6], "big") / 2**48


# --- lists ---------------------------------------------------------------------------------------


def list_name(partition: str) -> str:
    return f"{partition}_list.csv"


def read_list(file: Path, known: Collection[str], naming: Naming, *, root: str | Path) -> list[str]:
    """Read the names of clips from the first column of a csv file, with or without a header and video suffixes.

    Each name must occur once. After ``naming`` has normalised it, it must be among the ``known`` clips in ``root``.
    """
    names = _names_in(file, known, naming, root=root)
    if not names:
        raise ValueError(f"{file}: expected the name of a clip per line, got none.")
    return names


def settle_lists(folder: Path, known: Collection[str], naming: Naming, split: Split, *, dry_run: bool) -> list[str]:
    """Check the lists in a folder, or write those of ``split`` if there are none; return a line about each.

    All lists must exist and pass the checks of ``read_list``, and no clip may be in two lists.
    """
    check_listable(known, folder)
    made = split(sorted(known, key=natural_key))
    files = {partition: folder / list_name(partition) for partition in PARTITIONS}
    parts = {name: _names_in(file, known, naming, root=folder) for name, file in files.items() if file.is_file()}
    _check_disjoint(parts, files)
    own = all(parts[partition] == made[partition] for partition in parts)  # vsr wrote them, but was interrupted
    if not own and len(parts) < len(PARTITIONS):
        lost = next(file for partition, file in files.items() if partition not in parts)
        raise ValueError(f"{lost}: expected this list beside {list_name(next(iter(parts)))}, got none. Add it.")
    if own and not dry_run:
        folder.mkdir(parents=True, exist_ok=True)
        for partition, file in files.items():
            if parts.get(partition) != made[partition]:
                rows = [[to_cell(name)] for name in ["clip", *made[partition]]]
                with atomic_write(file, "w") as target:
                    csv.writer(target, lineterminator="\n").writerows(rows)
    shown = made if own else parts
    left = len(known) - sum(map(len, shown.values()))
    return [
        *(f"{files[partition]}: {len(shown[partition])} clips" for partition in PARTITIONS),
        *([f"{left} clips are in no list and ignored; delete the three lists to create new ones"] if left else []),
    ]


def _names_in(file: Path, known: Collection[str], naming: Naming, *, root: str | Path) -> list[str]:
    text = read_text(file)
    lines = text.split("\n")

    def first_names(rows: Sequence[Row]) -> list[str]:
        return match_names([naming(row.cells[0]) for row in rows], known)

    rows = read_rows(file, text, lambda rows: sum(name in known for name in first_names(rows)))
    rows = [row for row in rows if row.cells[0]]
    cells = [(row.line, row.cells[0]) for row in rows]
    found = first_names(rows)
    # names with commas, and BasicSR's 'clip n (h,w,c)', span several cells
    rest = [at for at, name in enumerate(found) if name not in known]
    whole = clips_in_lines(str(file), [(cells[at][0], lines[cells[at][0] - 1].strip()) for at in rest], known)
    for at, name in zip(rest, whole, strict=True):
        found[at] = name or found[at]
    names: dict[str, int] = {}
    for number, ((line, cell), name) in enumerate(zip(cells, found, strict=True)):
        if name in names:
            raise ValueError(
                f"{file}:{line}: expected each clip once, got '{cell}', as in line {names[name]}. Remove it."
            )
        if name in known:
            names[name] = line
        elif number or cell.lower() not in _HEADINGS:
            close = difflib.get_close_matches(name, list(known), n=1, cutoff=0.5)
            hint = f" Did you mean '{close[0]}'?" if close else ""
            raise ValueError(
                f"{file}:{line}: expected a clip of {root}, got '{cell}'.{hint} Add the clip or remove the line."
            )
    return list(names)


def _check_disjoint(parts: Mapping[str, Sequence[str]], files: Mapping[str, Path]) -> None:
    for one, other in itertools.combinations(parts, 2):
        if shared := sorted(set(parts[one]) & set(parts[other])):
            raise ValueError(
                f"{files[other]}: expected clips that are not in {files[one].name}, but they share {len(shared)}, "
                f"such as '{shared[0]}'. Remove them from one of the lists."
            )


def named_once(names: Iterable[str], naming: Naming, *, root: str | Path) -> dict[str, str]:
    """Return {normalised name: name}. Raise ValueError if two names normalise to the same name."""
    found: dict[str, str] = {}
    for name in names:
        own = naming(name)
        if own in found:
            raise ValueError(f"{root}: expected one clip named '{own}', got {found[own]} and {name}. Rename one.")
        found[own] = name
    return found
