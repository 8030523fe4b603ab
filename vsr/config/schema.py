"""The option file as frozen dataclasses: every key with its type, default and meaning.

A node of the file is one of two things. A *section* is one of the dataclasses below; its fields are its keys, and the
comment at each field is its description in docs/options.md. A *component* is a registered class: a ``type`` and the
arguments of its constructor, whose signature is the schema. In a section with a field ``component(..., rest=True)`` all
keys that are not fields of the section belong to that component.
"""

# ruff: noqa: RUF009 (component() makes a dataclass field, as field() does)

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal


@dataclass(frozen=True, kw_only=True)
class Component:
    """A registered class or function (YAML ``type``) and its arguments (all other keys)."""

    type: str
    args: Mapping[str, Any] = field(default_factory=dict)

    def as_option(self) -> dict[str, Any]:
        """Return the form that ``Registry.build`` takes: ``{"type": ..., **arguments}``."""
        return {"type": self.type, **self.args}


def key_of(entry: "dataclasses.Field[Any]") -> str:
    """Return the YAML key of a field: its name without the trailing underscore of Python keywords (``except_``)."""
    return entry.name.rstrip("_")


def component(registry: str, *, rest: bool = False, default: Any = dataclasses.MISSING) -> Any:
    """Return a field for a component from a table of vsr.registry, or for a dict or list of them.

    Args:
        registry: Name of the table, 'NETWORKS'.
        rest: The component's keys are in the section itself, not in a mapping below it.
        default: Value if the key is absent; without one the key is required.
    """
    metadata = {"registry": registry, "rest": rest}
    if default in (dict, list):
        return field(default_factory=default, metadata=metadata)
    if default is dataclasses.MISSING:
        return field(metadata=metadata)
    return field(default=default, metadata=metadata)


def named(registry: str, **default: Any) -> Any:
    """Return a field for the name of an entry of a table of vsr.registry."""
    return field(metadata={"names": registry}, **default)


def of_models() -> Any:
    """Return a field for an optional section that is read only by model classes with it in ``option_sections``."""
    return field(default=None, metadata={"of_models": True})


@dataclass(frozen=True, kw_only=True)
class DatasetPart:
    """One of the data sets that a MixedDataset draws from. All other keys are arguments of that data set."""

    dataset: Component = component("DATASETS", rest=True)
    degradations: list[Component] = component("DEGRADATIONS", default=list)  # Applied to GT in this order to make LQ.
    name: str = ""  # Prefix of the sample keys; empty: the number of the part.
    # Probability of drawing from this part, relative to the weights of the others. null (for all parts): their lengths.
    weight: float | None = None


@dataclass(frozen=True, kw_only=True)
class ScheduleEntry:
    """The sizes of training batches from a step on. A size that is null stays as it was before this step."""

    from_step: int  # First step with these sizes.
    gt_size: int | list[int] | None = None  # Side of the crops, or [height, width], in GT pixels.
    num_frame: int | None = None  # Frames of a clip.
    batch_size_per_gpu: int | None = None  # Samples per process and batch.


