"""Names of inputs and outputs: typed paths, patterns for frames, and names that fit and do not collide."""

import contextlib
import hashlib
import logging
import os
import re
import stat
import unicodedata
from collections.abc import Sequence
from pathlib import Path
from typing import overload

from vsr.data.files.folders import kind_of
from vsr.media.images import IMAGE_SUFFIXES, MORE_IMAGE_SUFFIXES, UNREAD_IMAGE_SUFFIXES
from vsr.utils.own_files import OwnFiles, without_own
from vsr.utils.patterns import expand, fixed_folder
from vsr.utils.text import described, hidden_in, natural_key

log = logging.getLogger(__name__)

LONGEST = 255  # bytes of a file's name
_FIELD = re.compile(r"%%|%(0\d+)?d")  # as in ffmpeg's patterns


def absolute(path: str | Path) -> Path:
    """Return an absolute path. Symlinks are kept, except before a '..', where they must be resolved."""
    parts = Path(path).parts
    if ".." not in parts:
        return Path(os.path.abspath(path))
    end = len(parts) - parts[::-1].index("..")
    return Path(os.path.realpath(Path(*parts[:end])), *parts[end:])


def matching(text: str | Path) -> list[Path]:
    """Return the path, or the files that match it as a pattern (the shell of Windows does not expand patterns).

    A pattern skips what vsr has written, unless it matches nothing else.

    Raises:
        FileNotFoundError: Nothing matches.
    """
    if os.path.exists(text) and str(text):
        return [absolute(text)]
    if os.path.islink(text):
        raise FileNotFoundError(
            f"{text}: expected a video, a picture or a folder, got a broken link to {os.readlink(text)}."
        )
    pattern = os.path.expanduser(text)
    if matches := expand(pattern):
        data = without_own(matches, fixed_folder(pattern), kind_of)
        if own := sorted(set(matches).difference(data)):
            log.info("%s: skipped as input, because vsr has written it", listed(own))
        return list(map(absolute, data))
    hidden = _invisible(str(text))
    if hidden:
        found = f"nothing there. The name contains {hidden}: type it instead of pasting it."
    elif is_pattern(Path(text)):
        found = "nothing there. For numbered frames, name their folder."
    else:
        found = "nothing there."
    raise FileNotFoundError(f"{text}: expected a video, a picture or a folder, found {found}")


def output_path(text: str | Path) -> Path:
    """Return the output path, with '~' expanded and a symlink to a file resolved.

    Raises:
        ValueError: The name is empty, or starts or ends with an invisible character, which would hide its suffix.
    """
    if not str(text):
        raise ValueError("output: expected a file or a folder, got an empty name.")
    if is_pipe(text):
        return Path(text)
    path = Path(text if os.path.lexists(text) else os.path.expanduser(text))
    hidden = _invisible(str(path)[0] + str(path)[-1], ordinary="")
    if hidden and not os.path.lexists(path):
        raise ValueError(f"{str(text)!a}: expected a name without {hidden} at its ends. Type it instead of pasting it.")
    real = Path(os.path.realpath(path))
    if os.path.islink(path) and not path.is_dir() and real.suffix == path.suffix:
        return real
    return path


def _invisible(text: str, *, ordinary: str = " ") -> str:
    """Return the name of the first character that cannot be seen; '' if there is none."""
    return next((f"the invisible character {described(c)}" for c in hidden_in(text, ordinary=ordinary)), "")


def lengthened(path: Path, ending: str, *, keep_suffix: bool = False) -> Path:
    """Return a sibling of ``path`` with ``ending`` in place of its suffix, or after it with ``keep_suffix``.

    A name that would be too long is shortened, and gets a hash of the original name.
    """
    path = absolute(path) if path.name in ("", "..") else path
    start = path.name if keep_suffix else path.stem
    if len(os.fsencode(start + ending)) > LONGEST:
        ending = f"~{hashlib.sha256(os.fsencode(start)).hexdigest()[:8]}{ending}"
        while len(os.fsencode(start + ending)) > LONGEST:
            start = start[:-1]
    return path.parent / (start + ending)


def folded(name: str) -> str:
    """Return a name as the file systems of macOS and Windows compare it: without case and Unicode form."""
    return unicodedata.normalize("NFC", name).casefold()


