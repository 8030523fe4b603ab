"""The option file as frozen dataclasses: every key with its type, default and meaning.

A node of the file is one of two things. A *section* is one of the dataclasses below; its fields are its keys, and the
comment at each field is its description in docs/options.md. A *component* is a registered class: a ``type`` and the
arguments of its constructor, whose signature is the schema. In a section with a field ``component(..., rest=True)`` all
keys that are not fields of the section belong to that component.
"""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from vsr.config.fields import REQUIRED, Trait, option
from vsr.config.fields import Component as Component
from vsr.config.fields import component as component
from vsr.config.fields import key_of as key_of
from vsr.config.fields import named as named
from vsr.config.fields import of_models as of_models

# Arguments that mean the same in every class of a kind, as in BasicSR; so they also hold for users' classes.
_OF_DATA_SETS = dict.fromkeys(("cache_*", "io_backend"), Trait(affects="speed"))
_OF_NETWORKS = dict.fromkeys(("use_checkpoint", "cpu_cache_length"), Trait(affects="speed"))
_OF_OPTIMIZERS = {"lr": Trait(affects="rates")}
_OF_SCHEDULES = dict.fromkeys(("periods", "milestones", "restarts", "T_max", "total_iter"), Trait(steps="count"))
_OF_BASICSR_MODELS = dict.fromkeys(("train.tsa_iter", "train.fix_flow"), Trait(steps="first"))


@dataclass(frozen=True, kw_only=True)
class DatasetPart:
    """One of the data sets that a MixedDataset draws from. All other keys are arguments of that data set."""

    dataset: Component = component("DATASETS", "result", rest=True, keys=_OF_DATA_SETS)
    # Applied to GT in this order to make LQ.
    degradations: list[Component] = component("DEGRADATIONS", "result", default=list)
    # Prefix of the sample keys; empty: the number of the part.
    name: str = option("", "logs")
    # Probability of drawing from this part, relative to the weights of the others. null (for all parts): their lengths.
    weight: float | None = option(None, "result", least=0)


@dataclass(frozen=True, kw_only=True)
class ScheduleEntry:
    """The sizes of training batches from a step on. A size that is null stays as it was before this step."""

    # First step with these sizes.
    from_step: int = option(REQUIRED, "result", least=1, steps="next")
    # Side of the crops, or [height, width], in GT pixels.
    gt_size: int | list[int] | None = option(None, "result", least=1)
    # Frames of a clip.
    num_frame: int | None = option(None, "result", least=1)
    # Samples per process and batch.
    batch_size_per_gpu: int | None = option(None, "result", least=1)


@dataclass(frozen=True, kw_only=True)
class DatasetOptions:
    """One data set and its loader. All other keys are arguments of the data set."""

    dataset: Component = component("DATASETS", "result", rest=True, keys=_OF_DATA_SETS)
    # Applied to GT in this order to make LQ.
    degradations: list[Component] = component("DEGRADATIONS", "result", default=list)
    # Name in logs, results and TensorBoard; empty: the key of this section.
    name: str = option("", "measurement")
    # Expected fingerprint of the images, as `vsr data check` prints it; other images cause a warning. null: no check.
    fingerprint: str | None = option(None, "logs")
    # Samples per process and batch; validation always uses 1.
    batch_size_per_gpu: int = option(1, "result", least=1)
    # Training: stages with other sizes, by any names: {large: {from_step: 100001, gt_size: 256}}.
    schedule: Mapping[str, ScheduleEntry] = option(dict, "result")
    # Restormer's form of a schedule: the steps of each stage.
    iters: list[int] = option(list, "result", least=1, steps="count")
    # With iters: gt_size of each stage, at most gt_size.
    gt_sizes: list[int] = option(list, "result", least=1)
    # With iters: each batch, at most batch_size_per_gpu.
    mini_batch_sizes: list[int] = option(list, "result", least=1)
    # Loader workers per process; 0: load in the training process itself.
    num_worker_per_gpu: int = option(2, "speed", least=0)
    # Number of times that an epoch repeats the data set.
    dataset_enlarge_ratio: int = option(1, "result", least=1)
    # Batches that each worker loads in advance.
    num_prefetch_queue: int = option(2, "speed", least=1)
    # How worker processes start. null: the fastest method that is safe on this system.
    worker_start_method: Literal["fork", "forkserver", "spawn"] | None = option(None, "speed")
    # Seconds to wait for a batch from a worker before the run stops with an error.
    timeout: float = option(300.0, "speed", above=0)
    # Training samples that cannot be read: stop the run, or skip them and draw others.
    on_bad_sample: Literal["stop", "skip"] = option("stop", "result")
    # Unreadable samples that on_bad_sample: skip tolerates; one more stops the run.
    max_bad_samples: int = option(100, "result", least=0)


