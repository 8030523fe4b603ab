"""Experiment trackers besides TensorBoard: Weights & Biases, MLflow, trackio and Visdom.

Training neither waits nor stops if one is missing, slow or down.
"""

import contextlib
import importlib
import json
import logging
import queue
import re
import socket
import threading
import time
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import cv2
import numpy as np

from vsr.config import LoggerOptions, MlflowOptions, TrackioOptions, VisdomOptions, WandbOptions
from vsr.config.dump import flatten
from vsr.config.reader import plain, read_file
from vsr.media.images import Frame
from vsr.reports.private import without_folders
from vsr.utils.files import atomic_write, read_json
from vsr.utils.logins import without_logins
from vsr.utils.names import OPTIONS, TRACKERS
from vsr.utils.optional import may_be_too_old, require

log = logging.getLogger(__name__)

# The layout of a histogram picture, for trackers that show only curves and pictures.
BINS = 64
BIN_WIDTH = 5  # pixels
HEIGHT = 128  # of the highest bar, in pixels
CAPTION_HEIGHT = 20
BLUE = (31, 119, 180)

WAITING = 1000  # queued entries per tracker; more are dropped
PATIENCE = 60.0  # seconds that the end of a run waits for queued entries

SECONDS = 60  # time limit for wandb to start a run, and to finish it
PARAMETERS = 100  # MLflow's limit for one request
LONGEST = 6000  # characters; MLflow's limit for a parameter

# Visdom's setup.py needs pkg_resources, which newer versions of setuptools lack.
INSTALL = 'pip install "setuptools<81" wheel && pip install --no-build-isolation visdom'
SEPARATOR = " of "  # 'val/loss of copy-last' is the curve copy-last in the window val/loss


