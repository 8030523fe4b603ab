"""Find the files of a further entry of samples, the option ``extra``, by the names of the images that they go with."""

import os
import posixpath
import sys
from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path

from vsr.data.files.affixes import Affixes, find_affixes, log_pairs
from vsr.data.files.folders import Skipped, unpack_hint, walk
from vsr.data.files.images import RootStorage
from vsr.data.files.names import first_duplicate
from vsr.data.files.pairs import ClipPair
from vsr.data.files.roots import Clip, existing, in_order, stem
from vsr.data.files.spelling import spelled_as
from vsr.utils.text import some

ARRAY_SUFFIX = ".npy"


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
        self._nested: dict[str, list[str]] = defaultdict(list)  # folders by their last one, two ... parts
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
        """Return the paths of the root's folders and files by the names that a data set would give such clips."""
        return {naming(path): path for path in (*self._files, *self._folders)}

    def of_images(self, *spellings: Sequence[str]) -> list[str]:
        """Return the file of each image, relative to the root.

        Args:
            spellings: Lists with a name for each image, such as those of LQ and those of GT. The first one that fits
                is used; the files may have a prefix or a suffix.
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
            f"'{name}.png' or '{name}{ARRAY_SUFFIX}' for all of them, in '{self._root}', got neither. Add it."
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
        """Return the values of ``files`` for the first list of names that it has, as they are or with affixes."""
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
        for folder, names, videos in walk(self.path, every_kind=True, more_images=[ARRAY_SUFFIX], skipped=skipped):
            below = Path(os.path.relpath(folder, self.path))
            files += [(below / name).as_posix() for name in names]
            skipped.videos += [(below / name).as_posix() for name in videos]
        if skipped.kinds[ARRAY_SUFFIX]:  # the search prefers the pictures, which may be GT itself
            raise ValueError(
                f"{self._argument}: expected one file for each name in '{self._root}', got pictures and arrays "
                f"({ARRAY_SUFFIX}) of the same names. Move one kind to another folder."
            )
        if not files:
            raise ValueError(
                f"{self._argument}: expected images or arrays ({ARRAY_SUFFIX}) in '{self._root}', got none."
                f"{skipped.reasons()}"
            )
        return list(in_order(files))
