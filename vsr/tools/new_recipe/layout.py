"""Find the pairs of GT and LQ, and the split, by the names of the folders in --data.

train/{input,target} beside test/{input,target}      train/CLIP/{blur,sharp}, as GoPro
train/{train_sharp,train_blur}, as REDS              DIV2K_train_HR beside DIV2K_train_LR_bicubic/X4
"""

import glob
import itertools
import os
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePath
from typing import NamedTuple

from vsr.data.files.folders import Skipped, noted, walk
from vsr.data.files.roots import absolute, holds_lmdb, in_order
from vsr.data.inspect.pairing.roles import (
    GT,
    LQ,
    NAMED_LIKE,
    TEST,
    TRAIN,
    VAL,
    Role,
    folders_named,
    misleading_name,
    role_of,
)
from vsr.tools.new_recipe.items import LeftOut
from vsr.tools.new_recipe.parts import Part, with_validation
from vsr.tools.new_recipe.tasks import SCALES
from vsr.utils.text import amount, some

SHOWN_FOLDERS = 12  # in an error
HasScale = Callable[[Path, Path], bool]  # whether a root of GT and one of LQ have the scale of the task


@dataclass
class _Folder:
    """A folder or a video, with the folders and videos in it that have data."""

    path: Path
    role: Role
    has_images: bool = False
    files: int = 0  # its own images and videos
    children: dict[str, "_Folder"] = field(default_factory=dict)

    def all(self) -> Iterator["_Folder"]:
        yield self
        for child in self.children.values():
            yield from child.all()


class _Root(NamedTuple):
    """A folder of GT or LQ, with the role that is inferred from its name and the names of its parents."""

    path: Path
    role: Role


class _Choice(NamedTuple):
    """A root of GT, and the roots that may be its LQ."""

    gt: _Root
    lq: Sequence[_Root]


_Found = Sequence[_Choice] | Sequence[Path]  # the pairs of a part, or its roots of GT if it has none


def find_parts(data: str, lq: str | None, has_scale: HasScale, left_out: LeftOut) -> list[Part]:
    """Return the roots for training, and those for validation and test if the folder has such.

    Args:
        lq: The root of LQ; or one of several kinds of LQ within ``data``.

    Raises:
        ValueError: The folder names are ambiguous. The message says which flags to add.
    """
    top = _tree(Path(data))
    choices = list(_choices(top, split=""))
    if lq is not None:
        choices = _with_given_lq(top, choices, Path(lq))
    pairs: dict[str, list[_Choice]] = defaultdict(list)  # by their split
    for choice in choices:
        pairs[choice.gt.role.split].append(choice)
    if not pairs:
        _refuse_lq_without_gt(top)
    splits = _split_folders(top)
    roots = _training(top, pairs, splits)
    parts = [_part(roots, data, has_scale)]
    for split in (VAL, TEST):
        if held_out := _held_out(top, roots, pairs.get(split, ()), splits.get(split, ()), split):
            try:
                parts.append(replace(_part(held_out, data, has_scale), split=split))
            except ValueError as error:
                if parts[-1].split != VAL:
                    raise
                left_out.without_test(error)  # with a set for validation, the training does not need it
    if lq is not None:
        parts = [_within_given_lq(part, parts, Path(lq)) for part in parts]
    _check_unused(top, parts, left_out, has_given_lq=lq is not None)
    used = [root for part in parts for root in (*part.gt, *part.lq)]
    parts = [_skipping(part, top, [LQ, VAL, TEST] if part.split == TRAIN else [LQ], used, left_out) for part in parts]
    if roots != [top.path]:  # a single folder among the clips is too small as a validation set
        parts = with_validation(parts, left_out)
    parts = [replace(part, found_in=top.path, has_given_lq=lq is not None) for part in parts]
    for doubt in dict.fromkeys(filter(None, (misleading_name(absolute(root)) for root in parts[0].gt))):
        left_out.remarks.append(f"warning: the network learns from --data as GT, but {doubt}")
    return parts


