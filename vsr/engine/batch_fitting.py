"""train.fit_batch: choose the largest batch size that fits, and accumulate gradients to the recipe's total batch size.

This must not change the gradient. So ``dependence_of`` checks whether a step depends on how its samples are split into
batches. It evaluates each loss term on two samples, separately and together, to see if it is a sum, a mean or neither.
"""

import contextlib
import functools
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from typing import Any, Literal

import torch
from torch import Tensor, nn

from vsr.archs.nafssr import StochasticDepth
from vsr.config.findings import found
from vsr.config.merging import BATCH_OF_RECIPE
from vsr.data.batch_augment import augment_batch
from vsr.data.sample import collated
from vsr.engine.guards.memory import fits_memory, largest_that_fits, trial_step
from vsr.engine.planning.size_schedule import Phase
from vsr.engine.steps import PhaseSample, StepBatches
from vsr.interfaces import outputs_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.step.criteria import terms_of_pair
from vsr.processes import dist, logs
from vsr.utils import torch_private
from vsr.utils.breakpoints import skipping_breakpoints
from vsr.utils.devices import device_name
from vsr.utils.memory import empty_cache, out_of_memory
from vsr.utils.seeds import keeping_random_state, seed_torch
from vsr.weights.model_class import replaces

log = logging.getLogger(__name__)

MOST_WAITING = 1.15  # with unequal shares per process, a step may take this factor longer than the best split

TOLERANCE = 0.005  # relative to a loss term's value; a GPU may round differently at another batch size
STANDARD_ERRORS = 4  # the extra tolerance for a random loss term, in standard errors
DRAWS = (24, 96)  # a random term is evaluated 24 times, and 96 times if that does not separate sum from mean

Kind = Literal["sum", "mean", "other", "unknown"]
Terms = Callable[[Sequence[Batch]], Mapping[str, Tensor]]  # the loss terms of a batch of these samples


def fit_batches(
    data: StepBatches, build: Callable[[], RestorationModel], before: Mapping[str, Any] | None
) -> dict[str, Any]:
    """Choose the batch size of each remaining phase. All ranks must call it, and get the same sizes.

    Args:
        build: Builds a model, which is discarded after the trials.
        before: The result of an earlier start. On the same machine its sizes are kept, so that a resume is exact.

    Returns:
        The machine and the sizes, for the training states.

    Raises:
        ValueError: The samples of a step cannot be divided among the processes, or not with the recipe's gradient.
        RuntimeError: A single sample does not fit.
    """
    processes = dist.world_size()
    with dist.alone(), logs.muted(logging.WARNING):  # a process that runs out of memory must not leave others waiting
        model = build()
    dist.wait_for_all()
    machine = dist.broadcast_json(_machine(model.device))
    known = {}
    if before is not None and before["machine"] == machine:
        known = before["sizes"]
    earlier_sizes = before["sizes"] if before else {}
    first = data.remaining[0]
    # Before 0.6.0, a model class's own loss terms counted as means. A run that relied on this keeps the rule.
    was_divided = earlier_sizes.get(first.phase.describe_step(first.sample)) not in (None, first.phase.recipe_batch)
    own_terms = before is None or before.get("own_terms", not was_divided)

    @functools.cache  # this runs the user's code, so call it only if the batch size may differ from the recipe's
    def dependence() -> Dependence:
        return dependence_of(model, data.remaining, own_terms=own_terms)

    sizes = {}
    for phase, sample in list(data.remaining):
        key = phase.describe_step(sample)
        # A CPU gains little from larger batches, and the system kills a process that takes too much memory.
        may_grow = model.device.type == "cuda" and _has_one_size(phase)
        is_lowered = phase.section.batch_size_per_gpu < phase.recipe_batch  # by the user, who wants to save memory
        may_grow = may_grow and not is_lowered
        may_grow = may_grow and (known.get(key, 0) > phase.recipe_batch or dependence().allows_growth)
        candidates = batch_candidates(phase, processes, may_grow=may_grow, is_gan=model.adversary is not None)
        if known.get(key) in candidates and not dist.any_process(not fits_memory(model, phase, sample, known[key])):
            size = known[key]
        else:
            size = largest_that_fits(model, data, phase, sample, candidates)
        sizes[key] = size
        if size != phase.recipe_batch:
            data.summed_terms = dependence().summed
            had_the_recipes = earlier_sizes.get(key, phase.recipe_batch) == phase.recipe_batch
            is_new = had_the_recipes and 0 < data.start < phase.last  # resumed with less memory or more processes
            _check_gradient(phase, size, dependence().obstacles, candidates, is_new=is_new)
        _describe(data.set_batch(phase, size), model)
    if model.compiled:
        torch.compiler.reset()  # its graphs hold memory
    return {"machine": machine, "sizes": sizes, "own_terms": own_terms}


