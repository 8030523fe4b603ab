"""Tie an options.yml to the folder that contains it, even if the folder was renamed, moved, copied or archived."""

import logging
import os
import re
from dataclasses import replace
from pathlib import Path, PureWindowsPath

from vsr.config.dump import stored_options
from vsr.config.reader import Node
from vsr.config.schema import Options
from vsr.utils import names
from vsr.utils.files import read_json

log = logging.getLogger(__name__)

RESULTS = "results"  # a run that was moved out of its experiments_root keeps its test results in this subfolder


def in_own_folder(options: Options, root: Node) -> Options:
    """If the options come from a run's options.yml, set their name and root folder to the run's current location.

    A name or root folder that the user has set (by an override, an inheriting file or an edit) starts another run.

    Args:
        root: The merged nodes of ``options``, which know the file of each key.
    """
    file = root.where("name").file
    paths = root.get("path")
    if file is None or file.name != names.OPTIONS or not isinstance(paths, Node):
        return options
    folder = Path(os.path.abspath(file.parent))  # as typed: experiments/ may be a link to another drive
    if folder.resolve() != file.resolve().parent or folder.is_symlink():  # a link to the file, or one such as 'latest'
        folder = file.resolve().parent
    key = root_option(folder)
    if key is None or "dist" not in root:  # vsr writes all sections, so a file without dist is the user's
        return options

    recorded = stored_options(read_json(folder / names.RECORD, dict))
    started_as = recorded.get("name") or _logged_name(folder)
    if started_as and options.name not in (started_as, folder.name):
        return options
    stated = getattr(options.path, key)
    is_edited = bool(recorded) and stated != (recorded.get("path") or {}).get(key)
    is_set = is_edited or paths.where(key).file != file
    if Path(stated, options.name).resolve() == folder.resolve():
        return options

    log.debug("%s: belongs to the folder that it lies in, not to %s", file, Path(stated, options.name))
    if is_set:
        return replace(options, name=folder.name)
    parent = stated if Path(stated).resolve() == folder.parent.resolve() else _short(folder.parent)
    if key == "results_root":
        return replace(options, name=folder.name, path=replace(options.path, results_root=parent))
    results = options.path.results_root
    if paths.where("results_root").file == file:
        results = results_root_of(folder, options.name, stated, results)
    return replace(options, name=folder.name, path=replace(options.path, experiments_root=parent, results_root=results))


def results_root_of(folder: Path, name: str, experiments_root: str, results_root: str) -> str:
    """Return the results_root for the tests of a run folder. Two run folders with the same name must not share it.

    Args:
        folder: Where the run lies now.
        name, experiments_root, results_root: The options, as the run's options.yml states them.
    """
    folder = Path(os.path.abspath(folder))
    inside = _short(folder / RESULTS)
    if Path(results_root) == Path(experiments_root, name, RESULTS):  # it has been moved before
        return inside
    if Path(experiments_root).resolve() == folder.parent.resolve():
        return results_root

    # Another working folder, or a copy of the whole project: relative paths begin above experiments_root.
    depth = len(Path(experiments_root).parts)
    is_in_project = depth > 0 and folder.parent.parts[-depth:] == Path(experiments_root).parts
    if is_in_project and not os.path.isabs(results_root):
        return _short(folder.parents[depth] / results_root)
    return inside


def _logged_name(folder: Path) -> str | None:
    """Return the run's name at its last start, from train.log. This is for folders without identity.json."""
    try:
        text = (folder / names.TRAIN_LOG).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None
    logged = re.findall(r"(?m) run folder: (.+)$", text)
    return PureWindowsPath(logged[-1]).name if logged else None  # it splits at both kinds of slash


def root_option(folder: Path) -> str | None:
    """Return 'experiments_root' for a run folder, 'results_root' for a test folder, and None for any other folder."""
    has_weights = any((folder / names.MODELS).glob(names.weights_name("*")))
    if has_weights or (folder / names.STATES).is_dir() or (folder / names.LOG).is_file():
        return "experiments_root"
    if (folder / names.MEASURED).is_file():
        return "results_root"
    return None


def _short(path: Path) -> str:
    """Return an absolute path relative to the working folder, if it lies in that."""
    return str(path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path)