@dataclass(frozen=True, kw_only=True)
class DatasetOptions:
    """One data set and its loader. All other keys are arguments of the data set."""

    dataset: Component = component("DATASETS", rest=True)
    degradations: list[Component] = component("DEGRADATIONS", default=list)  # Applied to GT in this order to make LQ.
    name: str = ""  # Name in logs, results and TensorBoard; empty: the key of this section.
    # Expected fingerprint of the images, as `vsr data check` prints it; other images cause a warning. null: no check.
    fingerprint: str | None = None
    batch_size_per_gpu: int = 1  # Samples per process and batch; validation always uses 1.
    # Training: stages with other sizes, by any names: {large: {from_step: 100001, gt_size: 256}}.
    schedule: Mapping[str, ScheduleEntry] = field(default_factory=dict)
    iters: list[int] = field(default_factory=list)  # Restormer's form of a schedule: the steps of each stage.
    gt_sizes: list[int] = field(default_factory=list)  # With iters: gt_size of each stage, at most gt_size.
    mini_batch_sizes: list[int] = field(default_factory=list)  # With iters: each batch, at most batch_size_per_gpu.
    num_worker_per_gpu: int = 2  # Loader workers per process; 0: load in the training process itself.
    dataset_enlarge_ratio: int = 1  # Number of times that an epoch repeats the data set.
    num_prefetch_queue: int = 2  # Batches that each worker loads in advance.
    # How worker processes start. null: the fastest method that is safe on this system.
    worker_start_method: Literal["fork", "forkserver", "spawn"] | None = None
    timeout: float = 300.0  # Seconds to wait for a batch from a worker before the run stops with an error.
    # Training samples that cannot be read: stop the run, or skip them and draw others.
    on_bad_sample: Literal["stop", "skip"] = "stop"
    max_bad_samples: int = 100  # Unreadable samples that on_bad_sample: skip tolerates; one more stops the run.


@dataclass(frozen=True, kw_only=True)
class ArrayOptions:
    """How the data sets and `vsr restore` read and write arrays: .npy files, and TIFF files of any bands."""

    # The values in the files that become 0 and 1: [low, high]. null: uint8 and uint16 span their type, and all other
    # values must lie in [0, 1].
    range: list[float] | None = None
    lq_range: list[float] | None = None  # The same for LQ, if it differs from GT; null: as range.
    # Order of the axes of a picture; a clip has the frames in front. null: hwc, or the order that a TIFF file states.
    axes: Literal["hwc", "chw"] | None = None


@dataclass(frozen=True, kw_only=True)
class StageOptions:
    """Start from the weights of an earlier training stage, named by its option file."""

    stage: str  # Option file of the earlier stage, relative to the current folder.
    weights: Literal["last", "best"] = "last"  # Weights of its last step, or its best ones by validation.


@dataclass(frozen=True, kw_only=True)
class PathOptions:
    """Checkpoints to load and folders to write to. Paths are relative to the current folder."""

    experiments_root: str = "experiments"  # Training writes to the run folder experiments_root/name.
    results_root: str = "results"  # Tests write to results_root/name.
    # Checkpoint of network_g to start training from, or to test; or {stage: FILE} of an earlier training stage.
    pretrain_network_g: str | StageOptions | None = None
    strict_load_g: bool = True  # Fail if keys or shapes in the checkpoint differ from network_g; false: load what fits.
    param_key_g: str | None = None  # Checkpoint entry to load; null: params_ema, else params, else the whole file.
    # NAFSSR, FMA-Net: true if another program trained pretrain_network_g on BGR images, as their authors' code does;
    # false: on RGB. null: BGR for the published files, else RGB. Files that vsr has written are always RGB.
    bgr_g: bool | None = None
    pretrain_network_d: str | None = None  # Checkpoint of network_d to start training from.
    strict_load_d: bool = True  # Fail if keys or shapes in the checkpoint differ from network_d.
    param_key_d: str | None = None  # Entry of the checkpoint of network_d to load; null: as for param_key_g.
    # Training state to start a new run from; later the run resumes from its own states. null: only from its own.
    resume_state: str | None = None


@dataclass(frozen=True, kw_only=True)
class OffsetWatchOptions:
    """Watch the offsets of deformable convolutions: large ones are the first sign of a diverging run."""

    limit: float = 100.0  # Largest allowed mean |offset| of a layer in one step, in pixels of its feature map.
    # Above the limit: log a warning, skip the step, stop the run, or roll back with the settings of on_divergence.
    action: Literal["warn", "skip", "stop", "roll_back"] = "warn"


@dataclass(frozen=True, kw_only=True)
class DivergenceOptions:
    """Diverged runs: more than max_bad_steps skipped steps in a row, or weights that are NaN or infinite."""

    # Stop with a report, or roll back to the newest training state from before the first bad step, and continue.
    action: Literal["stop", "roll_back"] = "stop"
    lr_mul: float = 0.5  # Factor on the learning rate after a roll-back; each further roll-back applies it again.
    # Substrings of the names of the parameters that lr_mul applies to, such as conv_offset; empty: all.
    parts: list[str] | str = field(default_factory=list)
    max_roll_backs: int = 3  # Roll-backs per run before it stops.


