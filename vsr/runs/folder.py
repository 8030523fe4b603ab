"""Find a run folder, and read what it holds: options, log, weights and states."""

import functools
import json
import logging
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from vsr.config import OptionError, Options
from vsr.config.dump import upgraded
from vsr.config.reader import Node, plain, read_file
from vsr.utils import names

log = logging.getLogger(__name__)


def run_root(options: Options) -> Path:
    """Return the folder of the run, whether it exists or not."""
    return Path(options.path.experiments_root) / options.name


def root_of(checkpoint: Path) -> Path:
    """Return the run folder of weights or of a state, if they lie in one."""
    return checkpoint.absolute().parent.parent


def is_of_run(checkpoint: Path) -> bool:
    """Return whether weights lie in a run folder."""
    return checkpoint.absolute().parent.name == names.MODELS and has_started(root_of(checkpoint))


def has_started(root: Path) -> bool:
    """Return whether a run or a test has begun in this folder."""
    return (root / names.OPTIONS).is_file()


def is_test(root: Path) -> bool:
    """Return whether a folder belongs to a test, as opposed to a training run."""
    return not ((root / names.LOG).exists() or (root / names.STATES).exists())


def read_options(root: Path, *, level: int = logging.DEBUG) -> dict[str, Any]:
    """Return the options with which a run was last started, as plain data; empty if they are missing or damaged.

    The options are not validated. A damaged file is logged at ``level``.
    """
    path = root / names.OPTIONS
    if not path.is_file():
        return {}
    try:
        options: dict[str, Any] = plain(_read_once(path, path.read_bytes()))
    except (OptionError, OSError) as error:
        log.log(level, "%s: ignored, as it cannot be read: %s", path, error)
        return {}
    return upgraded(options)


@functools.lru_cache(2**13)  # large, because `vsr table` reads all its runs before it reads any again
def _read_once(path: Path, content: bytes) -> Node:
    """Parse an option file, cached by its content. Tables and sweeps read the same file many times."""
    return read_file(path)


def read_log(path: Path) -> Iterator[dict[str, Any]]:
    """Yield the entries of a log.jsonl; skip lines that a killed run or a full disk has truncated."""
    if not path.is_file():
        return
    with path.open(encoding="utf-8", errors="replace") as file:
        for line in file:
            try:
                entry = json.loads(line)
            except ValueError:
                continue
            if isinstance(entry, dict) and type(entry.get("step")) is int:
                yield entry


def best_weights(models: Path) -> Path | None:
    """Return the weights with the best validation result of a run; ``models`` is a folder in the run folder."""
    best = models / names.BEST_WEIGHTS
    return best if best.is_file() else None


def newest_weights(models: Path) -> Path | None:
    """Return the newest checkpoint in a run's ``models`` folder. The names of EDVR's 2019 code (STEP_G.pth) count."""
    weights = numbered_weights(models) or _by_number(models, names.weights_name_of_2019("*"))
    return weights[max(weights)] if weights else None


def numbered_weights(models: Path) -> dict[int, Path]:
    """Return the weights of a run by their step."""
    return _by_number(models, names.weights_name("*"))


def _by_number(models: Path, pattern: str) -> dict[int, Path]:
    prefix, _, suffix = pattern.partition("*")
    by_label = {path.name.removeprefix(prefix).removesuffix(suffix): path for path in models.glob(pattern)}
    return {int(label): path for label, path in by_label.items() if label.isdecimal()}


def by_step(states: Path) -> dict[int, Path]:
    """Return the state files in ``states``, valid or not, by step.

    Raises:
        OSError: The folder cannot be listed.
    """
    listed = os.listdir(states) if states.exists() else []  # Path.glob ignores a folder that cannot be read
    paths = [states / name for name in listed if name.endswith(names.STATE_SUFFIX)]
    return {int(path.stem): path for path in paths if path.stem.isdecimal()}
