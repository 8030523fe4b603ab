"""Experiment trackers besides TensorBoard: training neither waits nor stops if one is missing, slow or down."""

import json
import threading
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Protocol

from vsr.config import LoggerOptions
from vsr.media.images import Frame
from vsr.reports.tracking.sender import Sender
from vsr.reports.tracking.tracker_clients import Client, Mlflow, Start, Trackio, Wandb
from vsr.reports.tracking.visdom_plots import VisdomPlots
from vsr.utils.files import atomic_write, read_json
from vsr.utils.names import TRACKERS


class Tracker(Protocol):
    """Destination for the values and pictures of a run."""

    def scalars(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve."""

    def image(self, tag: str, image: Frame, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB."""

    def close(self) -> None:
        """Send the remaining entries."""


def start_trackers(options: LoggerOptions, folder: Path, *, resumed: bool) -> list[Tracker]:
    """Start the trackers from the options; call on rank 0 alone.

    Args:
        folder: The folder of the run. It stores the trackers' IDs of the run, so that its curves continue after a
            resume.
    """
    found: list[Tracker] = []
    if options.visdom:
        found.append(VisdomPlots(options.visdom, folder.name, resumed=resumed))
    clients: dict[str, Callable[[Start], Client]] = {}
    if options.wandb and options.wandb.project:
        clients["wandb"] = partial(Wandb, options.wandb)
    if options.mlflow:
        clients["mlflow"] = partial(Mlflow, options.mlflow)
    if options.trackio:
        clients["trackio"] = partial(Trackio, options.trackio)
    stored = read_json(folder / TRACKERS, dict) if resumed else {}
    known = {name: run_id for name, run_id in stored.items() if isinstance(run_id, str)}
    lock = threading.Lock()

    def remember(name: str, run_id: str) -> None:
        with lock, atomic_write(folder / TRACKERS, "w") as file:
            known[name] = run_id
            json.dump(known, file)

    for name, client in clients.items():
        start = Start(folder=folder, run_id=known.get(name), remember=partial(remember, name))
        found.append(Sender(name, partial(client, start)))
    return found