def _check_gradient(phase: Phase, size: int, obstacles: list[str], candidates: list[int], *, is_new: bool) -> None:
    """Refuse batches of ``size`` if they cannot add up to the gradient of the recipe's."""
    if not obstacles:
        return
    if phase.recipe_batch != min(phase.section.batch_size_per_gpu, phase.samples):
        cause = f"datasets.train.batch_size_per_gpu is not that of the recipe (train.{BATCH_OF_RECIPE})"
        remedy = "Keep the recipe's; train.checkpoint_activations, train.precision or a smaller gt_size save memory"
    elif phase.recipe_batch in candidates:
        cause = "its batch does not fit into the memory"
        remedy = "Save memory by train.checkpoint_activations, train.precision or a smaller gt_size"
    elif phase.samples % phase.recipe_batch:
        cause = f"its batch does not divide the {phase.samples} samples of a step"
        remedy = "Change datasets.train.batch_size_per_gpu or train.reference_batch"
    else:
        batches = phase.samples // phase.recipe_batch
        cause = f"{dist.world_size()} processes cannot share the {phase.samples} samples of a step in its batches"
        remedy = f"Start a number of processes that divides {batches}"
    found(
        "other_batch",
        f"train.fit_batch: cannot give the recipe's gradient, as {cause}: batches of {size} instead of "
        f"{phase.recipe_batch} change {', and '.join(obstacles)}. {remedy}",
        is_new=is_new,
    )


def batch_candidates(phase: Phase, processes: int, *, may_grow: bool, is_gan: bool = False) -> list[int]:
    """Return the batch sizes into which the samples of a step can be divided, ascending.

    Args:
        may_grow: Also return sizes above the recipe's.

    Raises:
        ValueError: There is none.
    """
    largest = phase.samples if may_grow else min(phase.section.batch_size_per_gpu, phase.samples)
    busiest = {}  # for each batch size, the largest number of samples that one process gets
    for size in range(1, largest + 1):
        batches, rest = divmod(phase.samples, size)
        if rest == 0 and (batches % processes == 0 or batches >= 2 * processes):
            busiest[size] = math.ceil(batches / processes) * size
    # With unequal shares each process of a GAN needs a batch before its last one. Otherwise they would exchange the
    # gradients of one network and the buffers of the other in different orders.
    if not busiest and phase.samples > processes and not is_gan:
        return [1]  # some processes take two samples, and the others one
    if not busiest:
        divisors = [count for count in range(1, processes) if phase.samples % count == 0]
        raise ValueError(
            f"train.fit_batch: expected processes among which the {phase.samples} samples of a step can be divided, "
            f"got {processes}. Start {divisors[-1]}, or set train.fit_batch: false for another batch than the recipe's."
        )
    limit = MOST_WAITING * min(busiest.values())
    return [size for size, samples in busiest.items() if samples <= limit or size == phase.recipe_batch]


def _has_one_size(phase: Phase) -> bool:
    """Return whether all samples have the same size. A recipe with batch size 1 may use whole images of any size."""
    arguments = phase.section.dataset.args
    is_cropped = phase.crop is not None or arguments.get("gt_size", arguments.get("gt_size_h")) not in (None, "whole")
    return is_cropped or phase.recipe_batch > 1


