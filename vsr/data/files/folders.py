"""Walk through a root and its subfolders, list their images and videos, and report the files that are skipped."""

import logging
import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from vsr.data.files.listing import facts_of, setting, takes_own_files
from vsr.data.files.roots import in_order
from vsr.media.array_files import ARRAY_SUFFIXES, NPY, UNREAD_ARRAY_SUFFIXES, unread_array_format
from vsr.media.images import IMAGE_SUFFIXES, MORE_IMAGE_SUFFIXES, UNREAD_IMAGE_SUFFIXES, VIDEO_SUFFIXES
from vsr.utils.drives import missing_part, read_again
from vsr.utils.own_files import OwnFiles
from vsr.utils.progress import Progress
from vsr.utils.text import amount, some

log = logging.getLogger(__name__)

_ARRAYS = {NPY: "image"}
_TRIED = 100  # a search tests access to the first file in only this many folders

# Folders that systems and devices create: thumbnails, deleted files, old versions. In lower case.
SYSTEM_FOLDERS = frozenset(
    {
        "@eadir", "#recycle", "#snapshot",  # Synology
        "@__thumb", "@recycle", "@recently-snapshot",  # QNAP
        "~snapshot",  # NetApp
        "$recycle.bin", "recycler", "system volume information", *(f"found.{n:03d}" for n in range(10)),  # Windows
        "__macosx", "network trash folder", "temporary items", "thevolumesettingsfolder",  # macOS
        "lost+found",  # Linux
        "thmbnl", "lost.dir",  # Sony's cameras, Android
    }
)  # fmt: skip

# Rarer suffixes that are only used if a root has none of the usual ones, so that existing data sets do not change.
MORE_VIDEO_SUFFIXES = (
    ".mts", ".m2ts", ".ts", ".3gp", ".3g2", ".ogv", ".vob", ".mxf", ".y4m", ".m2v", ".asf", ".f4v", ".dv"
)  # fmt: skip

_RAW_VIDEO = (
    "Raw video does not state its size and format. Convert it without loss, with the values of your file: "
    "ffmpeg -f rawvideo -pix_fmt yuv420p -s 1920x1080 -i FILE.yuv -c:v ffv1 FILE.mkv"
)
UNREAD = {  # advice by suffix
    **UNREAD_IMAGE_SUFFIXES,
    **{suffix: f"The format is {advice}." for suffix, advice in UNREAD_ARRAY_SUFFIXES.items()},
    ".yuv": _RAW_VIDEO,
    NPY: "",  # see ``Skipped.lines``
}

USUAL = dict.fromkeys(IMAGE_SUFFIXES, "image") | dict.fromkeys(VIDEO_SUFFIXES, "video")
EVERY = USUAL | dict.fromkeys(MORE_IMAGE_SUFFIXES, "image") | dict.fromkeys(MORE_VIDEO_SUFFIXES, "video")
_ARCHIVES = (".zip", ".tar", ".gz", ".tgz", ".bz2", ".xz", ".rar", ".7z")
_NAMED = 5  # skipped folders named in a message; the others are counted

_notes: ContextVar[list[str] | None] = ContextVar("notes", default=None)
_logged: list[str] = []  # a run searches its sets several times, but logs each message once


class ArraySearch(NamedTuple):
    """How a search treats arrays.

    Args:
        beside_pictures: True: .npy files count as pictures. False: they count only if a root has no pictures or videos.
        is_clip: Returns whether a .npy or TIFF file holds a clip.
    """

    beside_pictures: bool
    is_clip: Callable[[Path], bool]


class Folder(NamedTuple):
    """A folder that a search has found.

    Args:
        below: The folder's path relative to the root, with a trailing slash; '' for the root.
        images: The image names in natural order. Folders with the same image names share one tuple.
    """

    path: str
    below: str
    images: tuple[str, ...]
    videos: tuple[str, ...]


