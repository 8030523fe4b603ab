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
from typing import TYPE_CHECKING, Any, Literal

from vsr.config.fields import REQUIRED, Component, Trait, component, key_of, named, of_models, option
from vsr.config.findings import Finding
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

    # Option file of the earlier stage, relative to the current folder or to this file, or the name of a recipe. If you
    # have no such file, vsr takes the recipe that has this file name.
    stage: str = option(REQUIRED, "result", locates="recorded")
    # Which weights of that stage to load: those of its last step, or those with the best validation result.
    weights: Literal["last", "best"] = option("last", "result")


@dataclass(frozen=True, kw_only=True)
class PathOptions:
    """Checkpoints to load and folders to write to. Paths are relative to the current folder."""

    # Folder that holds the training runs. A run writes to its run folder, experiments_root/name.
    experiments_root: str = option("experiments", "place")
    # Folder that holds the test results. A test writes to results_root/name.
    results_root: str = option("results", "place")
    # Checkpoint (pretrained weights) of network_g, to start training from or to test. {stage: FILE} takes the weights
    # of an earlier training stage.
    pretrain_network_g: str | StageOptions | None = option(
        None, "result", per_stage=True, locates="recorded", decides="start"
    )
    # Fail if the parameter names or shapes in the checkpoint differ from those of network_g. false: load only the
    # tensors that fit.
    strict_load_g: bool = option(True, "result", per_stage=True, decides="start")
    # Entry of the checkpoint that holds the weights. null: vsr takes params_ema if the file has it, otherwise params,
    # otherwise the whole file.
    param_key_g: str | None = option(None, "result", per_stage=True)
    # For NAFSSR and FMA-Net: the colour order of pretrain_network_g, if another program trained it. true: it was
    # trained on BGR images, as in the authors' code. false: it was trained on RGB images. null: vsr assumes BGR for the
    # published files, and RGB for all other files. Files that vsr has written are always RGB.
    bgr_g: bool | None = option(None, "result", per_stage=True)
    # Checkpoint of network_d to start training from.
    pretrain_network_d: str | None = option(None, "result", needs_d=True, basicsr=True, locates="recorded")
    # Fail if the parameter names or shapes in the checkpoint differ from those of network_d.
    strict_load_d: bool = option(True, "result", per_stage=True)
    # Entry of the checkpoint of network_d that holds the weights. null: vsr chooses it as for param_key_g.
    param_key_d: str | None = option(None, "result", per_stage=True)
    # Training state (a .state file) to start from. Once the run has saved a state of its own, it resumes from its own
    # states. null: the run resumes only from its own states.
    resume_state: str | None = option(None, "place", per_stage=True)


@dataclass(frozen=True, kw_only=True)
class PredictionOptions:
    """Frame prediction: what the network predicts, and the folder Results with images of predictions and weights."""

    # What the network predicts: the next frame, the difference between the next frame and the last input frame, or the
    # optical flow from the last input frame to the next frame.
    test_type: Literal["nextframe", "subtract", "opticalflow"] = option("nextframe", "result")
    # Weight of the loss that trains the memory to select the frame most similar to the target. 0: off.
    wsupervised: float = option(0.0, "result", least=0)
    # Scheduled sampling, for predicting several frames ahead. In training, the true frame replaces each prediction that
    # is fed back into the network, with a probability that falls linearly from 1 to 0 in this number of steps. 0: off.
    scheduled_sampling: int = option(0, "result", least=0, steps="count")
    # Also apply the losses to the predictions that a recurrent network, such as ConvLSTM, makes of its input frames.
    loss_on_inputs: bool = option(False, "result")
    # Fail if there is no training state to resume from. If a state exists, the run resumes from it whatever this option
    # says.
    load: bool = option(False, "place")
    # Write the folder Results. A training run saves images and weights there, and needs a validation set for that. A
    # test saves images there.
    results: bool = option(True, "logs")
    # Number of validation samples whose images are saved. The samples are spread evenly over the set.
    pictures: int = option(10, "logs", least=1)
    # Use the old names for the folders in Results. The old names omit how the memory is read (pixsim, pixwise).
    legacy_names: bool = option(False, "logs")


