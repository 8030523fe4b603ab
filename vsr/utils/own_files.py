"""Distinguish vsr's own output files from the user's data, using the records that vsr keeps.

A search for data skips vsr's outputs, with two exceptions. The root of the search is never skipped. Results are kept if
the root mainly holds results whose sources lie elsewhere. A folder without a record causes no extra disk access.
"""

import contextlib
import functools
import json
import os
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path
from typing import Any

from vsr.utils import names as run_names
from vsr.utils.files import sha256
from vsr.utils.hub import WEIGHTS
from vsr.utils.provenance import FOLDER_RECORD, FolderRecord, current_sha256

RECORD = ".vsr-results.jsonl"  # a line for each file that vsr has written into the folder or below it
FORMAT = 4  # format version of the lines in RECORD
UNKNOWN_JOB = ""  # 'made_by' of a result that cannot be compared with any job
PAGE_PICTURES = "_pictures"  # appended to the name of a page, for the folder of its pictures
LARGE = 1 << 26  # bytes. A file this large counts as unchanged if it has the recorded size, and is not hashed

# Beside options.yml, each of these marks the folder of a run, of a test or of `vsr publish`.
_BESIDE_OPTIONS = (
    run_names.FOLDER_ID, run_names.STATES, run_names.LOG, run_names.TRAIN_LOG, run_names.TEST_LOG, run_names.MEASURED,
    WEIGHTS,
)  # fmt: skip
_OF_A_JOB = re.compile(r"[0-9a-f]{16}")
_OF_A_VIDEO = re.compile(r".*-[0-9a-f]{16}\b.*")
_OF_MLFLOW = re.compile(r"[0-9a-f]{32}")  # a run in mlruns, which gets pictures of the validation
_OF_A_PAGE = re.compile(r"[0-9a-f]{24}\.png")

Line = dict[str, Any]  # one parsed line of RECORD


def is_work_folder(folder: str | Path) -> bool:
    """Return whether a folder holds the segments of an unfinished video of `vsr restore`."""
    parent, name = os.path.split(folder)
    return parent.endswith(".parts") and _OF_A_JOB.fullmatch(name) is not None


def is_cache_folder(folder: str | Path) -> bool:
    """Return whether a folder holds the decoded frames of a video; $VSR_CACHE may lie among the data."""
    parent, name = os.path.split(folder)
    return os.path.basename(parent) == "frames" and _OF_A_VIDEO.fullmatch(name) is not None


def is_own_folder(folder: str, names: Collection[str]) -> bool:
    """Return whether vsr has made a folder with these entries: for a run, a test, a publication, a page or a job."""
    if run_names.OPTIONS in names:
        return any(name in names for name in _BESIDE_OPTIONS)
    if folder.endswith(PAGE_PICTURES) and all(_OF_A_PAGE.fullmatch(name) for name in names if name[0] != "."):
        return os.path.isfile(f"{folder.removesuffix(PAGE_PICTURES)}.html")
    if "artifacts" in names and _OF_MLFLOW.fullmatch(os.path.basename(folder)):
        return True
    return run_names.ELSEWHERE in names or is_work_folder(folder) or is_cache_folder(folder)


def record_own(file: Path) -> None:
    """Record a picture that vsr has drawn, such as a contact sheet, so that no search takes it for data."""
    status = file.stat()
    line = {"file": file.name, "bytes": status.st_size, "modified": status.st_mtime_ns, "sha256": sha256(file)}
    append_line(file.parent, line | {"made_by": "drawing", "from": []})


def append_line(folder: Path, line: Line) -> None:
    """Add a line to the RECORD of a folder."""
    with (folder / RECORD).open("a", encoding="utf-8") as record:
        record.write(json.dumps(line | {"format": FORMAT}) + "\n")


def parse_line(text: bytes) -> Line:
    """Parse a line of RECORD; raise ValueError if it is damaged."""
    start = max(0, text.rfind(b'{"file": '))  # after a power failure, the next record may follow a truncated line
    return _upgraded(json.loads(text[start:]))


def _upgraded(line: Line) -> Line:
    """Return a line in today's format.

    Format 3 is that of 0.4.0, which did not write its number, and has a 'probe' in place of 'networks'. Format 2 has
    neither, and hashed networks in another way. Format 1 has no date, digest or sources, either.
    """
    number = line.get("format", 3 if "probe" in line else 2)
    if number >= 3 or not line["file"]:
        return line
    return {"modified": None, "sha256": None, "from": None, **line, "made_by": UNKNOWN_JOB}