@dataclass
class Skipped:
    """Files and folders that a search has skipped.

    Args:
        folders: Unreadable folders and links, with the reason.
        system: Names of skipped ``SYSTEM_FOLDERS``.
        kinds: Number of unused pictures and videos by suffix.
        below: Subfolders of clips, which are not searched.
        videos: Videos among images, for a data set of images.
        others: Number of all other files by suffix.
        own: Folders and files that vsr has written.
    """

    root: Path
    folders: dict[str, str] = field(default_factory=dict)
    system: Counter[str] = field(default_factory=Counter)
    kinds: Counter[str] = field(default_factory=Counter)
    below: list[Path] = field(default_factory=list)
    videos: list[str] = field(default_factory=list)
    others: Counter[str] = field(default_factory=Counter)
    own: list[str] = field(default_factory=list)

    def clear(self) -> None:
        for found in (self.folders, self.system, self.kinds, self.below, self.videos, self.others, self.own):
            found.clear()

    def lines(self) -> list[str]:
        """Return a message, with advice, for each kind of skipped file that the user may have meant as data."""
        lines = []
        if self.folders:
            named = [f"{folder} ({reason})" for folder, reason in self.folders.items()]
            lines.append(f"skipped {amount(len(named), 'unreadable folder')}: {some(named, _NAMED)}")
        if unread := {suffix: count for suffix, count in self.kinds.items() if UNREAD.get(suffix)}:
            ways = dict.fromkeys(UNREAD[suffix] for suffix in unread)
            lines.append(f"skipped {_of_kinds(unread)}, which vsr does not read. {' '.join(ways)}")
        if others := {suffix: count for suffix, count in self.kinds.items() if suffix not in UNREAD}:
            lines.append(
                f"skipped {_of_kinds(others)}, because there are files with the usual suffixes. To use them, too, give "
                "them the suffix of the others: vsr detects the format from the content"
            )
        if self.kinds[NPY]:
            lines.append(
                f"skipped {_of_kinds({NPY: self.kinds[NPY]})}. Arrays are read from a root without pictures, "
                "or with color: bands; the commands that prepare data, such as `vsr data lmdb`, take only pictures"
            )
        if self.below:
            lines.append(
                f"skipped {amount(len(self.below), 'folder')} inside clips: {some(self.below, _NAMED)}. To use them as "
                "clips, move away the images beside them"
            )
        if self.videos:
            lines.append(f"skipped {amount(len(self.videos), 'video')}, as images are expected: {some(self.videos)}")
        return lines

    def facts(self) -> list[str]:
        """Return the messages about skipped files that are clearly not data: system folders, and outputs of vsr."""
        facts = [f"skipped the system folders {', '.join(self.system)}"] if self.system else []
        if self.own:
            names = [os.path.relpath(path, self.root) for path in self.own[:_NAMED]]
            more = f" and {len(self.own) - _NAMED} more" if len(self.own) > _NAMED else ""
            facts.append(f"skipped what vsr has written: {', '.join(names)}{more}")
        return facts

    def reasons(self) -> str:
        """Return the end of an error message about finding nothing: what was skipped, and what to do."""
        skipped = "".join(f" It {line.rstrip('.')}." for line in [*self.lines(), *self.facts()])
        if self.videos:
            return f"{skipped} Use a data set of clips, such as VideoTrainDataset, or save the frames as images."
        if self.own:
            return f"{skipped} To use that as data, name it as the root."
        if self.kinds:  # with pictures or arrays in it, the path is right
            return skipped
        if archives := {suffix: count for suffix, count in self.others.items() if suffix in _ARCHIVES}:
            return f"{skipped} It has {_of_kinds(archives)}. Unpack them."
        if self.others:
            most = dict(self.others.most_common(_NAMED))
            return f"{skipped} It has {_of_kinds(most)}, which vsr does not read. Convert them, or name another folder."
        return f"{skipped} Check the path."

    def report(self) -> None:
        """Log what was skipped, once per process, or add it to the notes of ``noted``."""
        notes = _notes.get()
        known = _logged if notes is None else notes
        for line in self.lines():
            if (text := f"{self.root}: {line}") not in known:
                known.append(text)
                if notes is None:
                    log.log(logging.WARNING if self.folders else logging.INFO, "%s", text)
        for fact in self.facts():
            if (text := f"{self.root}: {fact}") not in _logged:
                _logged.append(text)
                log.info("%s", text)