def distinct(names: Sequence[str]) -> list[str]:
    """Return the names, adding _2, _3 and so on to any that equals an earlier name when both are ``folded``."""
    given = set(map(folded, names))
    last: dict[str, int] = {}  # the last number that was added to each name
    result = []
    for name in names:
        key = folded(name)
        new = name
        while key in last and folded(new) in given:
            last[key] += 1
            new = lengthened(Path(name), f"_{last[key]}{Path(name).suffix}").as_posix()
        last.setdefault(key, 1)
        given.add(folded(new))
        result.append(new)
    return result


def listed(names: Sequence[object]) -> str:
    """Return a text such as 'a.png and 3 more', for a message."""
    return f"{names[0]} and {len(names) - 1} more" if len(names) > 1 else str(names[0])


def is_pipe(name: str | Path) -> bool:
    """Return whether a name means the standard input or output, or a named pipe."""
    with contextlib.suppress(OSError):
        return str(name) == "-" or stat.S_ISFIFO(os.stat(name).st_mode)
    return False


def is_pattern(path: Path) -> bool:
    """Return whether a name is a pattern such as %06d.png. A % counts only in a name with a picture's suffix."""
    is_picture = kind_of(path) == "image" or path.suffix.lower() in UNREAD_IMAGE_SUFFIXES
    return "%" in path.name and is_picture and not path.is_dir()


class NumberedNames(Sequence[str]):
    """The names of ``count`` frames by a pattern such as frame_%06d.png, with numbers from 1.

    Raises:
        ValueError: The pattern has no number, or several.
    """

    def __init__(self, pattern: Path, count: int) -> None:
        fields = [field for field in _FIELD.finditer(pattern.name) if field[0] != "%%"]
        if len(fields) != 1:
            raise ValueError(f"{pattern}: expected one number in the pattern, such as frame_%06d.png.")
        [field] = fields
        self._numbers = range(1, count + 1)
        self._format = field[0]
        self._prefix = pattern.name[: field.start()].replace("%%", "%")
        self._suffix = pattern.name[field.end() :].replace("%%", "%")

    def __len__(self) -> int:
        return len(self._numbers)

    @overload
    def __getitem__(self, index: int) -> str: ...
    @overload
    def __getitem__(self, index: slice) -> list[str]: ...
    def __getitem__(self, index: int | slice) -> str | list[str]:
        if isinstance(index, slice):
            return list(map(self._name, self._numbers[index]))
        return self._name(self._numbers[index])

    def existing(self, folder: Path, after: int = 0) -> list[str]:
        """Return the names in a folder that fit the pattern with a number above ``after``, in their order."""
        numbers = []
        for name in os.listdir(folder) if folder.is_dir() else ():
            digits = name.removeprefix(self._prefix).removesuffix(self._suffix)
            if digits.isdecimal() and self._name(int(digits)) == name:
                numbers.append(int(digits))
        return [self._name(number) for number in sorted(numbers) if number > after]

    def _name(self, number: int) -> str:
        return f"{self._prefix}{self._format % number}{self._suffix}"


def frame_names(folder: Path) -> list[str]:
    """Return the names of the pictures in a folder, or else of its .npy files, in the order of their numbers.

    Results that vsr has put beside the frames are skipped.

    Raises:
        ValueError: There are none.
    """
    if not folder.is_dir():
        raise ValueError(f"{folder}: expected a folder of frames, got {'a file' if folder.exists() else 'nothing'}.")
    names = os.listdir(folder)
    suffixes = {name: os.path.splitext(name)[1].lower() for name in names if not name.startswith(".")}
    found = [name for name, suffix in suffixes.items() if suffix in (*IMAGE_SUFFIXES, *MORE_IMAGE_SUFFIXES)]
    found = found or [name for name, suffix in suffixes.items() if suffix == ".npy"]
    if not found:
        other = next((name for name, suffix in suffixes.items() if suffix in UNREAD_IMAGE_SUFFIXES), None)
        way_out = f" It has {other}. {UNREAD_IMAGE_SUFFIXES[suffixes[other]]}" if other else ""
        raise ValueError(f"{folder}: expected pictures ({' '.join(IMAGE_SUFFIXES)}), got none.{way_out}")
    own = OwnFiles(folder, kind_of)
    own.enter(str(folder), names)
    results = own.made_here(str(folder), found)
    return sorted(set(found) - results or found, key=natural_key)
