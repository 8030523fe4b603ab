"""Find the source files and definitions that a run's options use, keep a copy of them, and show later edits."""

import contextlib
import difflib
import inspect
import logging
import re
import shutil
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from vsr import registry
from vsr.config import Options
from vsr.config.dump import to_data
from vsr.config.findings import found
from vsr.utils.plain_trees import tree_leaves
from vsr.utils.snapshot import without_passwords
from vsr.utils.source_files import (
    NOT_LOADED,
    Files,
    Source,
    file_of,
    files_of,
    hold_imports,
    is_users,
    name_of_file,
    source_of,
)

log = logging.getLogger(__name__)

LARGEST_FILE = 2**20  # characters; larger files are compared, but not copied
LARGEST_COPY = 10 * 2**20  # characters of all copied files together
SHOWN_LINES = 24  # a message shows at most this many lines of the diff

_READ_BY_OTHERS = stat.S_IRGRP | stat.S_IROTH


def files_of_run(options: Options) -> Files:
    """Return the source files that the options use: ``imports``, the named classes' files, and their imports."""
    entries = _named_entries(options)
    modules = [*options.imports, *_modules_of_fork(options.basicsr)]
    hold_imports([*modules, *(entry.__module__ for entry in entries)])
    return files_of(entries, modules)


def check_loaded_code(files: Files) -> None:
    """Refuse files that were edited after Python imported them: the record would describe code that has not run."""
    if edited := [name for name, text in files.items() if NOT_LOADED in text]:
        found(
            "edited_module",
            f"{', '.join(edited)}: was edited after Python imported it, so the older code would run, and the newer "
            "text would be stored. Reload the module, or restart Python",
            is_new=True,
        )


def has_own_code(options: Options) -> bool:
    """Return whether the options use any code of the user's, including a fork of BasicSR."""
    modules = [entry.__module__ for entry in _named_entries(options)]
    return bool(options.basicsr) or any(map(is_users, [*options.imports, *modules]))


def variables_read(options: Options) -> list[str]:
    """Return the names of the global and closure variables that the user's code reads. No record has their values."""
    waiting = [entry for entry in _named_entries(options) if is_users(entry.__module__)]
    names = set()
    for entry in waiting:  # the list grows during the loop
        functions = vars(entry).values() if inspect.isclass(entry) else [entry]
        for function in filter(inspect.isfunction, functions):
            with contextlib.suppress(ValueError):  # one of its variables is not assigned
                outer = inspect.getclosurevars(function)
                for name, value in {**outer.globals, **outer.nonlocals}.items():
                    if not callable(value) and not inspect.ismodule(value):
                        names.add(name)
                    elif is_users(getattr(value, "__module__", None) or "builtins") and value not in waiting:
                        waiting.append(value)
    return sorted(names)


def training_source(options: Options, files: Files) -> Source:
    """Return the hashes of the classes and functions that the training uses."""
    of_steps = [options.train, options.datasets.get("train"), options.network_d, options.extra]
    # A fork also runs code that no option names.
    of_fork = re.findall(r"\w+", " ".join(files.values())) if options.basicsr else []
    part = [options.network_g, options.model_type, *of_steps]
    return source_of(_named_entries(part), files, {*_words(part), *of_fork})


def restoring_source(options: Options, files: Files) -> Source:
    """Return the definitions of the network and of the model class."""
    return _source([options.network_g, options.model_type], files)


def measuring_source(options: Options, keys: list[str], files: Files) -> Source:
    """Return the definitions of the metrics, and of the sets with these keys."""
    return _source([options.val.metrics, [options.datasets[key] for key in keys]], files)


def source_of_classes(part: Any) -> Source:
    """Return the definitions of the classes that a part of the options names, from their own files alone."""
    return _source(part, files_of(_named_entries(part)))


def _source(part: Any, files: Files) -> Source:
    return source_of(_named_entries(part), files, _words(part))


def _words(options: Any) -> set[str]:
    return {value for value in tree_leaves(to_data(options)) if isinstance(value, str)}


def _named_entries(options: Any) -> list[Any]:
    """Return the registered classes and functions that the options, or a section, name, with their base classes."""
    words = _words(options)
    entries: list[Any] = []
    for table in vars(registry).values():
        if isinstance(table, registry.Registry):
            for name in sorted(words.intersection(table.names())):
                with contextlib.suppress(ImportError):  # a word may name a class by chance
                    entry = table.get(name)
                    entries += inspect.getmro(entry) if inspect.isclass(entry) else [entry]
    return entries