@dataclass(frozen=True, kw_only=True)
class ArrayOptions:
    """How the data sets and `vsr restore` read and write arrays: .npy files, and TIFF files of any bands."""

    # The values in the files that become 0 and 1: [low, high]. null: uint8 and uint16 span their type, and all other
    # values must lie in [0, 1].
    range: list[float] | None = option(None, "result")
    # The same for LQ, if it differs from GT; null: as range.
    lq_range: list[float] | None = option(None, "result")
    # Order of the axes of a picture; a clip has the frames in front. null: hwc, or the order that a TIFF file states.
    axes: Literal["hwc", "chw"] | None = option(None, "result")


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
class OffsetWatchOptions:
    """Watch the offsets of deformable convolutions: large ones are the first sign of a diverging run."""

    # Largest allowed mean |offset| of a layer in one step, in pixels of its feature map.
    limit: float = option(100.0, "result", least=0)
    # Above the limit: log a warning, skip the step, stop the run, or roll back with the settings of on_divergence.
    action: Literal["warn", "skip", "stop", "roll_back"] = option("warn", "result")


@dataclass(frozen=True, kw_only=True)
class DivergenceOptions:
    """Diverged runs: more than max_bad_steps skipped steps in a row, or weights that are NaN or infinite."""

    # Stop with a report, or roll back to the newest training state from before the first bad step, and continue.
    action: Literal["stop", "roll_back"] = option("stop", "result")
    # Factor on the learning rate after a roll-back; each further roll-back applies it again.
    lr_mul: float = option(0.5, "result", above=0, most=1)
    # Substrings of the names of the parameters that lr_mul applies to, such as conv_offset; empty: all.
    parts: list[str] | str = option(list, "result")
    # Roll-backs per run before it stops.
    max_roll_backs: int = option(3, "result", least=1)


@dataclass(frozen=True, kw_only=True)
class FreezeOptions:
    """Freeze parameters of network_g, for the first steps or for the whole run."""

    # Substrings of the parameter names to freeze; empty: all.
    parts: list[str] | str = option(list, "result")
    # Substrings of the names of parameters not to freeze.
    except_: list[str] | str = option(list, "result")
    # First step that trains all parameters; null: they stay frozen.
    until: int | None = option(None, "result", least=1, steps="first")
    # Require that path.pretrain_network_g holds all frozen parameters; train.mode: freeze sets this.
    pretrained: bool = option(False, "result")


@dataclass(frozen=True, kw_only=True)
class ClipGradOptions:
    """Gradient clipping, applied before each optimiser step."""

    # Largest L2 norm of the whole gradient; NAFNet's recipes use 0.01.
    norm: float | None = option(None, "result", above=0)
    # Largest absolute value of each element of the gradient.
    value: float | None = option(None, "result", above=0)


@dataclass(frozen=True, kw_only=True)
class TeacherOptions:
    """A frozen network whose output for the LQ of each batch is a target. With it, datasets.train needs no GT."""

    # A checkpoint, a run folder, a published name or an address, as for `vsr restore`.
    weights: str = option(REQUIRED, "result")
    # Names in train.losses that compare with the teacher; the others compare with GT. Empty: all, and GT is not used.
    losses: list[str] = option(list, "result")
    # null: from its run folder, or detected.
    network: Component | None = component("NETWORKS", "result", default=None, keys=_OF_NETWORKS)
    # Checkpoint entry to load; null: params_ema, else params, else the whole file.
    param_key: str | None = option(None, "result")