class OwnFiles:
    """Finds vsr's outputs during one search of a folder tree. Call ``enter`` for each folder before its subfolders.

    Args:
        kind_of: Returns 'image' for the name of a picture.
    """

    def __init__(self, root: str | Path, kind_of: Callable[[str], str]) -> None:
        self._root = str(root)
        self._kind_of = kind_of
        self._lines: dict[str, dict[str, list[Line]]] = defaultdict(dict)  # by folder and name, newest last
        self._is_footage = functools.cache(self._is_in_root)
        self._users_files = 0
        self._other_sources: set[str] = set()
        self.imported: dict[str, list[str]] = {}  # by folder, the names of results whose sources lie outside the root

    def enter(self, folder: str, names: Collection[str]) -> bool:
        """Read a folder's record, if ``names`` includes one. Return False if the whole folder should be skipped."""
        if folder != self._root and (is_own_folder(folder, names) or self._is_cut_from_footage(folder, names)):
            return False
        if RECORD in names:
            self._read(folder)
        return True

    def made_here(self, folder: str, files: Sequence[str]) -> set[str]:
        """Return the files that vsr drew, or made from sources in the root. Add its other results to ``imported``.

        A file that has replaced its source, or that the user has changed since, is the user's.
        """
        folder = os.path.normpath(folder)
        recorded = self._lines.get(folder)
        if not recorded:
            self._users_files += len(files)
            return set()
        made = set()
        for name in files:
            sources = self._sources(folder, name) if name in recorded else None
            if sources is None:
                self._users_files += 1
            elif sources and not any(map(self._is_footage, sources)):
                self._other_sources.add(sources[0])
                self.imported.setdefault(folder, []).append(name)
            elif self._is_unchanged(folder, name):
                made.add(name)
        return made

    def strays(self, folder: str) -> set[str]:
        """Return the ``imported`` files of a folder that should be skipped. Call this after visiting all folders."""
        is_folder_of_results = len(self._other_sources) > self._users_files
        if is_folder_of_results:
            return set()
        folder = os.path.normpath(folder)
        return {name for name in self.imported.get(folder, ()) if self._is_unchanged(folder, name)}

    def _read(self, folder: str) -> None:
        home = os.path.realpath(folder)
        for line in _lines_of(os.path.join(folder, RECORD)):
            *below, name = line["file"].split("/")
            self._lines[os.path.normpath(os.path.join(folder, *below))].setdefault(name, []).append(
                line | {"home": home}
            )

    def _sources(self, folder: str, name: str) -> list[str] | None:
        """Return the real paths of the sources of a recorded file; None if it was restored in place."""
        line = self._lines[folder][name][-1]
        if line["from"] is None:  # unknown
            return [os.path.join(os.devnull, folder, name)]
        ways = [origin["path"] or os.devnull for origin in line["from"]]  # a pipe has no path
        is_frame_of_source = (os.path.dirname(line["file"]) or ".") in ways and self._kind_of(name) != "video"
        if line["file"] in ways or is_frame_of_source:
            return None
        return [os.path.normpath(os.path.join(line["home"], way)) for way in ways]

    def _is_unchanged(self, folder: str, name: str) -> bool:
        path = Path(folder, name)
        with contextlib.suppress(OSError):  # reported when the file is read
            status = path.stat()
            lines = [line for line in self._lines[folder][name] if line.get("bytes") == status.st_size]
            if any(line.get("modified") in (None, status.st_mtime_ns) for line in lines):
                return True
            return any(status.st_size >= LARGE or line.get("sha256") == current_sha256(path) for line in lines)
        return False

    def _is_cut_from_footage(self, folder: str, names: Collection[str]) -> bool:
        """Return whether a folder holds sub-images, reduced copies or stereo patches of pictures in the root."""
        if FOLDER_RECORD not in names:
            return False
        recipe = FolderRecord(Path(folder)).read().get("recipe")
        made_of = recipe.get("made_of", []) if isinstance(recipe, dict) else []
        ways = [made_of] if isinstance(made_of, str) else made_of
        return any(self._is_footage(os.path.realpath(os.path.join(folder, way))) for way in ways)

    def _is_in_root(self, source: str) -> bool:
        return Path(source).is_relative_to(self._real_root) and os.path.exists(source)

    @functools.cached_property
    def _real_root(self) -> str:
        return os.path.realpath(self._root)


def without_own(paths: Sequence[Path], root: Path, kind_of: Callable[[str], str]) -> list[Path]:
    """Remove vsr's own outputs from the matches of a glob pattern. If nothing would remain, return all matches.

    Args:
        root: The folder with which the pattern begins.
        kind_of: Returns 'image' or 'video' for the name of such a file, else ''.
    """
    own = OwnFiles(root, kind_of)

    @functools.cache
    def entries(folder: Path) -> list[os.DirEntry[str]] | None:
        """Return the entries of a folder; None if it is vsr's, or lies in such a folder."""
        if folder not in (root, folder.parent) and entries(folder.parent) is None:
            return None
        found = []
        with contextlib.suppress(OSError):  # reported when the folder is searched
            found = list(os.scandir(folder))
        return found if own.enter(str(folder), {entry.name for entry in found}) else None

    def files_of(path: Path) -> Iterator[tuple[str, list[str]]]:
        """Yield the pictures and videos that a match stands for, by folder."""
        if not path.is_dir():
            yield str(path.parent), [path.name]
            return
        visible = [entry for entry in entries(path) or () if entry.name[0] != "."]
        if files := [entry.name for entry in visible if kind_of(entry.name)]:
            yield str(path), files
            return
        for entry in visible:
            if entry.is_dir(follow_symlinks=False):
                yield from files_of(path / entry.name)

    left = {
        path: [(folder, set(files) - own.made_here(folder, files)) for folder, files in files_of(path)]
        for path in paths
        if entries(path if path.is_dir() else path.parent) is not None
    }
    strays = functools.cache(own.strays)
    data = [path for path, found in left.items() if not found or any(files - strays(folder) for folder, files in found)]
    return data or list(paths)


def _lines_of(record: str) -> Iterator[Line]:
    """Yield the lines of a record that describe a file. Skip damaged lines, and yield nothing if it is unreadable."""
    with contextlib.suppress(OSError), open(record, "rb") as file:
        for text in file:
            with contextlib.suppress(ValueError, KeyError, TypeError):
                line = parse_line(text)
                if line["file"]:
                    yield line
