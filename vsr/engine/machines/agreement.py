"""Check that all processes are about to compute the same run: the same options, code, data and weights.

Every process calls each check, and compares its own copy with that of rank 0. Data are compared only between machines,
since that takes seconds.
"""

import contextlib
import logging
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import torch
from torch import nn

from vsr import __version__
from vsr.config import Options
from vsr.config.dump import is_within
from vsr.config.traits import trait_at
from vsr.data.file_list import FileList, group_of, marks_of
from vsr.data.inventory import Inventory, compare_inventories, content_of
from vsr.engine.records import record_of
from vsr.models.restoration import RestorationModel
from vsr.processes import dist, machines
from vsr.processes.errors import SharedError
from vsr.processes.restarts import torchrun_folder
from vsr.processes.transfer import broadcast_state
from vsr.runs.conflicts import lines_of
from vsr.runs.differences import Difference, differences
from vsr.runs.origin import digest_of, listed
from vsr.runs.record import FOLDER, Record
from vsr.runs.source import files_of_run
from vsr.utils.command import with_flag
from vsr.utils.source_files import vsr_digest
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

MOST_LINES = 12  # an error lists at most this many differences per machine
MOST_MACHINES = 4  # an error lists at most this many groups of machines with the same differences
_started: set[Path] = set()  # the markers that this process has written; a program may ask for a fresh run again

SHOWN = 100  # characters of a value in a message

_ONLY_FOR_TRAINING = ("train", "datasets.train", "network_d", "logger")


def check_start(options: Options, command: str, *, keep: bool = False) -> list[str]:
    """Compare the command, vsr, the options and the source; return the differences that ``keep`` accepts.

    Args:
        command: 'train' or 'test', with the flags that change what it does, such as --all-stages.

    Raises:
        SharedError: They differ.
    """
    if dist.world_size() == 1:
        return []

    dist.wait_for_all()
    # Check these first. With another command or version, the collective calls below would not match across ranks.
    facts = {"the version of vsr": __version__, "the command": f"{command} --keep" if keep else command}
    _refuse(_differences(facts), "Start the same one everywhere")
    for machine, other_torch in machines.gather(_differences({"the version of PyTorch": str(torch.__version__)})):
        if other_torch:
            log.warning("%s: %s. The machines may round differently", machine, other_torch[0])

    trains = command.startswith("train")
    files = files_of_run(options)
    own = record_of(options, files, {}, of_test=not trains)
    first, first_files = dist.broadcast_json([own.to_json(), files if machines.are_several() else {}])
    first = Record.from_json(first) or own
    _refuse(option_differences(first, own, trains=trains), "Give all machines the same files and arguments")

    edits = [each for each in differences(first, own) if each.part == "source"]
    found = [f"{each.key} is not that of rank 0{lines_of([each], first_files, files, ' ' * 6)}" for each in edits]
    other_files = [key for key, mark in own.paths.items() if first.paths.get(key, mark) != mark]
    found += [f"{key} names another file than on rank 0" for key in other_files]
    if machines.are_several() and dist.broadcast_json(vsr_digest()) != vsr_digest():
        found.append("vsr itself is of another commit, or was edited")
    return _refuse(found, "Give all machines the same files", keep=keep)


def starts_over(name: str, *, fresh: bool) -> bool:
    """Return ``fresh``, or False if torchrun has restarted this run, so that --fresh does not archive it again.

    torchrun repeats the whole command after a failure, and when a machine joins or leaves.

    Raises:
        SharedError: Only some of the machines ask for a fresh run.
    """
    marker = _marker(name)
    is_restart = marker is not None and marker not in _started and marker.exists()
    answers = machines.gather([fresh, is_restart])  # also a barrier: all ranks read the marker before any writes it
    asking = [machine for machine, (asks, _) in answers if asks]
    is_restart = any(restarts for _, (_, restarts) in answers)
    if asking and len(asking) < len(answers) and not is_restart:
        raise SharedError(
            f"--fresh: expected it on all machines or on none, got it only on {machines.named(asking)}. "
            "Nothing was changed."
        )
    if marker is not None and not is_restart:
        _started.add(marker)
    if marker is not None and asking:
        with contextlib.suppress(OSError):
            marker.touch()
    if asking and is_restart:
        log.info("--fresh: ignored, as torchrun has started the run again")
    return fresh and not is_restart


def _marker(name: str) -> Path | None:
    """Return a file for this run that lasts as long as this process's torchrun does."""
    folder = torchrun_folder()
    return folder and folder / f"vsr_fresh_{digest_of(name)}"


def check_data(data: Mapping[str, Inventory], *, keep: bool = False) -> list[str]:
    """Compare the data sets, by their keys in ``datasets``; return the differences that ``keep`` accepts."""
    if not machines.are_several():
        return []
    dist.wait_for_all()
    first = dist.broadcast_json(data)
    changes = {key: compare_inventories(first[key], own) for key, own in data.items()}
    found = [f"datasets.{key} is not that of rank 0: {change}" for key, change in changes.items() if change]
    # With different numbers of samples, the ranks could not split the work, so --keep cannot accept that.
    is_resized = dist.any_process(any(content_of(first[key]).samples != content_of(data[key]).samples for key in data))
    advice = "Copy the data again; their folder may have another path on each machine"
    return _refuse(found, advice, keep=None if is_resized else keep)


