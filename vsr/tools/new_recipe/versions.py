"""Keep versions of the same pictures, such as a dark copy or masks, from all becoming GT. Start at ``check_pool``."""

import contextlib
import glob
import itertools
import os
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from vsr.data.files.folders import noted, walk
from vsr.data.files.roots import absolute, stem
from vsr.data.files.storage import Storage
from vsr.data.inspect.pairing.roles import GT, role_of
from vsr.media.reader import estimated_frames, read_pictures
from vsr.tools.new_recipe.branches import (
    MOMENTS,
    Branch,
    Picture,
    corresponding,
    in_same_folders,
    is_one_beside_many,
    matching_names,
    siblings_in,
)
from vsr.tools.new_recipe.kinds import Content
from vsr.tools.new_recipe.left_out import LeftOut
from vsr.tools.new_recipe.likeness import (
    COLOUR,
    DEEP_GREY,
    DRAWINGS,
    GREY,
    MASKS,
    Look,
    is_noisy_copy,
    likeness,
    look_at,
    usual_kind,
)
from vsr.tools.new_recipe.partners import partners_by_name
from vsr.tools.new_recipe.parts import Part
from vsr.tools.new_recipe.readings import Reading, UnclearTruthError, in_all_folders
from vsr.utils.frame_indices import spread
from vsr.utils.text import amount

MOST_PICTURES = 400  # to decode for one set
FIRST_FRAMES = 60  # of a video, among which its MOMENTS lie
FEW = 4  # branches beside each other; more are rather clips than versions
RELATED, SAME_SCENE, SAME_CHANGES = 0.45, 0.7, 0.6  # correlations, see ``Likeness``
MOST_WARNINGS = 2
MOST_CANDIDATES = 3  # for GT, and for the LQ of each, that an error names


@dataclass(frozen=True)
class _Side:
    """A branch with the pictures of it that were compared."""

    branch: Branch
    looks: Sequence[Look]

    @property
    def kind(self) -> str:
        return usual_kind(self.looks)

    @property
    def is_named_gt(self) -> bool:
        role = role_of(stem(self.branch.pattern or self.branch.path.name))
        return role.side == GT and role.is_only_a_role

    @property
    def width(self) -> int:
        return self.looks[0].size[1]

    @property
    def rank(self) -> tuple[bool, bool, bool, int]:
        """Of two versions, the one with the lower rank is not the GT."""
        return self.is_named_gt, self.kind not in (MASKS, DRAWINGS), self.kind == COLOUR, self.width

    @property
    def contrast(self) -> float:
        return statistics.fmean(look.contrast for look in self.looks)


@dataclass(frozen=True)
class _Finding:
    """Why two branches are not one kind of material."""

    reason: str
    is_certain: bool
    sides: tuple[_Side, _Side]


def check_pool(part: Part, gt: Content, storage: Storage, left_out: LeftOut) -> None:
    """Check that the GT of a part is one kind of material; add a warning to ``left_out`` if that is doubtful.

    Raises:
        UnclearTruthError: It holds versions of the same pictures.
    """
    if part.found_in is None:
        return
    top = absolute(part.found_in)
    content = {**gt.folders, **dict.fromkeys(gt.videos, MOMENTS)}
    pictures = _Pictures(storage)
    doubts = []
    for siblings in siblings_in(top, {path.relative_to(top).parts: names for path, names in content.items()}):
        findings = []
        for one, other in siblings.pairs:
            if len(pictures.looks) > MOST_PICTURES:
                break
            if finding := _judge(one, other, pictures, is_few=siblings.count <= FEW, has_lq=bool(part.lq)):
                findings.append(finding)
        certain = [finding for finding in findings if finding.is_certain]
        if certain and not part.has_given_lq:
            with_gt = [finding for finding in findings if any(side.is_named_gt for side in finding.sides)]
            raise _refusal([*certain, *with_gt], part, part.found_in)
        doubts += findings
    warnings = dict.fromkeys(_warning(doubt, part.found_in) for doubt in doubts)
    left_out.remarks += list(warnings)[:MOST_WARNINGS]