def search(
    root: Path,
    *,
    descend_below_images: bool = True,
    every_kind: bool = False,
    more_images: Iterable[str] = (),
    skipped: Skipped | None = None,
    arrays: ArraySearch | None = None,
) -> Iterator[Folder]:
    """Yield a folder and its subfolders. Follow symlinks, unless they form a loop.

    Names that start with a dot, ``SYSTEM_FOLDERS`` and outputs of vsr (``vsr.utils.own_files``) are ignored.
    Unreadable folders and unsupported pictures are skipped and reported at the end.

    Args:
        descend_below_images: Also search the subfolders of a folder with images. The root's subfolders are always
            searched, to detect a root that mixes images and clips.
        every_kind: Also yield MORE_IMAGE_SUFFIXES and MORE_VIDEO_SUFFIXES.
        more_images: Further suffixes of images that the caller can read; used with ``every_kind``.
        skipped: Collects what is skipped, for the caller's messages.
        arrays: Also yield .npy files as images, and clip arrays as videos.
    """
    skipped = Skipped(root) if skipped is None else skipped
    # The next suffixes are tried only if nothing was found, so that a stray file does not change a data set.
    attempts = [EVERY | dict.fromkeys(more_images, "image")] if every_kind else [USUAL, EVERY]
    if arrays is not None:
        attempts = [kinds | _ARRAYS for kinds in attempts] if arrays.beside_pictures else [*attempts, _ARRAYS]
    for kinds in attempts:
        skipped.clear()
        used = False
        for found in _Search(root, kinds, skipped, arrays).folders(descend_below_images):
            used = used or bool(found.images or found.videos)
            yield found
        if used or not any(suffix in attempts[-1] or suffix in EVERY for suffix in skipped.kinds):
            break
    skipped.report()


def walk(folder: Path, **arguments: Any) -> Iterator[tuple[Path, list[str], list[str]]]:
    """Call ``search`` with these arguments, and yield (folder, image names, video names) for each folder."""
    for found in search(folder, **arguments):
        yield Path(found.path), list(found.images), list(found.videos)


def folders_with(suffix: str, root: Path) -> list[Path]:
    """Return the folders below a root, including itself, with files of this suffix; skips the same as ``walk``."""
    skipped = Skipped(root)
    found = [Path(each.path) for each in _Search(root, {suffix: "image"}, skipped).folders(True) if each.images]
    skipped.kinds.clear()  # do not report pictures beside them
    skipped.report()
    return found


class _Files(NamedTuple):
    """The files of a folder by their kind.

    Args:
        arrays: The files in ``images`` that may be clip arrays.
        others: Pictures and videos that are not used, by suffix.
        unknown: All other files, by suffix.
    """

    images: tuple[str, ...]
    videos: tuple[str, ...]
    arrays: tuple[str, ...]
    others: Counter[str]
    unknown: Counter[str]


