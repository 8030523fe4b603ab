"""The option file as frozen dataclasses: every key with its type, default, meaning and trait.

This module has the top level and the small sections; ``sections/`` has datasets, train and val.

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

from vsr.config.fields import REQUIRED, Trait, component, named, of_models, option
from vsr.config.fields import Component as Component
from vsr.config.findings import Finding
from vsr.config.sections.datasets import ArrayOptions as ArrayOptions
from vsr.config.sections.datasets import DatasetOptions as DatasetOptions
from vsr.config.sections.datasets import DatasetPart as DatasetPart
from vsr.config.sections.datasets import ScheduleEntry as ScheduleEntry
from vsr.config.sections.train import OF_NETWORKS, TrainOptions
from vsr.config.sections.val import ValOptions as ValOptions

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
    # files that the authors publish or their code writes, and RGB for all others. Files of vsr are always RGB.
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
class VisdomOptions:
    """Live plots on a Visdom server (`pip install visdom`). vsr warns if it cannot reach the server."""

    # Port of the server. Start the server with: python -m visdom.server -port 7097.
    port: int = option(7097, "logs", least=1, most=65535)
    # Host name of the server.
    server: str = option("localhost", "logs")
    # Visdom environment for this run; empty: the name of the run.
    env: str = option("", "logs")
    # Seconds to wait for an answer from the server. After a timeout the run no longer uses the server.
    timeout: float = option(3.0, "logs", above=0)


@dataclass(frozen=True, kw_only=True)
class WandbOptions:
    """Log to Weights & Biases (`pip install wandb`)."""

    # Name of the W&B project; null: do not log to wandb.
    project: str | None = option(None, "logs")
    # W&B user or team. null: your default entity.
    entity: str | None = option(None, "logs")
    # offline: write files that `wandb sync` uploads later. null: use the environment variable WANDB_MODE, or online if
    # the variable is not set.
    mode: Literal["online", "offline"] | None = option(None, "logs")
    # ID of the W&B run to continue. null: a resumed training run continues its own W&B run.
    resume_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class MlflowOptions:
    """Log to MLflow (`pip install mlflow`)."""

    # Name of the MLflow experiment.
    experiment: str = option("vsr", "logs")
    # Address of the server, or a database file such as sqlite:///mlflow.db. null: MLflow's own default.
    tracking_uri: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class TrackioOptions:
    """Log to trackio (`pip install trackio`)."""

    # Name of the trackio project.
    project: str = option("vsr", "logs")
    # Hugging Face Space to log to; a new one is private. null: log to files on this machine.
    space_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class LoggerOptions:
    """Logs and checkpoints. Frequencies are numbers of steps (iterations)."""

    # Number of steps (iterations) between log lines in train.log and log.jsonl.
    print_freq: int = option(100, "logs", least=1, steps="interval", in_step=True)
    # Number of steps (iterations) between checkpoints. Each time, vsr saves the weights and the training state.
    save_checkpoint_freq: int = option(5000, "logs", least=1, steps="interval", in_step=True)
    # Write scalars and images for TensorBoard.
    use_tb_logger: bool = option(True, "logs")
    # Number of the newest training states that are kept; older ones are deleted. Their checkpoints (weights) stay.
    keep_last: int = option(5, "logs", least=2)
    # Number of the newest checkpoints (weights) that are kept; older ones are deleted. The best checkpoint is kept in
    # addition. null: all are kept.
    keep_weights: int | None = option(None, "logs", least=1)
    # What happens if a checkpoint cannot be saved, for example because the disk is full. stop: the run stops after the
    # second failure in a row. warn: the run logs a warning and continues.
    on_save_error: Literal["stop", "warn"] = option("stop", "logs", in_step=True)
    # Add the keys (names) of the samples of the logged step to each line of log.jsonl.
    log_keys: bool = option(False, "logs")
    # Also send pictures to Visdom, wandb, MLflow and trackio: a frame of each validation set with its GT, and those of
    # the model class. They show your data to whoever can read the tracker.
    tracker_pictures: bool = option(False, "logs")
    # Live plots on a Visdom server; null: off.
    visdom: VisdomOptions | None = option(None, "logs")
    # Also log values and options to Weights & Biases: {project: NAME}.
    wandb: WandbOptions | None = option(None, "logs")
    # Also log to MLflow: {} or {tracking_uri: ...}.
    mlflow: MlflowOptions | None = option(None, "logs")
    # Also log to trackio: {} or {project: NAME}.
    trackio: TrackioOptions | None = option(None, "logs")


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

    @property
    def has_foreign_code(self) -> bool:
        """Whether the classes were written for another framework, which tolerates more than vsr does."""
        return self.basicsr is not None

    if not TYPE_CHECKING:  # so that type checkers still reject options[key]

        def __getitem__(self, key):
            raise TypeError(f"options: expected an attribute, got [{key!r}]. For example: options.train.total_iter")
