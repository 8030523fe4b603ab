"""Infer from the name of a folder or file whether it holds GT or LQ, and training, validation or test data."""

import functools
import re
from collections.abc import Iterable, Iterator
from pathlib import PurePath
from typing import NamedTuple

from vsr.data.files.affixes import GT_WORDS, GT_WORDS_ALONE, LQ_WORDS, LQ_WORDS_ALONE

GT, LQ = "GT", "LQ"
TRAIN, VAL, TEST = "train", "val", "test"

_SIDES = {GT: GT_WORDS, LQ: LQ_WORDS}
_SIDES_ALONE = {GT: GT_WORDS_ALONE, LQ: LQ_WORDS_ALONE}
_SPLITS = {
    TRAIN: ("train", "training", "trainset", "trainval"),
    VAL: ("val", "valid", "validation", "valset", "eval"),
    TEST: ("test", "testing", "testset", "testsets"),
}
_FILLERS = ("set", "data", "dataset", "images", "imgs", "frames", "videos", "res", "resolution", "quality", "ground")
_SIDE_OF, _SIDE_ALONE_OF, _SPLIT_OF = (
    {word: meaning for meaning, words in table.items() for word in words} for table in (_SIDES, _SIDES_ALONE, _SPLITS)
)
_MARK = re.compile(r"(?<![A-Z])(LRbic|LR|HR|GT|LQ|HQ|Train|Test)(?![A-Z])(?!ing)")  # also within a word: matlabLRx4
_SCALE = re.compile(r"x\d$|^\dx$")
NAMED_LIKE = {LQ: "LQ", VAL: "a validation set", TEST: "a test set"}
MOST_OTHER_WORDS = 1  # DIV2K_valid_HR is named after its role, the_test_of_time is not


class Role(NamedTuple):
    """The role that a folder's or file's name indicates.

    Attributes:
        side: GT, LQ or ''. LQ wins, as in train_sharp_bicubic.
        split: TRAIN, VAL, TEST or ''.
        variant: The words that say which GT or LQ it is, such as sharp, bicubic and x4.
        others: All other words and numbers, such as the name of the data set or of the clip.
    """

    side: str = ""
    split: str = ""
    variant: frozenset[str] = frozenset()
    others: frozenset[str] = frozenset()

    @property
    def is_only_a_role(self) -> bool:
        """Whether the name consists only of role words, such as train_blur or X4, without a clip's or set's name."""
        return bool(self.split or self.variant) and not self.others


@functools.lru_cache(maxsize=4096)
def role_of(name: str) -> Role:
    """Return the role of a folder's name, or of a video's name without its suffix."""
    splits, variant, others = set(), set(), set()
    for word in _words(name.removesuffix(".lmdb")):
        bare = _SCALE.sub("", word).rstrip("0123456789")
        if bare in _SPLIT_OF:
            splits.add(_SPLIT_OF[bare])
            others |= {word.removeprefix(bare)} - {""}  # test1 and test2 are two clips
        elif bare in _SIDE_OF or bare in _SIDE_ALONE_OF or (not bare and not word.isdecimal()):
            variant |= {bare, word.removeprefix(bare)} - {""}
        elif word not in _FILLERS:
            others.add(word)
    if sum(not word.isdecimal() for word in others) > MOST_OTHER_WORDS:
        return Role(others=frozenset(others))
    side_of = _SIDE_OF if others else _SIDE_OF | _SIDE_ALONE_OF
    sides = {side_of.get(word) for word in variant}
    side = next((side for side in (LQ, GT) if side in sides), "")
    split = next((split for split in _SPLITS if split in splits), "")
    return Role(side, split, frozenset(variant), frozenset(others))


def mentions_a_split(name: str) -> bool:
    """Return whether a name has the word of a split, also within another word: sep_trainlist."""
    return any(word in name.lower() for word in _SPLIT_OF)


def _words(name: str) -> list[str]:
    return re.findall(r"[^\W_]+", _MARK.sub(r"_\1_", name).lower())


def pairs_among(files: Iterable[str]) -> dict[str, list[str]]:
    """Return the LQ files of each GT file among paths that differ in one word: 01_GT_SRGB and 01_NOISY_SRGB."""
    found: dict[tuple[str, ...], dict[str, list[str]]] = {}
    for file in files:
        path = PurePath(file)
        words = _words(path.stem)
        if sides := {_SIDE_OF[word] for word in words if word in _SIDE_OF}:
            shared = (word for word in words if word not in _SIDE_OF and not _SCALE.fullmatch(word))
            versions = found.setdefault((str(path.parent), *shared), {GT: [], LQ: []})
            versions[LQ if LQ in sides else GT].append(file)
    return {versions[GT][0]: versions[LQ] for versions in found.values() if len(versions[GT]) == 1 and versions[LQ]}


def folders_named(meaning: str, root: PurePath, below: Iterable[PurePath]) -> list[PurePath]:
    """Return the outermost folders on these paths below a root that are named like LQ, VAL or TEST.

    Within a folder that is named like GT, noisy_street is the name of a clip.
    """
    found: dict[PurePath, None] = {}
    for path in below:
        is_in_gt = role_of(root.name).side == GT
        for depth, role in enumerate(map(role_of, path.parts), 1):
            if meaning == role.split or (meaning == role.side and (role.is_only_a_role or not is_in_gt)):
                found[PurePath(*path.parts[:depth])] = None
                break
            is_in_gt = is_in_gt or role.side == GT
    return list(found)


def misleading_name(root: PurePath) -> str:
    """Return why an absolute path is a doubtful GT root for training, as 'test is named like a test set'; or ''."""
    names = list(_telling_names(root))
    nearest_side = next((name for name in names if role_of(name).side), "")
    if role_of(nearest_side).side == LQ:
        return f"{nearest_side} is named like LQ"
    nearest_split = next((name for name in names if role_of(name).split), "")
    return f"{nearest_split} is named like a test set" if role_of(nearest_split).split == TEST else ""


def _telling_names(root: PurePath) -> Iterator[str]:
    """Yield the name of a root, and then the names of its parent folders as long as each indicates a role."""
    yield root.stem
    for folder in root.parents:
        role = role_of(folder.name)
        if folder.parts[-2:] == ("kaggle", "input") or not (role.split or role.variant):
            return
        yield folder.name
