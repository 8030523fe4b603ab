"""The further entries of samples, such as masks, depth or events: the option ``extra``. extra_files.py reads them."""

import posixpath
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, TypeAlias

from vsr.data.augment import Flips, Planes, Region
from vsr.data.checks import check_extra_name
from vsr.data.files.clips import ClipSet
from vsr.data.files.index import ClipPair, Index
from vsr.data.files.roots import Clip, list_roots
from vsr.data.files.storage import RootStorage

if TYPE_CHECKING:
    from vsr.data.files.extra_files import Extra, ExtraRoot


ExtraOption: TypeAlias = Mapping[str, str | list[str]]  # by the name of the entry: a root, or one for each dataroot

DRAWN_BYTES = 4  # of a pixel of a degradation's map, float32


class Extras:
    """The entries of the option ``extra``; iterating yields each ``Extra``.

    Args:
        find: Returns the files of each image, stereo pair or clip, given the entry's root for each dataroot.
        index: The index of the data set.
        roots: Number of the data set's roots.
        drawn: Names of the entries that its degradations add.
        cache_data: Keep the files in memory.

    Attributes:
        bytes_per_lq_pixel: What the maps of files and of degradations add to a frame.
    """

    def __init__(
        self,
        option: ExtraOption | None,
        find: Callable[[Sequence["ExtraRoot"]], Sequence[Clip]],
        index: Index,
        *,
        roots: int = 1,
        drawn: Collection[str] = (),
        cache_data: bool = False,
    ) -> None:
        check_one_source(option or {}, drawn)
        self._entries: list[Extra] = []
        for name, given in (option or {}).items():
            from vsr.data.files import extra_files  # few sets need it

            check_extra_name(name)
            paths = list_roots(given)
            if len(paths) not in (1, roots):
                raise ValueError(
                    f"extra.{name}: expected one root, or one for each of the set's {roots}, got {len(paths)}. "
                    "Name them in the order of the dataroots."
                )
            storage = RootStorage()
            opened = [extra_files.ExtraRoot(path, name, storage) for path in paths]
            extra = extra_files.Extra(name, find(opened * (roots // len(opened))), index, storage)
            if cache_data:
                extra.preload()
            self._entries.append(extra)
        self.bytes_per_lq_pixel: int = sum(extra.bytes_per_lq_pixel for extra in self) + DRAWN_BYTES * len(drawn)

    def __iter__(self) -> Iterator["Extra"]:
        return iter(self._entries)

    def of_image(self, index: int, region: Region | None = None, flips: Flips | None = None) -> dict[str, Planes]:
        """Return the entries of a single image."""
        return {extra.name: extra.of_image(index, region, flips) for extra in self._entries}

    def refuse_flows(self, option: str, expected: str, reason: str) -> None:
        """Raise ValueError if an entry is a flow, for an option that would make its vectors wrong."""
        for extra in self:
            if extra.is_flow:
                raise ValueError(f"{option}: expected {expected} with the flow extra.{extra.name}: {reason}.")

    def stored_files(self) -> dict[str, str]:
        """Return the path of every file by a name that does not depend on the place of its root."""
        return {
            posixpath.join("extra", extra.name, clip.name, file): clip.path(position)
            for extra in self
            for clip in extra.files
            for position, file in enumerate(clip.files)
        }


class ClipExtras(Extras):
    """The further entries of a set of clips."""

    def __init__(
        self, option: ExtraOption | None, clips: ClipSet, *, drawn: Collection[str] = (), cache_data: bool = False
    ) -> None:
        self._clips = clips
        self._indices = {clip.name: index for index, clip in enumerate(clips.clips)}
        super().__init__(option, self._find, clips, roots=len(clips.roots), drawn=drawn, cache_data=cache_data)

    def of_frames(
        self, clip: ClipPair, positions: Sequence[int], region: Region | None = None, flips: Flips | None = None
    ) -> dict[str, Planes]:
        """Return the entries of a sample with these frames of a clip."""
        index = self._indices[clip.name]
        return {extra.name: extra.of_frames(index, positions, region, flips) for extra in self._entries}

    def require_order(self, option: str, expected: str) -> None:
        """Raise ValueError if an entry is a flow, for an option that reverses or skips frames."""
        reason = "a file for each frame does not say to which frame it leads. Change that, or use dataroot_flow"
        self.refuse_flows(option, expected, reason)

    def _find(self, roots: Sequence["ExtraRoot"]) -> list[Clip]:
        places = [self._clips.root_of(clip) for clip in self._clips.clips]
        counts = Counter(number for number, _ in set(places))
        return [
            roots[number].of_clip(name, clip, alone=counts[number] == 1)
            for (number, name), clip in zip(places, self._clips.clips, strict=True)
        ]


def check_one_source(option: ExtraOption, drawn: Collection[str]) -> None:
    """Raise ValueError if an entry is read from files and also added by a degradation."""
    for name in option:
        if name in drawn:
            raise ValueError(f"extra.{name}: expected one source, got files and a degradation. Rename one of them.")