@dataclass(frozen=True, kw_only=True)
class FreezeOptions:
    """Freeze parameters of network_g, for the first steps or for the whole run."""

    parts: list[str] | str = field(default_factory=list)  # Substrings of the parameter names to freeze; empty: all.
    except_: list[str] | str = field(default_factory=list)  # Substrings of the names of parameters not to freeze.
    until: int | None = None  # First step that trains all parameters; null: they stay frozen.
    # Require that path.pretrain_network_g holds all frozen parameters; train.mode: freeze sets this.
    pretrained: bool = False


@dataclass(frozen=True, kw_only=True)
class ClipGradOptions:
    """Gradient clipping, applied before each optimiser step."""

    norm: float | None = None  # Largest L2 norm of the whole gradient; NAFNet's recipes use 0.01.
    value: float | None = None  # Largest absolute value of each element of the gradient.


@dataclass(frozen=True, kw_only=True)
class TeacherOptions:
    """A frozen network whose output for the LQ of each batch is a target. With it, datasets.train needs no GT."""

    weights: str  # A checkpoint, a run folder, a published name or an address, as for `vsr restore`.
    # Names in train.losses that compare with the teacher; the others compare with GT. Empty: all, and GT is not used.
    losses: list[str] = field(default_factory=list)
    network: Component | None = component("NETWORKS", default=None)  # null: from its run folder, or detected.
    param_key: str | None = None  # Checkpoint entry to load; null: params_ema, else params, else the whole file.


@dataclass(frozen=True, kw_only=True)
class TrainOptions:
    """Losses, optimisers, schedule and precision of training."""

    total_iter: int  # Number of training steps.
    # Shorten or stretch the recipe by this factor: total_iter, the scheduler and all other numbers of steps.
    fraction: float | None = None
    # Like fraction, but by time: the run measures its speed before step 1, and takes as many steps as fit these hours.
    hours: float | None = None
    # Losses by name; their weighted sum is minimised. BasicSR's pixel_opt: {...} means losses: {pixel: {...}}.
    losses: Mapping[str, Component] = component("LOSSES", default=dict)
    teacher: TeacherOptions | None = None  # A frozen network as the target of losses (distillation); null: none.
    optim_g: Component = component("OPTIMIZERS")  # Optimiser of network_g.
    optim_d: Component | None = component("OPTIMIZERS", default=None)  # Optimiser of network_d.
    # Learning rate schedule of both networks. null: constant learning rate.
    scheduler: Component | None = component("SCHEDULERS", default=None)
    # Augmentations of whole batches, computed on the GPU if there is one, in this order.
    batch_augment: list[Component] = component("BATCH_AUGMENTS", default=list)
    warmup_iter: int = -1  # Steps of linear learning rate warm-up from 0; -1: no warm-up.
    ema_decay: float = 0.0  # Decay per step of the exponential moving average (EMA) of the weights; 0: no EMA.
    # Learning rate factors by substring of the parameter name: {spynet: 0.25}.
    lr_mul: Mapping[str, float] = field(default_factory=dict)
    # Parameters of network_g to freeze. BasicSR's tsa_iter and fix_flow are spellings of it.
    freeze: FreezeOptions | None = None
    clip_grad: ClipGradOptions | None = None  # Gradient clipping; null: off.
    accumulate: int = 1  # Gradient accumulation: batches per training step, whose gradients are averaged.
    # Samples per step (all processes together) that the numbers of steps in this file are meant for.
    reference_batch: int | None = None
    # Choose batch and accumulation by the processes and the memory, so that a step has the samples and the gradient of
    # reference_batch (null: of one process).
    fit_batch: bool = False
    # Multiply all numbers of steps by reference_batch / actual samples per step.
    scale_iterations: bool = False
    precision: Literal["float32", "bfloat16", "float16"] = "float32"  # Mixed precision (autocast); float32: off.
    tf32: bool = True  # TF32 matrix products on GPUs: 10 bits of mantissa, several times as fast as full float32.
    channels_last: bool = False  # NHWC memory format: faster on GPUs in half precision, mostly slower on CPUs.
    # Activation checkpointing: recompute activations in the backward pass; less memory, about a third more time.
    checkpoint_activations: bool = False
    # Compile network_g and the losses with torch.compile, which takes minutes at the start; or the name of its mode.
    compile: bool | Literal["default", "reduce-overhead", "max-autotune", "max-autotune-no-cudagraphs"] = False
    # Let cuDNN time its algorithms for each size of the training crops. null: unless deterministic is set.
    cudnn_benchmark: bool | None = None
    # Use deterministic GPU algorithms where PyTorch has them, and warn of each operation that has none; slower.
    deterministic: bool = False
    net_d_init_iters: int = 0  # First steps that train network_d only.
    net_d_iters: int = 1  # Update network_g in every n-th step only; network_d is updated in every step.
    # Relativistic average GAN loss, as in ESRGAN: compare each image with the mean output for the other kind.
    relativistic: bool = False
    r1_reg_weight: float = 0.0  # Weight of R1 regularisation, the gradient penalty of network_d at GT; 0: off.
    net_d_reg_every: int = 16  # Steps between R1 penalties; each is multiplied by this number.
    # Weight of WGAN-GP's gradient penalty, between GT and restored images; the paper uses 10. 0: off.
    gp_weight: float = 0.0
    # Steps in a row that may be skipped, for NaN or infinite gradients or by offset_watch; then on_divergence applies.
    max_bad_steps: int = 100
    on_divergence: DivergenceOptions = field(default_factory=DivergenceOptions)  # Stop or roll back after a divergence.
    # Limit for the offsets of deformable convolutions; null: not watched.
    offset_watch: OffsetWatchOptions | None = field(default_factory=OffsetWatchOptions)


