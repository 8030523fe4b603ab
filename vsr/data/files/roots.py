"""Paths of data sets: find a root, pair those of GT and LQ, and name and order their clips and images."""

import difflib
import itertools
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, TypeAlias

from vsr.utils.text import natural_key, pasted_hint


@dataclass(frozen=True)
class Clip:
    """A named sequence of frames: a folder of images, a clip array, or a video file that is not decoded yet.

    Args:
        name: Path of the folder relative to the root, or the video's without suffix.
        folder: Folder of the images, or the video file or array itself.
        files: Names of the images in natural order; empty for a video.
        numbered: Whether vsr has numbered the frames of a video or an array; otherwise the names are the user's.
    """

    name: str
    folder: Path
    files: tuple[str, ...] = ()
    numbered: bool = False

    @property
    def is_video(self) -> bool:
        return not self.files

    def path(self, index: int) -> str:
        return os.path.join(self.folder, self.files[index])


def absolute(path: str | Path) -> Path:
    """Return an absolute path, with ~ expanded. Links are kept, except where '..' leads out of a linked folder."""
    given = os.path.expanduser(path)
    short = os.path.abspath(given)
    if os.pardir not in Path(given).parts or (real := os.path.realpath(given)) == os.path.realpath(short):
        return Path(short)
    return Path(short if os.path.exists(short) and not os.path.exists(real) else real)


def named_clips(found: Mapping[str, Clip], path: Path, argument: str) -> dict[str, Clip]:
    """Return clips in natural order. Images directly in the root ('.') form one clip, named after the root."""
    itself = found.get(".")
    if itself is None:
        return {name: found[name] for name in in_order(list(found))}
    if len(found) > 1:
        other = next(name for name in found if name != ".")
        raise ValueError(
            f"{argument}: expected either images or clips in '{path}', got both: {itself.files[0]} and {other}. "
            "Move one of them to another folder."
        )
    name = path.resolve().name.removesuffix(".lmdb")
    return {name: Clip(name, path, itself.files)}


def existing(root: str, argument: str) -> Path:
    """Return the absolute path of a root; raise FileNotFoundError with the option's name if it does not exist."""
    path = absolute(root)
    try:
        os.stat(path)
        return path
    except (FileNotFoundError, NotADirectoryError):
        near = _names_in(path.parent)
    except OSError as error:  # missing permission, unavailable drive, too long name
        raise type(error)(
            f"{argument}: expected a readable file or folder, got '{root}': {error.strerror}. "
            "Check the permissions of its parent folders, and that its drive is mounted."
        ) from error
    close = difflib.get_close_matches(path.name, near or [], n=1)
    hint = f" Did you mean '{Path(root).parent / close[0]}'?" if close else ""
    raise FileNotFoundError(
        f"{argument}: expected an existing file or folder, got '{root}' (looked in {path.parent}, "
        f"which {'does not exist either' if near is None else 'exists'}).{hint}{pasted_hint(str(root))}"
    )


def holds_lmdb(folder: str | Path) -> bool:
    """Return whether a folder is an LMDB; False if it cannot be accessed."""
    return os.path.isfile(os.path.join(folder, "data.mdb"))  # Path.is_file would raise a bare PermissionError


def _names_in(folder: Path) -> list[str] | None:
    """Return the names in a folder, empty if it cannot be listed; None if it does not exist."""
    try:
        return os.listdir(folder)
    except OSError:
        return [] if folder.is_dir() else None


def stem(file: str) -> str:
    """Return a path without its suffix."""
    return os.path.splitext(file)[0]


# A table for bytes.translate: each digit becomes '0', other text becomes 'a', and the separator \0 stays.
_DIGITS = b"\0" + b"".join(b"0" if byte in b"0123456789" else b"a" for byte in range(1, 256))


def in_order(names: list[str]) -> tuple[str, ...]:
    """Sort names in natural order: 2 before 10."""
    # fast path for the common case: digits at the same places in all names, 00000000.png, 000001/hr0.png ...
    patterns = os.fsencode("\0".join(names) + "\0").translate(_DIGITS)
    first = patterns[: patterns.index(0) + 1]
    if len(patterns) == len(first) * len(names) and patterns == first * len(names):
        return tuple(sorted(names))
    return tuple(sorted(names, key=natural_key))