class _Pictures:
    """Decodes each picture once."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self.looks: dict[Path, Look | None] = {}

    def look(self, branch: Branch, picture: Picture) -> Look | None:
        """Return the look of a picture; None for a damaged file, which is reported elsewhere."""
        path = branch.path.joinpath(*picture)
        if path not in self.looks:
            self.looks[path] = None
            with contextlib.suppress(ValueError, OSError):
                self._decode(path)
        return self.looks[path]

    def _decode(self, path: Path) -> None:
        if path.name not in MOMENTS:
            stored_bytes = os.path.getsize(path) if path.is_file() else 0
            self.looks[path] = look_at(self._storage.read(str(path)), stored_bytes)
            return
        video = path.parent
        length = min(estimated_frames(video) or FIRST_FRAMES, FIRST_FRAMES)
        moments = dict(zip(spread(range(length), len(MOMENTS)), MOMENTS, strict=False))
        for position, frame in enumerate(itertools.islice(read_pictures(video), length)):
            if position in moments:
                self.looks[video / moments[position]] = look_at(frame, os.path.getsize(video))


def _judge(first: Branch, second: Branch, pictures: _Pictures, *, is_few: bool, has_lq: bool) -> _Finding | None:
    """Return what speaks against pooling two branches, if anything does."""
    matches = corresponding(first, second)
    neighbours = [] if matches else in_same_folders(first, second)
    # Without either, two pictures show the kind of each branch.
    sample = matches or neighbours or list(zip(spread(first.pictures, 2), spread(second.pictures, 2), strict=False))
    looks = [(pictures.look(first, own), pictures.look(second, partner)) for own, partner in sample]
    pairs = [(own, partner) for own, partner in looks if own and partner]
    if not pairs:
        return None
    one = _Side(first, [look for look, _ in pairs])
    other = _Side(second, [look for _, look in pairs])
    verdict = None
    if matches:
        verdict = _of_matches(one, other, is_few=is_few, has_lq=has_lq)
    elif neighbours:
        verdict = _of_neighbours(one, other)
    reason, is_certain = verdict or (_other_material(one, other, has_lq=has_lq), False)
    return _Finding(reason, is_certain, (one, other)) if reason else None


def _of_matches(one: _Side, other: _Side, *, is_few: bool, has_lq: bool) -> tuple[str, bool] | None:
    """Judge branches whose names correspond; return the reason against pooling them, and whether it is certain."""
    alike = likeness(one.looks, other.looks)
    has_one_size = all(first.size == second.size for first, second in zip(one.looks, other.looks, strict=True))
    if one.is_named_gt != other.is_named_gt and not has_lq and (is_few or alike.pictures > RELATED):
        return "have matching names, and only one is named like GT", True
    if odd := _odd_kind(one, other):
        are_trees = len(one.branch.folders) > 1 and one.branch.folders == other.branch.folders
        is_certain = has_one_size and (are_trees or (is_few and odd != DRAWINGS))
        return f"have matching names, and one shows {odd}", is_certain
    if min(alike.pictures, alike.changes) > RELATED:
        if not (alike.differs or alike.is_altered):
            # A backup, or the other view of a stereo camera; or one GT with several kinds of LQ.
            return None if has_lq else ("show the same pictures", False)
        may_be_days = alike.is_still and has_one_size and not is_few  # the shadows of a day repeat on the next
        return "show the same pictures in another quality", alike.changes > SAME_CHANGES and not may_be_days
    if alike.pictures > SAME_SCENE and alike.differs:
        return "show the same scene in another quality", False
    if is_few and has_one_size and {one.kind, other.kind} == {GREY, COLOUR}:
        return "have matching names, and one is grey", False
    if is_few and _repeats_clips(one.branch, other.branch):
        return "repeat the names and the lengths of their clips", False
    return None


def _of_neighbours(one: _Side, other: _Side) -> tuple[str, bool] | None:
    """Judge one picture in each folder beside many. It may be a clip's cover, so only its name makes it certain."""
    alike = likeness(one.looks, other.looks)
    if alike.pictures > SAME_SCENE and (alike.differs or alike.is_altered):
        return "show the same scenes in another quality", one.is_named_gt != other.is_named_gt
    return None


def _other_material(one: _Side, other: _Side, *, has_lq: bool) -> str:
    """Return why branches seem to be different material, whatever their names of files; or ''."""
    if one.is_named_gt != other.is_named_gt and not has_lq:
        return "are pooled, although only one is named like GT"
    odd = _odd_kind(one, other)
    return f"are pooled, although one shows {odd}" if odd in (MASKS, DEEP_GREY) else ""


def _odd_kind(one: _Side, other: _Side) -> str:
    """Return the kind of a side that is no ordinary picture while the other is, such as MASKS; else ''."""
    for odd, ordinary in ((one.kind, other.kind), (other.kind, one.kind)):
        if odd in (MASKS, DRAWINGS) and ordinary in (COLOUR, GREY, DEEP_GREY):
            return odd
        if odd == DEEP_GREY and ordinary == COLOUR:  # depth, or RAW
            return odd
    return ""


def _repeats_clips(one: Branch, other: Branch) -> bool:
    """Return whether two folders have the same clips, and not just because both count theirs from 0."""
    clips = one.folders
    if one.pattern or len(clips) < 3 or clips != other.folders:
        return False
    has_words = any(name.isalpha() for clip in clips for name in clip[-1:])
    return has_words or len(set(clips.values())) > 1


# --- messages ------------------------------------------------------------------------------------


def _typed(path: Path, top: Path) -> Path:
    """Return an absolute path that lies in ``top``, which is --data as the user has spelled it."""
    return top / path.relative_to(absolute(top))


def _name(branch: Branch, top: Path) -> str:
    return _selecting(branch, top) if branch.pattern else _typed(branch.path, top).as_posix()


def _warning(finding: _Finding, top: Path) -> str:
    one, other = (_name(side.branch, top) for side in finding.sides)
    return f"warning: {one} and {other} {finding.reason}. Both become GT. If only one is GT, let --data name that"


