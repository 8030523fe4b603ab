"""Clients of experiment trackers: Weights & Biases, MLflow, trackio."""

import logging
import re
import time
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from vsr.config import MlflowOptions, TrackioOptions, WandbOptions
from vsr.config.dump import flatten
from vsr.config.reader import plain, read_file
from vsr.media.images import Frame
from vsr.reports.private import without_folders
from vsr.utils.names import OPTIONS
from vsr.utils.optional import may_be_too_old, require

log = logging.getLogger(__name__)

SECONDS = 60  # time limit for wandb to start a run, and to finish it
PARAMETERS = 100  # MLflow's limit for one request
LONGEST = 6000  # characters; MLflow's limit for a parameter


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


class Client(Protocol):
    """One run in a tracker; all calls come from one thread."""

    def log(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve."""

    def image(self, tag: str, image: Frame, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB."""

    def finish(self) -> None:
        """Send the remaining values, and mark the run as finished."""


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
