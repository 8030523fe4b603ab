"""The index of a data set: a row of key, GT, LQ and storage for each image, grouped by clip or by pair of roots.

Samples, `vsr data check`, the fingerprint, the inventory and the overlap check all read the index. A set may have
millions of rows, so a group stores only its folders and file names, and a ``Row`` is made on demand.
Paths have the form that the storage uses: for an image in an LMDB they start with the LMDB's folder.
"""

import bisect
import itertools
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, NamedTuple, TypeAlias

from vsr.data.files.pairs import Bars, Pair, PairReader, PairWithinBars
from vsr.data.files.picture_files import SIDES
from vsr.data.files.problems import collected
from vsr.data.files.roots import Clip, stem
from vsr.data.files.storage import Storage
from vsr.interfaces import DataSet, with_defaults
from vsr.utils.text import amount

Paths: TypeAlias = tuple[str | None, str | None]  # of GT and LQ; None: there is no file


class Row(NamedTuple):
    """An image of a data set, in up to three versions: GT, LQ and sharp LQ.

    Args:
        key: 'image', 'clip/frame', or 'pair/left' and 'pair/right'.
        reader: Has the storages of GT and LQ.
        size: (height, width) of LQ; None: no header was read.
        in_clip: Whether the image is a frame of a clip, so that its key is 'clip/frame'.
        sharp: The row with the sharp LQ, if the set has both blurred and sharp LQ.
    """

    key: str
    gt: str | None
    lq: str | None
    reader: PairReader
    size: tuple[int, int] | None = None
    in_clip: bool = False
    sharp: "Row | None" = None

    @property
    def pair(self) -> Pair:
        return Pair(self.gt, self.lq, self.size) if self.size else self.reader.pair(self.gt, self.lq)

    @property
    def paths(self) -> tuple[str | None, str | None, str | None]:
        """The paths of GT, LQ and sharp LQ."""
        return self.gt, self.lq, self.sharp.lq if self.sharp else None

    @property
    def files(self) -> list[str]:
        """The ``paths`` that are not None."""
        return [path for path in self.paths if path is not None]

    def storage_of(self, path: str) -> Storage:
        """Return the storage from which one of the files is read."""
        if path == self.gt:
            return self.reader.storage
        return (self.sharp if self.sharp and path == self.sharp.lq else self).reader.lq_storage


@dataclass(frozen=True)
class ClipPair:
    """A clip in two resolutions, with matching frames.

    Args:
        name: The name of the clip.
        gt: The high-quality files, or None.
        lq: The low-quality files, in the same order; None: made from gt.
        size_or_reader: The value of ``size``, or the reader that finds it when it is needed.
        bars: The black bars to remove; None: whole frames are used.
        source: The name of the clip that a shot comes from; else ''.
    """

    name: str
    gt: Clip | None
    lq: Clip | None
    size_or_reader: tuple[int, int] | PairReader
    bars: Bars | None = None
    source: str = ""

    @cached_property
    def size(self) -> tuple[int, int]:
        """(height, width) of an LQ frame, without bars."""
        if not isinstance(self.size_or_reader, PairReader):
            return self.size_or_reader
        return self.size_or_reader.pair(*self.paths(0)).size

    @property
    def main(self) -> Clip:
        """The version whose files name the frames: GT if available."""
        clip = self.gt or self.lq
        assert clip is not None
        return clip

    def __len__(self) -> int:
        return len(self.main.files)

    def paths(self, position: int) -> Paths:
        return self.gt.path(position) if self.gt else None, self.lq.path(position) if self.lq else None

    def pair(self, position: int) -> Pair:
        """Return the files of a frame, with its size."""
        gt, lq = self.paths(position)
        if self.bars is None:
            return Pair(gt, lq, self.size)
        pair = PairWithinBars(gt, lq, self.size)
        pair.bars = self.bars
        return pair

    def frame(self, position: int) -> str:
        """Return the name of a frame without suffix."""
        return stem(self.main.files[position])

    def key(self, position: int) -> str:
        """Return the name of a frame in its data set: 'clip/frame'."""
        return f"{self.name}/{self.frame(position)}"

    def cut(self, used: slice) -> "ClipPair":
        """Return the clip with only these frames."""
        positions = range(len(self))
        if positions[used] == positions:
            return self
        gt = replace(self.gt, files=self.gt.files[used]) if self.gt else None
        lq = replace(self.lq, files=self.lq.files[used]) if self.lq else None
        return replace(self, gt=gt, lq=lq)