@dataclass(frozen=True, kw_only=True)
class DistOptions:
    """Distributed training."""

    # Seconds that a process waits for other processes that make no progress. After this time all processes stop. A
    # process that hangs for three times as long exits with an error. Time in which the job is suspended does not count.
    timeout: float = option(600.0, "speed", above=0)


@dataclass(frozen=True, kw_only=True)
class FileOptions:
    """Option file inheritance. A file with `base` states only what differs from the base file. Sections are merged
    key by key, and an empty section keeps the values of the base file. A list replaces the list of the base file, and
    so does a component with another `type`. null removes a data set, a loss or a metric, and the log names what was
    removed. vsr saves the complete options in the run folder."""

    # The option file to inherit from: a path relative to this file, or the name of a recipe. If you have no such file,
    # vsr takes the recipe that has this file name.
    base: str | None = option(None, "place")


@dataclass(frozen=True, kw_only=True)
class Options:
    """The top level of an option file."""

    # Name of the run and of its folders in experiments/ and results/.
    name: str = option(REQUIRED, "place", per_stage=True, basicsr=True)
    # The model class. It defines how vsr trains the network and restores images, videos or stereo pairs with it.
    model_type: str = named("MODELS", "result", basicsr=True)
    # Upscaling factor, GT size / LQ size.
    scale: int = option(1, "result", least=1, basicsr=True)
    # Colour channels of all images. rgb: three channels. gray: one channel, the luma. bands: any number of channels, as
    # they are stored in the files.
    color: Literal["rgb", "gray", "bands"] = option("rgb", "result")
    # Value range and axis order of .npy and TIFF files.
    arrays: ArrayOptions = option(ArrayOptions, "result")
    # Random seed for the initial weights, the order of the samples, the crops, the augmentation and dropout.
    manual_seed: int = option(0, "seed", least=0, most=2**32 - 1, basicsr=True)
    # Python modules that vsr imports at the start, so that they register your own classes.
    imports: list[str] = option(list, "result", basicsr=True)
    # Folder of a fork of BasicSR. vsr runs the fork's code, and the fork's classes replace vsr's classes of the same
    # name.
    basicsr: str | None = option(None, "result", basicsr=True, locates="recorded")
    # Findings for which vsr would refuse the run, and that are meant so. The captions of tables name them.
    accept: list[Finding] = option(list, "logs", in_step=True)
    # Allow parameters that get no gradient. This makes training with several processes (DDP) slower.
    find_unused_parameters: bool = option(False, "speed", basicsr=True, in_step=True)
    # Data sets: train, val, val_2, test ...
    datasets: Mapping[str, DatasetOptions] = option(dict, "result", basicsr=True)
    # Whether a folder whose frame names show several scenes is split into clips. auto: yes, unless the names may be
    # times. Runs and sweeps keep the rule that they began with; their records of the files show its effect.
    split_scenes: Literal["auto", "always", "never"] = option("auto", "place")
    # The network that restores the images (the generator).
    network_g: Component = component("NETWORKS", "result", basicsr=True, keys=OF_NETWORKS)
    # The discriminator for GAN training; train.losses.gan needs it.
    network_d: Component | None = component(
        "NETWORKS", "result", default=None, per_stage=True, basicsr=True, keys=OF_NETWORKS
    )
    # Checkpoints to load, and folders to write to.
    path: PathOptions = option(PathOptions, "result", basicsr=True)
    # Losses, optimisers and learning rate schedule. Training requires this section.
    train: TrainOptions | None = option(None, "result", basicsr=True)
    # Validation and tests.
    val: ValOptions = option(ValOptions, "measurement", basicsr=True)
    # Logs and checkpoints.
    logger: LoggerOptions = option(LoggerOptions, "logs", basicsr=True)
    # Options of frame prediction (PredictionModel). null: all of them have their defaults.
    prediction: PredictionOptions | None = of_models("result")
    # Options of your own model class: the sections that the class names in option_sections. For a model class written
    # for BasicSR, vsr merges these options into self.opt.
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

    if not TYPE_CHECKING:  # which then still refuses a subscript

        def __getitem__(self, key):
            raise TypeError(f"options: expected an attribute, got [{key!r}]. For example: options.train.total_iter")
