"""Detect several versions of the same pictures, such as dark copies or masks, in GT. Start at ``check_pool``.

The check uses only names. Two branches of a folder with matching names may be versions, so vsr asks which is GT:

    JPEGImages/bear/00.jpg beside Annotations/bear/00.png      bird_long.png beside bird_short.png

Separate clips also share frame numbers. So vsr accepts clip1/00.png beside clip2/00.png, and a series of named clips.
"""

import contextlib
import fnmatch
import functools
import glob
import itertools
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from vsr.data.files.folders import noted, walk
from vsr.data.files.roots import absolute, in_order, stem
from vsr.data.files.storage import Storage
from vsr.data.inspect.pairing.roles import GT, role_of
from vsr.media.reader import read_pictures
from vsr.tools.new_recipe.kinds import NUMBER, Content
from vsr.tools.new_recipe.layout import Reading, UnclearTruthError, in_all_folders
from vsr.tools.new_recipe.parts import Part, partners_by_name, shared_length
from vsr.utils.frame_indices import spread
from vsr.utils.text import amount

Picture = tuple[str, ...]  # the path of an image or a video below a branch
Folders = Mapping[Picture, Sequence[str]]  # the names of the images and videos in each folder

FEW = 3  # more sibling branches than this are probably clips, not versions
MATCHED = 6  # this many names of a branch are looked up in the other branch
ALL_PAIRS = 8  # in a folder with up to this many branches, all pairs are compared
PARENTS = 6  # at each depth, the branches of at most this many folders are compared
NAMED_FOLDERS = 50  # the file names of at most this many folders are grouped by pattern
COMMON = 0.08  # a name pattern counts as a branch if at least this share of the files has it
COPIED = 0.25  # a folder may hold copies of numbered photos only if it has at least this share of their count
MOST_CANDIDATES = 3  # an error names at most this many candidates for GT, and for the LQ of each
_WORD = re.compile(r"[^\W_]+")