class Client(Protocol):
    """One run in a tracker; all calls come from one thread."""

    def log(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve."""

    def image(self, tag: str, image: Frame, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB."""

    def finish(self) -> None:
        """Send the remaining values, and mark the run as finished."""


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


@dataclass(frozen=True, kw_only=True)
class Start:
    """Settings for starting a run in a tracker.

    Args:
        folder: The folder of the run; its name becomes the run's name.
        run_id: The tracker's ID of the run to continue; None: a new run.
        remember: Stores the ID for the next start.
    """

    folder: Path
    run_id: str | None
    remember: Callable[[str], None]

    def options(self) -> dict[str, Any]:
        """Return the run's options, without logins, and with full paths cut to their last name."""
        options: dict[str, Any] = without_folders(plain(read_file(self.folder / OPTIONS)))
        return options


class Wandb:
    """Weights & Biases, or your own server ($WANDB_BASE_URL)."""

    @may_be_too_old("wandb")
    def __init__(self, options: WandbOptions, start: Start) -> None:
        self._wandb = require("wandb", "logger.wandb", "wandb")
        self._wandb.setup(self._wandb.Settings(silent=True))  # otherwise it asks for a missing key on the screen
        run_id = options.resume_id or start.run_id or uuid.uuid4().hex[:8]
        # wandb's metadata would hold the command line, with any password in --set, and the folders of this machine.
        common = {"console": "off", "silent": True, "init_timeout": SECONDS, "x_disable_meta": True}
        try:
            settings = self._wandb.Settings(**common, finish_timeout=SECONDS)
        except (ValueError, TypeError):  # wandb 0.25 has no such setting; Sender limits the wait, too
            settings = self._wandb.Settings(**common)
        self._run = self._wandb.init(
            project=options.project, entity=options.entity, mode=options.mode, name=start.folder.name, id=run_id,
            resume="allow", dir=str(start.folder), config=start.options(), settings=settings,
            sync_tensorboard=False,  # whatever the environment says: TensorBoard has pictures of the user's data
        )  # fmt: skip
        start.remember(run_id)
        log.info("logger.wandb: %s", self._run.url or f"offline; upload with `wandb sync {self._run.dir}/..`")
        self._run.define_metric("step")  # wandb's own step never decreases, but a resumed run may repeat steps
        self._run.define_metric("*", step_metric="step")

    def log(self, values: Mapping[str, float], step: int) -> None:
        self._run.log({**values, "step": step})

    def image(self, tag: str, image: Frame, step: int) -> None:
        self._run.log({tag: self._wandb.Image(image), "step": step})

    def finish(self) -> None:
        self._run.finish()


class Mlflow:
    """MLflow: a tracking server, or a database file."""

    @may_be_too_old("mlflow")
    def __init__(self, options: MlflowOptions, start: Start) -> None:
        self._mlflow = require("mlflow", "logger.mlflow", "mlflow")
        self._client = self._mlflow.MlflowClient(tracking_uri=options.tracking_uri)
        if start.run_id:
            self._run = start.run_id
            self._client.update_run(self._run, status="RUNNING")
            return
        known = self._client.get_experiment_by_name(options.experiment)
        experiment = known.experiment_id if known else self._client.create_experiment(options.experiment)
        self._run = self._client.create_run(experiment, run_name=start.folder.name).info.run_id
        start.remember(self._run)
        entities = self._mlflow.entities
        texts = [entities.Param(self._name(key), text[:LONGEST]) for key, text in flatten(start.options())]
        for first in range(0, len(texts), PARAMETERS):
            self._client.log_batch(self._run, params=texts[first : first + PARAMETERS])

    def log(self, values: Mapping[str, float], step: int) -> None:
        now, metric = int(1000 * time.time()), self._mlflow.entities.Metric
        self._client.log_batch(self._run, [metric(self._name(key), value, now, step) for key, value in values.items()])

    @may_be_too_old("mlflow")
    def image(self, tag: str, image: Frame, step: int) -> None:
        self._client.log_image(self._run, image, key=self._name(tag), step=step)

    def finish(self) -> None:
        self._client.set_terminated(self._run)

    @staticmethod
    def _name(key: str) -> str:
        """Return a name restricted to the characters that MLflow allows."""
        return re.sub(r"[^\w\-. /]", "_", key)


class Trackio:
    """trackio: files on this machine, or a Space on Hugging Face."""

    @may_be_too_old("trackio")
    def __init__(self, options: TrackioOptions, start: Start) -> None:
        self._trackio = require("trackio", "logger.trackio", "trackio")
        name = start.run_id or f"{start.folder.name}-{uuid.uuid4().hex[:4]}"  # trackio identifies runs by name
        self._run = self._trackio.init(
            options.project, name=name, resume="allow", embed=False, config=start.options(),
            space_id=options.space_id, private=True,  # a new Space would be public
        )  # fmt: skip
        start.remember(name)

    def log(self, values: Mapping[str, float], step: int) -> None:
        self._run.log(dict(values), step=step)

    @may_be_too_old("trackio")
    def image(self, tag: str, image: Frame, step: int) -> None:
        self._run.log({tag: self._trackio.Image(image)}, step=step)

    def finish(self) -> None:
        self._run.finish()


class Visdom:
    """An environment on a Visdom server.

    Args:
        env: Visdom environment of this run, unless the options name one.
        resumed: The run continues from a state: existing curves are extended instead of restarted.
    """

    def __init__(self, options: VisdomOptions, env: str, *, resumed: bool) -> None:
        try:
            visdom = importlib.import_module("visdom")
        except ImportError as error:
            raise RuntimeError(f"the package visdom cannot be imported ({error}): {INSTALL}") from error
        host = options.server.rpartition("://")[2].rpartition("@")[2].rstrip("/")  # without a login
        try:  # the package itself would retry without end
            socket.create_connection((host, options.port), timeout=options.timeout).close()
        except OSError as error:
            raise RuntimeError(
                f"no server at {host}:{options.port} ({error}): python -m visdom.server -port {options.port}"
            ) from error
        env = options.env or env
        address = options.server if "://" in options.server else f"http://{options.server}"
        self._server: Any = visdom.Visdom(
            server=address, port=options.port, env=env, raise_exceptions=True, use_incoming_socket=False
        )
        self._env, self._resumed = env, resumed
        self._windows: set[str] = set()  # drawn by this process

    def log(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve. A tag 'a of b' is the curve 'b' in the window 'a'. Others get their own window."""
        for tag, value in values.items():
            window, _, curve = tag.rpartition(SEPARATOR)
            if not window or "/" in curve:  # ' of ' is part of a set's name: val/some of them/loss
                window, curve = tag, ""
            arguments: dict[str, Any] = {
                "X": np.array([step]), "Y": np.array([value]), "win": window, "name": curve or "network",
                "opts": {"title": window, "xlabel": "step", "showlegend": True},
            }  # fmt: skip
            if self._is_there(window):
                arguments["update"] = "append"  # otherwise the point would replace the window
            self._server.line(env=self._env, **arguments)

    def image(self, tag: str, image: Frame, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB, replacing the previous one of the tag."""
        options = {"title": tag, "caption": f"step {step}"}
        planes = np.ascontiguousarray(image.transpose(2, 0, 1))
        self._server.image(img=planes, win=tag, opts=options, env=self._env)

    def finish(self) -> None:
        """Do nothing: each call sends its values at once."""

    def _is_there(self, window: str) -> bool:
        """Return whether to append to a window: this run has drawn it, or the run that it continues has."""
        if window in self._windows:
            return True
        self._windows.add(window)
        return bool(self._resumed and self._server.win_exists(window, env=self._env))