def find_noisy_parts(data: str, left_out: LeftOut) -> list[Part]:
    """Return the roots of footage without GT. Folder names only determine the split, and not GT or LQ.

    Raises:
        ValueError: The folder holds pairs.
    """
    top = _tree(Path(data))
    if pair := next(_choices(top, split=""), None):
        gt, lq = (shlex.quote(root.path.as_posix()) for root in (pair.gt, pair.lq[0]))
        raise ValueError(
            f"--data: expected only noisy footage for --noisy, got the pairs {gt} and {lq}. Pairs teach more, so "
            f"remove --noisy; or give --data {lq}."
        )
    if named := [_below(top, each.path) for each in top.all() if each.role.side == GT and each.role.is_only_a_role]:
        left_out.remarks.append(f"warning: takes {some(named)} as noisy footage, too, although named like clean frames")
    splits = _split_folders(top)
    if not _is_split(splits):
        return [Part([top.path])]
    parts = [Part(splits[split], split=split) for split in (TRAIN, VAL, TEST) if split in splits]
    unused = _unused(top, [root for part in parts for root in part.gt])
    left_out.add("folder", "outside the folders of the split", (_below(top, folder.path) for folder in unused))
    return with_validation(parts, left_out)


def _tree(root: Path) -> _Folder:
    top = _Folder(root, Role())
    if not root.is_dir() or holds_lmdb(root):
        return top
    with noted():  # stay silent; the later search for the data reports the skipped files
        for folder, images, videos in _walk_with_roles(root):
            below = folder.relative_to(root).parts
            if any(name == "rejected" or name.endswith("_scan") for name in below):  # outputs of `vsr data`
                continue
            if images or holds_lmdb(folder):
                added = _added(top, below)
                added.has_images = True
                added.files = len(images)
            for video in in_order(videos):
                added = _added(top, (*below, video))
                added.role = role_of(Path(video).stem)
                added.files = 1
    return top


def _walk_with_roles(root: Path) -> Iterator[tuple[Path, list[str], list[str]]]:
    """Yield the entries of ``walk``, and also vsr's own results if they lie in a folder named like GT or LQ."""
    skipped = Skipped(root)
    found = list(walk(root, skipped=skipped))
    yield from found
    with_data = {above for folder, images, videos in found if images or videos for above in (folder, *folder.parents)}
    places = {Path(path) if os.path.isdir(path) else Path(path).parent for path in skipped.own}
    for folder in sorted({above for place in places for above in (place, *place.parents)} - with_data):
        role = role_of(folder.name)
        if folder.parent in with_data and role.side and role.is_only_a_role:
            yield from walk(folder)


def _added(folder: _Folder, names: Iterable[str]) -> _Folder:
    for name in names:
        if name not in folder.children:
            folder.children[name] = _Folder(folder.path / name, role_of(name))
        folder = folder.children[name]
    return folder


def _children(folder: _Folder) -> list[_Folder]:
    return [folder.children[name] for name in in_order(list(folder.children))]


# --- pairs ---------------------------------------------------------------------------------------


def _choices(folder: _Folder, split: str) -> Iterator[_Choice]:
    """Yield the outermost folders that are named like GT and lie beside one that is named like their LQ."""
    children = _children(folder)
    inherited = Role(split=split)
    lq = [root for child in children if child.role.side == LQ for root in _unwrapped(child, inherited)]
    for child in children:
        roots = _unwrapped(child, inherited) if child.role.side == GT else []
        choices = [_Choice(root, partners) for root in roots if (partners := _partners(root, lq))]
        yield from choices or _choices(child, child.role.split or split)


def _unwrapped(folder: _Folder, above: Role) -> list[_Root]:
    """Return a folder as a root, or its subfolders if their names only state roles: gt/{train,val}, bicubic/{X2,X4}."""
    own = folder.role
    variant, others = own.variant | above.variant, own.others | above.others
    role = Role(own.side or above.side, own.split or above.split, variant, others)
    children = _children(folder)
    wraps = all(child.role.is_only_a_role or child.path.name == folder.path.name for child in children)
    if folder.has_images or not children or not wraps:
        return [_Root(folder.path, role)]
    return [root for child in children for root in _unwrapped(child, role)]


def _partners(gt: _Root, candidates: Sequence[_Root]) -> list[_Root]:
    """Return the roots of LQ that fit a root of GT: they have its split, and the same other words in their names.

    If there is none, roots with further words fit as well, such as blur_gamma for sharp.
    """
    of_split = [lq for lq in candidates if lq.role.split == gt.role.split]
    equal = [lq for lq in of_split if lq.role.others == gt.role.others]
    return equal or [lq for lq in of_split if lq.role.others > gt.role.others]


