"""The section ``train`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import REQUIRED, Component, Trait, component, option

# These arguments mean the same in every class of a kind, as in BasicSR. So their traits also apply to users' classes.
OF_NETWORKS = dict.fromkeys(("use_checkpoint", "cpu_cache_length"), Trait(affects="speed"))
_OF_OPTIMIZERS = {"lr": Trait(affects="rates")}
_OF_SCHEDULES = dict.fromkeys(("periods", "milestones", "restarts", "T_max", "total_iter"), Trait(steps="count"))

_BAD_DECAY = "expected 0 (no average) or more, and less than 1, got {}. Try 0.999."


@dataclass(frozen=True, kw_only=True)
class OffsetWatchOptions:
    """Check the offsets of deformable convolutions. Large offsets are the first sign that a run diverges."""

    # Limit for the mean absolute offset of a layer in one step, in pixels of the layer's feature map.
    limit: float = option(100.0, "result", least=0)
    # What happens when an offset is above the limit: log a warning, skip the step, stop the run, or roll back to an
    # earlier training state with the settings of on_divergence.
    action: Literal["warn", "skip", "stop", "roll_back"] = option("warn", "result")


@dataclass(frozen=True, kw_only=True)
class DivergenceOptions:
    """A run has diverged if it skips more than max_bad_steps steps in a row, or if its weights are NaN or infinite."""

    # stop: the run stops with a report. roll_back: the run loads the newest training state from before the first bad
    # step, and continues from there.
    action: Literal["stop", "roll_back"] = option("stop", "result")
    # A roll-back multiplies the learning rate by this factor. Each further roll-back multiplies it again.
    lr_mul: float = option(0.5, "result", above=0, most=1)
    # lr_mul applies to the parameters whose names contain one of these strings, such as conv_offset. Empty: all
    # parameters.
    parts: list[str] | str = option(list, "result")
    # Largest number of roll-backs in a run. If the run diverges once more, it stops.
    max_roll_backs: int = option(3, "result", least=1)


@dataclass(frozen=True, kw_only=True)
class FreezeOptions:
    """Freeze parameters of network_g, for the first steps or for the whole run."""

    # Freeze the parameters whose names contain one of these strings. Empty: all parameters.
    parts: list[str] | str = option(list, "result")
    # Do not freeze the parameters whose names contain one of these strings.
    except_: list[str] | str = option(list, "result")
    # First step (iteration) that trains all parameters. null: the parameters stay frozen for the whole run.
    until: int | None = option(None, "result", least=1, steps="first")
    # Start only if the checkpoint path.pretrain_network_g holds all frozen parameters. train.mode: freeze sets this
    # option.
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
    """Knowledge distillation. A frozen teacher network restores the LQ of each batch, and its output is the target of
    losses. If all losses use the teacher, datasets.train needs no GT."""

    # Weights of the teacher, as for `vsr restore`: a checkpoint, a run folder, the name of published weights, or a URL.
    weights: str = option(REQUIRED, "result", locates="recorded")
    # Names of the losses in train.losses whose target is the teacher's output. The other losses keep GT as their
    # target. Empty: all losses use the teacher's output, and GT is not used.
    losses: list[str] = option(list, "result")
    # Network of the teacher. null: vsr reads it from the teacher's run folder, or detects it from the weights.
    network: Component | None = component("NETWORKS", "result", default=None, keys=OF_NETWORKS)
    # Entry of the checkpoint that holds the weights. null: vsr takes params_ema if the file has it, otherwise params,
    # otherwise the whole file.
    param_key: str | None = option(None, "result")


@dataclass(frozen=True, kw_only=True)
class TrainOptions:
    """Losses, optimisers, schedule and precision of training."""

    # Number of training steps (iterations).
    total_iter: int = option(REQUIRED, "length", least=1, steps="count", decides="steps", basicsr=True)
    # Shorten or stretch the recipe by this factor. It scales total_iter, the scheduler and all other numbers of steps
    # (iterations).
    fraction: float | None = option(None, "rates", above=0, decides="budget")
    # Fit the recipe into this many hours. The run measures its speed before step 1, and then scales the recipe as
    # fraction does.
    hours: float | None = option(None, "rates", above=0, decides="budget")
    # The losses, each under a name. Training minimises their weighted sum. BasicSR's pixel_opt: {...} means losses:
    # {pixel: {...}}.
    losses: Mapping[str, Component] = component("LOSSES", "result", default=dict)
    # Knowledge distillation: a frozen network whose output is the target of losses. null: no teacher.
    teacher: TeacherOptions | None = option(None, "result")
    # Optimiser of network_g.
    optim_g: Component = component("OPTIMIZERS", "result", basicsr=True, keys=_OF_OPTIMIZERS)
    # Optimiser of network_d.
    optim_d: Component | None = component(
        "OPTIMIZERS", "result", default=None, needs_d=True, basicsr=True, keys=_OF_OPTIMIZERS
    )
    # Learning rate schedule of both networks. null: constant learning rate.
    scheduler: Component | None = component("SCHEDULERS", "rates", default=None, basicsr=True, keys=_OF_SCHEDULES)
    # Augmentations of whole batches, applied in the order of this list. They run on the GPU if there is one.
    batch_augment: list[Component] = component("BATCH_AUGMENTS", "result", default=list)
    # Number of warm-up steps (iterations), in which the learning rate rises linearly from 0. -1: no warm-up.
    warmup_iter: int = option(-1, "rates", least=-1, steps="count", basicsr=True)
    # Decay per step of the exponential moving average (EMA) of the weights; 0: no EMA.
    ema_decay: float = option(0.0, "result", least=0, below=1, message=_BAD_DECAY, basicsr=True)
    # Learning rate factors for parts of the network. With {spynet: 0.25}, the parameters whose names contain spynet get
    # a quarter of the learning rate.
    lr_mul: Mapping[str, float] = option(dict, "rates", least=0)
    # Parameters of network_g to freeze. vsr translates BasicSR's tsa_iter and fix_flow into this option.
    freeze: FreezeOptions | None = option(None, "result")
    # Gradient clipping; null: off.
    clip_grad: ClipGradOptions | None = option(None, "result")
    # Gradient accumulation: the number of batches per training step. Their gradients are averaged.
    accumulate: int = option(1, "result", least=1, decides="batch")
    # Total batch size that this file was written for: the samples per step of all processes together.
    reference_batch: int | None = option(None, "result", least=1, decides="batch")
    # The batch of one GPU that this file was written for, on which summed losses and batch norms depend. null:
    # batch_size_per_gpu. If --set or a file with a base changes batch_size_per_gpu, but keeps reference_batch, vsr
    # enters the earlier value here.
    reference_batch_per_gpu: int | None = option(None, "result", least=1, decides="batch")
    # Choose the batch size and the gradient accumulation for the number of processes and the available memory (VRAM). A
    # step then has the samples and the gradient of reference_batch. If reference_batch is null, a step has
    # batch_size_per_gpu x accumulate samples, on any number of processes. null: true if a step would not have the
    # samples or the gradient of reference_batch otherwise.
    fit_batch: bool | None = option(None, "result")
    # Multiply all numbers of steps (iterations) by reference_batch / actual samples per step. A smaller batch then
    # trains for more steps.
    scale_iterations: bool = option(False, "rates", decides="batch")
    # Take all that this GPU and this network can use: a CUDA graph, compiled blocks, channels-last and bfloat16. It
    # sets precision, channels_last and compile to auto, unless they are stated.
    fast: bool = option(False, "speed")
    # Mixed precision (AMP, autocast). float32: no mixed precision. auto: bfloat16 on a GPU that has it, else float32;
    # the run stores the choice.
    precision: Literal["float32", "bfloat16", "float16", "auto"] = option("float32", "result")
    # Use TF32 for matrix products on GPUs. TF32 has a mantissa of 10 bits, and is several times as fast as full
    # float32.
    tf32: bool = option(True, "result")
    # Use the NHWC memory format. It is faster on GPUs in half precision, and usually slower on CPUs. auto: on a GPU in
    # half precision, for vsr's networks and for a class that sets channels_last = True.
    channels_last: bool | Literal["auto"] = option(False, "speed", in_step=True)
    # Activation checkpointing (gradient checkpointing): recompute the activations in the backward pass. Training then
    # needs less memory (VRAM), and about a third more time.
    checkpoint_activations: bool = option(False, "speed")
    # Compile the repeated blocks of network_g with torch.compile, which takes a while at the first start. The value is
    # true, or the name of a mode of torch.compile. auto: on a GPU with Triton, for the networks that cuda_graph takes.
    compile: bool | Literal["auto", "default", "reduce-overhead", "max-autotune", "max-autotune-no-cudagraphs"] = (
        option(False, "speed")
    )
    # Replay the passes and the update as CUDA graphs, with the same result. Your own class, or one in an edited file
    # of vsr, needs replayable = True. null: with fast, and with the modes reduce-overhead and max-autotune of compile.
    cuda_graph: bool | None = option(None, "speed")
    # Let cuDNN time its algorithms for each size of the training crops, and use the fastest. null: on, unless
    # deterministic is set or the batches come in more than 16 sizes.
    cudnn_benchmark: bool | None = option(None, "speed")
    # Use deterministic GPU algorithms where PyTorch has them, and warn about each operation that has no such algorithm.
    # Training is then slower.
    deterministic: bool = option(False, "speed")
    # Number of steps (iterations) at the start of the run that train only network_d.
    net_d_init_iters: int = option(0, "result", least=0, steps="count", needs_d=True, basicsr=True)
    # Update network_g only in every n-th step. network_d is updated in every step.
    net_d_iters: int = option(1, "result", least=1, steps="fixed", needs_d=True, basicsr=True)
    # Use the relativistic average GAN loss of ESRGAN. It compares the discriminator's output for each real image with
    # its mean output for the restored images, and the other way round.
    relativistic: bool = option(False, "result", needs_d=True)
    # Weight of R1 regularisation, which penalises the gradient of network_d on GT images. 0: off.
    r1_reg_weight: float = option(0.0, "result", least=0, needs_d=True, basicsr=True)
    # Apply the R1 penalty only in every n-th step. The penalty is multiplied by n to make up for the other steps.
    net_d_reg_every: int = option(16, "result", least=1, steps="fixed", per_stage=True, basicsr=True)
    # Weight of the gradient penalty of WGAN-GP, which is computed on mixtures of GT and restored images. The paper uses
    # 10. 0: off.
    gp_weight: float = option(0.0, "result", least=0, needs_d=True)
    # Largest number of steps in a row that may be skipped, because of NaN or infinite gradients or by offset_watch.
    # After that, on_divergence applies.
    max_bad_steps: int = option(100, "result", least=1, steps="fixed")
    # What happens when the run diverges: it stops, or it rolls back to an earlier training state.
    on_divergence: DivergenceOptions = option(DivergenceOptions, "result")
    # Limit for the offsets of deformable convolutions. null: the offsets are not checked.
    offset_watch: OffsetWatchOptions | None = option(OffsetWatchOptions, "result")
