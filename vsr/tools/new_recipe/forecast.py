"""Predict whether a file of `vsr recipes new` will train, and for how long, without decoding its training videos."""

import logging
import tempfile
from dataclasses import replace
from pathlib import Path

import torch

from vsr.config import Options, load_options
from vsr.config.findings import refusing
from vsr.config.traits import trait_at
from vsr.data.build import dataset_of
from vsr.data.fingerprint import some_images
from vsr.data.inspect.refusals import OF_ONE_SET, OF_THE_DATA, check_sets
from vsr.engine.hours_to_steps import measure_speed, run_seconds
from vsr.ops import library
from vsr.processes import logs
from vsr.processes.errors import SharedError
from vsr.utils.progress import duration_text

log = logging.getLogger(__name__)

TRIAL = 4.0  # seconds


def refusal_of(file: Path) -> str:
    """Return the error with which a training would refuse the data; '' if none."""
    try:
        options = load_options(file)
        with refusing(options.accept), logs.muted(logging.WARNING):
            # Only a training set caches decoded videos. Build one on the few validation files to detect videos.
            stand_in = dataset_of(_on_validation_files(options), "train")
            has_videos = any(row.reader.storage.video_of(row.files[0]) for row in some_images(stand_in, 1))
            train_set = stand_in if has_videos else dataset_of(options, "train")
            sets = {"train": train_set, "val": dataset_of(options, "val")}
            check_sets(options, sets, OF_ONE_SET if has_videos else OF_THE_DATA)
    except SharedError as refusal:
        return str(refusal)
    except (ValueError, OSError) as error:  # it may be due to the stand-in files; ``training_time`` reports it
        log.debug("could not check the data: %s", error)
    return ""


@library.job()
def training_time(file: Path, device: torch.device) -> str:
    """Train and validate for some seconds; return a line that says how long the whole run takes."""
    log.info("timing a few steps")
    where = "on this machine"
    if library.is_undecided(device):  # compiling would take ten times as long as the trial
        library.announce(0, settles=True)
        where += ", or less with the CPU kernels, which a long run compiles"
    try:
        options = load_options(file)
        with tempfile.TemporaryDirectory() as folder:
            timing = measure_speed(_on_validation_files(options), None, device, Path(folder), TRIAL)
    except (ValueError, OSError, RuntimeError) as error:  # the file is written, and may train on another machine
        return f"warning: could not time the training: {error}"
    seconds = run_seconds(options, timing)
    return f"it will train for about {duration_text(seconds)} {where}; `vsr train --hours H` sets another time"


def _on_validation_files(options: Options) -> Options:
    """Let the training set read the few files of the validation set. A film would take minutes to decode."""
    train = options.datasets["train"]
    of_samples = {name: value for name, value in train.dataset.args.items() if not _selects_files(name)}
    of_files = {name: value for name, value in options.datasets["val"].dataset.args.items() if _selects_files(name)}
    if train.degradations:  # the validation set may have pairs
        of_files.pop("dataroot_lq", None)
    train = replace(train, dataset=replace(train.dataset, args=of_samples | of_files))
    return replace(options, datasets={**options.datasets, "train": train})


def _selects_files(argument: str) -> bool:
    trait = trait_at(f"datasets.train.{argument}")
    return trait.locates == "recorded" or trait.decides == "files" or argument == "root_name_level"