class _Search:
    """One pass through a root. It lists each folder once, and most folders need no other system call."""

    def __init__(
        self, root: Path, kinds: Mapping[str, str], skipped: Skipped, arrays: ArraySearch | None = None
    ) -> None:
        self._root = root
        self._own = OwnFiles(root, kind_of)
        self._skips_own = not takes_own_files()
        self._kinds = kinds
        self._skipped = skipped
        self._arrays = arrays
        self._by_names: dict[tuple[str, ...], _Files] = {}  # most folders of a large set have the same names
        self._listed = 0

    def folders(self, descend_below_images: bool) -> Iterator[Folder]:
        # Outputs that vsr made from files outside the root count as data only if they make up most of the root.
        # That is known only at the end, so hold back all folders after the first such output.
        waiting = []
        for folder in self._folders(descend_below_images):
            if self._own.imported:
                waiting.append(folder)
            else:
                yield folder
        for folder in waiting:
            yield self._without(folder, self._own.strays(folder.path))

    def _without(self, folder: Folder, own: set[str]) -> Folder:
        if not own:
            return folder
        self._skipped.own += [os.path.join(folder.path, name) for name in sorted(own)]
        images, videos = (tuple(name for name in names if name not in own) for names in (folder.images, folder.videos))
        return folder._replace(images=images, videos=videos)

    def _folders(self, descend_below_images: bool) -> Iterator[Folder]:
        root = self._root
        progress = Progress(f"listing {root}", None, unit="folders")
        pending: list[tuple[str, str, tuple[str, ...]]] = [(str(root), "", ())]  # (path, below, real parent paths)
        while pending:
            path, below, above = pending.pop()
            progress.step()
            try:
                files, subfolders = read_again(partial(self._list, path), path)
            except OSError as error:
                if missing_part(os.path.dirname(path)) and not isinstance(error, PermissionError):
                    raise  # the whole drive is unavailable, not only a folder
                self._skipped.folders[path] = error.strerror or str(error)
                continue
            if subfolders:  # only a folder with subfolders can form a symlink loop
                real = _real_path(path, above)
                if real in above:
                    continue
                above = (*above, real)
            if files.others or files.unknown:
                self._skipped.kinds.update(files.others)
                self._skipped.others.update(files.unknown)
            folder = Folder(path, below, files.images, files.videos)
            folder = self._without(folder, self._own.made_here(path, files.images + files.videos))
            yield folder
            if not folder.images or not below or descend_below_images:
                pending += [(entry.path, f"{below}{entry.name}/", above) for entry in reversed(subfolders)]
            else:
                self._skipped.below += [Path(entry.path) for entry in subfolders]

    def _list(self, path: str) -> tuple[_Files, list[os.DirEntry[str]]]:
        """Return the files and the subfolders of a folder. Both are empty if the folder is an output of vsr."""
        names, subfolders = [], []
        with os.scandir(path) as entries:
            for entry in entries:  # there may be a million: keep the calls per file few
                if entry.is_file(follow_symlinks=False):
                    names.append(entry.name)
                elif entry.name[0] == ".":
                    continue
                elif not self._is_folder(entry):
                    if self._is_file(entry):
                        names.append(entry.name)
                elif entry.name.lower() in SYSTEM_FOLDERS:
                    self._skipped.system[entry.name] += 1
                else:
                    subfolders.append(entry)
        if self._skips_own and not self._own.enter(path, {*names, *(entry.name for entry in subfolders)}):
            self._skipped.own.append(path)
            names, subfolders = [], []
        key = tuple(sorted(names))
        files = self._by_names.get(key) or self._by_names.setdefault(key, self._by_kind(key))
        self._listed += 1
        if self._listed <= _TRIED and (used := files.images or files.videos):
            os.lstat(os.path.join(path, used[0]))  # a folder may be listable although its files cannot be opened
        return self._with_clips(Path(path), files) if files.arrays else files, subfolders

    def _is_folder(self, entry: os.DirEntry[str]) -> bool:
        is_link = entry.is_symlink()
        if is_link and suffix_of(entry.name) in IMAGE_SUFFIXES:  # following the link of each frame would take long
            return False
        try:
            if not entry.is_dir():
                return False
        except OSError:  # a link to itself, or to a place without access
            return False
        if is_link:
            facts_of(entry.path, entry)  # cache the entry's stat result for the overlap check
        return True

    def _is_file(self, entry: os.DirEntry[str]) -> bool:
        """Return whether a link or a special file counts as a file. A broken picture is reported when it is read."""
        suffix = suffix_of(entry.name)
        is_known = suffix in self._kinds or suffix in EVERY or suffix in UNREAD
        if is_known or not entry.is_symlink() or os.path.isfile(entry.path):
            return True
        self._skipped.folders[entry.path] = "a broken or unreadable link"
        return False

    def _by_kind(self, names: Iterable[str]) -> _Files:
        images, videos = [], []
        others, unknown = Counter[str](), Counter[str]()
        for name in names:
            if name[0] == ".":  # such as .DS_Store, and ._0001.png of macOS
                continue
            suffix = name[name.rfind(".") :]
            kind = self._kinds.get(suffix) or self._kinds.get(suffix := suffix.lower())
            if kind == "image":
                images.append(name)
            elif kind == "video":
                videos.append(name)
            elif suffix in EVERY or suffix in UNREAD:
                others[suffix] += 1
            elif name.lower().endswith(".nii.gz"):
                others[".nii.gz"] += 1
            elif "." in name and not is_litter(name):
                unknown[suffix] += 1
        if self._kinds is not USUAL and not (self._arrays and self._arrays.beside_pictures):
            twins = _twins(images)
            others.update(map(suffix_of, twins))
            images = [name for name in images if name not in twins]
        arrays = [name for name in images if name.lower().endswith(ARRAY_SUFFIXES)] if self._arrays else []
        return _Files(in_order(images), tuple(videos), tuple(arrays), others, unknown)

    def _with_clips(self, folder: Path, files: _Files) -> _Files:
        """Move the arrays that hold a whole clip from the images of a folder to its videos.

        A folder may have a million frames. So the other arrays are opened only if the first or the last one is a clip.
        """
        assert self._arrays is not None
        is_clip = self._arrays.is_clip
        if not any(is_clip(folder / name) for name in {files.arrays[0], files.arrays[-1]}):
            return files
        clips = {name for name in files.arrays if is_clip(folder / name)}
        images = tuple(name for name in files.images if name not in clips)
        return files._replace(images=images, videos=(*files.videos, *sorted(clips)))


