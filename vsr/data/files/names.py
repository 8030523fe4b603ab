"""Rules for names of clips and images: selecting by name, matching GT with LQ, finding gaps in numbered frames.

A name may have two spellings in Unicode: 'é' is one character, or on macOS an 'e' and an accent. Names keep the form
that they have on disk, because files are opened by name. So before two lists of names are compared, ``spelled_as``
converts one list to the spelling of the other.
"""

import difflib
import logging
import os
import re
import unicodedata
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import TypeAlias, TypeVar

import numpy as np
import numpy.typing as npt

from vsr.data.files.affixes import find_affixes
from vsr.data.files.problems import report
from vsr.data.files.roots import Clip, stem
from vsr.data.files.scenes import times_of
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.images import IMAGE_SUFFIXES, VIDEO_SUFFIXES
from vsr.utils.text import and_more, pasted_hint, some

log = logging.getLogger(__name__)

_NUMBER = re.compile(r"(.*?)(\d+)(\D*)")  # the last number of a name, with or without leading zeros
JITTER = 0.2  # the time between two frames may differ from the median by this fraction

Lost = npt.NDArray[np.int64]
Named = tuple[str, object]  # a name, and its path


def check_template(filename_tmpl: str) -> str:
    if filename_tmpl.count("{}") != 1 or set(filename_tmpl.replace("{}", "")) & set("{}"):
        raise ValueError(f"filename_tmpl: expected one {{}} for the name of the GT file, got '{filename_tmpl}'.")
    return filename_tmpl


def pick(names: Sequence[str], known: Collection[str], argument: str) -> list[str]:
    """Return ``names`` in the spelling of ``known``; raise ValueError with a suggestion for an unknown one."""
    names = match_names(names, known)
    for name in names:
        if name not in known:
            close = difflib.get_close_matches(str(name), list(known), n=1, cutoff=0.5)
            hint = f" Did you mean '{close[0]}'?" if close else ""
            raise ValueError(
                f"{argument}: expected a name in the data set, got '{name}'.{hint} Known: {some(known, 10)}."
                + pasted_hint(str(name))
            )
    return names


def log_left_out(option: str, known: Collection[str], used: Collection[str], what: str) -> None:
    """Log the clips or images that exist, but that an option leaves out."""
    chosen = set(used)
    if others := [name for name in known if name not in chosen]:
        log.info("%s: leaves out %d of %d %s: %s", option, len(others), len(known), what, and_more(others))


def same_names(
    wanted: Sequence[str], found: Collection[str], what: str, hint: str = "", details: Iterable[str] = ()
) -> bool:
    """Return whether LQ has exactly the names that GT requires; if not, ``report`` the first differences."""
    known, asked = set(found), set(wanted)
    missing, extra = [n for n in wanted if n not in known], sorted(known - asked)
    if not missing and not extra:
        return True
    parts = []
    if missing:
        parts.append(f"{len(missing)} of GT are missing in LQ ({some(missing)})")
    if extra:
        parts.append(f"{len(extra)} of LQ are missing in GT ({some(extra)})")
    error = ValueError(
        f"dataroot_lq: expected the same {what} as in dataroot_gt ({len(asked)}), got {len(known)}: "
        f"{'; '.join(parts)}. {hint or 'Complete the folders, or use clips or meta_info_file to select.'}"
    )
    report(error, details)
    return False


def unpaired(gt: Iterable[Named], lq: Iterable[Named], what: str = "image", lq_kind: str = "an LQ") -> Iterator[str]:
    """Yield the ``details`` for ``same_names``. ``gt`` and ``lq`` hold (the name that LQ must have, path)."""
    gt_paths, lq_paths = dict(gt), dict(lq)
    for name, path in gt_paths.items():
        if name not in lq_paths:
            yield f"{path}: expected {lq_kind} {what} '{name}' for it, got none."
    yield from (
        f"{path}: expected a GT {what} for it, got none." for name, path in lq_paths.items() if name not in gt_paths
    )