def _machine(device: torch.device) -> str:
    memory = 0
    if device.type == "cuda":
        _, memory = torch.cuda.mem_get_info(device)
    return f"{dist.world_size()} x {device_name(device)} ({memory} bytes)"


# ---------------------------------------------------------------- the log


def _parts_that_see_the_order(model: RestorationModel) -> list[str]:
    """Describe what depends on the process that takes a batch, or on the number of batches that a process takes."""
    parts = []
    if model.batch_augments:
        parts.append("the random numbers of train.batch_augment")
    if _draws_once_a_batch(model):
        parts.append("the random numbers of the drop path of network_g")
    for name, network in model.trained_networks().items():
        if any("Drop" in type(module).__name__ for module in network.modules()):
            parts.append(f"the random numbers of any dropout in {name}")
        if any(key.endswith(("weight_u", "._u")) for key, _ in network.named_buffers()):
            parts.append(f"the spectral norms of {name}")
        if any(key.endswith("running_mean") for key, _ in network.named_buffers()):
            parts.append(f"the running statistics of {name}")
    return parts


def _describe(phase: Phase, model: RestorationModel) -> None:
    """Log the choice for a phase, and in what its steps differ from the recipe's."""
    size = phase.section.batch_size_per_gpu
    log.info(
        "train.fit_batch: from step %d, a step takes the recipe's %d samples in %d batches of %d",
        phase.first, phase.samples, phase.batches, size,
    )  # fmt: skip
    is_like_the_recipe = size == phase.recipe_batch and phase.batches == dist.world_size()
    parts = _parts_that_see_the_order(model)
    if parts and not is_like_the_recipe:
        log.info("train.fit_batch: %s differ from those on the recipe's processes", ", and ".join(parts))


# ---------------------------------------------------------------- how a step depends on its batches


@dataclass(frozen=True)
class Dependence:
    """What another batch size than the recipe's changes.

    Args:
        summed: The terms that sum over a batch. A factor gives them the recipe's gradient.
        obstacles: Descriptions of the parts, such as batch norm, that no factor can correct.
        allows_growth: Whether a batch may be larger than the recipe's.
    """

    summed: list[str]
    obstacles: list[str]
    allows_growth: bool


def dependence_of(model: RestorationModel, phases: Sequence[PhaseSample], *, own_terms: bool) -> Dependence:
    """Examine a model that is discarded afterwards. All processes call it, and get the result of rank 0.

    Args:
        own_terms: Also try the terms that the model class adds; otherwise they count as means.
    """
    found = None
    if dist.is_main():
        with dist.alone(), dist.hidden(), keeping_random_state(), logs.muted(logging.WARNING):
            found = asdict(_examine(model, phases, own_terms=own_terms))
        empty_cache()
    dist.wait_for_all()
    return Dependence(**dist.broadcast_json(found))


def _examine(model: RestorationModel, phases: Sequence[PhaseSample], *, own_terms: bool) -> Dependence:
    obstacles = _parts_that_see_the_batch(model)
    kinds: dict[str, Kind] = {name: "sum" if term.values > 1 else "mean" for name, term in model.loss_terms(2).items()}
    of_pairs, is_complete = _kinds_of_losses(model, phases[0].sample)
    kinds |= of_pairs

    has_own_losses = replaces(model, "losses")
    if own_terms and (has_own_losses or not is_complete):
        try:
            with skipping_breakpoints():
                of_model = _kinds_in_steps(model, phases)
        except Exception as error:  # the user's code may raise anything, and two samples may not fit
            of_model = {}
            if has_own_losses:
                cause = str(error).partition("\n")[0]
                obstacles.append(f"perhaps the terms of {type(model).__name__}, which could not be tried ({cause})")
        # An unknown term of train.losses stays what its attribute reduction says.
        kinds |= {name: kind for name, kind in of_model.items() if kind != "unknown" or name not in kinds}

    for name, kind in kinds.items():
        if kind == "other":
            obstacles.append(f"the loss {name}, which is neither a sum nor a mean over the batch")
        elif kind == "unknown":
            obstacles.append(f"perhaps the loss {name}, which was 0 or too random in all trials")
    summed = sorted(name for name, kind in kinds.items() if kind == "sum")
    if summed and not obstacles and _bypasses_the_step(model, phases[0]):
        obstacles.append(f"the sums in {', '.join(summed)}, which the own step of {type(model).__name__} computes")
    return Dependence(summed, obstacles, allows_growth=not (obstacles or _draws_once_a_batch(model)))


