"""Read the entries that the option ``extra`` adds to samples, such as masks, depth or events.

With ``extra: {mask: datasets/masks}``, the sample of 0001.png gets the entry ``mask`` from datasets/masks/0001.png.
``models/extra_inputs.py`` passes such entries to the network.
"""

import logging
import os
import posixpath
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TypeAlias

import numpy as np

from vsr.data.augment import Flips, Planes, Region
from vsr.data.checks import check_extra_name
from vsr.data.files.affixes import Affixes, find_affixes, log_pairs
from vsr.data.files.clips import ClipSet
from vsr.data.files.folders import Skipped, unpack_hint, walk
from vsr.data.files.index import ClipPair, Index
from vsr.data.files.names import first_duplicate, spelled_as
from vsr.data.files.pairs import Pair, require_memory
from vsr.data.files.reading import current_reading
from vsr.data.files.roots import Clip, existing, in_order, list_roots, stem
from vsr.data.files.storage import RootStorage
from vsr.data.sample_arrays import stacked
from vsr.data.worker_status import note_file, prefixed
from vsr.media.array_files import NPY
from vsr.media.images import Array
from vsr.utils.disk_space import spread
from vsr.utils.drives import read_again
from vsr.utils.resize import imresize, output_length
from vsr.utils.text import some

log = logging.getLogger(__name__)


ExtraOption: TypeAlias = Mapping[str, str | list[str]]  # entry name -> one root, or one root per dataroot

DRAWN_BYTES = 4  # bytes per pixel of a degradation's map (float32)

CHECKED_AT_START = 16  # this many evenly spaced files of each entry are read before the first step


