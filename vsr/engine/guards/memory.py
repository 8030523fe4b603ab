"""Find out before the first step whether the batches fit into the memory, and give advice if a step runs out of it.

``try_largest`` tries the later phases of a schedule. ``largest_that_fits`` searches the batch size for train.fit_batch.
"""

import contextlib
import logging
import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

import psutil
import torch
from torch import Tensor

from vsr.config import Options
from vsr.engine.planning.reference_batch import fits_batch
from vsr.engine.planning.size_schedule import Phase
from vsr.engine.steps import StepBatches
from vsr.interfaces import spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.processes import dist, logs
from vsr.reports.tracking.log import memory as peak_megabytes
from vsr.utils.memory import empty_cache, free_memory, out_of_memory, usage, without_spilling
from vsr.utils.precision import half_precision
from vsr.weights.model_class import steps_itself

log = logging.getLogger(__name__)

USABLE = 0.85  # share of the free memory that a step may take; the rest is for fragmentation and validation


def try_largest(phases: Sequence[tuple[Phase, Batch]], build: Callable[[], RestorationModel]) -> None:
    """Try the phases with the largest batch and the largest sample for out-of-memory errors, except the first.

    A model is built for this and discarded, so that the run's own model is as it would be without the trial.

    Args:
        phases: The phases that are left, each with one of its samples.

    Raises:
        RuntimeError: Out of memory.
    """
    batches = [phase.values(sample) for phase, sample in phases]
    samples = [
        (size // phase.section.batch_size_per_gpu, size) for size, (phase, _) in zip(batches, phases, strict=True)
    ]
    for number in sorted({batches.index(max(batches)), samples.index(max(samples))} - {0}):
        phase, sample = phases[number]
        log.info("trying the memory for %s", phase.describe(sample))
        _two_steps(build(), phase, sample)
        empty_cache()
        if torch.cuda.is_available():
            log.info("they fit, with a peak of %.0f MB", torch.cuda.max_memory_allocated() / 1e6)
            torch.cuda.reset_peak_memory_stats()
        dist.wait_for_all()


def _two_steps(model: RestorationModel, phase: Phase, sample: Batch) -> None:
    """Train twice on copies of a sample: only the second step has the optimiser's state in memory."""
    options = model.options.training
    batches = [phase.batch_of(sample)] * min(options.accumulate, 2)
    with memory_advice(model, batches, f"{phase.first}, tried in advance"):
        for _ in range(2):
            trial_step(model, phase, batches)
    if model.compiled:
        torch.compiler.reset()  # its graphs hold memory; the compiled code stays in the cache on disk


def trial_step(model: RestorationModel, phase: Phase, batches: list[Batch]) -> None:
    """Run the step of a phase that needs the most memory: a late one, when the fewest parameters are frozen."""
    options = model.options.training
    every = 1
    if model.adversary:  # a step that also updates network_g, and has the R1 penalty
        every = math.lcm(options.net_d_iters, options.net_d_reg_every)
    with logs.muted(logging.WARNING):  # the real run logs these warnings later
        model.train_step(batches, math.ceil(phase.last / every) * every)


# ---------------------------------------------------------------- the largest batch that fits


@dataclass(frozen=True)
class _Trial:
    """A batch size, and the peak memory of its step in bytes; 0 if the system does not report it."""

    size: int
    peak: float


def largest_that_fits(
    model: RestorationModel, data: StepBatches, phase: Phase, sample: Batch, candidates: list[int]
) -> int:
    """Return the largest batch size that fits on all ranks. The search is uncompiled, to save minutes per size."""
    with model.uncompiled():
        sizes = _sizes_that_fit(model, data, phase, sample, candidates)
    if model.options.training.compile not in (False, True, "default"):  # CUDA graphs and autotuning take more memory
        while len(sizes) > 1 and not fits_memory(model, phase, sample, sizes[-1]):
            sizes.pop()
    if not sizes:  # the smallest one may still fit when it is compiled
        sizes = [candidates[0]]
        with memory_advice(model, [phase.batch_of(sample, sizes[0])], f"{phase.first}, tried in advance"):
            _try(model, phase, sample, sizes[0])
    dist.wait_for_all()
    return int(min(dist.gather_json(sizes[-1])))


def _sizes_that_fit(
    model: RestorationModel, data: StepBatches, phase: Phase, sample: Batch, candidates: list[int]
) -> list[int]:
    """Try ascending sizes, and stop before one that would not fit: some systems swap instead of raising an error."""
    device = model.device
    parameters = sum(parameter.nbytes for parameter in model.network_g.parameters())
    buckets = parameters if dist.world_size() > 1 else 0  # DDP's copy of the gradients, which the trial lacks
    free: float = free_memory(device)
    if device.type == "cpu":  # the processes of a machine share its memory
        free /= dist.local_world_size()
    limit = _in_use(device) + USABLE * free - buckets

    smallest = _try_if_possible(model, phase, sample, candidates[0])
    if smallest is None:
        return []
    trials = [smallest]
    for size in candidates[1:]:
        if _forecast(trials, size) > limit or not data.loader_fits(phase, size):
            break
        trial = _try_if_possible(model, phase, sample, size)
        if trial is None or (device.type == "cuda" and trial.peak > limit):
            break
        trials.append(trial)
    return [trial.size for trial in trials]


def _forecast(trials: list[_Trial], size: int) -> float:
    """Extrapolate the peak memory of a batch size linearly from the last two trials; 0 while there is only one."""
    if len(trials) < 2:
        return 0
    smaller, larger = trials[-2:]
    per_sample = (larger.peak - smaller.peak) / (larger.size - smaller.size)
    if per_sample <= 0:  # on a CPU, an earlier peak of this process can hide the trials' peaks
        return 0
    return larger.peak + per_sample * (size - larger.size)


def _in_use(device: torch.device) -> int:
    if device.type == "cuda":
        return torch.cuda.memory_allocated(device)
    return int(psutil.Process().memory_info().rss)


def _try(model: RestorationModel, phase: Phase, sample: Batch, size: int) -> _Trial:
    """Run two steps and measure the second, which has the optimiser's state but no cuDNN benchmarking."""
    batches = [phase.batch_of(sample, size)] * min(2, phase.samples // size)
    with dist.alone(), without_spilling(model.device):
        trial_step(model, phase, batches)
        if model.device.type == "cuda":
            torch.cuda.reset_peak_memory_stats(model.device)
        trial_step(model, phase, batches)
    return _Trial(size, 1e6 * (peak_megabytes() or 0))


def _try_if_possible(model: RestorationModel, phase: Phase, sample: Batch, size: int) -> _Trial | None:
    try:
        return _try(model, phase, sample, size)
    except (RuntimeError, MemoryError) as error:
        if not out_of_memory(error):
            raise
    empty_cache()  # outside the except block, whose traceback holds the tensors of the failed step
    return None


def fits_memory(model: RestorationModel, phase: Phase, sample: Batch, size: int) -> bool:
    """Return whether this process can take the steps of a phase in batches of ``size``."""
    return _try_if_possible(model, phase, sample, size) is not None


# ---------------------------------------------------------------- advice


@contextlib.contextmanager
def memory_advice(model: RestorationModel, batches: list[Batch], step: int | str) -> Iterator[None]:
    """If this block runs out of memory, report the size of the step and the options that reduce it.

    Raises:
        RuntimeError: Out of memory.
    """
    try:
        yield
    except (RuntimeError, MemoryError) as error:
        if not out_of_memory(error):
            raise
        text = str(error).strip().partition("\n")[0] or type(error).__name__
        raise RuntimeError(f"step {step}: {_sizes(model, batches)}. {_advice(model)} ({text})") from error


def _sizes(model: RestorationModel, batches: list[Batch]) -> str:
    options = model.options
    shapes = {name: "x".join(map(str, v.shape)) for name, v in batches[0].items() if isinstance(v, Tensor)}
    parameters = sum(p.numel() for p in model.network_g.parameters())
    of = " and ".join(f"{name} {shape}" for name, shape in shapes.items())
    network = f"{options.network_g.type}, {parameters:,} parameters, in {options.training.precision}"
    return f"the memory of {model.device} does not suffice for batches of {of} ({network}{usage(model.device)})"


def _advice(model: RestorationModel) -> str:
    """Return the options that this model class and this data set have, and that reduce the memory."""
    options = model.options.training
    own_step = steps_itself(model.options)
    ways = []
    if not own_step:
        ways += _smaller_batches(model.options)
    if spec_of(model.network_g).checkpointed and not options.checkpoint_activations:
        ways.append("train.checkpoint_activations: true (the same steps, about a third slower)")
    if options.precision == "float32" and not own_step:
        ways.append(f"train.precision: {half_precision(model.device)}")
    if own_step and model.options.datasets["train"].batch_size_per_gpu > 1:
        ways.append("a smaller datasets.train.batch_size_per_gpu")
    ways.append(_smaller_samples(model.options))
    return f"Set {', or '.join(ways)}."


def _smaller_batches(options: Options) -> list[str]:
    """Suggest train.fit_batch if it can help. Lowering the batch size by hand would change sums and batch norms."""
    section = options.datasets["train"]
    batch = section.batch_size_per_gpu
    has_phases = bool(section.schedule or section.iters)
    if fits_batch(options) or (batch == 1 and not has_phases):
        return []
    return ["train.fit_batch: true (finds a batch that fits, and accumulates the recipe's)"]


def _smaller_samples(options: Options) -> str:
    section = options.datasets["train"]
    if section.schedule:
        return "smaller sizes for this step in datasets.train.schedule"
    if section.iters:
        return "smaller sizes for this step in datasets.train.gt_sizes or mini_batch_sizes"
    sizes = {key: section.dataset.args.get(key) for key in ("gt_size", "gt_size_h", "gt_size_w")}
    keys = [key for key, size in sizes.items() if size not in (None, "whole")]
    if keys:
        return f"a smaller datasets.train.{' and '.join(keys)}"
    if section.dataset.type == "MixedDataset":
        return "a smaller gt_size in each of datasets.train.datasets"
    return "datasets.train.schedule: {crops: {from_step: 1, gt_size: SIDE}}, which crops the samples of any data set"
