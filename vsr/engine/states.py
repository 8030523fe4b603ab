"""Training states of a run: find the newest valid one, read it, and move others aside."""

import datetime
import json
import logging
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, TypeVar

import torch

from vsr.engine.run_folder import RunFolder
from vsr.runs.folder import by_step, numbered_weights, root_of
from vsr.utils import names
from vsr.utils.drives import read_again
from vsr.utils.files import atomic_write, format_of, sha256
from vsr.utils.text import amount, and_more, natural_key

log = logging.getLogger(__name__)

Result = TypeVar("Result")

FORMAT = 2  # the format version of a training state and of its .json file
PAUSES = (1.0, 2.0, 4.0)  # seconds between attempts to read a state, for example while a network drive reconnects


def newest_valid(states: Path, *, before: int | None = None, strict: bool = False) -> Path | None:
    """Return the newest valid state in ``states``; skip damaged ones with a warning.

    Args:
        before: Only consider states of earlier steps than this one.
        strict: Raise an error for a state that cannot be read, because it may be valid.

    Raises:
        OSError: With ``strict``, after several attempts.
    """
    found = _patiently(lambda: by_step(states), states / "any")
    for step in sorted((step for step in found if before is None or step < before), reverse=True):
        try:
            fault = fault_of(found[step])
        except OSError as error:
            if strict:
                raise OSError(
                    error.errno,
                    f"{found[step]}: expected a readable training state, got: {error}. Nothing was changed. "
                    "Restore the access and start the same command again. To continue from an earlier state, move this "
                    "one elsewhere; --fresh starts over",
                ) from error
            fault = f"it cannot be read ({error})"
        if fault is None:
            return found[step]
        log.warning("%s: skipped: %s", found[step], fault)
    return None


def fault_of(path: Path) -> str | None:
    """Return what is wrong with the content of a state file; None if it is valid.

    Raises:
        OSError: The file cannot be read, which says nothing about its content.
    """
    description = names.description_of(path)
    if not description.exists():
        return f"{description.name} is missing beside it: it was not completely written, or copied without that file"
    try:
        about = json.loads(_patiently(description.read_bytes, description))
        size = int(about["size"])
        digest = str(about["sha256"])
    except (ValueError, KeyError, TypeError) as error:
        return f"{description.name} is damaged ({error})"
    if path.stat().st_size != size:
        return f"expected {size} bytes, found {path.stat().st_size}"
    if _patiently(lambda: sha256(path), path) != digest:
        return "its content has changed since it was written (SHA-256 differs)"
    return None


def has_description(path: Path) -> bool:
    """Return whether the .json beside a state, which is written last, exists and can be parsed."""
    try:
        return "sha256" in read_about(path)
    except (ValueError, TypeError, AttributeError):
        return False


def _patiently(read: Callable[[], Result], path: Path) -> Result:
    """Return ``read()`` of a file, retrying after errors that may be temporary."""
    for pause in PAUSES:
        try:
            return read_again(read, path)
        except PermissionError:
            raise
        except OSError as error:
            log.info("%s: could not be read (%s); trying again in %g s", path, error, pause)
            time.sleep(pause)
    return read_again(read, path)


def read_about(path: Path) -> dict[str, Any]:
    """Return the content of the .json file beside a valid state: step, size, sha256, resumed_from ..."""
    description = names.description_of(path)
    about: dict[str, Any] = json.loads(_patiently(description.read_bytes, description) if description.exists() else b"")
    return upgraded(about, path)


def upgraded(record: dict[str, Any], path: Path) -> dict[str, Any]:
    """Return the state at ``path``, or its description, in today's format."""
    if format_of(record, FORMAT, path) == FORMAT:
        return record
    note = root_of(path) / "resumed_from.txt"
    if "resumed_from" not in record and note.is_file():
        record["resumed_from"] = [{"path": note.read_text(encoding="utf-8", errors="replace"), "sha256": None}]
    record.setdefault("resumed_from", [])
    if "model" not in record:  # a description
        return record

    if attributes := record["model"].get("attributes"):  # of a model class for BasicSR
        if "joint_optimizer" in attributes:
            attributes["optimizer_g"] = attributes.pop("joint_optimizer")
        of_constructor = ("opt", "is_train", "device", "schedulers")
        of_validation = ("metric_results", "collected_metrics", "best_metric_results")
        for name in (*of_constructor, *of_validation):  # restoring them would undo changes of the options
            attributes.pop(name, None)
    return {"course": {}, "data": {}, **record}


def traces(folder: RunFolder) -> list[str]:
    """Return evidence that a run had states: state files, or weights that are saved with them. Newest first."""
    any_state = names.state_name("*")
    patterns = (any_state, f"*{names.DESCRIPTION_SUFFIX}", f"{names.ABANDONED}*/{any_state}")
    files = [path for pattern in patterns for path in folder.states.glob(pattern)]
    files += numbered_weights(folder.models).values()
    return sorted((str(path.relative_to(folder.root)) for path in files), key=natural_key, reverse=True)