@dataclass(eq=False)
class Branch:
    """A folder with all its content, or the files in ``path`` whose names share a pattern, such as *_dark.png.

    Attributes:
        pattern: Matches the names of those files; '': the branch is all of ``path``.
        is_exact: The pattern matches no other file.
    """

    path: Path
    pictures: list[Picture]
    pattern: str = ""
    is_exact: bool = True
    _indices: dict[int, dict[Hashable, Picture | None]] = field(default_factory=dict)

    @functools.cached_property
    def folders(self) -> Counter[Picture]:
        """The number of pictures in each folder."""
        return Counter(picture[:-1] for picture in self.pictures)

    @property
    def wrapper(self) -> Picture:
        """The chain of folders below ``path`` that contains all pictures, such as ('sequences',)."""
        return self.pictures[0][: shared_length(self.folders)]

    @property
    def name(self) -> str:
        return self.pattern or self.path.name

    @property
    def is_named_gt(self) -> bool:
        role = role_of(stem(self.name))
        return role.side == GT and role.is_only_a_role

    @property
    def has_words(self) -> bool:
        """Whether its folders or most of its files differ in more than their numbers, as bear and boat do."""
        sample = list(spread(self.pictures, MATCHED))
        folders = {NUMBER.sub("", "/".join(picture[:-1])) for picture in sample}
        files = {_without_numbers(picture[-1]) for picture in sample}
        return len(folders) > 1 or len(files) > max(1, len(sample) // 2)

    def find(self, picture: Picture, rule: int) -> Picture | None:
        """Return the one picture with the same key ``_KEYS[rule]`` as another branch's picture; else None."""
        key_of = _KEYS[rule]
        if rule not in self._indices:
            index = self._indices[rule] = {}
            for own in self.pictures:
                key = key_of(own)
                index[key] = None if key in index else own
        return self._indices[rule].get(key_of(picture))


@dataclass(frozen=True)
class Siblings:
    """The pairs to compare among ``count`` branches that lie beside each other.

    Attributes:
        recur: Other folders have branches of the same names, as bear/{day,night} and boat/{day,night} do.
    """

    pairs: Sequence[tuple[Branch, Branch]]
    count: int
    recur: bool = False


def check_pool(part: Part, gt: Content, storage: Storage, *, are_photos: bool) -> None:
    """Raise UnclearTruthError if the GT that vsr has chosen for a part may hold versions of the same pictures."""
    if part.found_in is None or part.has_given_lq:
        return
    top = absolute(part.found_in)
    folders = {path.relative_to(top).parts: list(names) for path, names in gt.folders.items()}
    for video in gt.videos:
        folders.setdefault(video.parent.relative_to(top).parts if video != top else (), []).append(video.name)
    are_frames = not (are_photos or gt.videos)

    suspects = []
    for siblings in siblings_in(top, folders):
        judge = functools.partial(_may_be_versions, siblings=siblings, are_frames=are_frames, has_lq=bool(part.lq))
        if pairs := [pair for pair in siblings.pairs if judge(*pair)]:
            suspects.append(Siblings(pairs, siblings.count))
    if suspects:
        # The reverse reading also fits, with bear/ and boat/ as versions that both hold day/ and night/. So prefer the
        # smallest group of branches that is not numbered.
        likeliest = min(suspects, key=lambda each: (_are_numbered(*each.pairs[0]), each.count))
        raise _refusal(likeliest.pairs, part, part.found_in, storage)


def _may_be_versions(one: Branch, other: Branch, *, siblings: Siblings, are_frames: bool, has_lq: bool) -> bool:
    are_few = siblings.count <= FEW
    names_match = have_matching_names(one, other)
    if one.is_named_gt != other.is_named_gt and not has_lq and (are_few or names_match):
        return True
    if is_one_beside_many(one, other) or is_one_beside_many(other, one):  # a clean frame beside the noisy ones
        return are_few
    if not names_match:
        return False
    have_one_length = sorted(one.folders.values()) == sorted(other.folders.values())
    if one.has_words and other.has_words:
        return have_one_length or not _are_numbered(one, other)
    # The remaining names are only counters, which any two clips or cameras may share.
    if _are_numbered(one, other):
        return False
    if not are_frames:
        fewer, more = sorted((len(one.pictures), len(other.pictures)))
        return are_few and fewer >= COPIED * more
    has_clips = len(one.folders) > 1
    return have_one_length and (has_clips or siblings.recur or (are_few and not has_lq))


def _are_numbered(one: Branch, other: Branch) -> bool:
    """Return whether two branches belong to a series: clip1 and clip2, 2020 and 2021."""
    return NUMBER.split(one.name) == NUMBER.split(other.name)


# --- names that correspond -----------------------------------------------------------------------


def _numbers(*names: str) -> tuple[int, ...]:
    return tuple(int(number) for name in names for number in NUMBER.findall(name))


SAME_STEM = 3  # the first SAME_STEM keys below contain the whole stem of the file name
_KEYS: tuple[Callable[[Picture], Hashable], ...] = (
    lambda picture: (*picture[-3:-1], stem(picture[-1])),
    lambda picture: (*map(stem, picture[-2:]),),
    lambda picture: stem(picture[-1]),
    lambda picture: (*picture[-2:-1], _numbers(stem(picture[-1]))),  # rain-1 and norain-1
    lambda picture: _numbers(*map(stem, picture[-2:])),
    lambda picture: (*picture[-2:-1], _numbers(stem(picture[-1]))[:1]),  # 0001 and 0001x4
    lambda picture: (*picture[-2:-1], *_WORD.findall(stem(picture[-1]))[:1]),  # bird and bird_dark
    lambda picture: (*picture[-2:-1], *_WORD.findall(stem(picture[-1]))[-1:]),
    lambda picture: (*picture[-2:-1], *_WORD.findall(stem(picture[-1]))[:-1]),  # canon_bird_mean and canon_bird_real
)


def have_matching_names(one: Branch, other: Branch) -> bool:
    """Return whether most pictures of the smaller branch have a counterpart in the other, by their names."""
    smaller, larger = sorted((one, other), key=lambda branch: len(branch.pictures))
    sample = list(spread(smaller.pictures, MATCHED))
    for rule in range(len(_KEYS)):
        partners = {larger.find(picture, rule) for picture in sample} - {None}
        if 2 * len(partners) >= len(sample) and (rule < SAME_STEM or len(partners) > 1):  # one may match by chance
            return True
    return False


def is_one_beside_many(one: Branch, many: Branch) -> bool:
    """Return whether ``one`` has a single file in each of several folders, and ``many`` has others in the same ones."""
    are_forms = bool(one.pattern and many.pattern) and one.path == many.path
    is_single = len(one.pictures) == len(one.folders) > 1
    return are_forms and is_single and one.folders.keys() == many.folders.keys()


# --- the branches of a folder --------------------------------------------------------------------


def siblings_in(top: Path, folders: Folders) -> Iterator[Siblings]:
    """Yield a bounded number of groups of branches that lie beside each other below ``top``, the outermost first."""
    yield from _of_folders(top, folders)
    files = [(*below, name) for below in spread(list(folders), NAMED_FOLDERS) for name in folders[below]]
    for form_of in (_without_numbers, _last_word, _first_word, _word_before_number):
        branches = _of_forms(top, files, form_of)
        pairs = itertools.combinations(branches, 2)
        yield Siblings([(one, other) for one, other in pairs if one.folders.keys() & other.folders], len(branches))


def _of_folders(top: Path, folders: Folders) -> Iterator[Siblings]:
    for depth in range(max(map(len, folders), default=0)):
        children: dict[Picture, dict[str, list[Picture]]] = defaultdict(lambda: defaultdict(list))
        for below in folders:
            if len(below) >= depth:
                name = below[depth] if len(below) > depth else ""  # '': the images beside the subfolders
                children[below[:depth]][name].append(below)
        for parent in spread([parent for parent, named in children.items() if len(named) > 1], PARENTS):
            named = children[parent]
            recur = len(named) <= FEW and sum(each.keys() == named.keys() for each in children.values()) > 1
            pairs = _pairs_of(in_order(list(named)))
            branches = {}
            for name in {name for pair in pairs for name in pair}:
                pictures = [(*below[depth + 1 :], file) for below in named[name] for file in folders[below]]
                pattern = "" if name else f"*{Path(pictures[0][-1]).suffix}"
                branches[name] = Branch(top.joinpath(*parent, name), pictures, pattern)
            yield Siblings([(branches[one], branches[other]) for one, other in pairs], len(named), recur)


def _pairs_of(names: Sequence[str]) -> list[tuple[str, str]]:
    """Return the name pairs to compare: all if there are few; else similar names, and a sample with unusual ones."""
    if len(names) <= ALL_PAIRS:
        return list(itertools.combinations(names, 2))
    by_word = defaultdict(list)
    for name in names:
        for word in {*_WORD.findall(stem(name)), _numbers(stem(name))}:
            by_word[word].append(name)
    similar = [(group[0], other) for group in by_word.values() if len(group) <= 3 for other in group[1:]]
    forms = Counter(map(_without_numbers, names))
    unusual = sorted(names, key=lambda name: forms[_without_numbers(name)])[:2]
    sample = dict.fromkeys([*unusual, *names[:2], *spread(names, ALL_PAIRS // 2)])
    return [*spread(sorted(set(similar)), ALL_PAIRS), *itertools.combinations(sample, 2)]


def _without_numbers(name: str) -> str:
    return "*".join(map(glob.escape, NUMBER.split(stem(name)))) + Path(name).suffix


def _last_word(name: str) -> str:
    found = re.search(r"[\W_][^\W\d_][^\W_]*$", stem(name))
    return f"*{glob.escape(found[0]) if found else ''}{Path(name).suffix}"


def _first_word(name: str) -> str:
    found = re.match(r"[^\W\d_]+[\W_]", stem(name))
    return f"{glob.escape(found[0]) if found else ''}*{Path(name).suffix}"


def _word_before_number(name: str) -> str:
    found = re.search(r"([\W_][^\W\d_]+[\W_])\d+$", stem(name))
    return f"*{glob.escape(found[1]) + '*' if found else ''}{Path(name).suffix}"


def _of_forms(top: Path, files: Sequence[Picture], form_of: Callable[[str], str]) -> list[Branch]:
    """Return a branch for each common form of names."""
    by_form = defaultdict(list)
    for picture in files:
        by_form[form_of(picture[-1])].append(picture)
    folders = {picture[:-1] for picture in files}
    branches = []
    for form, pictures in by_form.items():
        is_frequent = len(pictures) >= COMMON * len(files)
        is_in_each_folder = {picture[:-1] for picture in pictures} == folders  # one clean frame beside many others
        if len(pictures) >= 2 and (is_frequent or (is_in_each_folder and len(folders) > 1)):
            of_one_length = re.sub(r"\d", "?", glob.escape(pictures[0][-1]))  # *.png also matches *_dark.png
            exact = [pattern for pattern in (form, of_one_length) if _matches_only(pattern, pictures, files)]
            branches.append(Branch(top, pictures, exact[0] if exact else form, is_exact=bool(exact)))
    return branches


def _matches_only(pattern: str, wanted: Sequence[Picture], files: Sequence[Picture]) -> bool:
    return [picture for picture in files if fnmatch.fnmatchcase(picture[-1], pattern)] == wanted


# --- the question --------------------------------------------------------------------------------


def _typed(path: Path, top: Path) -> Path:
    """Return an absolute path rewritten to begin with ``top``, which is --data as the user typed it."""
    return top / path.relative_to(absolute(top))


def _refusal(pairs: Sequence[tuple[Branch, Branch]], part: Part, top: Path, storage: Storage) -> UnclearTruthError:
    sizes = {branch: _first_size(branch, storage) for pair in pairs for branch in pair}

    def rank(branch: Branch) -> tuple[bool, int]:
        """Rank a branch as a candidate for GT: first by its name, then by its width."""
        return branch.is_named_gt, sizes[branch][1]

    branches = sorted(sizes, key=rank, reverse=True)
    readings = []
    for gt in [branch for branch in branches if rank(branch) == rank(branches[0])][:MOST_CANDIDATES]:
        others = [other for other in branches if (gt, other) in pairs or (other, gt) in pairs]
        scales = {other: sizes[gt][1] / sizes[other][1] for other in others[:MOST_CANDIDATES]}
        readings += _readings(gt, scales, part, top)
    if part.lq:
        gt_root, lq_root = part.gt[0].as_posix(), part.lq[0].as_posix()
        readings.append(Reading(f"all in folders like {gt_root} is GT", top.as_posix(), lq_root))
    else:
        readings.append(Reading("all is GT", _all_beside(branches[0], top)))
    problem = "expected one version of each picture as GT, got names that may stand for several"
    return UnclearTruthError(problem, [_described(branch, sizes[branch], top) for branch in branches], readings)


def _first_size(branch: Branch, storage: Storage) -> tuple[int, int]:
    """Return the height and the width of the first image or video; 1x1 for a damaged one."""
    path = branch.path.joinpath(*branch.pictures[0])
    with contextlib.suppress(ValueError, OSError):
        return storage.size(str(path))
    with contextlib.suppress(ValueError, OSError):
        for frame in read_pictures(path):
            return frame.shape[0], frame.shape[1]
    return 1, 1


def _described(branch: Branch, size: tuple[int, int], top: Path) -> str:
    name = _selecting(branch, top)
    if name == _typed(branch.path, top).as_posix() or not branch.is_exact:
        count = len(branch.pictures)
    else:
        with noted():  # stay silent; the later search for the data reports the skipped files
            matches = map(Path, glob.glob(name))
            count = sum(1 if path.is_file() else _count_files(path) for path in matches)
    return f"{name}: {amount(count, 'file')}, {size[0]}x{size[1]}"


def _count_files(folder: Path) -> int:
    return sum(len(images) + len(videos) for _, images, videos in walk(folder))


def _readings(gt: Branch, scales: Mapping[Branch, float], part: Part, top: Path) -> list[Reading]:
    """Return the ways to train with ``gt`` as GT: with each branch in ``scales`` as LQ, and alone."""
    name = _selecting(gt, top)
    path = _typed(gt.path, top)
    for gt_root, lq_root in zip(part.gt, part.lq, strict=False):
        if path.is_relative_to(gt_root) and not gt.pattern:  # its LQ selects this version in all clips
            lq = lq_root / path.relative_to(gt_root)
            return [Reading(f"{name} is GT", top.as_posix(), lq.as_posix())]
    readings = []
    for other, scale in scales.items():
        if not part.lq and _can_pair(gt, other):
            data, lq_data = _selecting_pair(gt, other, top)
            meaning = f"{name} is GT, {_selecting(other, top)} its LQ"
            readings.append(Reading(meaning, data, lq_data, scale))
    if gt.is_exact:
        readings.append(Reading(f"only {name} is GT", _selecting(gt, top)))
    return readings


def _can_pair(gt: Branch, lq: Branch) -> bool:
    """Return whether --data and --lq can make pairs of two branches."""
    if not lq.is_exact:
        return False
    if gt.pattern or lq.pattern:
        return have_matching_names(gt, lq) or is_one_beside_many(gt, lq)
    are_flat = list(gt.folders) == list(lq.folders) == [()]
    if are_flat and len(gt.pictures) != len(lq.pictures):  # data sets then match names more strictly
        return bool(partners_by_name([name for (name,) in gt.pictures], [name for (name,) in lq.pictures]))
    return have_matching_names(gt, lq)


def _selecting_pair(gt: Branch, lq: Branch, top: Path) -> tuple[str, str]:
    """Return the values of --data and --lq that pair two branches."""
    forms = {_last_word(picture[-1]) for picture in lq.pictures}
    if gt.pattern and not lq.pattern and list(lq.folders) == [()] and len(forms) == 1:
        lq = replace(lq, pattern=forms.pop())  # *.mov and web/*_proxy.mov
    unwrapped = gt.wrapper != lq.wrapper  # with equal wrappers, the clips' names already match
    of_gt, of_lq = (_selecting(branch, top, unwrapped=unwrapped) for branch in (gt, lq))
    if gt.pattern and lq.pattern and gt.path == lq.path:  # both need the same wildcards: take the path with fewer
        folders = min(Path(of_gt).parent, Path(of_lq).parent, key=lambda pattern: pattern.parts.count("*"))
        return (folders / gt.pattern).as_posix(), (folders / lq.pattern).as_posix()
    return of_gt, of_lq


def _selecting(branch: Branch, top: Path, *, unwrapped: bool = False) -> str:
    """Return the value of --data that selects a branch, and the branches of the same name in other clips and splits."""
    if branch.pattern:
        return in_all_folders(top, _typed(branch.path, top).joinpath(*branch.pictures[0]), branch.pattern)
    selected = in_all_folders(top, _typed(branch.path, top))
    return Path(selected, *branch.wrapper).as_posix() if unwrapped else selected


def _all_beside(branch: Branch, top: Path) -> str:
    """Return the value of --data that selects a branch with all its siblings."""
    path = _typed(branch.path, top)
    return in_all_folders(top, path.joinpath(*branch.pictures[0]) if branch.pattern else path, "*")