def each_once(files: Sequence[str], folder: object) -> Sequence[str]:
    """Return the files of a folder. ``report`` and drop duplicates that differ only in suffix, as a.jpg and a.png."""
    if not (twice := first_duplicate(files)):
        return files
    firsts = {stem(file): file for file in reversed(files)}
    details = (
        f"{os.path.join(str(folder), file)}: expected one image for each name, got "
        f"{os.path.basename(firsts[stem(file)])} as well. Remove one."
        for file in files
        if firsts[stem(file)] != file
    )
    report(ValueError(f"{folder}: expected one image for each name, got {twice}. Remove one of them."), details)
    return [file for file in files if firsts[stem(file)] == file]


def gap_lines(clip: Clip) -> Iterator[str]:
    """Yield a line for each of the ``gaps`` of a clip."""
    for before, after, lost in gaps(clip.files):
        yield f"{clip.folder}: expected frames without a gap, but {after} follows {before}: {lost} missing."


def paired_names(gt: Sequence[str], lq: Collection[str], filename_tmpl: str = "{}") -> list[str]:
    """Return the expected LQ name of each GT name. It follows from filename_tmpl, or else from detected affixes."""
    if filename_tmpl != "{}":
        return [filename_tmpl.format(name) for name in gt]
    return list(map(find_affixes(gt, lq).lq_name, gt))


def first_duplicate(files: Sequence[str]) -> str:
    """Return the first two files that only differ in their suffix, as text; '' if there are none."""
    ending = files[0][files[0].rfind(".") :] + "\0" if files else ""
    if ("\0".join(files) + "\0").count(ending) == len(files) == len(set(files)):
        return ""  # fast path: all suffixes are equal, and no name is repeated
    seen: dict[str, str] = {}
    for file in files:
        if stem(file) in seen:
            return f"{seen[stem(file)]} and {file}"
        seen[stem(file)] = file
    return ""


def gaps(files: Sequence[str]) -> list[tuple[str, str, int]]:
    """Find missing frames in numbered names: the frame before, the frame after, and how many are missing.

    Gaps are detected only if the names differ in a single number, and more than half of its steps equal the smallest
    step. So 00, 02, 04 has no gap. The names may also be dates and times, if most intervals are equal.
    """
    digits = files[0].find(".") if files else 0
    numbers = [file[:digits] for file in files]
    if "".join(numbers).isdecimal() and int(numbers[-1]) - int(numbers[0]) == len(files) - 1:
        return []  # fast path for the common case
    if len(files) < 3:
        return []
    names = list(map(stem, files))
    lost = _lost_numbers(names)
    if lost is None or lost.any():
        lost = _lost_in_time(names, lost)
    return [] if lost is None else [(files[i], files[i + 1], int(lost[i])) for i in np.flatnonzero(lost).tolist()]


