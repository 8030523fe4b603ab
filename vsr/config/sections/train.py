"""The section ``train`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import REQUIRED, Component, Trait, component, option

# These arguments mean the same in every class of a kind, as in BasicSR; so they also hold for users' classes.
OF_NETWORKS = dict.fromkeys(("use_checkpoint", "cpu_cache_length"), Trait(affects="speed"))
_OF_OPTIMIZERS = {"lr": Trait(affects="rates")}
_OF_SCHEDULES = dict.fromkeys(("periods", "milestones", "restarts", "T_max", "total_iter"), Trait(steps="count"))

_BAD_DECAY = "expected 0 (no average) or more, and less than 1, got {}. Try 0.999."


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
    network: Component | None = component("NETWORKS", "result", default=None, keys=OF_NETWORKS)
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
    ema_decay: float = option(0.0, "result", least=0, below=1, message=_BAD_DECAY, basicsr=True)
    # Learning rate factors by substring of the parameter name: {spynet: 0.25}.
    lr_mul: Mapping[str, float] = option(dict, "rates", least=0)
    # Parameters of network_g to freeze. BasicSR's tsa_iter and fix_flow are spellings of it.
    freeze: FreezeOptions | None = option(None, "result")
    # Gradient clipping; null: off.
    clip_grad: ClipGradOptions | None = option(None, "result")
    # Gradient accumulation: batches per training step, whose gradients are averaged.
    accumulate: int = option(1, "result", least=1)
    # Samples per step (all processes together) that this file is meant for.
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
