"""Build the index of a data set of single images: pair them by equal names, by names with affixes, or by a list."""

import os
import posixpath
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from vsr.data.files.affixes import find_affixes, log_pairs, several_lq
from vsr.data.files.index import Index, Pictures, Side
from vsr.data.files.listing import even_if_own
from vsr.data.files.name_lists import check_suffixes_listed, read_image_list, read_pair_list
from vsr.data.files.names import (
    each_once,
    first_duplicate,
    keyed_as,
    log_left_out,
    match_names,
    pick,
    same_names,
    spelled_as,
    unpaired,
)
from vsr.data.files.pairs import PairReader
from vsr.data.files.problems import reported
from vsr.data.files.roots import RootPair, absolute, stem
from vsr.data.files.storage import Storage

_LIST_OF_PAIRS = "Give GT and LQ the same names, or name the pairs in meta_info_file, with lines `gt, lq`."


class _Names(NamedTuple):
    """The files of a pair, relative to their roots. A missing file is ''.

    Args:
        by_lq: The pair is named after its LQ file, as other pairs have the same GT.
    """

    gt: str
    lq: str
    by_lq: bool = False

    @property
    def named_after(self) -> str:
        if self.by_lq or not self.gt:
            return self.lq
        return self.gt


def index_of_pairs(
    roots: Sequence[RootPair], reader: PairReader, filename_tmpl: str, meta_info_file: str | None, *, is_train: bool
) -> Index:
    """Return the pairs below the roots, in order; for the arguments see ``PairedImageDataset``.

    Raises:
        FileNotFoundError, ValueError: A root or the list is missing, or an image has no partner.
    """
    find = partial(_pairs, roots, reader.storage, filename_tmpl, meta_info_file, is_train=is_train)
    found = even_if_own(find, by_name=meta_info_file is not None)
    return Index(reader, pictures=[_pictures(pair, names) for pair, names in zip(roots, found, strict=True)])


def _pictures(roots: RootPair, pairs: Sequence[_Names]) -> Pictures:
    keys = [roots.name(stem(pair.named_after)) for pair in pairs]
    gt = Side.below(absolute(roots.gt), [pair.gt for pair in pairs]) if roots.gt is not None else None
    lq = Side.below(absolute(roots.lq), [pair.lq for pair in pairs]) if roots.lq is not None else None
    return Pictures(roots.label, keys, gt, lq)


def _pairs(
    roots: Sequence[RootPair], storage: Storage, filename_tmpl: str, meta_info_file: str | None, *, is_train: bool
) -> list[list[_Names]]:
    """Return the pairs below each pair of roots."""
    is_listed = meta_info_file is not None
    gt = [_images(storage, pair.gt, pair.argument("dataroot_gt"), is_listed=is_listed) for pair in roots]
    lq = [_images(storage, pair.lq, pair.argument("dataroot_lq"), is_listed=is_listed) for pair in roots]
    chosen = [of_gt or of_lq for of_gt, of_lq in zip(gt, lq, strict=True)]
    if meta_info_file is not None:
        if len(roots) == 1 and gt[0] and lq[0]:
            listed = read_pair_list(meta_info_file, gt[0], lq[0], roots=roots[0][:2])
            if listed:
                _check_pair_list(meta_info_file, listed, roots[0], gt[0], lq[0])
                return [_listed_pairs(listed, meta_info_file, is_train=is_train)]
        chosen = _listed_images(meta_info_file, roots, chosen)
    pairs = []
    for number, names in enumerate(chosen):
        if not gt[number]:
            pairs.append([_Names("", name) for name in names])
        elif not lq[number]:
            pairs.append([_Names(name, "") for name in names])
        else:
            matched = _matched(roots[number], names, gt[number], lq[number], filename_tmpl, listed=is_listed)
            if is_listed:  # the list names only GT, so it cannot choose between a.png and a.jpg in LQ
                used = {stem(pair.lq) for pair in matched}
                each_once([name for name in lq[number] if stem(name) in used], roots[number].lq)
            pairs.append(matched)
    return pairs


def _images(storage: Storage, root: str | None, argument: str, *, is_listed: bool) -> list[str]:
    names = []
    with reported():
        if root is not None:
            names = storage.images(root, argument)
    return names if is_listed else list(each_once(names, root))  # images that a list does not name may have any names