@dataclass(frozen=True, kw_only=True)
class MetricOptions:
    """One metric, a column of the results."""

    metric: Component = component("METRICS", rest=True)
    better: str | None = None  # 'higher' or 'lower'; null: as the metric defines it.


@dataclass(frozen=True, kw_only=True)
class BestOptions:
    """How the best weights, net_g_best.pth, are chosen."""

    set: str | None = None  # Key in datasets; null: the first one that is not train.
    # Name in val.metrics. null: the first one; a run with a GAN or perceptual loss then hands out its last weights,
    # unless that metric is perceptual.
    metric: str | None = None


@dataclass(frozen=True, kw_only=True)
class EarlyStopOptions:
    """Finish a run before total_iter when the metric of val.best no longer improves."""

    patience: int  # Validations in a row without an improvement, after which the run finishes.
    min_delta: float = 0.0  # An improvement must exceed this, in the unit of the metric.


@dataclass(frozen=True, kw_only=True)
class ValOptions:
    """Validation during training, and tests."""

    val_freq: int | None = None  # Steps between validations; null: after the last step only.
    val_at: list[int] = field(default_factory=list)  # Additional steps to validate after; 0: before the first step.
    weights: Literal["ema", "raw"] = "ema"  # Validate the EMA weights, if there are any, or the trained ones.
    # Precision of validation and tests. Published results use float32.
    precision: Literal["float32", "tf32", "bfloat16", "float16"] = "float32"
    save_img: bool | None = None  # Save all restored frames; null: in tests only, not during training.
    # Further outputs of the network to save as pictures, such as a mask: [mask].
    save_outputs: list[str] = field(default_factory=list)
    # With color: bands, the three bands that pictures show as red, green and blue, from 0; empty: the first three.
    show_bands: list[int] = field(default_factory=list)
    draw_memory: int = 0  # MemoryEDVR: draw the weights of the memory for this many samples of each set.
    suffix: str | None = None  # Suffix of the names of saved images.
    metrics: Mapping[str, MetricOptions] = field(default_factory=dict)  # Metrics by name: {psnr: {type: ...}}.
    # Metrics and totals of a publication. Those of this file are added, and take precedence.
    protocol: str | None = named("PROTOCOLS", default=None)
    # Total of a data set: the mean of the means of its clips, or the mean of all frames.
    totals: Literal["clips", "frames"] = "clips"
    best: BestOptions = field(default_factory=BestOptions)  # Set and metric that choose the best checkpoint.
    early_stop: EarlyStopOptions | None = None  # Finish when validation no longer improves; null: at total_iter.
    # Also measure the bicubically enlarged LQ as a baseline; at scale 1 the LQ itself.
    compare_bicubic: bool = False
    # Clip networks: frames to restore at once, which limits the memory; 0: whole clips.
    chunk: int = 0
    chunk_overlap: int = 6  # Frames that neighbouring chunks share; with 20 BasicVSR loses less than 0.01 dB.
    tile: int = 0  # Restore frames in tiles of this side, in LQ pixels, which limits the memory; 0: whole frames.
    tile_overlap: int = 16  # LQ pixels that neighbouring tiles share.
    auto_tile: bool = True  # When memory runs out, switch to tiles that fit; false: stop with an error.
    self_ensemble: bool = False  # Average the results of the 8 flips and rotations (self-ensemble, '+').
    # Clip networks: append the reversed clip to each clip, and average both results of each frame.
    flip_seq: bool = False
    # Clip networks on data sets of windows: restore the whole window, and measure its middle frame.
    center_frame_only: bool = False