def _parts_that_see_the_batch(model: RestorationModel) -> list[str]:
    """Describe what makes the result of a sample depend on the other samples of its batch."""
    parts = [
        f"the batch norms of {name}"
        for name, network in model.trained_networks().items()
        if any(map(_normalises_by_batch, network.train().modules()))
    ]
    parts += [type(augment).__name__ for augment in model.batch_augments if augment.mixes]
    if model.options.training.relativistic:
        parts.append("the relativistic GAN loss")
    return parts


def _bypasses_the_step(model: RestorationModel, first: PhaseSample) -> bool:
    """Return whether a model class bypasses vsr's training step, which applies the factor for summed loss terms."""
    if not replaces(model, "train_step", "accumulate"):
        return False
    trial_step(model, first.phase, [first.phase.batch_of(first.sample, 1)])
    return not model._has_augmented


def _normalises_by_batch(module: nn.Module) -> bool:
    """Return whether a module is a batch norm that uses the batch's statistics instead of its running statistics."""
    return isinstance(module, torch_private.BatchNorm) and (module.training or module.running_mean is None)


def _draws_once_a_batch(model: RestorationModel) -> bool:
    """Return whether a drop path drops whole batches. The batch size then changes the variance of the gradient."""
    drop_paths = [module for module in model.network_g.modules() if isinstance(module, StochasticDepth)]
    return any(each.drop_rate and not each.per_sample for each in drop_paths)


# ---------------------------------------------------------------- sums and means


def _kinds_of_losses(model: RestorationModel, sample: Batch) -> tuple[dict[str, Kind], bool]:
    """Classify each loss of train.losses as sum or mean on noise, and return whether that worked for all of them."""
    if not isinstance(sample.get("gt"), Tensor):
        return {}, not model.criteria
    noise = torch.rand((2, *sample["gt"].shape), generator=torch.Generator().manual_seed(0)).to(model.device)
    kinds: dict[str, Kind] = {}
    is_complete = True
    for name, criterion in model.criteria.items():
        terms_of = partial(_terms_of_pairs, name, criterion)
        try:
            kinds |= _kinds(terms_of, {"restored": noise[0], "gt": noise[1]}, model.device)
        except Exception:  # the loss needs other inputs than two images
            is_complete = False
        is_complete &= not hasattr(criterion, "of_step")
    known: dict[str, Kind] = {name: kind for name, kind in kinds.items() if kind != "unknown"}
    return known, is_complete and known == kinds


@torch.no_grad()
def _terms_of_pairs(name: str, criterion: nn.Module, samples: Sequence[Batch]) -> Mapping[str, Tensor]:
    restored, target = (torch.stack([sample[key] for sample in samples]) for key in ("restored", "gt"))
    return terms_of_pair(name, criterion, restored, target)


def _kinds_in_steps(model: RestorationModel, phases: Sequence[PhaseSample]) -> dict[str, Kind]:
    """Classify the loss terms that the model class computes, at the first and last step. A term may start late."""
    seed_torch(0, model.device)
    with torch.no_grad():
        for parameter in model.network_g.parameters():
            if not parameter.any():  # a zero-initialised layer may make a term 0, which is both a sum and a mean
                parameter.normal_(std=0.01)
    kinds: dict[str, Kind] = {}
    for step in sorted({phases[0].phase.first, phases[-1].phase.last}):
        for name, kind in _kinds(partial(_terms_of_step, model, step), phases[0].sample, model.device).items():
            if kinds.get(name, "unknown") == "unknown":
                kinds[name] = kind
            elif kind not in ("unknown", kinds[name]):
                kinds[name] = "other"
    return kinds


