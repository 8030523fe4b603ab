"""Find the files of a user's own data set, which need not list them: those in the folders that its arguments name."""

import contextlib
import os
import re
import weakref
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any

from vsr.data.file_list import FileList, Group, group_of
from vsr.data.files.folders import is_litter, kind_of
from vsr.data.files.listing import once
from vsr.data.known_files import known_files, parts_of
from vsr.registry import DATASETS
from vsr.utils.own_files import OwnFiles
from vsr.utils.progress import Progress

MOST_FOLDERS = 2000  # to list for one argument, which may name a whole drive
MOST_FILES = 200_000  # after which no further folder is listed

# What a run or its data set writes is no data: arguments, folders and files with these words, and texts.
_WRITTEN = re.compile(
    r"cache|(?<![a-z])(logs?|tmp|temp|debug|save|lock|experiments|results|tb_logger|wandb|venv)(?![a-z])", re.IGNORECASE
)
_TEXTS = (".txt", ".csv", ".json", ".jsonl", ".yml", ".yaml", ".md", ".out", ".py", ".pyc", ".ipynb", ".sh")

_places: dict[int, list[str]] = {}  # by the id of a data set: vsr adds no attribute to an object of the user


def note_places(dataset: Any, option: Mapping[str, Any]) -> None:
    """Record the paths in the option of a data set, if it has parts of the user that do not list their files."""
    if all(files.clips or files.stored_files for files in map(known_files, parts_of(dataset).values())):
        return
    if places := list(dict.fromkeys(_paths_in(option, is_own=False))):
        with contextlib.suppress(TypeError):  # its class has __slots__
            weakref.finalize(dataset, _places.pop, id(dataset), None)
            _places[id(dataset)] = places


def named_files(dataset: Any) -> FileList:
    """Return the files at the places of ``note_places``; those of the second and later places are numbered."""
    places = enumerate(_places.get(id(dataset), ()), start=1)
    return FileList(_files_at(place)._replace(prefix="" if number == 1 else f"{number}:") for number, place in places)


def _paths_in(value: Any, *, is_own: bool) -> Iterator[str]:
    """Yield the existing files and folders that the arguments of a user's classes name, at any depth."""
    if isinstance(value, Mapping):
        is_own = is_own or ("type" in value and value["type"] not in DATASETS.table)
        for key, entry in value.items():
            if key not in ("type", "name", "degradations") and not _WRITTEN.search(str(key)):
                yield from _paths_in(entry, is_own=is_own)
    elif isinstance(value, list | tuple):
        for entry in value:
            yield from _paths_in(entry, is_own=is_own)
    elif is_own and isinstance(value, str) and value.strip("/\\"):  # a slash alone is a separator
        path = os.path.expanduser(value)
        if os.path.isdir(path) or (os.path.isfile(path) and _is_data(os.path.basename(path))):
            yield os.path.abspath(path)


def _is_data(name: str) -> bool:
    return not (name[0] == "." or name.lower().endswith(_TEXTS) or is_litter(name) or _WRITTEN.search(name))


def _files_at(place: str) -> Group:
    if not os.path.isdir(place):
        return group_of({f"the file{os.path.splitext(place)[1]}": place})  # it may be renamed, as a folder may
    return once(("named files", place), lambda: group_of(_files_below(place)))


def _files_below(root: str) -> dict[str, str]:
    """Return the paths of files by their names in a folder, those of the upper folders first; none of vsr's."""
    found: dict[str, str] = {}
    own = OwnFiles(root, kind_of)
    pending = deque([""])
    progress = Progress(f"listing {root}", None, unit="folders")
    for _ in range(MOST_FOLDERS):
        if not pending or len(found) > MOST_FILES:
            break
        below = pending.popleft()
        progress.step()
        folder = os.path.normpath(os.path.join(root, below))
        with contextlib.suppress(OSError), os.scandir(folder) as listing:  # the set reports it
            entries = {entry.name: entry for entry in listing}
            names = sorted(filter(_is_data, entries)) if own.enter(folder, entries) else []
            pending += [f"{below}{name}/" for name in names if entries[name].is_dir()]
            files = [name for name in names if entries[name].is_file()]
            made = own.made_here(folder, files)
            found |= {below + name: entries[name].path for name in files if name not in made}
    strays = {os.path.join(folder, name) for folder in own.imported for name in own.strays(folder)}
    return {name: path for name, path in found.items() if path not in strays}