class Side(NamedTuple):
    """The GT files or the LQ files of a group of single images.

    Args:
        folder: The root, with a trailing separator. '': the files have no common root, and ``files`` are full paths.
        files: The paths relative to ``folder``. '' marks a missing partner, which occurs only in a faulty set.
    """

    folder: str
    files: Sequence[str]

    @staticmethod
    def below(root: str | os.PathLike[str], files: Sequence[str]) -> "Side":
        return Side(os.path.join(root, ""), files)

    def path(self, position: int) -> str | None:
        file = self.files[position]
        return self.folder + file if file else None


class Pictures(NamedTuple):
    """The single images, or the stereo pairs, below one pair of roots.

    Args:
        label: See ``RootPair``.
        keys: The key of each sample.
        gt, lq: One file per sample. A stereo pair has two files, the left and the right view.
    """

    label: str
    keys: Sequence[str]
    gt: Side | None
    lq: Side | None

    def paths(self, position: int) -> Paths:
        return self.gt.path(position) if self.gt else None, self.lq.path(position) if self.lq else None


class Index:
    """The files of a data set. Its items are the frames of its ``clips``, or the samples of its ``pictures``.

    Args:
        views: The number of images per sample of ``pictures``: 2 for stereo pairs.
        others: The paths of files that are not images, by their names.

    Attributes:
        lengths: The number of items of each group.
        sharp: The index of the same frames with LQ that is not blurred, if the set has it.
    """

    of_clips = False  # ClipSet sets this, even if a faulty set has no complete clip
    sharp: "Index | None" = None

    def __init__(
        self,
        reader: PairReader,
        *,
        clips: Sequence[ClipPair] = (),
        pictures: Sequence[Pictures] = (),
        views: int = 1,
        others: Mapping[str, str] = {},
    ) -> None:
        self.reader = reader
        self.clips = list(clips)
        self.pictures = list(pictures)
        self.views = views
        self.others = others
        self._known: list[list[Pair]] = []  # filled by ``preload``; otherwise each sample reads its files' headers
        self._count()
        if found := collected():
            found.indexes.append(self)

    def _count(self) -> None:
        self.lengths = [len(clip) for clip in self.clips] or [len(group.keys) for group in self.pictures]
        self._starts = [0, *itertools.accumulate(self.lengths)]

    def __len__(self) -> int:
        return self._starts[-1]

    def _place(self, item: int) -> tuple[int, int]:
        """Return the number of an item's group, and its position in it."""
        if not 0 <= item < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {item}.")
        number = bisect.bisect_right(self._starts, item) - 1
        return number, int(item) - self._starts[number]

    def locate(self, item: int) -> tuple[ClipPair, int]:
        """Return the clip of a frame, and the frame's position in it."""
        number, position = self._place(item)
        return self.clips[number], position

    def key(self, item: int) -> str:
        """Return the key of a sample of ``pictures``."""
        number, position = self._place(range(len(self))[item])
        return self.pictures[number].keys[position]

    def pairs(self, item: int) -> list[Pair]:
        """Return the views of a sample of ``pictures``; raise ValueError if the sizes in their headers do not match."""
        if self._known:
            return self._known[item]
        number, position = self._place(range(len(self))[item])
        group = self.pictures[number]
        views = [self.reader.pair(*group.paths(self.views * position + view)) for view in range(self.views)]
        left, right = views[0], views[-1]
        if left.size != right.size:
            sizes = " and ".join(f"{height}x{width}" for height, width in (left.size, right.size))
            raise ValueError(
                f"{left.name} and {os.path.basename(right.name)}: expected two views of one size, "
                f"got {sizes} (LQ). Make the pair again."
            )
        return views

    def pair(self, number: int, position: int = 0) -> Pair:
        """Return the frame ``position`` of the clip ``number``. Without clips, return that view of that sample."""
        return self.clips[number].pair(position) if self.clips else self.pairs(number)[position]

    @property
    def groups(self) -> list[ClipPair | Pictures]:
        return [*self.clips, *self.pictures]

    @property
    def has_pairs(self) -> bool:
        """Whether both GT and LQ have files."""
        return any(group.gt and group.lq for group in self.groups)

    def rows(self) -> Iterator[Row]:
        """Yield all images in the order of the set, without disk access."""
        sharp = {row.key: row for row in self.sharp.rows()} if self.sharp is not None else {}
        in_clip = self.of_clips or bool(self.clips)
        for group in self.groups:
            for position, key in enumerate(self._row_keys(group)):
                yield Row(key, *group.paths(position), self.reader, in_clip=in_clip, sharp=sharp.get(key))

    def _row_keys(self, group: ClipPair | Pictures) -> Sequence[str]:
        if isinstance(group, ClipPair):
            return [group.key(position) for position in range(len(group))]
        return group.keys if self.views == 1 else [f"{key}/{side}" for key in group.keys for side in SIDES]

    def all_pairs(self) -> Iterator[Pair]:
        """Yield the pair of each row. This reads the headers of all single images, and of each clip's first frame."""
        if self.clips:
            return (clip.pair(position) for clip in self.clips for position in range(len(clip)))
        return itertools.chain.from_iterable(map(self.pairs, range(len(self))))

    def gt_files(self) -> list[str]:
        """Return the GT file of every row, or its LQ file if there is no GT. Symlinks to folders are resolved."""
        found = []
        for group in self.groups:
            side = group.gt or group.lq
            assert side is not None
            folder = os.path.join(os.path.realpath(side.folder), "")
            found += [folder + file for file in side.files]
        return found

    def gt_images(self) -> Iterator[tuple[str, str]]:
        """Yield (name, path) of each GT image of ``pictures``, for a pixel comparison. A view is named 'pair/file'."""
        for group in self.pictures:
            if group.gt is None:
                continue
            folder, files = group.gt
            keys = (key for key in group.keys for _ in range(self.views))
            for key, file in zip(keys, files, strict=True):
                yield key if self.views == 1 else f"{key}/{file.rpartition('/')[2]}", folder + file

    def preload(self, *, with_gt: bool) -> None:
        """Keep all images in memory; see ``PairReader.preload``."""
        where = amount(len(self.clips), "clip")
        if self.pictures:
            self._known = [self.pairs(item) for item in range(len(self))]
            where = f"{len(self)} {'images' if self.views == 1 else 'stereo pairs'}"
        self.reader.preload([(pair, with_gt) for pair in self.all_pairs()], where=where)


def index_of(dataset: object) -> Index | None:
    """Return the index of one of vsr's data sets, or of a subclass; None for a user's own set."""
    index = getattr(dataset, "file_index", None)
    return index if isinstance(index, Index) else None


def parts_of(dataset: object) -> dict[str, Any]:
    """Return the parts of a composite data set by name. For an ordinary data set, return {'': dataset}."""
    return dict(with_defaults(dataset, DataSet).parts or {"": dataset})


def indexes_of(dataset: object) -> dict[str, Index]:
    """Return the indexes of those parts of a data set that have one, by the names of the parts."""
    return {name: index for name, part in parts_of(dataset).items() if (index := index_of(part)) is not None}
