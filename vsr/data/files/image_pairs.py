"""Find the pairs of a data set of single images: by equal names, by names with affixes, or by a list."""

import os
import posixpath
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from vsr.data.files.affixes import find_affixes, log_pairs, several_lq
from vsr.data.files.images import RootPair, Storage
from vsr.data.files.listing import even_if_own
from vsr.data.files.name_lists import check_suffixes_listed, match_names, read_image_list, read_pair_list
from vsr.data.files.names import first_duplicate, log_left_out, pick, same_names
from vsr.data.files.roots import absolute, stem
from vsr.data.files.spelling import keyed_as, spelled_as

_LIST_OF_PAIRS = "Give GT and LQ the same names, or name the pairs in meta_info_file, with lines `gt, lq`."


class PairNames(NamedTuple):
    """The files of a pair, relative to their roots; '' for none.

    Args:
        root: Number of the pair of roots.
        by_lq: The pair is named after its LQ file, as other pairs have the same GT.
    """

    root: int
    gt: str
    lq: str
    by_lq: bool = False

    @property
    def named_after(self) -> str:
        if self.by_lq or not self.gt:
            return self.lq
        return self.gt


def find_pairs(
    roots: Sequence[RootPair], storage: Storage, filename_tmpl: str, meta_info_file: str | None, *, is_train: bool
) -> list[PairNames]:
    """Return the pairs below the roots, in order; for the arguments see ``PairedImageDataset``.

    Raises:
        FileNotFoundError, ValueError: A root or the list is missing, or an image has no partner.
    """
    find = partial(_pairs, roots, storage, filename_tmpl, meta_info_file, is_train=is_train)
    return even_if_own(find, by_name=meta_info_file is not None)


def _pairs(
    roots: Sequence[RootPair], storage: Storage, filename_tmpl: str, meta_info_file: str | None, *, is_train: bool
) -> list[PairNames]:
    is_listed = meta_info_file is not None
    gt = [_images(storage, pair.gt, pair.argument("dataroot_gt"), is_listed=is_listed) for pair in roots]
    lq = [_images(storage, pair.lq, pair.argument("dataroot_lq"), is_listed=is_listed) for pair in roots]
    chosen = [of_gt or of_lq for of_gt, of_lq in zip(gt, lq, strict=True)]
    if meta_info_file is not None:
        if len(roots) == 1 and gt[0] and lq[0]:
            listed = read_pair_list(meta_info_file, gt[0], lq[0], roots=roots[0][:2])
            if listed:
                _check_pair_list(meta_info_file, listed, roots[0], gt[0], lq[0])
                return _listed_pairs(listed, meta_info_file, is_train=is_train)
        chosen = _listed_images(meta_info_file, roots, chosen)
    pairs = []
    for number, names in enumerate(chosen):
        if not gt[number]:
            pairs += [PairNames(number, "", name) for name in names]
        elif not lq[number]:
            pairs += [PairNames(number, name, "") for name in names]
        else:
            matched = _matched(number, names, gt[number], lq[number], filename_tmpl, listed=is_listed)
            if is_listed:  # the list names only GT, so it cannot choose between a.png and a.jpg in LQ
                used = {stem(pair.lq) for pair in matched}
                _check_once([name for name in lq[number] if stem(name) in used], roots[number].lq)
            pairs += matched
    return pairs


def _images(storage: Storage, root: str | None, argument: str, *, is_listed: bool) -> list[str]:
    names = storage.images(root, argument) if root is not None else []
    if not is_listed:  # images that a list does not name may have any names
        _check_once(names, root)
    return names


def _check_once(names: Sequence[str], root: str | None) -> None:
    if twice := first_duplicate(names):
        raise ValueError(f"{root}: expected one image for each name, got {twice}. Remove one of them.")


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


def _listed_pairs(listed: Sequence[tuple[str, str]], meta_info_file: str, *, is_train: bool) -> list[PairNames]:
    """Return the pairs of a list. In a test set each needs a name of its own, for its result."""
    by_lq = not is_train and bool(first_duplicate([gt for gt, _ in listed]))
    if by_lq and (twice := first_duplicate([lq for _, lq in listed])):
        raise ValueError(f"{meta_info_file}: expected each LQ image once in a test set, got {twice}. Remove a line.")
    return [PairNames(0, gt, lq, by_lq) for gt, lq in listed]


def _listed_images(meta_info_file: str, roots: Sequence[RootPair], found: Sequence[Sequence[str]]) -> list[list[str]]:
    """Return the images of each pair of roots in a list; raise ValueError for one that exists in none."""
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
        _check_once(chosen[-1], pair.gt or pair.lq)
        check_suffixes_listed(meta_info_file, chosen[-1], names)
        log_left_out(f"meta_info_file {meta_info_file}", names, chosen[-1], "images")
    return chosen


def _matched(
    root: int, chosen: list[str], gt: list[str], lq: list[str], filename_tmpl: str, *, listed: bool
) -> list[PairNames]:
    """Pair the ``chosen`` ones of the GT images with LQ images. Unless they are ``listed``, no LQ image may be left."""
    wanted = [posixpath.join(folder, filename_tmpl.format(stem(file))) for folder, file in map(os.path.split, chosen)]
    lq_files = keyed_as({stem(name): name for name in lq}, wanted)
    names_differ = filename_tmpl == "{}" and not all(name in lq_files for name in wanted)
    if names_differ:
        gt_names = [stem(name) for name in gt]
        if len(lq) > len(gt) and (groups := several_lq(gt_names, list(lq_files))):
            return _logged(
                [PairNames(root, name, lq_files[one], True) for name in chosen for one in groups[stem(name)]]
            )
        affixes = find_affixes(gt_names, lq_files)
        wanted = spelled_as(map(affixes.lq_name, wanted), lq_files)
    asked = set(wanted)
    found = [name for name in lq_files if not listed or name in asked]
    hint = "Complete the folders, or select by meta_info_file."
    if asked.isdisjoint(lq_files):
        hint = _LIST_OF_PAIRS if filename_tmpl == "{}" else "Correct filename_tmpl, or remove it."
    same_names(wanted, found, "images", hint)
    pairs = [PairNames(root, name, lq_files[partner]) for name, partner in zip(chosen, wanted, strict=True)]
    return _logged(pairs) if names_differ else pairs


def _logged(pairs: list[PairNames]) -> list[PairNames]:
    log_pairs("dataroot_lq", [(pair.gt, pair.lq) for pair in pairs])
    return pairs
