"""Paths of data sets: find a root, and name and order its clips and images."""

import difflib
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from vsr.media.images import natural_key
from vsr.utils.pasted import pasted_hint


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
    """Return clips in natural order of their names; images directly in the root, '.', are one clip with its name."""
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


_DIGITS = bytes([0, *(48 if 48 <= byte < 58 else 97 for byte in range(1, 256))])  # maps digits to 0, other text to a


def in_order(names: list[str]) -> tuple[str, ...]:
    """Sort names in natural order: 2 before 10."""
    # fast path for the common case: digits at the same places in all names, 00000000.png, 000001/hr0.png ...
    patterns = os.fsencode("\0".join(names) + "\0").translate(_DIGITS)
    first = patterns[: patterns.index(0) + 1]
    if len(patterns) == len(first) * len(names) and patterns == first * len(names):
        return tuple(sorted(names))
    return tuple(sorted(names, key=natural_key))