def _real_path(folder: str, above: Sequence[str]) -> str:
    """Resolve a folder's symlinks from its parents' real paths. ``realpath`` would look up each parent again."""
    if not above or os.name == "nt" or os.path.islink(folder):  # islink misses Windows junctions
        return os.path.realpath(folder)
    return os.path.join(above[-1], os.path.basename(folder))


def _twins(images: Sequence[str]) -> set[str]:
    """Return the images with a rare suffix, such as masks, whose stem matches an image with a usual suffix."""
    usual = {os.path.splitext(name)[0] for name in images if suffix_of(name) in USUAL}
    return {name for name in images if suffix_of(name) not in USUAL and os.path.splitext(name)[0] in usual}


def noted() -> AbstractContextManager[list[str]]:
    """Collect the messages about skipped files and changed data in this block instead of logging them."""
    return setting(_notes, [])


def note_change(text: str) -> None:
    """Log how a data set changes the data, or add it to the notes of ``noted``."""
    notes = _notes.get()
    if notes is None:
        log.info("%s", text)
    else:
        notes.append(text)


def is_litter(name: str) -> bool:
    """Return whether the operating system created this file or folder, such as .DS_Store or Thumbs.db."""
    lower = name.lower()
    return lower in SYSTEM_FOLDERS or lower in (".ds_store", "thumbs.db", "desktop.ini") or name.startswith("._")


def unpack_hint(path: str | Path) -> str:
    """Return advice, such as to unpack an archive, for an error about a file where a folder is expected; or ''."""
    suffix = suffix_of(str(path))
    if other := unread_array_format(path):
        return f" The format is {other}."
    if suffix in _ARCHIVES:
        return " Unpack the archive, and name its folder."
    return f" {_RAW_VIDEO}" if suffix == ".yuv" else ""


def kind_of(path: str | Path) -> str:
    """Return 'image' or 'video' for a path that vsr can read, by its suffix, else ''."""
    return EVERY.get(suffix_of(str(path)), "")


def suffix_of(name: str) -> str:
    return os.path.splitext(name)[1].lower()


def _of_kinds(kinds: Mapping[str, int]) -> str:
    named = ", ".join(f"{suffix} {count}" for suffix, count in sorted(kinds.items()))
    return f"{amount(sum(kinds.values()), 'file')} ({named})"