@dataclass(frozen=True, kw_only=True)
class TrainOptions:
    """Losses, optimisers, schedule and precision of training."""

    # Number of training steps.
    total_iter: int = option(REQUIRED, "length", least=1, steps="count", basicsr=True)
    # Shorten or stretch the recipe by this factor: total_iter, the scheduler and all other numbers of steps.
    fraction: float | None = option(None, "rates", above=0)
    # Like fraction, but by time: the run measures its speed before step 1, and takes as many steps as fit these hours.
    hours: float | None = option(None, "rates", above=0)
    # Losses by name; their weighted sum is minimised. BasicSR's pixel_opt: {...} means losses: {pixel: {...}}.
    losses: Mapping[str, Component] = component("LOSSES", "result", default=dict)
    # A frozen network as the target of losses (distillation); null: none.
    teacher: TeacherOptions | None = option(None, "result")
    # Optimiser of network_g.
    optim_g: Component = component("OPTIMIZERS", "result", basicsr=True, keys=_OF_OPTIMIZERS)
    # Optimiser of network_d.
    optim_d: Component | None = component(
        "OPTIMIZERS", "result", default=None, needs_d=True, basicsr=True, keys=_OF_OPTIMIZERS
    )
    # Learning rate schedule of both networks. null: constant learning rate.
    scheduler: Component | None = component("SCHEDULERS", "rates", default=None, basicsr=True, keys=_OF_SCHEDULES)
    # Augmentations of whole batches, computed on the GPU if there is one, in this order.
    batch_augment: list[Component] = component("BATCH_AUGMENTS", "result", default=list)
    # Steps of linear learning rate warm-up from 0; -1: no warm-up.
    warmup_iter: int = option(-1, "rates", least=-1, steps="count", basicsr=True)
    # Decay per step of the exponential moving average (EMA) of the weights; 0: no EMA.
    ema_decay: float = option(0.0, "result", least=0, below=1, advice="Try 0.999, or 0 for no average.", basicsr=True)
    # Learning rate factors by substring of the parameter name: {spynet: 0.25}.
    lr_mul: Mapping[str, float] = option(dict, "rates", least=0)
    # Parameters of network_g to freeze. BasicSR's tsa_iter and fix_flow are spellings of it.
    freeze: FreezeOptions | None = option(None, "result")
    # Gradient clipping; null: off.
    clip_grad: ClipGradOptions | None = option(None, "result")
    # Gradient accumulation: batches per training step, whose gradients are averaged.
    accumulate: int = option(1, "result", least=1)
    # Samples per step (all processes together) that the numbers of steps in this file are meant for.
    reference_batch: int | None = option(None, "result", least=1)
    # Choose batch and accumulation by the processes and the memory, so that a step has the samples and the gradient of
    # reference_batch (null: of one process).
    fit_batch: bool = option(False, "result")
    # Multiply all numbers of steps by reference_batch / actual samples per step.
    scale_iterations: bool = option(False, "rates")
    # Mixed precision (autocast); float32: off.
    precision: Literal["float32", "bfloat16", "float16"] = option("float32", "result")
    # TF32 matrix products on GPUs: 10 bits of mantissa, several times as fast as full float32.
    tf32: bool = option(True, "result")
    # NHWC memory format: faster on GPUs in half precision, mostly slower on CPUs.
    channels_last: bool = option(False, "speed")
    # Activation checkpointing: recompute activations in the backward pass; less memory, about a third more time.
    checkpoint_activations: bool = option(False, "speed")
    # Compile network_g and the losses with torch.compile, which takes minutes at the start; or the name of its mode.
    compile: bool | Literal["default", "reduce-overhead", "max-autotune", "max-autotune-no-cudagraphs"] = option(
        False, "speed"
    )
    # Let cuDNN time its algorithms for each size of the training crops. null: unless deterministic is set.
    cudnn_benchmark: bool | None = option(None, "speed")
    # Use deterministic GPU algorithms where PyTorch has them, and warn of each operation that has none; slower.
    deterministic: bool = option(False, "speed")
    # First steps that train network_d only.
    net_d_init_iters: int = option(0, "result", least=0, steps="count", needs_d=True, basicsr=True)
    # Update network_g in every n-th step only; network_d is updated in every step.
    net_d_iters: int = option(1, "result", least=1, steps="fixed", needs_d=True, basicsr=True)
    # Relativistic average GAN loss, as in ESRGAN: compare each image with the mean output for the other kind.
    relativistic: bool = option(False, "result", needs_d=True)
    # Weight of R1 regularisation, the gradient penalty of network_d at GT; 0: off.
    r1_reg_weight: float = option(0.0, "result", least=0, needs_d=True, basicsr=True)
    # Steps between R1 penalties; each is multiplied by this number.
    net_d_reg_every: int = option(16, "result", least=1, steps="fixed", per_stage=True, basicsr=True)
    # Weight of WGAN-GP's gradient penalty, between GT and restored images; the paper uses 10. 0: off.
    gp_weight: float = option(0.0, "result", least=0, needs_d=True)
    # Steps in a row that may be skipped, for NaN or infinite gradients or by offset_watch; then on_divergence applies.
    max_bad_steps: int = option(100, "result", least=1, steps="fixed")
    # Stop or roll back after a divergence.
    on_divergence: DivergenceOptions = option(DivergenceOptions, "result")
    # Limit for the offsets of deformable convolutions; null: not watched.
    offset_watch: OffsetWatchOptions | None = option(OffsetWatchOptions, "result")


