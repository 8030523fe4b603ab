"""The option file as frozen dataclasses: every key with its type, default, meaning and trait.

This module has the top level and the small sections; ``sections/`` has datasets, train, val and logger.

A node of the file is one of two things. A *section* is one of these dataclasses; its fields are its keys, and the
comment at each field is its description in docs/options.md. A *component* is a registered class: a ``type`` and the
arguments of its constructor, whose signature is the schema. In a section with a field ``component(..., rest=True)`` all
keys that are not fields of the section belong to that component.

A field reads ``option(default, what a change affects, range, how it counts steps)``; ``fields.py`` explains the words.
"""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from vsr.config.fields import REQUIRED, Component, Trait, component, key_of, named, of_models, option
from vsr.config.sections.datasets import ArrayOptions, DatasetOptions, DatasetPart, ScheduleEntry
from vsr.config.sections.logger import LoggerOptions, MlflowOptions, TrackioOptions, VisdomOptions, WandbOptions
from vsr.config.sections.train import (
    OF_NETWORKS,
    ClipGradOptions,
    DivergenceOptions,
    FreezeOptions,
    OffsetWatchOptions,
    TeacherOptions,
    TrainOptions,
)
from vsr.config.sections.val import BestOptions, EarlyStopOptions, MetricOptions, ValOptions

__all__ = [
    "ArrayOptions",
    "BestOptions",
    "ClipGradOptions",
    "Component",
    "DatasetOptions",
    "DatasetPart",
    "DistOptions",
    "DivergenceOptions",
    "EarlyStopOptions",
    "FileOptions",
    "FreezeOptions",
    "LoggerOptions",
    "MetricOptions",
    "MlflowOptions",
    "OffsetWatchOptions",
    "Options",
    "PathOptions",
    "PredictionOptions",
    "ScheduleEntry",
    "StageOptions",
    "TeacherOptions",
    "TrackioOptions",
    "TrainOptions",
    "ValOptions",
    "VisdomOptions",
    "WandbOptions",
    "component",
    "key_of",
    "named",
    "of_models",
]

# Keys of train that model classes for BasicSR compare with the step: the first step that trains all parameters.
_OF_BASICSR_MODELS = dict.fromkeys(("train.tsa_iter", "train.fix_flow"), Trait(steps="first"))


@dataclass(frozen=True, kw_only=True)
class StageOptions:
    """Start from the weights of an earlier training stage, named by its option file."""

    # Option file of the earlier stage, relative to the current folder.
    stage: str = option(REQUIRED, "result")
    # Weights of its last step, or its best ones by validation.
    weights: Literal["last", "best"] = option("last", "result")


@dataclass(frozen=True, kw_only=True)
class PathOptions:
    """Checkpoints to load and folders to write to. Paths are relative to the current folder."""

    # Training writes to the run folder experiments_root/name.
    experiments_root: str = option("experiments", "place")
    # Tests write to results_root/name.
    results_root: str = option("results", "place")
    # Checkpoint of network_g to start training from, or to test; or {stage: FILE} of an earlier training stage.
    pretrain_network_g: str | StageOptions | None = option(None, "result", per_stage=True)
    # Fail if keys or shapes in the checkpoint differ from network_g; false: load what fits.
    strict_load_g: bool = option(True, "result", per_stage=True)
    # Checkpoint entry to load; null: params_ema, else params, else the whole file.
    param_key_g: str | None = option(None, "result", per_stage=True)
    # NAFSSR, FMA-Net: true if another program trained pretrain_network_g on BGR images, as their authors' code does;
    # false: on RGB. null: BGR for the published files, else RGB. Files that vsr has written are always RGB.
    bgr_g: bool | None = option(None, "result", per_stage=True)
    # Checkpoint of network_d to start training from.
    pretrain_network_d: str | None = option(None, "result", needs_d=True, basicsr=True)
    # Fail if keys or shapes in the checkpoint differ from network_d.
    strict_load_d: bool = option(True, "result", per_stage=True)
    # Entry of the checkpoint of network_d to load; null: as for param_key_g.
    param_key_d: str | None = option(None, "result", per_stage=True)
    # Training state to start a new run from; later the run resumes from its own states. null: only from its own.
    resume_state: str | None = option(None, "place", per_stage=True)