def _modules_of_fork(folder: str | None) -> list[str]:
    if folder is None:
        return []
    root = Path(folder).expanduser().resolve()
    files = {name: getattr(module, "__dict__", {}).get("__file__") for name, module in list(sys.modules.items())}
    own = {name: file for name, file in files.items() if isinstance(file, str) and "-packages" not in file}
    return [name for name, file in own.items() if name != "__main__" and Path(file).is_relative_to(root)]


# ---------------------------------------------------------------- the copy


def write_copy(folder: Path, files: Files) -> None:
    """Replace the copy in a folder; warn of files that are too large for it.

    Raises:
        OSError: The folder cannot be written.
    """
    shutil.rmtree(folder, ignore_errors=True)
    room = LARGEST_COPY
    for name, text in sorted(files.items(), key=lambda file: len(file[1])):
        if len(text) > min(room, LARGEST_FILE):
            log.info("%s: is too large for the run's copy of its source; edits are noticed, but not shown", name)
            continue
        room -= len(text)
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch(_mode_of_copy(name))
        (folder / name).write_text(without_passwords(text), encoding="utf-8")


def _mode_of_copy(name: str) -> int:
    """Return the permissions of a copy: others can read it only if everybody can read the original."""
    path = file_of(name_of_file(name))
    if path is None or not path.exists():  # the cells of a notebook, or a file that was deleted since
        return 0o600
    can_enter = all(folder.stat().st_mode & stat.S_IXOTH for folder in path.resolve().parents)
    return 0o644 if can_enter and path.stat().st_mode & stat.S_IROTH else 0o600


def _is_private(name: str) -> bool:
    """Return whether only its owner may read a file, as is usual for files with passwords."""
    path = file_of(name_of_file(name))
    return path is not None and path.exists() and not path.stat().st_mode & _READ_BY_OTHERS


def read_copy(folder: Path) -> Files:
    """Return what ``write_copy`` has written; empty if the folder is missing."""
    files = {}
    for path in sorted(folder.rglob("*.py")):
        with contextlib.suppress(OSError):
            text = path.read_text(encoding="utf-8", errors="replace")
            files[path.relative_to(folder).as_posix()] = without_passwords(text)
    return files


def _edits_between(before: Files, now: Files) -> Iterator[tuple[str, list[str], list[str]]]:
    """Yield each edit: its place ('lab.py, line 12'), and the lines before and now."""
    gone = [name for name in before if name not in now]
    for name, text in now.items():
        renamed = (before[other] for other in gone if _is_similar(before[other], text))
        old = before[name] if name in before else next(renamed, None)
        if old is None or old == text:
            continue
        old_lines = old.splitlines()
        new_lines = without_passwords(text).splitlines()
        for kind, start, end, first, last in difflib.SequenceMatcher(a=old_lines, b=new_lines).get_opcodes():
            removed = [line for line in old_lines[start:end] if _is_code(line)]
            added = [line for line in new_lines[first:last] if _is_code(line)]
            if kind != "equal" and (removed or added):
                yield f"{name}, line {first + 1}", removed, added


def changed_lines(before: Files, now: Files, indent: str = "  ") -> str:
    """Return the edits for a message, each line after a line break; '' if there are none."""
    lines = []
    edits = sorted(_edits_between(before, now), key=lambda edit: not edit[1])  # mere additions are rarely the cause
    for place, removed, added in edits:
        marked = [*(f"- {line}" for line in removed), *(f"+ {line}" for line in added)]
        if _is_private(place.rpartition(",")[0]):  # others can read the logs
            marked = ["(not shown, as the file is private)"]
        lines += [f"{place}:", *(line[:160] for line in marked)]
    if len(lines) > SHOWN_LINES:
        files = ", ".join(dict.fromkeys(place.rpartition(",")[0] for place, _, _ in edits))
        lines[SHOWN_LINES:] = [f"and {len(lines) - SHOWN_LINES} more lines; the edited files are {files}"]
    return "".join(f"\n{indent}{line}" for line in lines)


def _is_similar(one: str, other: str) -> bool:
    return difflib.SequenceMatcher(a=one.splitlines(), b=other.splitlines()).ratio() > 0.6


def _is_code(line: str) -> bool:
    return line.strip()[:1] not in ("", "#")