def _refusal(findings: Sequence[_Finding], part: Part, top: Path) -> UnclearTruthError:
    by_branch = {side.branch: side for finding in findings for side in finding.sides}
    pairs = [pair for finding in findings for pair in itertools.permutations(finding.sides)]
    noisy = {one.branch for one, other in pairs if all(map(is_noisy_copy, one.looks, other.looks))}
    sides = sorted(
        by_branch.values(), key=lambda side: (side.rank, side.branch not in noisy, side.contrast), reverse=True
    )
    related = [{side.branch for side in finding.sides} for finding in findings]
    readings = []
    for gt in [side for side in sides if side.rank == sides[0].rank][:MOST_CANDIDATES]:
        others = [side for side in sides if {gt.branch, side.branch} in related]
        readings += _readings(gt, others[:MOST_CANDIDATES], part, top)
    if not part.lq:
        readings.append(Reading("all is GT", _all_beside(sides[0].branch, top)))
    problem = f"expected one version of each picture as GT, got some that {findings[0].reason}"
    return UnclearTruthError(problem, [_described(side, top) for side in sides], readings)


def _described(side: _Side, top: Path) -> str:
    height, width = side.looks[0].size
    name = _selecting(side.branch, top)
    if name == _typed(side.branch.path, top).as_posix() or not side.branch.is_exact:
        count = sum(picture[-1] not in MOMENTS[1:] for picture in side.branch.pictures)
    else:
        with noted():  # the search for the data themselves reports what it skips
            matches = map(Path, glob.glob(name))
            count = sum(1 if path.is_file() else _count_files(path) for path in matches)
    facts = filter(None, (amount(count, "file"), f"{height}x{width}", side.kind))
    return f"{name}: {', '.join(facts)}"


def _count_files(folder: Path) -> int:
    return sum(len(images) + len(videos) for _, images, videos in walk(folder))


def _readings(gt: _Side, others: Sequence[_Side], part: Part, top: Path) -> list[Reading]:
    """Return the ways to train with ``gt`` as GT: with each of the others as LQ, and alone."""
    name = _selecting(gt.branch, top)
    path = _typed(gt.branch.path, top)
    for gt_root, lq_root in zip(part.gt, part.lq, strict=False):
        if path.is_relative_to(gt_root) and not gt.branch.pattern:  # its LQ selects this version in all clips
            lq = lq_root / path.relative_to(gt_root)
            return [Reading(f"{name} is GT", top.as_posix(), lq.as_posix())]
    readings = []
    for other in () if part.lq else others:
        if _can_pair(gt.branch, other.branch) and not _odd_kind(gt, other):
            data, lq_data = _selecting_pair(gt.branch, other.branch, top)
            meaning = f"{name} is GT, {_selecting(other.branch, top)} its LQ"
            readings.append(Reading(meaning, data, lq_data, gt.width / other.width))
    if gt.branch.is_exact:
        readings.append(Reading(f"only {name} is GT", _selecting(gt.branch, top)))
    return readings


def _can_pair(gt: Branch, lq: Branch) -> bool:
    """Return whether --data and --lq can make pairs of two branches."""
    if not lq.is_exact:
        return False
    if gt.pattern or lq.pattern:
        return bool(matching_names(gt, lq)) or is_one_beside_many(gt, lq)
    are_flat = list(gt.folders) == list(lq.folders) == [()]
    if are_flat and len(gt.pictures) != len(lq.pictures):  # then the data sets find fewer names to be equal
        return bool(partners_by_name([name for (name,) in gt.pictures], [name for (name,) in lq.pictures]))
    return bool(matching_names(gt, lq))


def _selecting_pair(gt: Branch, lq: Branch, top: Path) -> tuple[str, str]:
    """Return the values of --data and --lq that pair two branches."""
    unwrapped = gt.wrapper != lq.wrapper  # else their clips have the same names as they are
    of_gt, of_lq = (_selecting(branch, top, unwrapped=unwrapped) for branch in (gt, lq))
    if gt.pattern and lq.pattern and gt.path == lq.path:  # both need the same wildcards: take the folders of the rarer
        folders = min(Path(of_gt).parent, Path(of_lq).parent, key=lambda pattern: pattern.parts.count("*"))
        return (folders / gt.pattern).as_posix(), (folders / lq.pattern).as_posix()
    return of_gt, of_lq


def _selecting(branch: Branch, top: Path, *, unwrapped: bool = False) -> str:
    """Return the value of --data that selects a branch, and those of its name in other clips and splits."""
    if branch.pattern:
        return in_all_folders(top, _typed(branch.path, top).joinpath(*branch.first_file), branch.pattern)
    selected = in_all_folders(top, _typed(branch.path, top))
    return Path(selected, *branch.wrapper).as_posix() if unwrapped else selected


def _all_beside(branch: Branch, top: Path) -> str:
    """Return the value of --data that selects a branch with all its siblings."""
    path = _typed(branch.path, top)
    return in_all_folders(top, path.joinpath(*branch.first_file) if branch.pattern else path, "*")
