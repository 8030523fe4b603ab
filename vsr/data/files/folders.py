"""The kinds of files in folders, and the reports of all that a search of folder_search.py skips."""

import logging
import os
from collections import Counter
from collections.abc import Mapping
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path

from vsr.data.files.listing import setting
from vsr.media.array_files import UNREAD_ARRAY_SUFFIXES, unread_array_format
from vsr.media.images import IMAGE_SUFFIXES, MORE_IMAGE_SUFFIXES, UNREAD_IMAGE_SUFFIXES, VIDEO_SUFFIXES
from vsr.utils.text import amount, some

log = logging.getLogger(__name__)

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
NPY = ".npy"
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
_logged: list[str] = []  # a run searches its sets several times, but logs this once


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
        """Return messages about skipped files that may be missed, with advice."""
        lines = []
        if self.folders:
            named = [f"{folder} ({reason})" for folder, reason in list(self.folders.items())[:_NAMED]]
            more = ", ..." if len(self.folders) > _NAMED else ""
            lines.append(f"skipped {amount(len(self.folders), 'unreadable folder')}: {', '.join(named)}{more}")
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
        """Return messages about skipped files that nobody misses."""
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


def noted() -> AbstractContextManager[list[str]]:
    """Collect the messages about skipped files and changed data in this block instead of logging them."""
    return setting(_notes, [])


def note_change(text: str, *, is_warning: bool = False) -> None:
    """Log how a data set changes the data, or add it to the notes of ``noted``."""
    notes = _notes.get()
    if notes is None:
        log.log(logging.WARNING if is_warning else logging.INFO, "%s", text)
    else:
        notes.append(f"warning: {text}" if is_warning else text)


def is_litter(name: str) -> bool:
    """Return whether a file or folder was created by the system, as happens even in new folders."""
    lower = name.lower()
    return lower in SYSTEM_FOLDERS or lower in (".ds_store", "thumbs.db", "desktop.ini") or name.startswith("._")


def unpack_hint(path: str | Path) -> str:
    """Return the end of an error about a file where a folder is expected, if it is a format to convert."""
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
