"""Check that all processes are about to compute the same run. Every process calls each function.

Each process compares its copy with that of rank 0. Data and weights are compared only between machines, since that
takes seconds.
"""

import logging
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import torch

from vsr import __version__
from vsr.config import Options
from vsr.engine.machines.same_code import code_differences
from vsr.engine.machines.same_data import data_differences, file_differences
from vsr.engine.machines.same_options import option_differences
from vsr.engine.machines.same_weights import weight_differences
from vsr.models.restoration import RestorationModel
from vsr.processes import dist, machines
from vsr.processes.rendezvous import SharedError

log = logging.getLogger(__name__)

MOST_LINES = 12  # differences that an error lists for one machine
MOST_MACHINES = 4  # groups of machines with the same differences


def check_start(options: Options, command: str) -> None:
    """Compare the command, the version of vsr, the options and the imported files.

    Args:
        command: 'train' or 'test', and the flags that change its course.

    Raises:
        SharedError: They differ.
    """
    if dist.world_size() == 1:
        return
    dist.wait_for_all()
    # Alone and first: with another command or version, the processes would not exchange the same things below.
    _refuse(_differences({"the version of vsr": __version__, "the command": command}), "Start the same one everywhere")
    found = option_differences(options, trains=command.startswith("train")) + code_differences(options)
    _refuse(found, "Give all machines the same files and arguments")
    for machine, other_torch in machines.gather(_differences({"the version of PyTorch": str(torch.__version__)})):
        if other_torch:
            log.warning("%s: %s. The machines may round differently", machine, other_torch[0])


def check_data(datasets: Mapping[str, Any]) -> None:
    """Compare the data sets, by their keys in ``datasets``; raise SharedError if they differ."""
    if machines.are_several():
        found = [f"datasets.{key} {text}" for key in datasets for text in data_differences(datasets[key], key)]
        _refuse(found, "Copy the data again; their folder may have another path on each machine")


def check_restored(place: Path) -> None:
    """Compare the frames or the video of ``vsr test --restored``; raise SharedError if they differ."""
    if machines.are_several():
        _refuse([f"--restored {text}" for text in file_differences(place)], "Copy the frames again")


def check_model(model: RestorationModel) -> None:
    """Compare the weights that a model has loaded; raise SharedError if they differ."""
    if machines.are_several():
        dist.wait_for_all()
        _refuse(weight_differences(model), "Give all machines the same checkpoints")


def _differences(values: dict[str, str]) -> list[str]:
    first = dist.broadcast_json(values)
    return [f"{name} is {value}, but {first[name]} on rank 0" for name, value in values.items() if value != first[name]]


def _refuse(found: list[str], advice: str) -> None:
    """Raise SharedError on all processes if any of them has ``found`` a difference from rank 0."""
    if len(found) > MOST_LINES:
        found = [*found[:MOST_LINES], f"and {len(found) - MOST_LINES} more"]
    by_lines: dict[tuple[str, ...], list[machines.Machine]] = {}
    for machine, lines in machines.gather(found):
        if lines:
            by_lines.setdefault(tuple(lines), []).append(machine)
    if not by_lines:
        return
    first_host = dist.broadcast_json(socket.gethostname())
    text = [f"expected the same run in all processes, got differences from {first_host} (rank 0). {advice}."]
    for lines, differing in list(by_lines.items())[:MOST_MACHINES]:
        text += [f"  On {machines.named(differing)}:", *(f"    {line}" for line in lines)]
    if others := [machine for differing in list(by_lines.values())[MOST_MACHINES:] for machine in differing]:
        text.append(f"  There are further differences on {machines.named(others)}.")
    raise SharedError("\n".join(text))