def _with_given_lq(top: _Folder, choices: Sequence[_Choice], lq: Path) -> list[_Choice]:
    """Return the pairs for --lq. If --lq names a kind of LQ inside --data, select that kind. Else pair the two."""
    named = absolute(lq)
    inside = [
        root
        for choice in choices
        for root in _all_lq(top, choice)
        if absolute(root.path).is_relative_to(named) or named.is_relative_to(absolute(root.path))
    ]
    if kinds := {_kind(root) for root in inside}:
        chosen = [
            _Choice(choice.gt, [root for root in _all_lq(top, choice) if _kind(root) in kinds]) for choice in choices
        ]
        return [choice for choice in chosen if choice.lq]
    lq_roots = _unwrapped(_tree(lq), Role())
    by_split = [_Choice(gt, _partners(gt, lq_roots)) for gt in _unwrapped(top, Role())]
    if all(choice.lq for choice in by_split):
        return by_split
    return [_Choice(_Root(top.path, Role()), [_Root(lq, Role())])]


def _within_given_lq(part: Part, parts: Sequence[Part], lq: Path) -> Part:
    """If --lq names a subfolder of a root, such as Blur/RGB, use that subfolder in all roots, if all have it."""
    named = absolute(lq)
    above = [absolute(root) for each in parts for root in each.lq if absolute(root) in named.parents]
    if not above:
        return part
    below = named.relative_to(above[0])
    if not all((root / below).exists() for root in (*part.gt, *part.lq)):
        return part
    return replace(part, gt=[root / below for root in part.gt], lq=[root / below for root in part.lq])


def _all_lq(top: _Folder, choice: _Choice) -> list[_Root]:
    """Return the LQ roots that are paired with a GT root, and the other kinds of LQ beside them."""
    beside = top
    for name in Path(os.path.commonpath([choice.gt.path, choice.lq[0].path])).relative_to(top.path).parts:
        beside = beside.children[name]
    names_its_split = any(role_of(name).split for name in choice.gt.path.relative_to(beside.path).parts)
    inherited = Role(split="" if names_its_split else choice.gt.role.split)  # LQ does not belong to GT_test
    roots = [root for child in _children(beside) if child.role.side == LQ for root in _unwrapped(child, inherited)]
    gt = choice.gt.role
    return [root for root in roots if root.role.split == gt.split and root.role.others >= gt.others]


def _kind(lq: _Root) -> tuple[frozenset[str], frozenset[str]]:
    return lq.role.variant, lq.role.others


def _part(found: _Found, data: str, has_scale: HasScale) -> Part:
    """Return the roots as a Part. For each GT root, choose the LQ root that has the scale of the task."""
    gt, lq = [], []
    for each in found:
        if isinstance(each, Path):
            gt.append(each)
            continue
        fitting = [root.path for root in each.lq]
        if len(fitting) > 1:
            fitting = [path for path in fitting if has_scale(each.gt.path, path)] or fitting[:1]  # refused later
        if len(fitting) > 1:
            ways = " or ".join(f"--lq {shlex.quote(path.as_posix())}" for path in fitting)
            raise ValueError(f"--data: expected one kind of LQ in {data}, got {len(fitting)}. Add {ways}.")
        gt.append(each.gt.path)
        lq += fitting
    if len(set(lq)) < len(lq):
        twice = next(path for path in lq if lq.count(path) > 1)
        rivals = [path.as_posix() for path, partner in zip(gt, lq, strict=True) if partner == twice]
        raise ValueError(
            f"--data: expected one GT for {twice.as_posix()}, got {some(rivals)}. Name the pair: "
            f"--data {shlex.quote(rivals[0])} --lq {shlex.quote(twice.as_posix())}."
        )
    return Part(gt, lq)


def _refuse_lq_without_gt(top: _Folder) -> None:
    """Raise ValueError if an LQ folder has just one sibling, which could be its GT or another degraded version."""
    for folder in sorted(top.all(), key=lambda folder: _is_held_out(top, folder.path)):
        lq = [child.path.as_posix() for child in _children(folder) if child.role.side == LQ]
        others = [child for child in _children(folder) if child.role.side != LQ]
        is_plain = any(child.role.side == LQ and child.role.is_only_a_role for child in folder.children.values())
        if lq and len(others) == 1 and (is_plain or any(others[0].path.stem in Path(each).stem for each in lq)):
            gt = others[0].path
            all_gt, all_lq = (shlex.quote(in_all_folders(top.path, path)) for path in (gt, Path(lq[0])))
            raise ValueError(
                f"--data: expected a folder named gt or the like beside {lq[0]}, got {gt.as_posix()}. If that is its "
                f"GT, give --data {all_gt} --lq {all_lq}; to make LQ from it, give only that --data. "
                "If these are photos, also add --kind photos."
            )