def _check_pair_list(
    path: str, listed: Sequence[tuple[str, str]], roots: RootPair, gt: Sequence[str], lq: Sequence[str]
) -> None:
    """Check that a list of pairs is unambiguous, and log the images below the GT root that it does not use."""
    gt_names = [name for name, _ in listed]
    lq_names = [name for _, name in listed]
    check_suffixes_listed(path, gt_names, gt)
    check_suffixes_listed(path, lq_names, lq)
    # LQ may lie below the GT root, as in Real-ESRGAN's guide.
    gt_root, lq_root = (os.path.realpath(absolute(str(root))) for root in (roots.gt, roots.lq))
    used = {os.path.normpath(os.path.join(lq_root, name)) for name in lq_names}
    candidates = [name for name in gt if os.path.normpath(os.path.join(gt_root, name)) not in used]
    log_left_out(f"meta_info_file {path}", dict.fromkeys([*gt_names, *candidates]), gt_names, "images")


def _listed_pairs(listed: Sequence[tuple[str, str]], meta_info_file: str, *, is_train: bool) -> list[_Names]:
    """Return the pairs of a list. In a test set, each pair needs a unique name, because its result gets that name."""
    by_lq = not is_train and bool(first_duplicate([gt for gt, _ in listed]))
    if by_lq and (twice := first_duplicate([lq for _, lq in listed])):
        raise ValueError(f"{meta_info_file}: expected each LQ image once in a test set, got {twice}. Remove a line.")
    return [_Names(gt, lq, by_lq) for gt, lq in listed]


def _listed_images(meta_info_file: str, roots: Sequence[RootPair], found: Sequence[Sequence[str]]) -> list[list[str]]:
    """Return the listed images for each pair of roots. Raise ValueError if a listed image is in none of the roots."""
    known: dict[str, None] = {}
    for pair, names in zip(roots, found, strict=True):
        known |= dict.fromkeys(map(pair.name, names)) | dict.fromkeys(names)
    folders = [pair.gt or pair.lq for pair in roots]
    listed = pick(read_image_list(meta_info_file, known, roots=folders), known, f"meta_info_file {meta_info_file}")
    chosen = []
    for pair, names in zip(roots, found, strict=True):
        there = set(names)
        below = match_names([pair.below(name) for name in listed], there)
        chosen.append([name for name in dict.fromkeys(below) if name in there])
        each_once(chosen[-1], pair.gt or pair.lq)
        check_suffixes_listed(meta_info_file, chosen[-1], names)
        log_left_out(f"meta_info_file {meta_info_file}", names, chosen[-1], "images")
    return chosen


def _matched(
    roots: RootPair, chosen: list[str], gt: list[str], lq: list[str], filename_tmpl: str, *, listed: bool
) -> list[_Names]:
    """Pair the ``chosen`` GT images with LQ images. Unused LQ images are an error, unless ``listed`` is true."""
    wanted = [posixpath.join(folder, filename_tmpl.format(stem(file))) for folder, file in map(os.path.split, chosen)]
    lq_files = keyed_as({stem(name): name for name in lq}, wanted)
    names_differ = filename_tmpl == "{}" and not all(name in lq_files for name in wanted)
    if names_differ:
        gt_names = [stem(name) for name in gt]
        if len(lq) > len(gt) and (groups := several_lq(gt_names, list(lq_files))):
            return _logged([_Names(name, lq_files[one], True) for name in chosen for one in groups[stem(name)]])
        affixes = find_affixes(gt_names, lq_files)
        wanted = spelled_as(map(affixes.lq_name, wanted), lq_files)
    asked = set(wanted)
    found = [name for name in lq_files if not listed or name in asked]
    hint = "Complete the folders, or select by meta_info_file."
    if asked.isdisjoint(lq_files):
        hint = _LIST_OF_PAIRS if filename_tmpl == "{}" else "Correct filename_tmpl, or remove it."
    gt_paths = ((partner, absolute(str(roots.gt)) / name) for name, partner in zip(chosen, wanted, strict=True))
    lq_paths = ((name, absolute(str(roots.lq)) / lq_files[name]) for name in found)
    pairs = [_Names(name, lq_files.get(partner, "")) for name, partner in zip(chosen, wanted, strict=True)]
    if not same_names(wanted, found, "images", hint, unpaired(gt_paths, lq_paths)):
        return pairs + [_Names("", lq_files[name]) for name in found if name not in asked]
    return _logged(pairs) if names_differ else pairs


def _logged(pairs: list[_Names]) -> list[_Names]:
    log_pairs("dataroot_lq", [(pair.gt, pair.lq) for pair in pairs])
    return pairs