@dataclass(frozen=True, kw_only=True)
class MetricOptions:
    """One metric, a column of the results."""

    metric: Component = component("METRICS", "measurement", rest=True)
    # 'higher' or 'lower'; null: as the metric defines it.
    better: str | None = option(None, "measurement")


@dataclass(frozen=True, kw_only=True)
class BestOptions:
    """How the best weights, net_g_best.pth, are chosen."""

    # Key in datasets; null: the first one that is not train.
    set: str | None = option(None, "measurement")
    # Name in val.metrics. null: the first one; a run with a GAN or perceptual loss then hands out its last weights,
    # unless that metric is perceptual.
    metric: str | None = option(None, "measurement")


@dataclass(frozen=True, kw_only=True)
class EarlyStopOptions:
    """Finish a run before total_iter when the metric of val.best no longer improves."""

    # Validations in a row without an improvement, after which the run finishes.
    patience: int = option(REQUIRED, "length", least=1)
    # An improvement must exceed this, in the unit of the metric.
    min_delta: float = option(0.0, "length", least=0)


@dataclass(frozen=True, kw_only=True)
class ValOptions:
    """Validation during training, and tests."""

    # Steps between validations; null: after the last step only.
    val_freq: int | None = option(None, "measurement", least=1, steps="interval", basicsr=True)
    # Additional steps to validate after; 0: before the first step.
    val_at: list[int] = option(list, "measurement", least=0, steps="count")
    # Validate the EMA weights, if there are any, or the trained ones.
    weights: Literal["ema", "raw"] = option("ema", "measurement")
    # Precision of validation and tests. Published results use float32.
    precision: Literal["float32", "tf32", "bfloat16", "float16"] = option("float32", "measurement")
    # Save all restored frames; null: in tests only, not during training.
    save_img: bool | None = option(None, "logs", basicsr=True)
    # Further outputs of the network to save as pictures, such as a mask: [mask].
    save_outputs: list[str] = option(list, "logs")
    # With color: bands, the three bands that pictures show as red, green and blue, from 0; empty: the first three.
    show_bands: list[int] = option(list, "logs")
    # MemoryEDVR: draw the weights of the memory for this many samples of each set.
    draw_memory: int = option(0, "logs", least=0)
    # Suffix of the names of saved images.
    suffix: str | None = option(None, "logs", basicsr=True)
    # Metrics by name: {psnr: {type: ...}}.
    metrics: Mapping[str, MetricOptions] = option(dict, "measurement", basicsr=True)
    # Metrics and totals of a publication. Those of this file are added, and take precedence.
    protocol: str | None = named("PROTOCOLS", "measurement", default=None)
    # Total of a data set: the mean of the means of its clips, or the mean of all frames.
    totals: Literal["clips", "frames"] = option("clips", "measurement")
    # Set and metric that choose the best checkpoint.
    best: BestOptions = option(BestOptions, "measurement")
    # Finish when validation no longer improves; null: at total_iter.
    early_stop: EarlyStopOptions | None = option(None, "length")
    # Also measure the bicubically enlarged LQ as a baseline; at scale 1 the LQ itself.
    compare_bicubic: bool = option(False, "measurement")
    # Clip networks: frames to restore at once, which limits the memory; 0: whole clips.
    chunk: int = option(0, "measurement", least=0)
    # Frames that neighbouring chunks share; with 20 BasicVSR loses less than 0.01 dB.
    chunk_overlap: int = option(6, "measurement", least=0)
    # Restore frames in tiles of this side, in LQ pixels, which limits the memory; 0: whole frames.
    tile: int = option(0, "measurement", least=0)
    # LQ pixels that neighbouring tiles share.
    tile_overlap: int = option(16, "measurement", least=0)
    # When memory runs out, switch to tiles that fit; false: stop with an error.
    auto_tile: bool = option(True, "measurement")
    # Average the results of the 8 flips and rotations (self-ensemble, '+').
    self_ensemble: bool = option(False, "measurement")
    # Clip networks: append the reversed clip to each clip, and average both results of each frame.
    flip_seq: bool = option(False, "measurement", basicsr=True)
    # Clip networks on data sets of windows: restore the whole window, and measure its middle frame.
    center_frame_only: bool = option(False, "measurement", basicsr=True)