# --- the split -----------------------------------------------------------------------------------


def _split_folders(folder: _Folder) -> dict[str, list[Path]]:
    """Return the outermost folders that are named like a split, and not like LQ, by the split."""
    found: dict[str, list[Path]] = defaultdict(list)
    for child in _children(folder):
        if child.role.side == LQ:
            continue
        inside = {child.role.split: [child.path]} if child.role.split else _split_folders(child)
        for split, paths in inside.items():
            found[split] += paths
    return found


def _is_split(splits: Mapping[str, list[Path]]) -> bool:
    """Return whether the training folders have a matching val or test folder. In DAVIS, train is only a clip's name."""
    train = {role_of(path.stem).others for path in splits.get(TRAIN, ())}
    held_out = {role_of(path.stem).others for split in (VAL, TEST) for path in splits.get(split, ())}
    return bool(held_out) and (frozenset() in train or not train.isdisjoint(held_out))


def _training(top: _Folder, pairs: Mapping[str, list[_Choice]], splits: Mapping[str, list[Path]]) -> _Found:
    """Return the pairs for training, or else the roots of its GT."""
    has_split = _is_split(splits)
    if has_split and pairs.get(TRAIN):
        return pairs[TRAIN]
    if paired := [*pairs.get("", ()), *pairs.get(TRAIN, ())]:
        return paired
    if has_split:
        return splits[TRAIN]
    held_out = {path for split in (VAL, TEST) for path in splits.get(split, ())}
    has_more = any(held_out.isdisjoint((each.path, *each.path.parents)) for each in _with_data(top))
    return [top.path] if has_more else pairs.get(VAL) or pairs.get(TEST) or [top.path]


def _held_out(top: _Folder, training: _Found, pairs: Sequence[_Choice], folders: Sequence[Path], split: str) -> _Found:
    """Return the pairs, or else the folders, to use for ``split``, which is VAL or TEST."""
    if training == [top.path]:  # in a folder of clips, a name such as my_test may be an ordinary clip
        plain = [path for path in folders if role_of(path.stem).is_only_a_role]
        has_more = any(not _is_held_out(top, each.path) for each in _with_data(top))
        return pairs or plain if split == TEST and has_more else []
    needs_pairs = isinstance(training[0], _Choice)
    found = pairs or ([] if needs_pairs else folders)
    return [] if found == training else found


def _is_held_out(top: _Folder, path: Path) -> bool:
    return any(role_of(Path(name).stem).split in (VAL, TEST) for name in path.relative_to(top.path).parts)


def _with_data(top: _Folder) -> Iterator[_Folder]:
    return (folder for folder in top.all() if folder.has_images or not folder.children)


# --- what is not used ----------------------------------------------------------------------------


def _unused(top: _Folder, roots: Sequence[Path]) -> list[_Folder]:
    """Return the outermost folders that neither are a root nor hold one."""
    used = set(roots)
    above = {folder for root in roots for folder in root.parents}

    def unused(folder: _Folder) -> Iterator[_Folder]:
        if folder.path in above and folder.path not in used:
            yield from itertools.chain.from_iterable(map(unused, _children(folder)))
        elif folder.path not in used:
            yield folder

    return list(unused(top))


def _check_unused(top: _Folder, parts: Sequence[Part], left_out: LeftOut, *, has_given_lq: bool) -> None:
    """Report the unused folders. Raise UnclearTruthError if one is named like GT, but the chosen roots are not."""
    folders = _unused(top, [root for part in parts for root in (*part.gt, *part.lq)])
    left_out.add("folder", "outside the chosen GT and LQ", (_below(top, folder.path) for folder in folders))
    named_gt = [
        each.path
        for folder in folders
        for each in folder.all()
        if each.role.side == GT and not _is_held_out(top, each.path)
    ]
    if not named_gt or has_given_lq:
        return
    training = parts[0].gt
    if any(role_of(name).side == GT for root in training for name in root.relative_to(top.path).parts):
        names = some([_below(top, path) for path in named_gt])
        left_out.remarks.append(f"warning: left out {names}, although named like GT. --data and --lq select it")
        return
    raise _preferred_to_gt(top, named_gt[0], training[0])


def _below(top: _Folder, path: Path) -> str:
    return path.relative_to(top.path).as_posix()


