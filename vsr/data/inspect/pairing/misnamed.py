"""Detect a root of GT for training that also holds the LQ: by the names of its folders and files, and their pixels."""

import contextlib
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import islice, product
from pathlib import Path, PurePath

import numpy as np

from vsr.data.files.roots import stem
from vsr.data.inspect.pairing.geometry import UNRELATED, mismatch, resized
from vsr.data.inspect.pairing.roles import GT, LQ, pairs_among, role_of
from vsr.media.images import Frame, read_image

LOOKED_AT = 1000  # names of files, among which pairs are searched
COMPARED = 3  # pairs of names, and first pictures of each name
_SMALL = (48, 48)

Pictures = Callable[[str], Iterable[Frame]]  # those of a file or folder, by its path below the root


def check_before_cutting(root: Path, files: Collection[str], *, keeps_names: bool = False) -> None:
    """Raise ValueError if images for training, by their paths below a root, include the LQ of others.

    Args:
        keeps_names: The parts keep these paths, so those of two folders with pictures of one size remain pairs.
    """

    def pictures(path: str) -> Iterable[Frame]:
        return (read_image(root / file) for file in sorted(files) if is_at(file, path))

    folders = [file.rpartition("/")[0] for file in files]
    if text := lq_among(folders, files, pictures, only_smaller=keeps_names):
        raise ValueError(f"{root}: expected only GT, but {text}. Name the folder of GT, or move LQ out of this one.")


def lq_among(folders: Collection[str], files: Iterable[str], pictures: Pictures, *, only_smaller: bool = False) -> str:
    """Describe a path below a root that is named like the LQ of another one, and shows its pictures; else return ''.

    Names alone prove nothing: clips may be called low and high.
    """
    for gt, lq in _named_pairs(folders, files)[:COMPARED]:
        with contextlib.suppress(ValueError, OSError):  # a damaged file is reported when it is used
            for one, other in product(islice(pictures(lq), COMPARED), islice(pictures(gt), COMPARED)):
                if (len(one) < len(other) or not only_smaller) and _show_the_same(one, other):
                    return f"{lq} is named like the LQ of {gt}, and shows the same"
    return ""


def is_at(name: str, path: str) -> bool:
    """Return whether an image is the file ``path``, or lies in that folder or in one of its shots."""
    return name in (path, stem(path)) or name.startswith((f"{path}/", f"{path}@"))


def _named_pairs(folders: Collection[str], files: Iterable[str]) -> Sequence[tuple[str, str]]:
    """Return the files and folders that are named like GT and its LQ."""
    pairs = [(gt, lq) for gt, (lq, *_) in pairs_among(islice(files, LOOKED_AT)).items()]
    sides: dict[tuple[object, ...], dict[str, str]] = {}
    for folder in dict.fromkeys(folders):
        names = PurePath(folder).parts
        for depth, role in enumerate(map(role_of, names)):
            if role.side:
                sides.setdefault((names[:depth], role.split, role.others), {})[role.side] = "/".join(names[: depth + 1])
    return pairs + [(versions[GT], versions[LQ]) for versions in sides.values() if len(versions) > 1]


def _show_the_same(lq: Frame, gt: Frame) -> bool:
    one, other = (resized(frame.mean(2, np.float32), _SMALL) for frame in (lq, gt))
    if not one.std() or not other.std():
        return False
    return mismatch(one / one.std(), other / other.std(), np.eye(3)) < UNRELATED