@dataclass(frozen=True, kw_only=True)
class VisdomOptions:
    """Live plots on a Visdom server (`pip install visdom`). If it cannot be reached, a warning is logged."""

    port: int = 7097  # Port of the server: python -m visdom.server -port 7097.
    server: str = "localhost"  # Host name of the server.
    env: str = ""  # Visdom environment for this run; empty: the name of the run.
    timeout: float = 3.0  # Seconds to wait for an answer; after a timeout the run no longer uses the server.


@dataclass(frozen=True, kw_only=True)
class WandbOptions:
    """Log to Weights & Biases (`pip install wandb`)."""

    project: str | None = None  # Name of the W&B project; null: do not log to wandb.
    entity: str | None = None  # User or team; null: your default entity.
    # offline: write files for `wandb sync`. null: the environment variable WANDB_MODE, else online.
    mode: Literal["online", "offline"] | None = None
    resume_id: str | None = None  # Id of the W&B run to continue; null: a resumed run continues its own.


@dataclass(frozen=True, kw_only=True)
class MlflowOptions:
    """Log to MLflow (`pip install mlflow`)."""

    experiment: str = "vsr"  # Name of the MLflow experiment.
    tracking_uri: str | None = None  # Server, or file: sqlite:///mlflow.db; null: MLflow's own default.


@dataclass(frozen=True, kw_only=True)
class TrackioOptions:
    """Log to trackio (`pip install trackio`)."""

    project: str = "vsr"  # Name of the trackio project.
    space_id: str | None = None  # Hugging Face Space to log to; null: files on this machine.


@dataclass(frozen=True, kw_only=True)
class LoggerOptions:
    """Logs and checkpoints. Frequencies are in steps."""

    print_freq: int = 100  # Steps between log lines, in train.log and log.jsonl.
    save_checkpoint_freq: int = 5000  # Steps between checkpoints: training state and weights.
    use_tb_logger: bool = True  # Write scalars and images for TensorBoard.
    keep_last: int = 5  # Number of newest checkpoints to keep, in addition to the best one; at least 2.
    # When a checkpoint cannot be saved, because the disk is full for example: stop after the second failure in a row,
    # or log a warning and continue.
    on_save_error: Literal["stop", "warn"] = "stop"
    log_keys: bool = False  # Add the keys of the step's samples to each line of log.jsonl.
    visdom: VisdomOptions | None = None  # Live plots and images on a Visdom server; null: off.
    wandb: WandbOptions | None = None  # Also log values, images and options to Weights & Biases: {project: NAME}.
    mlflow: MlflowOptions | None = None  # Also log to MLflow: {} or {tracking_uri: ...}.
    trackio: TrackioOptions | None = None  # Also log to trackio: {} or {project: NAME}.