class Extras:
    """The entries of the option ``extra``; iterating yields each ``Extra``.

    Args:
        find: Returns the files of each image, stereo pair or clip, given the entry's root for each dataroot.
        index: The index of the data set.
        roots: Number of the data set's roots.
        drawn: Names of the entries that its degradations add.
        cache_data: Keep the files in memory.

    Attributes:
        bytes_per_lq_pixel: The bytes that all extra maps, from files and degradations, add per LQ pixel of a frame.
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
            check_extra_name(name)
            paths = list_roots(given)
            if len(paths) not in (1, roots):
                raise ValueError(
                    f"extra.{name}: expected one root, or one for each of the set's {roots}, got {len(paths)}. "
                    "Name them in the order of the dataroots."
                )
            storage = RootStorage()
            opened = [ExtraRoot(path, name, storage) for path in paths]
            extra = Extra(name, find(opened * (roots // len(opened))), index, storage)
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
        """Return {name: path} of all files. The names stay the same if a root is moved."""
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


class ExtraRoot:
    """The images and arrays in a folder or an LMDB.

    Args:
        name: Name of the entry.

    Raises:
        FileNotFoundError, ValueError: The root is missing or empty, or two files have one name.
    """

    def __init__(self, root: str, name: str, storage: RootStorage) -> None:
        self.name = name
        argument = f"extra.{name}"
        self.path = existing(root, argument)
        self._root, self._argument = root, argument
        files = storage.images(root, argument) if storage.is_lmdb(root) else self._listed()
        if twice := first_duplicate(files):
            raise ValueError(f"{argument}: expected one file for each name in '{root}', got {twice}. Remove one.")
        self._files = {stem(file): file for file in files}  # paths relative to the root, by name
        self._folders: dict[str, list[str]] = defaultdict(list)  # the files of each folder, in order
        for file in files:
            folder, last = posixpath.split(file)
            self._folders[folder].append(sys.intern(last))  # many clips have frames of the same names
        self._nested: dict[str, list[str]] = defaultdict(list)  # the folder a/b/c is listed under b/c and c
        for folder in self._folders:
            parts = folder.split("/")
            for first in range(1, len(parts)):
                self._nested["/".join(parts[first:])].append(folder)
        self._names = {*self._files, *self._folders, *self._nested}
        self._logged = False

    def has(self, name: str) -> bool:
        """Return whether there is a file of this name, without suffix."""
        return spelled_as([name], self._files)[0] in self._files

    def names_by(self, naming: Callable[[str], str]) -> dict[str, str]:
        """Return {naming(path): path} for the root's folders and files. ``naming`` gives a path's clip name."""
        return {naming(path): path for path in (*self._files, *self._folders)}

    def of_images(self, *spellings: Sequence[str]) -> list[str]:
        """Return the file of each image, relative to the root.

        Args:
            spellings: Alternative lists of the images' names, such as the LQ names and the GT names. The first list
                that matches is used. The files may have a prefix or a suffix.
        """
        return self._matched(spellings, self._files, "image")

    def of_clip(self, name: str, clip: ClipPair, *, alone: bool) -> Clip:
        """Return a file for each frame of a clip, or one file for the whole clip.

        Args:
            name: Path of the clip below its root.
            alone: Whether this is the only clip of this root, so that its files may lie directly in the root.
        """
        [name] = spelled_as([name], self._names)
        folder = self._folder_of(name, alone=alone)
        if folder is None:
            return Clip("", self.path, (self._files[name],))
        files = self._folders[folder]
        if clip.main.numbered:  # the frames of a video have no names
            return Clip(name, self.path / folder, self._by_position(files, clip))
        spellings = [[stem(file) for file in side.files] for side in (clip.lq, clip.gt) if side is not None]
        found = self._matched(spellings, {stem(file): file for file in files}, f"frame of clip '{name}'")
        return Clip(name, self.path / folder, tuple(found))

    def _folder_of(self, name: str, *, alone: bool) -> str | None:
        """Return the folder with the files of a clip; None if it has one file instead."""
        if name in self._folders:
            return name
        if name in self._files:
            return None
        if len(self._nested.get(name, ())) == 1:  # as the archives of REDS unpack
            return self._nested[name][0]
        if alone and list(self._folders) == [""]:
            return ""
        raise ValueError(
            f"{self._argument}: expected a folder '{name}' with a file for each frame of this clip, or one file "
            f"'{name}.png' or '{name}{NPY}' for all of them, in '{self._root}', got neither. Add it."
        )

    def _by_position(self, files: Sequence[str], clip: ClipPair) -> tuple[str, ...]:
        positions = [int(stem(file)) for file in clip.main.files]
        if positions[-1] >= len(files):
            raise ValueError(
                f"{self._argument}: expected a file for each frame of the video '{clip.name}', {positions[-1] + 1} or "
                f"more, got {len(files)} in '{self._root}'. Add the others."
            )
        return tuple(files[position] for position in positions)

    def _matched(self, spellings: Sequence[Sequence[str]], files: dict[str, str], what: str) -> list[str]:
        """Return the files for the first list of names that ``files`` has in full, directly or with affixes."""
        fewest_missing: list[str] | None = None
        for with_affixes in (False, True):
            for names in spellings:
                affixes = find_affixes(names, files) if with_affixes else Affixes()
                wanted = spelled_as(map(affixes.lq_name, names), files)
                missing = [name for name in wanted if name not in files]
                if not missing:
                    found = [files[name] for name in wanted]
                    if with_affixes and not self._logged:
                        log_pairs(self._argument, list(zip(names, found, strict=True)))
                        self._logged = True
                    return found
                if fewest_missing is None or len(missing) < len(fewest_missing):
                    fewest_missing = missing
        assert fewest_missing is not None
        raise ValueError(
            f"{self._argument}: expected a file for each {what} in '{self._root}', got none for "
            f"{len(fewest_missing)} of {len(spellings[0])}: {some(fewest_missing)}. "
            "Add them, with the names of GT or LQ."
        )

    def _listed(self) -> list[str]:
        if self.path.is_file():
            raise ValueError(
                f"{self._argument}: expected a folder or an LMDB, got the file '{self._root}'.{unpack_hint(self._root)}"
            )
        skipped = Skipped(self.path)
        files: list[str] = []
        for folder, names, videos in walk(self.path, every_kind=True, more_images=[NPY], skipped=skipped):
            below = Path(os.path.relpath(folder, self.path))
            files += [(below / name).as_posix() for name in names]
            skipped.videos += [(below / name).as_posix() for name in videos]
        if skipped.kinds[NPY]:  # the search prefers the pictures, which may be GT itself
            raise ValueError(
                f"{self._argument}: expected one file for each name in '{self._root}', got pictures and arrays "
                f"({NPY}) of the same names. Move one kind to another folder."
            )
        if not files:
            raise ValueError(
                f"{self._argument}: expected images or arrays ({NPY}) in '{self._root}', got none.{skipped.reasons()}"
            )
        return list(in_order(files))


class Extra:
    """One further entry of the samples of a data set.

    A file of the size of LQ or GT is a map (c, h, w), which is cropped and flipped with its image. Any other file is
    passed on as it is. Pictures keep their bit depth, like LQ; arrays become float32 with the same values.

    Args:
        name: Name of the entry.
        files: The files of each image, stereo pair or clip: one for each view or frame, or one for all of them.
        images: The index of the data set.
        storage: Reads the entry's pictures.

    Attributes:
        factor: Size of a map relative to LQ, 1 or the scale. None: the files are not maps.
        per_frame: Whether the entry has a value for each frame, along its first dimension.
        is_flow: Whether the network declares it as a flow: its channels are vectors (dx, dy) in pixels of the map.

    Raises:
        ValueError: A file cannot be read, or differs from the first in size or channels.
    """

    def __init__(self, name: str, files: Sequence[Clip], images: Index, storage: RootStorage) -> None:
        self.name, self.files = name, files
        self.is_flow = name in current_reading().flows
        self._pair_of, self._storage = images.pair, storage
        self._scale, self._downscale = images.reader.scale, images.reader.gt_downscale
        self._cached: dict[str, Array] = {}
        checked = spread(range(len(files)), CHECKED_AT_START)
        self._first = files[0].path(0)
        self.is_picture = not _is_array(self._first)
        with prefixed(f"extra.{name}"):
            # Files and LMDBs do not reliably record whether a picture is grey, so check its pixels.
            self._grey = self.is_picture and all(_is_grey(self._load(files[index].path(0))) for index in checked)
            self.factor, first = self._as_map(self._load(self._first), images.pair(0))
        self._shape = first.shape
        if self.is_flow:
            self._check_flow()
        for index in checked:
            example = self.read(index, 0)
        self.per_frame = self.factor is not None or any(len(clip.files) > 1 for clip in files)
        self.channels = len(example) if self.factor else 0
        self.bytes_per_lq_pixel = example.itemsize * self.channels * (self.factor or 0) ** 2
        self._log(example)

    def read(self, index: int, position: int, region: Region | None = None) -> Array:
        """Return the value for an image, view or frame: a map (c, h, w) within ``region``, in LQ pixels."""
        files = self.files[index]
        path = files.path(position if len(files.files) > 1 else 0)
        pair = self._pair_of(index, position)
        with prefixed(f"extra.{self.name}"):
            stored = self._cached[path] if self._cached else self._load(path)
            factor, value = self._as_map(stored, pair)
            self._check_like_first(path, factor, value, pair)
            if factor is not None:
                value = self._part(value, factor, pair, region)
            if not self.is_picture:
                return np.array(value, np.float32)
            if self._grey and not _is_grey(value):
                raise ValueError(
                    f"{path}: expected a grey picture like {self._first}, got colours. Make it grey, or save all files "
                    f"of this entry as arrays ({NPY})."
                )
            return value[:1] if self._grey else value

    def of_image(self, index: int, region: Region | None = None, flips: Flips | None = None) -> Array:
        """Return the entry of a single image: (c, h, w) for a map."""
        value = self.of_frames(index, [0], region, flips)
        return value[0] if self.per_frame else value

    def of_frames(
        self, index: int, positions: Sequence[int], region: Region | None = None, flips: Flips | None = None
    ) -> Array:
        """Return the entry of a sample with these frames: (t, c, h, w) for maps, (t, 1, 1, 1) for numbers."""
        if not self.per_frame:
            return np.array(self.read(index, 0))
        if len(self.files[index].files) == 1:
            values = [self.read(index, positions[0], region)] * len(positions)
        else:
            values = [self.read(index, position, region) for position in positions]
        if self.factor is None and values[0].size == 1:  # in this shape, numbers are windowed like frames
            values = [value.reshape(1, 1, 1) for value in values]
        elif self.factor is not None and flips is not None:
            flipped = flips.apply_flow if self.is_flow else flips.apply
            values = [flipped(value) for value in values]
        return self.stack(values)

    def stack(self, values: Sequence[Array]) -> Array:
        """Copy values of this entry, which may be views, into one array."""
        return stacked(values) if self.is_picture else np.ascontiguousarray(np.stack(values))

    def preload(self) -> None:
        """Load all files into memory; processes forked afterwards share them."""
        paths = dict.fromkeys(clip.path(i) for clip in self.files for i in range(len(clip.files)))
        require_memory(len(paths) * self._load(self._first).nbytes, f"the files of extra.{self.name}")
        with prefixed(f"extra.{self.name}"):
            self._cached = {path: np.array(self._load(path)) for path in paths}

    def _load(self, path: str) -> Array:
        """Return a picture as (3, h, w), an array as it is stored."""
        if _is_array(path) == self.is_picture:
            raise ValueError(f"{path}: expected files of one kind, got this and {self._first}. Convert one of them.")
        return self._storage.read(path).transpose(2, 0, 1) if self.is_picture else _read_array(path)

    def _as_map(self, stored: Array, pair: Pair) -> tuple[int | None, Array]:
        """Return (size relative to LQ, planes (c, h, w)) if the file is a map, else (None, the file's content)."""
        whole, _ = pair.in_whole()
        for planes in [stored] if self.is_picture else layouts_of(stored):
            if planes.shape[1:] == whole.size:
                return 1, planes
            reduced = [output_length(side, 1 / self._downscale) for side in planes.shape[1:]]
            if (reduced[0] // self._scale, reduced[1] // self._scale) == whole.size:  # GT may have a few more pixels
                return self._scale, planes
        return None, stored

    def _part(self, planes: Array, factor: int, pair: Pair, region: Region | None) -> Array:
        whole, part = pair.in_whole(region)
        part = part.scaled(factor)
        if self._downscale == 1 or planes.shape[1:] == whole.size:
            return part.of(planes)
        pixels = planes if self.is_picture else planes.astype(np.float32)
        reduced = imresize(pixels.transpose(1, 2, 0), 1 / self._downscale, region=part).transpose(2, 0, 1)
        return reduced / self._downscale if self.is_flow else reduced

    def _check_flow(self) -> None:
        if self.is_picture or self.factor is None or self._shape[0] % 2:
            got = "a picture" if self.is_picture else f"the shape {self._load(self._first).shape}"
            raise ValueError(
                f"extra.{self.name}: {self._first}: expected a flow, an array ({NPY}) of (h, w, 2) in the "
                f"size of its LQ or GT, got {got}. Save dx and dy, or remove the name from flow_inputs of the network."
            )

    def _check_like_first(self, path: str, factor: int | None, value: Array, pair: Pair) -> None:
        if self.factor is None:
            if value.shape != self._shape:
                raise ValueError(
                    f"{path}: expected the shape of {self._first}, {self._shape}, got {value.shape}. Give all files "
                    "one shape, or the size of their LQ or GT."
                )
        elif factor != self.factor:
            height, width = (self.factor * side for side in pair.in_whole()[0].size)
            raise ValueError(
                f"{path}: expected the size of its {'LQ' if self.factor == 1 else 'GT'}, {height}x{width}, as in "
                f"{self._first}, got the shape {value.shape}. Make the file again."
            )
        elif len(value) != self._shape[0]:
            raise ValueError(
                f"{path}: expected {self._shape[0]} channels like {self._first}, got {len(value)}. Make the file again."
            )

    def _log(self, example: Array) -> None:
        if self.factor is not None:
            size = "LQ" if self.factor == 1 else "GT"
            kind = "flows" if self.is_flow else "maps"
            log.info("extra.%s: %s of the size of %s, channels: %d", self.name, kind, size, len(example))
            return
        log.info(
            "extra.%s: %s has the shape %s, not the size of its LQ or GT: it is neither cropped nor flipped",
            self.name, self._first, example.shape,
        )  # fmt: skip


def layouts_of(array: Array) -> list[Array]:
    """Return the ways to read an array as planes (c, h, w), beginning with the one that has the fewest channels."""
    if array.ndim == 2:
        return [array[None]]
    return sorted([array.transpose(2, 0, 1), array], key=len) if array.ndim == 3 else []


def _is_array(path: str) -> bool:
    return os.path.splitext(path)[1].lower() == NPY


def _is_grey(planes: Array) -> bool:
    return bool((planes[0] == planes[1:]).all())


def _read_array(path: str) -> Array:
    """Map an array into memory, so that a crop reads only its part of the file."""
    note_file(path)
    try:
        array = read_again(partial(np.load, path, mmap_mode="r", allow_pickle=False), path)
    except (ValueError, EOFError) as error:
        raise ValueError(
            f"{path}: expected an array of numbers from numpy.save, but it cannot be read ({error}). Save it again."
        ) from error
    if not isinstance(array, np.ndarray) or array.dtype.kind not in "biuf" or not array.size:
        got = f"{array.dtype} {array.shape}" if isinstance(array, np.ndarray) else "an archive of arrays"
        raise ValueError(f"{path}: expected an array of real numbers, got {got}. Save one with numpy.save.")
    return array