def _terms_of_step(model: RestorationModel, step: int, samples: Sequence[Batch]) -> Mapping[str, Tensor]:
    def terms() -> Mapping[str, Tensor]:
        batch = model.prepare(collated(list(samples)))
        if model.frozen_teacher:
            batch = model.frozen_teacher.with_gt(batch)
        augments = [augment for augment in model.batch_augments if not augment.mixes]  # they may add entries
        batch = augment_batch(augments, batch, (torch.initial_seed(), step, 0, 0), model.network_spec.flow_inputs)
        if model.frozen_teacher:
            batch = model.frozen_teacher.add_teacher_targets(batch)
        return model.losses(_outputs(model, batch, len(samples)), batch, step)

    model.network_g.train()  # some networks return their further outputs only then
    for module in model.network_g.modules():
        if isinstance(module, torch_private.BatchNorm):  # batch norm is reported separately
            module.eval()
    with contextlib.suppress(RuntimeError), torch.no_grad():  # without gradients, two samples fit into memory
        return terms()
    return terms()  # a term may compute a gradient itself, as a gradient penalty does


def _outputs(model: RestorationModel, batch: Batch, count: int) -> dict[str, Tensor]:
    """Run the network on a batch of ``count`` samples; if they do not fit, on one after the other."""
    try:
        return outputs_of(model.forward(batch))
    except (RuntimeError, MemoryError) as error:
        if not out_of_memory(error):
            raise
    apart = []
    for index in range(count):
        one = {name: entry[index : index + 1] for name, entry in batch.items() if isinstance(entry, Tensor)}
        apart.append(outputs_of(model.forward({**batch, **one})))
    return {name: torch.cat([outputs[name] for outputs in apart]) for name in apart[0]}  # a scalar fails here


def _kinds(terms_of: Terms, sample: Batch, device: torch.device) -> dict[str, Kind]:
    """Compare each term of a batch of two samples with the sum of its values for each of them."""
    other = {name: _dimmed(entry) for name, entry in sample.items()}

    def draw(seed: int) -> dict[str, tuple[float, float]]:
        values = []
        for samples in ([sample], [other], [sample, other]):
            seed_torch(seed, device)
            values.append({name: float(term.detach()) for name, term in terms_of(samples).items()})
        one, two, both = values
        return {name: (one.get(name, 0) + two.get(name, 0), value) for name, value in both.items()}

    draws = [draw(0), draw(1)]
    if draws[0] == draws[1]:
        return _kinds_by(draws)
    for count in DRAWS:
        draws += map(draw, range(len(draws), count))
        kinds = _kinds_by(draws)
        if "unknown" not in kinds.values():
            break
    return kinds


def _kinds_by(draws: Sequence[Mapping[str, tuple[float, float]]]) -> dict[str, Kind]:
    """Classify each term from its draws. A draw is (sum of the two separate values, value for both samples)."""
    kinds: dict[str, Kind] = {}
    for name in draws[0]:
        apart, together = torch.tensor([each[name] for each in draws if name in each], dtype=torch.float64).T
        is_sum = _agree(together, apart)
        is_mean = _agree(together, apart / 2)
        if is_sum != is_mean:
            kinds[name] = "sum" if is_sum else "mean"
        else:
            kinds[name] = "unknown" if is_sum else "other"
    return kinds


def _agree(values: Tensor, expected: Tensor) -> bool:
    """Return whether two series have the same mean, within TOLERANCE and their standard error."""
    errors = values - expected
    noise = errors.std(correction=0) / math.sqrt(len(errors))
    return bool(errors.mean().abs() <= TOLERANCE * values.mean().abs() + STANDARD_ERRORS * noise)


def _dimmed(entry: Any) -> Any:
    """Darken an entry to make a second sample. With two equal samples, a term like RMSE would pass as a mean."""
    if not isinstance(entry, Tensor) or entry.dim() < 3 or entry.dtype == torch.bool:
        return entry
    return (entry.double() / 4).to(entry.dtype)