@dataclass(frozen=True, kw_only=True)
class PredictionOptions:
    """Frame prediction: the target, and the folder Results with images of predictions and memory weights."""

    # Prediction target: the next frame, its difference to the last frame, or the optical flow to it.
    test_type: Literal["nextframe", "subtract", "opticalflow"] = option("nextframe", "result")
    # Weight of the loss that trains the memory to select the frame most similar to the target. 0: off.
    wsupervised: float = option(0.0, "result", least=0)
    # Fail if there is no training state to resume from. Runs resume from an existing state in any case.
    load: bool = option(False, "place")
    # Write the folder Results: images and weights of a run (needs a validation set), images of a test.
    results: bool = option(True, "logs")
    # Number of validation samples to save images of, spread evenly over the set.
    pictures: int = option(10, "logs", least=1)
    # Name the folders in Results as earlier experiments did, without the type of memory read (pixsim, pixwise).
    legacy_names: bool = option(False, "logs")


@dataclass(frozen=True, kw_only=True)
class DistOptions:
    """Distributed training."""

    # Seconds that a process waits for the others before all of them stop.
    timeout: float = option(600.0, "speed", above=0)


@dataclass(frozen=True, kw_only=True)
class FileOptions:
    """Option file inheritance. A file with `base` states only what differs from the base: sections are merged; lists,
    and components of another `type`, are replaced; null removes a data set, a loss or a metric; a section that is left
    empty keeps that of the base. The log names what is removed. The complete options are saved in the run folder."""

    # Another option file, relative to this one, or the name of a recipe.
    base: str | None = option(None, "place")


@dataclass(frozen=True, kw_only=True)
class Options:
    """The top level of an option file."""

    # Name of the run and of its folders in experiments/ and results/.
    name: str = option(REQUIRED, "place", per_stage=True, basicsr=True)
    # Model class, which trains and restores: images, videos, stereo pairs ...
    model_type: str = named("MODELS", "result", basicsr=True)
    # Upscaling factor, GT size / LQ size.
    scale: int = option(1, "result", least=1, basicsr=True)
    # Channels of all images. gray: one channel, the luma. bands: the channels of the data as they are, in any number.
    color: Literal["rgb", "gray", "bands"] = option("rgb", "result")
    # Range of values and axes of .npy and TIFF files.
    arrays: ArrayOptions = option(ArrayOptions, "result")
    # Random seed of initial weights, order of samples, crops, augmentation and dropout.
    manual_seed: int = option(0, "seed", least=0, most=2**32 - 1, basicsr=True)
    # Python modules to import, which register your own classes.
    imports: list[str] = option(list, "result", basicsr=True)
    # Folder of a fork of BasicSR: its code is run, and its classes replace those of vsr.
    basicsr: str | None = option(None, "result", basicsr=True)
    # Allow parameters without a gradient; slower with several processes.
    find_unused_parameters: bool = option(False, "speed", basicsr=True)
    # Data sets: train, val, val_2, test ...
    datasets: Mapping[str, DatasetOptions] = option(dict, "result", basicsr=True)
    # The network that restores (generator).
    network_g: Component = component("NETWORKS", "result", basicsr=True, keys=OF_NETWORKS)
    # Discriminator, for train.losses.gan.
    network_d: Component | None = component(
        "NETWORKS", "result", default=None, per_stage=True, basicsr=True, keys=OF_NETWORKS
    )
    # Checkpoints to load, folders to write to.
    path: PathOptions = option(PathOptions, "result", basicsr=True)
    # Losses, optimisers, schedule; required for training.
    train: TrainOptions | None = option(None, "result", basicsr=True)
    # Validation and tests.
    val: ValOptions = option(ValOptions, "measurement", basicsr=True)
    # Logs and checkpoints.
    logger: LoggerOptions = option(LoggerOptions, "logs", basicsr=True)
    # Frame prediction (PredictionModel); null: all defaults.
    prediction: PredictionOptions | None = of_models("result")
    # Sections that the model class names in option_sections; or further options for a class written for BasicSR, merged
    # into its self.opt.
    extra: Mapping[str, Any] | None = of_models("result", basicsr=True, keys=_OF_BASICSR_MODELS)
    # Distributed training.
    dist: DistOptions = option(DistOptions, "speed")

    @property
    def training(self) -> TrainOptions:
        """The section ``train``, for code that cannot work without it.

        Raises:
            ValueError: The options have no such section.
        """
        if self.train is None:
            raise ValueError("train: expected this section in the option file, found none. Add it, or use test.py.")
        return self.train