@dataclass(frozen=True, kw_only=True)
class VisdomOptions:
    """Live plots on a Visdom server (`pip install visdom`). If it cannot be reached, a warning is logged."""

    # Port of the server: python -m visdom.server -port 7097.
    port: int = option(7097, "logs", least=1, most=65535)
    # Host name of the server.
    server: str = option("localhost", "logs")
    # Visdom environment for this run; empty: the name of the run.
    env: str = option("", "logs")
    # Seconds to wait for an answer; after a timeout the run no longer uses the server.
    timeout: float = option(3.0, "logs", above=0)


@dataclass(frozen=True, kw_only=True)
class WandbOptions:
    """Log to Weights & Biases (`pip install wandb`)."""

    # Name of the W&B project; null: do not log to wandb.
    project: str | None = option(None, "logs")
    # User or team; null: your default entity.
    entity: str | None = option(None, "logs")
    # offline: write files for `wandb sync`. null: the environment variable WANDB_MODE, else online.
    mode: Literal["online", "offline"] | None = option(None, "logs")
    # Id of the W&B run to continue; null: a resumed run continues its own.
    resume_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class MlflowOptions:
    """Log to MLflow (`pip install mlflow`)."""

    # Name of the MLflow experiment.
    experiment: str = option("vsr", "logs")
    # Server, or file: sqlite:///mlflow.db; null: MLflow's own default.
    tracking_uri: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class TrackioOptions:
    """Log to trackio (`pip install trackio`)."""

    # Name of the trackio project.
    project: str = option("vsr", "logs")
    # Hugging Face Space to log to; null: files on this machine.
    space_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class LoggerOptions:
    """Logs and checkpoints. Frequencies are in steps."""

    # Steps between log lines, in train.log and log.jsonl.
    print_freq: int = option(100, "logs", least=1, steps="interval")
    # Steps between checkpoints: training state and weights.
    save_checkpoint_freq: int = option(5000, "logs", least=1, steps="interval")
    # Write scalars and images for TensorBoard.
    use_tb_logger: bool = option(True, "logs")
    # Number of newest checkpoints to keep, in addition to the best one; at least 2.
    keep_last: int = option(5, "logs", least=2)
    # When a checkpoint cannot be saved, because the disk is full for example: stop after the second failure in a row,
    # or log a warning and continue.
    on_save_error: Literal["stop", "warn"] = option("stop", "logs")
    # Add the keys of the step's samples to each line of log.jsonl.
    log_keys: bool = option(False, "logs")
    # Live plots and images on a Visdom server; null: off.
    visdom: VisdomOptions | None = option(None, "logs")
    # Also log values, images and options to Weights & Biases: {project: NAME}.
    wandb: WandbOptions | None = option(None, "logs")
    # Also log to MLflow: {} or {tracking_uri: ...}.
    mlflow: MlflowOptions | None = option(None, "logs")
    # Also log to trackio: {} or {project: NAME}.
    trackio: TrackioOptions | None = option(None, "logs")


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
    network_g: Component = component("NETWORKS", "result", basicsr=True, keys=_OF_NETWORKS)
    # Discriminator, for train.losses.gan.
    network_d: Component | None = component(
        "NETWORKS", "result", default=None, per_stage=True, basicsr=True, keys=_OF_NETWORKS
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