@dataclass(frozen=True, kw_only=True)
class PredictionOptions:
    """Frame prediction: the target, and the folder Results with images of predictions and memory weights."""

    # Prediction target: the next frame, its difference to the last frame, or the optical flow to it.
    test_type: Literal["nextframe", "subtract", "opticalflow"] = "nextframe"
    # Weight of the loss that trains the memory to select the frame most similar to the target. 0: off.
    wsupervised: float = 0.0
    # Fail if there is no training state to resume from. Runs resume from an existing state in any case.
    load: bool = False
    # Write the folder Results: images and weights of a run (needs a validation set), images of a test.
    results: bool = True
    pictures: int = 10  # Number of validation samples to save images of, spread evenly over the set.
    # Name the folders in Results as earlier experiments did, without the type of memory read (pixsim, pixwise).
    legacy_names: bool = False


@dataclass(frozen=True, kw_only=True)
class DistOptions:
    """Distributed training."""

    timeout: float = 600.0  # Seconds that a process waits for the others before all of them stop.


@dataclass(frozen=True, kw_only=True)
class FileOptions:
    """Option file inheritance. A file with `base` states only what differs from the base: sections are merged; lists,
    and components of another `type`, are replaced; null removes a data set, a loss or a metric; a section that is left
    empty keeps that of the base. The log names what is removed. The complete options are saved in the run folder."""

    base: str | None = None  # Another option file, relative to this one, or the name of a recipe.


@dataclass(frozen=True, kw_only=True)
class Options:
    """The top level of an option file."""

    name: str  # Name of the run and of its folders in experiments/ and results/.
    model_type: str = named("MODELS")  # Model class, which trains and restores: images, videos, stereo pairs ...
    scale: int = 1  # Upscaling factor, GT size / LQ size.
    # Channels of all images. gray: one channel, the luma. bands: the channels of the data as they are, in any number.
    color: Literal["rgb", "gray", "bands"] = "rgb"
    arrays: ArrayOptions = field(default_factory=ArrayOptions)  # Range of values and axes of .npy and TIFF files.
    manual_seed: int = 0  # Random seed of initial weights, order of samples, crops, augmentation and dropout.
    imports: list[str] = field(default_factory=list)  # Python modules to import, which register your own classes.
    basicsr: str | None = None  # Folder of a fork of BasicSR: its code is run, and its classes replace those of vsr.
    find_unused_parameters: bool = False  # Allow parameters without a gradient; slower with several processes.
    datasets: Mapping[str, DatasetOptions] = field(default_factory=dict)  # Data sets: train, val, val_2, test ...
    network_g: Component = component("NETWORKS")  # The network that restores (generator).
    network_d: Component | None = component("NETWORKS", default=None)  # Discriminator, for train.losses.gan.
    path: PathOptions = field(default_factory=PathOptions)  # Checkpoints to load, folders to write to.
    train: TrainOptions | None = None  # Losses, optimisers, schedule; required for training.
    val: ValOptions = field(default_factory=ValOptions)  # Validation and tests.
    logger: LoggerOptions = field(default_factory=LoggerOptions)  # Logs and checkpoints.
    prediction: PredictionOptions | None = of_models()  # Frame prediction (PredictionModel); null: all defaults.
    # Sections that the model class names in option_sections; or further options for a class written for BasicSR, merged
    # into its self.opt.
    extra: Mapping[str, Any] | None = of_models()
    dist: DistOptions = field(default_factory=DistOptions)  # Distributed training.