def _lost_numbers(names: Sequence[str]) -> Lost | None:
    """Return the number of missing frames after each name but the last; None if the numbering is irregular."""
    parts = [_NUMBER.fullmatch(name) for name in names]
    if any(p is None or (p[1], p[3]) != (parts[0][1], parts[0][3]) for p in parts):  # type: ignore[index]
        return None
    steps = np.diff([int(part[2]) for part in parts])  # type: ignore[index]
    step = int(steps.min())
    if step < 1 or 2 * np.count_nonzero(steps == step) <= len(steps):
        return None
    return np.where(steps == step, 0, np.maximum(steps // step - 1, 1))


def _lost_in_time(names: Sequence[str], as_numbers: Lost | None) -> Lost | None:
    """Like ``_lost_numbers``, for names that are dates and times: 1100 follows 1059 without a gap.

    A counter may look like a time. So short names count as times only if that leaves fewer gaps than ``as_numbers``.
    """
    found = []
    is_long = sum(map(str.isdecimal, names[0])) >= len("yymmddhhmm")
    for times in times_of(names):
        steps = np.diff(times.seconds)
        ratios = steps / np.quantile(steps, 0.5, method="lower")
        is_regular = 2 * np.count_nonzero(abs(ratios - 1) <= JITTER) > len(steps)
        lost = np.maximum(np.rint(ratios).astype(int) - 1, 0) * is_regular
        explains_more = as_numbers is not None and np.count_nonzero(lost) < np.count_nonzero(as_numbers)
        if times.is_certain or (is_regular and (explains_more or is_long)):
            found.append((not is_regular, np.count_nonzero(lost), int(lost.sum()), lost))
    return min(found, key=lambda each: each[:3])[-1] if found else as_numbers


# --- other spellings of a name ------------------------------------------------------------------------

Value = TypeVar("Value")
Known: TypeAlias = Mapping[str, object] | AbstractSet[str]
_SUFFIXES = frozenset((*IMAGE_SUFFIXES, *VIDEO_SUFFIXES, *ARRAY_SUFFIXES))


def spelled_as(names: Iterable[str], known: Collection[str]) -> list[str]:
    """Return names in the spelling of ``known`` if it has them in another Unicode form, else unchanged."""
    given = list(names)
    if all(map(str.isascii, given)):  # fast path: ASCII names have only one form
        return given
    forms: dict[str, str] = {}
    for name in known:
        if not name.isascii():
            forms.setdefault(composed(name), name)
    there = searchable(known)
    return [name if name in there else forms.get(composed(name), name) for name in given]


def keyed_as(found: Mapping[str, Value], known: Collection[str]) -> dict[str, Value]:
    """Return a dict with its keys in the spelling of ``known``."""
    return dict(zip(spelled_as(found, known), found.values(), strict=True))


def check_listable(names: Iterable[str], root: object) -> None:
    """Raise ValueError for a name that cannot be a line of a text file: with a line break, or not in UTF-8."""
    for name in names:
        if not name.isprintable() and ("\n" in name or "\r" in name or _undecoded(name)):
            raise ValueError(
                f"{root}: expected names in UTF-8 and without line breaks, which a list can contain, got {name!a}. "
                "Rename the file or folder."
            )


def _undecoded(name: str) -> bool:
    """Return whether a name has bytes that are not UTF-8, which Python represents as surrogates."""
    return any("\ud800" <= character <= "\udfff" for character in name)


def composed(name: str) -> str:
    return unicodedata.normalize("NFC", name)


def match_names(names: Iterable[str], known: Collection[str], *, roots: Iterable[str | None] = ()) -> list[str]:
    """Return names in the spelling of ``known``; unknown names unchanged.

    Ignored differences: Unicode form, '.\\a\\b' for 'a/b/', the suffix of an image or video, spaces at the ends, and
    folders up to one with the name of a root.
    """
    there = searchable(known)
    given = list(names)
    if not all(isinstance(name, str) for name in given):  # numbers from an option file
        return given
    given = spelled_as(given, there)
    if all(name in there for name in given):
        return given
    short_forms: dict[str, str] = {}  # maps short forms that lists may use to the known names
    for name in there:
        if has_suffix(name):
            short_forms.setdefault(stem(name), name)
        if name != name.strip():
            short_forms.setdefault(name.strip(), name)
    plain = [_plain(name) for name in given]
    bare = [stem(name) if has_suffix(name) else name for name in plain]
    attempts = (  # for each name, from the most literal reading to the freest
        given,
        [name if name in there else short_forms.get(name, name) for name in spelled_as(plain, there)],
        spelled_as(bare, there),
        [short_forms.get(name, "") for name in spelled_as(bare, short_forms)],
    )
    matched = [next((name for name in tried if name in there), tried[0]) for tried in zip(*attempts, strict=True)]
    folders = {os.path.basename(os.path.abspath(root)) for root in roots if root is not None}
    if not folders or all(name in there for name in matched):
        return matched
    below = match_names([_below(name, folders) for name in matched], there)
    return [name if name in there or other not in there else other for name, other in zip(matched, below, strict=True)]


def _below(name: str, folders: Collection[str]) -> str:
    """Return the part of a path after the last of ``folders`` in it."""
    parts = _plain(name).split("/")
    last = max((i for i, part in enumerate(parts) if part in folders), default=-1)
    return "/".join(parts[last + 1 :])


def _plain(name: str) -> str:
    """Return a path in the form of lists: '.\\a\\b\\' becomes 'a/b'."""
    if len(name) > 1 and name[0] == name[-1] and name[0] in "\"'":  # quoted by a spreadsheet or shell
        name = name[1:-1]
    return "/".join(part for part in name.replace("\\", "/").split("/") if part not in ("", "."))


def has_suffix(name: str) -> bool:
    return name[name.rfind(".") :].lower() in _SUFFIXES


def searchable(names: Collection[str]) -> Known:
    return names if isinstance(names, Mapping | AbstractSet) else set(names)