Roots: TypeAlias = str | list[str]  # one or several folders or LMDBs of a data set


class RootPair(NamedTuple):
    """A GT root with its LQ root."""

    gt: str | None
    lq: str | None
    label: str  # prefix for the names of its clips or images, such as 'train_sharp'; '' if there is only one pair
    number: int | None  # its position in the options' lists; None if there is only one pair

    def argument(self, name: str) -> str:
        """Return the option of one of the roots for messages: 'dataroot_gt[1]'."""
        return name if self.number is None else f"{name}[{self.number}]"

    def name(self, below: str) -> str:
        """Return the name in the data set for a path relative to the root."""
        return f"{self.label}/{below}" if self.label else below

    def below(self, name: str) -> str:
        """Return the path relative to the root for a name in the data set, or in a list without labels."""
        return name.removeprefix(f"{self.label}/") if self.label else name


def pair_roots(dataroot_gt: Roots | None, dataroot_lq: Roots | None, name_level: int = 0) -> list[RootPair]:
    """Pair the roots of GT with those of LQ.

    One GT root may go with several LQ roots. Each pair gets the folder name of its GT root as a label. If there is no
    GT, or pairs share it, the name of the LQ root is used. If the names are not distinct, the pairs are numbered. With
    ``name_level``, the label is the name of the folder that many levels above the root, even for a single pair.
    """
    if name_level < 0:
        raise ValueError(f"root_name_level: expected 0 or more, got {name_level}.")
    gt = list_roots(dataroot_gt) if dataroot_gt is not None else []
    lq = list_roots(dataroot_lq) if dataroot_lq is not None else []
    if len(gt) == 1 and len(lq) > 1:
        gt = [gt[0]] * len(lq)
    if gt and lq and len(gt) != len(lq):
        raise ValueError(
            f"dataroot_lq: expected one root for each of dataroot_gt, got {len(lq)} for {len(gt)}. List them in pairs."
        )
    pairs = list(itertools.zip_longest(gt, lq))  # with None for a side that has no roots
    if len(pairs) == 1:
        [(gt_root, lq_root)] = pairs
        label = _names_above([absolute(gt_root or lq_root)], name_level)[0] if name_level else ""
        return [RootPair(gt_root, lq_root, label, None)]
    labels = _labels(gt, lq, name_level)
    return [RootPair(gt_root, lq_root, labels[number], number) for number, (gt_root, lq_root) in enumerate(pairs)]


def _labels(gt: Sequence[str], lq: Sequence[str], name_level: int) -> list[str]:
    """Return the label of each of several pairs of roots; raise ValueError if neither side has distinct roots."""
    count = max(len(gt), len(lq))
    folders = [existing(root, f"dataroot_gt[{number}]") for number, root in enumerate(gt)]
    if len(set(folders)) < count:
        folders = [existing(root, f"dataroot_lq[{number}]") for number, root in enumerate(lq)]
    if len(set(folders)) < count:
        name = "dataroot_gt" if gt else "dataroot_lq"
        raise ValueError(f"{name}: expected each root once, got {', '.join(gt or lq)}. To sample one more often, "
                         "mix data sets by weight: type MixedDataset.")  # fmt: skip
    names = [folder.stem if folder.is_file() else folder.name.removesuffix(".lmdb") for folder in folders]
    if name_level:
        names = _names_above(folders, name_level)
    if len(set(names)) < count:
        return [str(number) for number in range(count)]
    return names


def _names_above(roots: Sequence[Path], level: int) -> list[str]:
    """Return the name of the folder ``level`` above each root. If names clash, prepend their parents: day1_walk."""
    above = [root.parts[1:-level] for root in roots]
    if not all(above):
        raise ValueError(f"root_name_level: expected a folder {level} levels above {roots[0]}, got none. Lower it.")
    for length in range(1, max(map(len, above)) + 1):
        names = ["_".join(parts[-length:]) for parts in above]
        if len(set(names)) == len(roots):
            break
    return names


def list_roots(roots: Roots) -> Sequence[str]:
    """Return roots as a list; raise ValueError if it is empty."""
    if not roots:
        raise ValueError("dataroot: expected at least one folder, got none.")
    return [roots] if isinstance(roots, str | os.PathLike) else roots