def check_restored(place: Path) -> None:
    """Compare the frames or the video of ``vsr test --restored``; raise SharedError if they differ."""
    if not machines.are_several():
        return
    inside = (path for path in sorted(place.rglob("*")) if path.is_file() and not path.name.startswith("."))
    paths = {path.relative_to(place).as_posix(): str(path) for path in inside} or {"the video": str(place)}
    own = dict.fromkeys(paths, "") | marks_of(FileList([group_of(paths)]).sample())
    dist.wait_for_all()
    first = dist.broadcast_json(own)
    others = [name for name in {**first, **own} if first.get(name) != own.get(name)]
    _refuse([f"--restored is not that of rank 0: {and_more(others, 3)}"] if others else [], "Copy the frames again")


def share_weights(model: RestorationModel) -> None:
    """Broadcast rank 0's weights, since the record describes those, and other machines may have outdated files."""
    if not machines.are_several():
        return
    dist.wait_for_all()
    modules: list[object] = [model.network_g]
    if model.trains:
        teacher = model.frozen_teacher and model.frozen_teacher.network
        modules = [*model.trained_networks().values(), *model.criteria.values(), model.network_ema, teacher]
    for module in modules:
        if isinstance(module, nn.Module):
            module.load_state_dict(broadcast_state(module.state_dict()))


def _differences(values: dict[str, str]) -> list[str]:
    first = dist.broadcast_json(values)
    return [f"{name} is {value}, but {first[name]} on rank 0" for name, value in values.items() if value != first[name]]


def _refuse(found: list[str], advice: str, *, keep: bool | None = None) -> list[str]:
    """Raise SharedError on all processes if any of them has ``found`` a difference from rank 0.

    With ``keep``, return the differences of all ranks instead, for the record. None means that --keep is not offered.
    """
    if len(found) > MOST_LINES:
        found = [*found[:MOST_LINES], f"and {len(found) - MOST_LINES} more"]
    by_lines: dict[tuple[str, ...], list[machines.Machine]] = {}
    for machine, lines in machines.gather(found):
        if lines:
            by_lines.setdefault(tuple(lines), []).append(machine)
    if not by_lines or keep:
        accepted = [f"on another machine {line.splitlines()[0]}" for lines in by_lines for line in lines]
        if accepted:
            log.info("--keep: going on, although %s", and_more(accepted, 3))
        return accepted
    first_host = dist.broadcast_json(socket.gethostname())
    text = [f"expected the same run in all processes, got differences from {first_host} (rank 0). {advice}."]
    for lines, differing in list(by_lines.items())[:MOST_MACHINES]:
        text += [f"  On {machines.named(differing)}:", *(f"    {line}" for line in lines)]
    if others := [machine for differing in list(by_lines.values())[MOST_MACHINES:] for machine in differing]:
        text.append(f"  There are further differences on {machines.named(others)}.")
    if keep is not None:
        text.append(f"If they do not matter: {with_flag('--keep')}")
    raise SharedError("\n".join(text))


# ---------------------------------------------------------------- options that differ from those of rank 0


def option_differences(first: Record, own: Record, *, trains: bool) -> list[str]:
    """Describe each option that differs from rank 0's and would change the run."""
    found = [
        f"{change.key} is {_shown(change.now)}, but {_shown(change.before)} on rank 0"
        for change in differences(first, own)
        if change.part == "options" and _matters(change, trains=trains) and not _is_compared_later(change, own)
    ]
    return found or list(_other_orders(first.options, own.options))


def _matters(change: Difference, *, trains: bool) -> bool:
    if not trains and is_within(change.key, _ONLY_FOR_TRAINING):
        return False
    return change.affects not in ("speed", "logs", "place") or trait_at(change.key).in_step


def _is_compared_later(change: Difference, own: Record) -> bool:
    """Return whether an option names data or weights, whose content is compared when it has been loaded."""
    if None in (change.before, change.now):
        return False
    is_of_own_set = change.key.startswith("datasets.") and own.paths.get(change.key) == FOLDER
    return is_of_own_set or bool(trait_at(change.key, own.options).locates)


def _other_orders(first: Mapping[str, Any], own: Mapping[str, Any]) -> Iterator[str]:
    """Describe the sections whose entries the processes would work through in different orders."""
    sections = {
        "datasets": [[key for key in each["datasets"] if key != "train"] for each in (first, own)],
        "val.metrics": [list(each["val"]["metrics"]) for each in (first, own)],
    }
    for key, (before, now) in sections.items():
        if before != now:
            yield f"{key} has the order {', '.join(now)}, but {', '.join(before)} on rank 0"


def _shown(value: Any) -> str:
    text = "not set" if value is None else listed(value) or "empty"
    return text if len(text) <= SHOWN else f"{text[:SHOWN]} ..."
