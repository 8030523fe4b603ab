"""Pair names that differ by a prefix or a suffix: bird_HR and bird_LR, 0001 and 0001x4, gt_7 and blur_7.

Names are paths without the file's suffix. Only their last part may differ.
"""

import difflib
import itertools
import logging
import posixpath
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from vsr.utils.disk_space import spread

log = logging.getLogger(__name__)

_COMPARED = 200  # affixes are chosen on this many evenly spaced names
_LOGGED = 3  # the number of example pairs in the log

# Words that mark a folder, file or column as GT or LQ.
GT_WORDS = ("gt", "gts", "hr", "hq", "sharp", "clean", "target", "targets", "groundtruth", "truth")
LQ_WORDS = (
    "lq",
    "lr",
    "blur",
    "blurred",
    "blurry",
    "noisy",
    "input",
    "inputs",
    "degraded",
    "lowres",
    "bicubic",
    "lrbic",
)
# These common words only count if they are the whole name: 'low' marks LQ, but 'low_tide' does not.
GT_WORDS_ALONE = ("high", "highres", "original", "reference", "label", "labels", "clear", "norain")
LQ_WORDS_ALONE = ("low", "noise", "compressed", "rainy", "hazy", "bi", "bd")


@dataclass(frozen=True)
class Affixes:
    """The prefixes and suffixes around the core, which is the part that a GT name shares with its LQ name."""

    gt_prefix: str = ""
    lq_prefix: str = ""
    gt_suffix: str = ""
    lq_suffix: str = ""

    def core(self, gt: str) -> str:
        """Return the shared part of a GT name, without its folder."""
        name = posixpath.basename(gt)
        return name[len(self.gt_prefix) : len(name) - len(self.gt_suffix)]

    def lq_name(self, gt: str) -> str:
        """Return the name that the LQ of a GT name must have."""
        return posixpath.join(posixpath.dirname(gt), self.lq_prefix + self.core(gt) + self.lq_suffix)

    def fits(self, gt: str) -> bool:
        """Return whether the affixes split this name at word or number boundaries. 11 is not 1 with the suffix 1."""
        core = self.core(gt)
        if not core:
            return False
        before = _may_cut(self.gt_prefix[-1:], self.lq_prefix[-1:], core[0], before=True)
        after = _may_cut(self.gt_suffix[:1], self.lq_suffix[:1], core[-1], before=False)
        return before and after


def find_affixes(gt: Sequence[str], lq: Collection[str]) -> Affixes:
    """Return the affixes that pair the most GT names with LQ names, or empty affixes if they pair half or fewer.

    An affix is common to all names of its side, so no two GT names get the same LQ name.
    """
    known = set(lq)
    if not known or known.issuperset(gt):
        return Affixes()
    compared = spread(gt, _COMPARED)

    def matches(affixes: Affixes) -> int:
        return sum(affixes.fits(name) and affixes.lq_name(name) in known for name in compared)

    gt_names = [posixpath.basename(name) for name in gt]
    lq_names = [posixpath.basename(name) for name in known]
    best = max([Affixes(), *_candidates(gt_names, lq_names)], key=matches)  # the first wins a tie
    return best if 2 * matches(best) > len(compared) else Affixes()


def several_lq(gt: Sequence[str], lq: Sequence[str]) -> dict[str, list[str]]:
    """Group LQ names by GT name, such as 7_rain and 7_fog for 7 or 7_gt. Return {} if the names do not fit.

    Every LQ name must begin with exactly one GT name, and every GT name must have an LQ name.
    """
    suffix = _common_suffix([posixpath.basename(name) for name in gt])
    for length in range(len(suffix) + 1):
        affixes = Affixes(gt_suffix=suffix[len(suffix) - length :])
        if all(map(affixes.fits, gt)) and (groups := _grouped({affixes.lq_name(name): name for name in gt}, lq)):
            return groups
    return {}


