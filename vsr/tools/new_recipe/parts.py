"""The roots for training, validation and test; and how patterns in --data and --lq, such as 'data/*/rgb', name them."""

import glob
import itertools
import os
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from vsr.data.files.affixes import several_lq
from vsr.data.files.folders import is_litter, kind_of, noted, walk
from vsr.data.files.names import keyed_as, paired_names, spelled_as
from vsr.data.files.roots import absolute, holds_lmdb, in_order, stem
from vsr.data.inspect.pairing.roles import TEST, TRAIN, VAL, role_of
from vsr.tools.new_recipe.items import LeftOut
from vsr.utils import patterns
from vsr.utils.own_files import without_own

_WILDCARD = re.compile(r"[*?]|\[[^/]+?\]")

_Matches = dict[tuple[str, ...], Path]  # by the text that the wildcards stand for


@dataclass(frozen=True)
class Part:
    """The roots of one data set. Their paths begin as the user typed them.

    Attributes:
        lq: One for each of ``gt``; empty: there is no LQ.
        skipped: Folders and videos within ``gt`` that must not be used, as absolute paths.
        split: TRAIN, VAL or TEST.
        found_in: The folder in which vsr has chosen the GT; None: the user has chosen it by a pattern.
        has_given_lq: The user has named the LQ.
        name_level: The argument root_name_level of a data set of clips.
        photos: The only files to use: each GT with its LQ files, as absolute paths; empty: all.
    """

    gt: Sequence[Path]
    lq: Sequence[Path] = ()
    skipped: frozenset[Path] = frozenset()
    split: str = TRAIN
    found_in: Path | None = None
    has_given_lq: bool = False
    name_level: int = 0
    photos: Mapping[Path, Sequence[Path]] = field(default_factory=dict)

    def skips(self, path: Path) -> bool:
        if self.photos:
            return path not in self.photos
        return bool(self.skipped) and not self.skipped.isdisjoint((path, *path.parents))


def with_validation(parts: Sequence[Part], left_out: LeftOut) -> list[Part]:
    """Return the parts; if none is for validation, the test set serves for that, too."""
    train, *held_out = parts
    if [part.split for part in held_out] != [TEST]:
        return list(parts)
    left_out.remarks.append(
        "validation uses the test set, which then selects the best weights. To avoid that, add a folder val"
    )
    return [train, replace(held_out[0], split=VAL), *held_out]


def named_by_clips(parts: Sequence[Part]) -> list[Part]:
    """Return the parts with ``name_level`` set, so that the roots a/sharp and b/sharp give clips named a and b."""
    if any(len(part.lq) > 1 for part in parts):
        parts = [_without_wrapper(part) for part in parts]
    all_roots = [root for part in parts for root in part.gt]
    return [replace(part, name_level=_name_level(part.gt, all_roots)) for part in parts]


def _name_level(roots: Sequence[Path], all_roots: Sequence[Path]) -> int:
    """Return how many levels above the roots of a part lie the folders that tell them apart."""
    if len(roots) > 1:
        have_own_names = len({root.name for root in roots}) == len(roots)
        return 0 if have_own_names else max(1, shared_length(root.parts[::-1] for root in roots))
    names = roots[0].parts[::-1]
    level = shared_length(root.parts[::-1] for root in all_roots)
    is_the_only_root = level >= len(names)
    return 0 if is_the_only_root or role_of(names[level]).is_only_a_role else level  # train/gt is no clip


def shared_length(paths: Iterable[Sequence[str]]) -> int:
    """Return the number of names with which all paths begin."""
    return len(list(itertools.takewhile(lambda names: len(set(names)) == 1, zip(*paths, strict=False))))


def _without_wrapper(part: Part) -> Part:
    """Return a part with Sharp/RGB for Sharp and Blur/RGB for Blur, if each root of GT holds only that folder."""
    if not part.lq or not all(root.is_dir() for root in part.gt):
        return part
    names = {name for root in part.gt for name in os.listdir(root) if not is_litter(name)}
    if len(names) != 1 or not all((root / name).is_dir() for root in (*part.gt, *part.lq) for name in names):
        return part
    [name] = names
    return replace(part, gt=[root / name for root in part.gt], lq=[root / name for root in part.lq])


def is_pattern(given: str | None) -> bool:
    return given is not None and bool(_WILDCARD.search(given)) and not os.path.lexists(given)


