"""Find the LQ files of each photo of a part."""

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

from vsr.data.files.affixes import several_lq
from vsr.data.files.names import keyed_as, paired_names, spelled_as
from vsr.data.files.roots import absolute, stem
from vsr.tools.new_recipe.parts import Part


def common_folder(roots: Sequence[Path]) -> Path:
    return Path(os.path.commonpath(roots))


def given_partners(part: Part, gt: Collection[str], lq: Collection[str]) -> dict[str, list[str]]:
    """Return ``Part.photos`` by their names in the roots, as far as they are among these."""
    gt_root, lq_root = absolute(part.gt[0]), absolute(part.lq[0])
    lq_names = {lq_root / name: name for name in lq}
    partners = {}
    for name in gt:
        if found := [lq_names[path] for path in part.photos[gt_root / name] if path in lq_names]:
            partners[name] = found
    return partners


def partners_by_root(part: Part, gt: Collection[str], lq: Collection[str]) -> dict[str, list[str]]:
    """Return ``partners_by_name`` within each pair of roots, for names that begin in the common folders."""
    partners = {}
    for (gt_start, gt_names), (lq_start, lq_names) in zip(_by_root(part.gt, gt), _by_root(part.lq, lq), strict=True):
        for name, found in partners_by_name(gt_names, lq_names).items() if gt_names else ():
            partners[gt_start + name] = [lq_start + partner for partner in found]
    return partners


def _by_root(roots: Sequence[Path], names: Iterable[str]) -> Iterator[tuple[str, list[str]]]:
    """Yield for each root its path in the common folder, and the names that begin with it, without it."""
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