def choose_state(folder: RunFolder, named: str | None, finish_save: Callable[[RunFolder], Path | None]) -> Path | None:
    """Return the state that a run continues from; None if it starts from the beginning. Call on rank 0 alone.

    Args:
        folder: The folder of the run. Its ``resumed_from`` is set.
        named: path.resume_state.
        finish_save: Completes the run's newest state if its save was interrupted.

    Raises:
        ValueError: The run had states, but all are damaged; or its states do not originate from ``named``.
        OSError: The newest state cannot be read.
    """
    own = newest_valid(folder.states, strict=True) or finish_save(folder)
    origins = _origins(own)
    left = traces(folder)
    if named is not None:
        digest = _digest(Path(named))
        if own and any(_is_same(origin, named, digest) for origin in origins):
            log.info("path.resume_state: the run has already continued from %s; using its own newest state", named)
            folder.resumed_from = origins
            return own
        _check_named(Path(named))
        if left and folder.root.resolve() not in Path(named).resolve().parents:
            raise ValueError(
                f"path.resume_state: expected a state of this run, or none, as {folder.root} has its own "
                f"({and_more(left, 6)}), got {named}. Remove the option to continue the run, or start over from that "
                "state: with --fresh, which archives the folder, or under another name."
            )
        folder.resumed_from = [*_origins(Path(named)), {"path": named, "sha256": digest}]
        return Path(named)
    if own is None and left:
        raise ValueError(
            f"{folder.root}: expected a valid training state to continue from, found none. Start over with --fresh, "
            f"which archives the folder, or restore the states. Remaining files: {and_more(left, 6)}. "
            "Nothing was changed."
        )
    folder.resumed_from = origins
    return own


def _check_named(path: Path) -> None:
    """Raise FileNotFoundError or ValueError unless the file is a valid training state; describe what it is instead."""
    if not path.is_file():
        raise FileNotFoundError(f"{path}: expected a training state (path.resume_state), {_instead(path)}")
    fault = fault_of(path)
    if fault is None:
        return
    from vsr.runs.weights.describe import describe_file

    what = describe_file(path)
    if what.startswith(("a training state of vsr", "a file that is damaged")):
        raise ValueError(
            f"{path}: expected a valid training state, but {fault}. Name another one, or none for the newest valid one."
        )
    raise ValueError(f"path.resume_state: expected a training state of vsr, got {path}: {what}.")


def _instead(path: Path) -> str:
    """Return what is at the path of a missing state, and the states of its run."""
    got = "got a folder" if path.is_dir() else "found no such file"
    for folder in (path / names.STATES, path, path.parent):
        if folder.is_dir() and (found := by_step(folder)):
            newest_first = [found[step] for step in sorted(found, reverse=True)]
            return f"{got}. Name one of the existing states: {and_more(newest_first, 6)}."
    return f"{got}. Check the path."


def _origins(state: Path | None) -> list[dict[str, Any]]:
    """Return the states from path.resume_state from which a state originates: their paths and SHA-256."""
    if state is None or not has_description(state):
        return []
    return list(read_about(state)["resumed_from"])


def _digest(state: Path) -> str | None:
    return str(read_about(state)["sha256"]) if has_description(state) else None


def _is_same(origin: Mapping[str, Any], path: str, digest: str | None) -> bool:
    """Return whether a state is the one that a run continued from: by content, or by path if that is unknown."""
    if digest and origin["sha256"]:
        return bool(digest == origin["sha256"])
    return origin["path"] == path or Path(origin["path"]).resolve() == Path(path).resolve()


def load(path: Path) -> dict[str, Any]:
    """Read a training state.

    Raises:
        FileNotFoundError, ValueError: The file is missing, damaged, or no training state.
        OSError: The file cannot be read.
    """
    _check_named(path)
    try:
        state: Any = _patiently(lambda: torch.load(path, map_location="cpu", weights_only=True), path)
    except (MemoryError, OSError):
        raise
    except Exception as error:  # many kinds; torch's message advises to load the file unsafely
        raise ValueError(
            f"{path}: expected a training state of tensors and plain values only, got other objects, which were not "
            "loaded. Do not trust this file."
        ) from error
    if not isinstance(state, dict) or not {"step", "draw", "model"} <= state.keys():
        found = ", ".join(map(str, state)) if isinstance(state, dict) else type(state).__name__
        raise ValueError(f"{path}: expected a training state of vsr, got {found[:100]}.")
    about = read_about(path)
    if "roll_backs" in about:  # the run was rolled back to this state
        state["model"]["roll_backs"] = about["roll_backs"]
    return upgraded(state, path)


def set_aside(folder: RunFolder, step: int) -> None:
    """Move the states and the weights of later steps than ``step`` into a folder of their own; call on rank 0 alone.

    Call it when a run resumes from an earlier state. Otherwise the run would overwrite the later files, or mistake
    them for its newest ones when it prunes states, resumes or is tested.
    """
    saved = {*by_step(folder.states), *numbered_weights(folder.models)}
    later = sorted(each for each in saved if each > step)
    if not later:
        return
    target = abandoned(folder)
    for each in later:
        state = folder.states / names.state_name(each)
        weights = list(folder.models.glob(names.weights_name(each, network="*")))
        for file in (names.description_of(state), *weights, state):
            if file.exists():
                file.rename(target / file.name)
    log.info("the files of %s after step %d were moved to %s", amount(len(later), "save"), step, target)


def abandoned(folder: RunFolder) -> Path:
    """Create and return a folder for the states and weights that a run abandons, as after a roll-back."""
    target = folder.states / f"{names.ABANDONED}{datetime.datetime.now():%Y%m%d_%H%M%S}"
    target.mkdir(exist_ok=True)
    return target


def note_roll_backs(path: Path, roll_backs: list[dict[str, Any]]) -> None:
    """Record in a state that a run continues from it with lower rates; call on rank 0 alone.

    Args:
        path: The path of a valid state. It stays unchanged: the note goes into the file beside it, atomically.
        roll_backs: All roll-backs of the run so far, as in ``RestorationModel.roll_backs``.
    """
    with atomic_write(names.description_of(path), "w") as file:
        json.dump({**read_about(path), "roll_backs": roll_backs}, file)