def fixed_folder(given: str) -> Path:
    """Return the folder with which a pattern begins, or a path as it is."""
    return patterns.fixed_folder(given) if is_pattern(given) else Path(given)


def parts_by_patterns(data: str, lq: str | None, left_out: LeftOut) -> list[Part]:
    """Return the parts with the folders, videos or photos that patterns match.

    A GT and an LQ are a pair if their wildcards match the same text. Further wildcards at the end of a pattern of LQ
    photos give each GT several LQ.

    Raises:
        FileNotFoundError: A pattern matches nothing.
        ValueError: No GT has an LQ.
    """
    if lq:
        data, lq = _as_pattern(data, like=lq), _as_pattern(lq, like=data)
    lq_matches = _of_one_kind(_matches(lq, "--lq"), left_out) if lq else {}
    all_lq = set(lq_matches.values())
    gt_matches = {key: path for key, path in _matches(data, "--data").items() if path not in all_lq}
    gt_matches = _of_one_kind(gt_matches if lq else _as_photos(gt_matches), left_out)
    partners = _by_key_of_gt(lq_matches, wildcards=len(patterns.texts_of(data)) - 1)
    pairs = {path: partners.get(key, []) for key, path in gt_matches.items() if not lq or key in partners}
    if not pairs:
        raise ValueError(
            f"--lq: expected a match for one of --data {data}, got none in {lq}. Put the same wildcards into both."
        )
    unpaired = [path.as_posix() for path in gt_matches.values() if path not in pairs]
    left_out.add("path", f"nothing in {lq} matches", unpaired)

    by_split: dict[str, dict[Path, list[Path]]] = defaultdict(dict)
    top = fixed_folder(data)
    for gt, own_lq in pairs.items():
        below = gt.parent if kind_of(gt) == "image" else gt
        splits = (role_of(name).split for name in below.relative_to(top).parts)
        by_split[next(filter(None, splits), TRAIN)][gt] = own_lq
    if TRAIN not in by_split:
        return [_part(pairs, TRAIN)]
    parts = [_part(by_split[split], split) for split in (TRAIN, VAL, TEST) if split in by_split]
    return with_validation(parts, left_out)


def _by_key_of_gt(lq: _Matches, wildcards: int) -> dict[tuple[str, ...], list[Path]]:
    """Group the LQ paths by the key of their GT, which is the text that their first ``wildcards`` wildcards match.

    With gt/*.png and lq/*_*.png, a_1.png and a_2.png both belong to a.png. Only photos can share their GT.
    """
    found = defaultdict(list)
    for key, path in lq.items():
        is_photo = kind_of(path) == "image"
        found[key[:wildcards] if is_photo else key].append(path)
    return found


def _as_pattern(given: str, like: str) -> str:
    """Return --data or --lq as a pattern that can be paired with the other one, ``like``.

    The folder gt becomes gt/*. If ``like`` matches files, as lq/*.png does, gt becomes gt/*.png, and the pattern
    clips/* becomes clips/*/*.png.
    """
    pattern = patterns.with_names_escaped(given) if is_pattern(given) else glob.escape(given)
    entries = os.path.join(pattern, "*")
    kind = kind_of(like)
    suffixes = Counter(Path(name).suffix for name in glob.iglob(entries) if kind_of(name) == kind) if kind else None
    if suffixes:  # keep the folder's own suffix, because GT and LQ may have different formats
        own = Path(like).suffix
        return entries + (own if own in suffixes else max(sorted(suffixes), key=suffixes.__getitem__))
    return given if is_pattern(given) else entries


def _matches(pattern: str, argument: str) -> _Matches:
    """Return the paths with data that a pattern matches, by the text that its wildcards stand for."""
    form = "([^/]*)".join(map(re.escape, patterns.texts_of(pattern)))
    paths = [Path(name) for name in in_order(glob.glob(patterns.with_names_escaped(pattern)))]
    found = {}
    for path in without_own(paths, patterns.fixed_folder(pattern), kind_of):
        match = re.fullmatch(form, path.as_posix(), re.IGNORECASE)
        if match and not is_litter(path.name) and _has_data(path):
            found[match.groups()] = path
    if not found:
        raise FileNotFoundError(f"{argument}: expected folders, videos or images that match '{pattern}', got none.")
    return found


