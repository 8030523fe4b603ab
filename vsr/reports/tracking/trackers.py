"""Experiment trackers besides TensorBoard: training neither waits nor stops if one is missing, slow or down."""

import contextlib
import json
import logging
import queue
import threading
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

import cv2
import numpy as np

from vsr.config import LoggerOptions
from vsr.media.images import Frame
from vsr.reports.tracking.tracker_clients import Client, Mlflow, Start, Trackio, Wandb
from vsr.reports.tracking.visdom_plots import Visdom
from vsr.utils.files import atomic_write, read_json
from vsr.utils.logins import without_logins
from vsr.utils.names import TRACKERS

log = logging.getLogger(__name__)

# Of the picture of a histogram, for trackers that show only curves and pictures.
BINS = 64
BIN_WIDTH = 5  # pixels
HEIGHT = 128  # of the highest bar, in pixels
CAPTION_HEIGHT = 20
BLUE = (31, 119, 180)

WAITING = 1000  # queued entries per tracker; more are dropped
PATIENCE = 60.0  # seconds that the end of a run waits for queued entries


class Sender:
    """Sends entries to a tracker's client from a separate thread; stops at the first error, which is logged.

    Args:
        name: The name of the tracker, as in ``logger``.
        connect: Starts or continues the run in the tracker.
        patience: Seconds that ``close`` waits.
    """

    def __init__(self, name: str, connect: Callable[[], Client], *, patience: float = PATIENCE) -> None:
        self.name, self._connect, self._patience = name, connect, patience
        self._entries: queue.Queue[Callable[[Client], None] | None] = queue.Queue(WAITING)
        self._ended = threading.Event()
        self._warned_of_loss = False
        self._thread = threading.Thread(target=self._send_all, name=name, daemon=True)
        self._thread.start()

    def scalars(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve."""
        self._put(lambda client: client.log(values, step))

    def image(self, tag: str, image: Frame, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB."""
        self._put(lambda client: client.image(tag, image, step))

    def close(self) -> None:
        """Wait for queued entries, for at most ``patience`` seconds."""
        with contextlib.suppress(queue.Full):
            self._entries.put(None, timeout=0 if self._ended.is_set() else self._patience)
        self._thread.join(self._patience)
        if self._thread.is_alive():
            self._ended.set()
            log.warning("logger.%s: some values were not sent within %g s; the run ends", self.name, self._patience)

    def _put(self, entry: Callable[[Client], None]) -> None:
        if self._ended.is_set():
            return
        try:
            self._entries.put_nowait(entry)
        except queue.Full:
            if not self._warned_of_loss:
                self._warned_of_loss = True
                log.warning("logger.%s: the tracker is too slow; some values are dropped", self.name)

    def _send_all(self) -> None:
        try:
            client = self._connect()
            while (entry := self._entries.get()) is not None:
                entry(client)
            client.finish()
        except Exception as error:  # missing package, key or server, or a failure: each client raises its own kinds
            if not self._ended.is_set():
                reason = (without_logins(str(error)) or type(error).__name__).splitlines()[0].rstrip(".")
                log.warning("logger.%s: disabled after an error: %s. log.jsonl has all values, too", self.name, reason)
        finally:
            self._ended.set()


def connect_trackers(options: LoggerOptions, folder: Path, *, resumed: bool) -> list[Sender]:
    """Start the trackers. The run folder stores their IDs of the run, so that its curves continue after a resume."""
    found: list[Sender] = []
    if options.visdom:
        connect = partial(Visdom, options.visdom, folder.name, resumed=resumed)
        found.append(Sender("visdom", connect, patience=options.visdom.timeout))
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


def histogram_picture(values: np.ndarray) -> np.ndarray:
    """Return bars for the distribution of finite numbers, with their range below, as uint8 (h, w, 3) RGB."""
    counts, edges = np.histogram(values.astype(np.float64), BINS)
    heights = np.ceil(HEIGHT * counts / counts.max()).repeat(BIN_WIDTH)
    picture = np.full((HEIGHT + CAPTION_HEIGHT, BINS * BIN_WIDTH, 3), 255, np.uint8)
    picture[:HEIGHT][np.arange(HEIGHT, 0, -1)[:, None] <= heights] = BLUE
    caption = f"{edges[0]:.4g} to {edges[-1]:.4g}"
    cv2.putText(picture, caption, (2, len(picture) - 6), cv2.FONT_HERSHEY_SIMPLEX, 0.4, (0, 0, 0))
    return picture
