"""Rules for names of clips and images: selecting by name, matching GT with LQ, finding gaps in numbered frames."""

import difflib
import logging
import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence

import numpy as np
import numpy.typing as npt

from vsr.data.files.affixes import find_affixes
from vsr.data.files.problems import report
from vsr.data.files.roots import Clip, stem
from vsr.data.files.scenes import times_of
from vsr.data.files.spelling import match_names
from vsr.utils.text import and_more, pasted_hint, some

log = logging.getLogger(__name__)

_NUMBER = re.compile(r"(.*?)(\d+)(\D*)")  # the last number of a name, with or without leading zeros
JITTER = 0.2  # share by which the time between two frames may differ from the usual one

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
    parts = [f"{len(names)} {text} ({some(names)})" for names, text in
             ((missing, "of GT are missing in LQ"), (extra, "of LQ are missing in GT")) if names]  # fmt: skip
    error = ValueError(
        f"dataroot_lq: expected the same {what} as in dataroot_gt ({len(asked)}), got {len(known)}: "
        f"{'; '.join(parts)}. {hint or 'Complete the folders, or use clips or meta_info_file to select.'}"
    )
    report(error, details)
    return False


def unpaired(gt: Iterable[Named], lq: Iterable[Named], what: str = "image", lq_kind: str = "an LQ") -> Iterator[str]:
    """Yield the ``details`` of ``same_names``, given the paths of both sides, each with the name that LQ must have."""
    gt_paths, lq_paths = dict(gt), dict(lq)
    for name, path in gt_paths.items():
        if name not in lq_paths:
            yield f"{path}: expected {lq_kind} {what} '{name}' for it, got none."
    yield from (
        f"{path}: expected a GT {what} for it, got none." for name, path in lq_paths.items() if name not in gt_paths
    )


def each_once(files: Sequence[str], folder: object) -> Sequence[str]:
    """Return the files of a folder; ``report`` those that only differ in their suffix from an earlier one."""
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
    """Return the name that the LQ of each GT name must have: by the template, or else by affixes that are found."""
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

    Names are only used if they differ in a single number, whose smallest step is that of more than half of the frames:
    00, 02, 04 has no gap. Or they are dates and times, most of which follow each other after the same time.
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
    """Return the missing frames after each name but the last; None if the names are no regular numbers."""
    parts = [_NUMBER.fullmatch(name) for name in names]
    if any(p is None or (p[1], p[3]) != (parts[0][1], parts[0][3]) for p in parts):  # type: ignore[index]
        return None
    steps = np.diff([int(part[2]) for part in parts])  # type: ignore[index]
    step = int(steps.min())
    if step < 1 or 2 * np.count_nonzero(steps == step) <= len(steps):
        return None
    return np.where(steps == step, 0, np.maximum(steps // step - 1, 1))


def _lost_in_time(names: Sequence[str], as_numbers: Lost | None) -> Lost | None:
    """Like ``_lost_numbers`` for dates and times. A counter may look like a time, which then has to explain more."""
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