def _skipping(part: Part, top: _Folder, meanings: Sequence[str], used: Sequence[Path], left_out: LeftOut) -> Part:
    """Return the part with ``skipped`` set: the subfolders of GT that are named like ``meanings``, or are roots."""
    by_path = {folder.path: folder for folder in top.all()}
    skipped = set()
    for root in part.gt:
        leaves = {_without_suffix(each, root): each.path for each in _with_data(by_path[root])}
        skipped |= {absolute(other) for other in used if root in other.parents}
        for meaning in meanings:
            named = folders_named(meaning, PurePath(GT) if part.lq else root, leaves)
            if not all(any(leaf.is_relative_to(name) for name in named) for leaf in leaves):
                paths = [path for name in named if absolute(path := leaves.get(name, root / name)) not in skipped]
                skipped |= set(map(absolute, paths))
                reason = f"named like {NAMED_LIKE[meaning]}. To use such data as GT, rename them"
                left_out.add("folder", reason, (_below(top, path) for path in paths))
            elif named:  # there is no other data, so the user must mean these folders
                shown = some([name.as_posix() for name in named])
                left_out.remarks.append(f"warning: all GT is named like {NAMED_LIKE[meaning]}: {shown}")
    return replace(part, skipped=frozenset(skipped))


def _without_suffix(folder: _Folder, root: Path) -> PurePath:
    """Return the path of a folder below a root, or that of a video without its suffix."""
    below = folder.path.relative_to(root)
    return below if folder.has_images or folder.path == root else below.with_suffix("")


# --- questions, if the GT is unclear ---------------------------------------------------------------


class Reading(NamedTuple):
    """One interpretation of the data: its description, and the values of --data and --lq that select it.

    Args:
        scale: GT size / LQ size; None: unknown, or there is no LQ.
    """

    meaning: str
    data: str
    lq: str | None = None
    scale: float | None = None


class UnclearTruthError(ValueError):
    """The data do not show which of them are GT.

    Args:
        problem: 'expected ..., got ...'.
        seen: A line for each folder in question.
    """

    def __init__(self, problem: str, seen: Sequence[str], readings: Sequence[Reading]) -> None:
        super().__init__("\n  ".join([f"--data: {problem}:", *seen]))
        self.readings = readings

    def with_commands(self, file: Path, task: str) -> str:
        """Return the message, followed by the command for each reading that a task can train on."""
        lines = [str(self), "Say what is GT, or move it into a folder of its own:"]
        for reading in self.readings:
            fits = reading.scale is None or abs(reading.scale - SCALES[task]) < 0.05
            own_task = task if fits else f"x{reading.scale:.2g}"
            if own_task in SCALES:
                words = ["vsr", "recipes", "new", file.as_posix(), "--task", own_task, "--data", reading.data]
                words += ["--lq", reading.lq] if reading.lq else []
                lines += [f"  if {reading.meaning}:", f"    {shlex.join(words)}"]
        return "\n".join(lines)


def in_all_folders(top: Path, path: Path, name_pattern: str = "") -> str:
    """Return a glob for all paths below ``top`` with the name and depth of ``path``: data/*/rgb for data/a/rgb.

    Args:
        name_pattern: Replaces the last name of the path.
    """
    *between, name = path.relative_to(top).parts
    last = name_pattern or glob.escape(name)
    found = [each.relative_to(top).parts for each in top.glob("/".join([*["*"] * len(between), last]))]
    if len(found) == 1 and not name_pattern:
        return path.as_posix()
    varies = [len({parts[depth] for parts in found}) > 1 for depth in range(len(between))]
    folders = ["*" if is_any else glob.escape(own) for own, is_any in zip(between, varies, strict=True)]
    return Path(glob.escape(top.as_posix()), *folders, last).as_posix()


def _preferred_to_gt(top: _Folder, gt: Path, training: Path) -> UnclearTruthError:
    seen = []
    for child in _children(top):
        seen.append(f"{child.path.as_posix()}: {amount(sum(each.files for each in child.all()), 'file')}")
    all_gt = in_all_folders(top.path, gt)
    gt_name, other = gt.as_posix(), training.as_posix()
    readings = [
        Reading(f"{gt_name} is GT, {other} its LQ", gt_name, other),
        Reading(f"only {gt_name} is GT", all_gt),
        Reading(f"only {other} is GT", other),
    ]
    problem = f"expected one folder of GT for training, got {gt_name}, which is named like GT, and {other}"
    return UnclearTruthError(problem, seen[:SHOWN_FOLDERS], readings)
