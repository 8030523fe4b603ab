"""Train an option file, and count the processor time of its steps: for benchmarks that compare at equal time."""

import shutil
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import yaml

import vsr
from vsr.engine.train import Outcome, train
from vsr.models.restoration import RestorationModel
from vsr.runs.folder import read_log


class Trained(NamedTuple):
    """The processor seconds of all steps, and the last validation; that is empty if the run has diverged."""

    seconds: float
    validation: dict[str, Any]


def timed_training(options: dict[str, Any], models: Path | None = None) -> Trained:
    """Train in a temporary folder. The time includes reading the samples, but not starting and validating.

    Args:
        models: The folder that gets the checkpoints; None: they are deleted.
    """
    seconds = 0.0
    last_end = 0.0
    last_shape = None
    train_step = RestorationModel.train_step

    def timed_step(model: RestorationModel, batches: list[Any], step: int) -> Any:
        nonlocal seconds, last_end, last_shape
        began = time.process_time()
        terms = train_step(model, batches, step)
        if batches[0]["lq"].shape == last_shape:
            began = last_end  # count the reading of the samples, but not the building of a stage's data set
        last_end = time.process_time()
        last_shape = batches[0]["lq"].shape
        seconds += last_end - began
        return terms

    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "options.yml"
        placed = {**options, "name": "run", "path": {**options.get("path", {}), "experiments_root": folder}}
        file.write_text(yaml.safe_dump(placed), encoding="utf-8")
        with (
            mock.patch.object(RestorationModel, "train_step", timed_step),
            mock.patch("vsr.engine.building.try_largest"),  # its steps are no training
        ):
            try:
                if train(vsr.load_options(file)) is not Outcome.FINISHED:
                    sys.exit("A signal has stopped a run. Repeat the command to continue.")
            except RuntimeError as error:
                if "not finite" not in str(error):
                    raise
        if models is not None:
            shutil.copytree(Path(folder) / "run" / "models", models, dirs_exist_ok=True)
        validations = [entry for entry in read_log(Path(folder) / "run" / "log.jsonl") if "val" in entry]
    return Trained(seconds, validations[-1] if validations else {})