def _as_photos(found: _Matches) -> _Matches:
    """If a pattern matches both images and folders of images, return these images and all images in the folders.

    The matches stay as they are if the loose images are few, such as a cover beside each clip.
    """
    images = {key: path for key, path in found.items() if kind_of(path) == "image"}
    folders = {key: path for key, path in found.items() if key not in images}
    if not images or not folders or not all(path.is_dir() for path in folders.values()):
        return found
    inside: _Matches = {}
    with noted():  # stay silent; the later search for the data reports the skipped files
        for key, root in folders.items():
            for folder, names, videos in walk(root):
                if videos or holds_lmdb(folder):
                    return found
                inside |= {(*key, str(folder), name): folder / name for name in names}
    half_a_folder = len(inside) / len(folders) / 2
    return images | inside if len(images) >= half_a_folder else found


def _of_one_kind(found: _Matches, left_out: LeftOut) -> _Matches:
    """Return the folders and videos, or else the images: a data set cannot have both as its roots."""
    roots = {key: path for key, path in found.items() if kind_of(path) != "image"}
    if roots:
        images = (path.as_posix() for key, path in found.items() if key not in roots)
        left_out.add("image", "the pattern also matches folders or videos. A pattern of images selects them", images)
    return roots or found


def _has_data(path: Path) -> bool:
    if not path.is_dir():
        return bool(kind_of(path))
    with noted():  # stay silent; the later search for the data reports the skipped files
        return holds_lmdb(path) or any(images or videos for _, images, videos in walk(path))


def _part(pairs: Mapping[Path, Sequence[Path]], split: str) -> Part:
    gt = list(pairs)
    lq = [path for paths in pairs.values() for path in paths]
    if kind_of(gt[0]) != "image":
        return Part(gt, lq, split=split)
    gt_folder, *lq_folder = (Path(os.path.commonpath([path.parent for path in paths])) for paths in (gt, lq) if paths)
    photos = {absolute(path): list(map(absolute, own_lq)) for path, own_lq in pairs.items()}
    return Part([gt_folder], lq_folder, split=split, photos=photos)


# --- the LQ files of each photo --------------------------------------------------------------------


def common_folder(roots: Sequence[Path]) -> Path:
    return Path(os.path.commonpath(roots))


def given_partners(part: Part, gt: Collection[str], lq: Collection[str]) -> dict[str, list[str]]:
    """Return ``Part.photos`` with names relative to the roots, and only with the files in ``gt`` and ``lq``."""
    gt_root, lq_root = absolute(part.gt[0]), absolute(part.lq[0])
    lq_names = {lq_root / name: name for name in lq}
    partners = {}
    for name in gt:
        if found := [lq_names[path] for path in part.photos[gt_root / name] if path in lq_names]:
            partners[name] = found
    return partners


def partners_by_root(part: Part, gt: Collection[str], lq: Collection[str]) -> dict[str, list[str]]:
    """Apply ``partners_by_name`` to each pair of roots. All names are relative to the roots' common folders."""
    partners = {}
    for (gt_start, gt_names), (lq_start, lq_names) in zip(_by_root(part.gt, gt), _by_root(part.lq, lq), strict=True):
        for name, found in partners_by_name(gt_names, lq_names).items() if gt_names else ():
            partners[gt_start + name] = [lq_start + partner for partner in found]
    return partners


def _by_root(roots: Sequence[Path], names: Iterable[str]) -> Iterator[tuple[str, list[str]]]:
    """Yield each root's path below the common folder, and the ``names`` in that root, relative to the root."""
    for start in starts_of(roots):
        yield start, [name.removeprefix(start) for name in names if name.startswith(start)]


def starts_of(roots: Sequence[Path]) -> list[str]:
    common = common_folder(roots)
    return [f"{root.relative_to(common).as_posix()}/".removeprefix("./") for root in roots]


def partners_by_name(gt: Sequence[str], lq: Sequence[str]) -> dict[str, list[str]]:
    """Return the LQ files of each GT file that has any, by the rules of the data sets."""
    gt_files = {stem(name): name for name in gt}
    lq_files = keyed_as({stem(name): name for name in lq}, gt_files)
    if len(lq) > len(gt) and (groups := several_lq(list(gt_files), list(lq_files))):
        return {gt_files[name]: [lq_files[partner] for partner in group] for name, group in groups.items()}
    wanted = spelled_as(paired_names(list(gt_files), lq_files), lq_files)
    return {name: [lq_files[one]] for name, one in zip(gt_files.values(), wanted, strict=True) if one in lq_files}