def log_pairs(argument: str, pairs: Sequence[tuple[str, str]]) -> None:
    """Log the first, middle and last of the pairs whose names differ, so that the user can check them."""
    places = dict.fromkeys(round(i * (len(pairs) - 1) / (_LOGGED - 1)) for i in range(_LOGGED))
    shown = ", ".join(f"{pairs[place][0]} with {pairs[place][1]}" for place in places)
    log.info("%s: paired files whose names differ, such as %s", argument, shown)


def _candidates(gt: list[str], lq: list[str]) -> Iterable[Affixes]:
    if len(gt) == len(lq) == 1:
        return _of_one_pair(gt[0], lq[0])
    gt_prefix, lq_prefix = posixpath.commonprefix(gt), posixpath.commonprefix(lq)
    gt_suffix, lq_suffix = _common_suffix(gt), _common_suffix(lq)
    # Characters that both sides share next to the varying part belong to the core, like 00 in gt_001 and blur_001.
    before = _common_suffix([gt_prefix, lq_prefix])
    after = posixpath.commonprefix([gt_suffix, lq_suffix])
    own_prefixes = gt_prefix.removesuffix(before), lq_prefix.removesuffix(before)
    own_suffixes = gt_suffix.removeprefix(after), lq_suffix.removeprefix(after)
    # If one side lacks some files, its names may share more than the true affix. So try one-sided affixes, too.
    prefixes = [("", ""), own_prefixes, ("", lq_prefix), (gt_prefix, "")]
    suffixes = [("", ""), own_suffixes, ("", lq_suffix), (gt_suffix, "")]
    return [Affixes(*prefix, *suffix) for prefix, suffix in itertools.product(prefixes, suffixes)]


def _of_one_pair(gt: str, lq: str) -> list[Affixes]:
    """Return the affixes around the longest part that two names share, unless they have different numbers."""
    in_gt, in_lq, length = difflib.SequenceMatcher(None, gt, lq, autojunk=False).find_longest_match()
    affixes = Affixes(gt[:in_gt], lq[:in_lq], gt[in_gt + length :], lq[in_lq + length :])
    touching = [(affixes.gt_prefix[-1:], affixes.lq_prefix[-1:]), (affixes.gt_suffix[:1], affixes.lq_suffix[:1])]
    numbered = any(one.isdigit() and other.isdigit() for one, other in touching)
    return [affixes] if affixes.core(gt).strip("_-. ") and not numbered else []


def _grouped(gt: dict[str, str], lq: Sequence[str]) -> dict[str, list[str]]:
    """Group LQ names by the GT name with which they begin. ``gt`` maps each such beginning to the full GT name."""
    groups: dict[str, list[str]] = {name: [] for name in gt.values()}
    for name in lq:
        ends = range(name.rfind("/") + 2, len(name))
        owners = [gt[name[:end]] for end in ends if name[:end] in gt and _is_boundary(name[end - 1], name[end])]
        if len(owners) != 1 or name in gt:
            return {}
        groups[owners[0]].append(name)
    return groups if all(groups.values()) else {}


def _may_cut(of_gt: str, of_lq: str, of_core: str, *, before: bool) -> bool:
    """Return whether a name may be split between affix and core. Arguments are the characters at the cut, or ''."""
    touching = [character for character in (of_gt, of_lq) if character]
    if of_core.isdigit() and any(character.isdigit() for character in touching):
        return False
    if len(touching) < 2:  # one name contains the other, as babyx4 contains baby
        return True
    sides = [(character, of_core) if before else (of_core, character) for character in touching]
    return all(_is_boundary(left, right) for left, right in sides)


def _is_boundary(left: str, right: str) -> bool:
    """Return whether a word or a number ends between two characters."""
    if left.isalpha() and right.isalpha():
        return left.islower() and right.isupper()
    return not (left.isdigit() and right.isdigit())


def _common_suffix(names: list[str]) -> str:
    return posixpath.commonprefix([name[::-1] for name in names])[::-1]
