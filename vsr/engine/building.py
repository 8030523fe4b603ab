"""Build the data sets and the model, for a run and for the trials before it."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import torch

from vsr.config import Options
from vsr.data.inspect.refusals import check_sets
from vsr.data.inventory import inventories
from vsr.engine.evaluation.sets import LoadedSet, check_first_samples, validation_sets
from vsr.engine.guards.memory import try_largest
from vsr.engine.machines.agreement import check_data
from vsr.engine.planning.plan import RunPlan
from vsr.engine.planning.reference_batch import fits_batch
from vsr.engine.run_folder import RunFolder
from vsr.engine.steps import StepBatches
from vsr.engine.validating.callback import CallbackFunction
from vsr.inference.complexity import complexity
from vsr.models.build import build_model
from vsr.models.restoration import RestorationModel
from vsr.ops import library
from vsr.processes import dist
from vsr.utils.memory import empty_cache
from vsr.utils.precision import set_tf32
from vsr.utils.seeds import keeping_random_state
from vsr.weights.model_class import steps_itself


@dataclass(frozen=True, kw_only=True)
class Launch:
    """How a run was started: the arguments of ``train``, and the device of this process."""

    device: torch.device
    keep: bool
    began: float
    earlier_stage: Options | None
    overrides: Sequence[str] | None = None
    callback: CallbackFunction | None = None


@dataclass(frozen=True, kw_only=True)
class BuiltRun:
    """The parts of a run, ready to train step ``plan.start + 1``.

    It does not keep the loaded training state, which would be a second copy of the weights and the optimiser.
    """

    plan: RunPlan
    folder: RunFolder
    model: RestorationModel
    data: StepBatches
    val_sets: list[LoadedSet]


def build_run(plan: RunPlan, folder: RunFolder, launch: Launch) -> BuiltRun:
    """Build the data sets and the model, and check them against each other."""
    options = plan.options
    set_tf32(options.training.tf32)
    data = StepBatches(options, plan.start, plan.draw)
    val_sets = validation_sets(options)
    datasets = {"train": data.dataset, **{val_set.key: val_set.dataset for val_set in val_sets}}
    is_first_phase = data.remaining[0].phase == data.phases[0]  # a later one may leave out short clips
    first = data.dataset if is_first_phase else data.phases[0].dataset(options, cached=False)
    folder.data = inventories({**datasets, "train": first})
    folder.accepted += check_data(folder.data, keep=launch.keep)
    check_sets(options, datasets)

    if library.is_undecided(launch.device):
        library.announce(_work_of(plan, data), settles=True)
    folder.fitted = plan_memory(options, data, launch.device, folder.fitted)
    model = checked_model(options, data, launch.device, val_sets)
    dist.wait_for_all()
    return BuiltRun(plan=plan, folder=folder, model=model, data=data, val_sets=val_sets)


def _work_of(plan: RunPlan, data: StepBatches) -> float:
    """Estimate the multiply-adds of the whole run, so that a resume gets the same number. Return inf if unknown."""
    try:
        shape = data.remaining[-1].sample["lq"].shape
        with keeping_random_state():
            counted = complexity(plan.options.network_g.as_option(), num_frame=shape[0] if len(shape) > 3 else 1)
    except Exception:  # users' networks and samples raise anything
        return math.inf
    of_sample = counted.macs * math.prod(shape[-2:]) / math.prod(counted.inputs[0][-2:])
    return float(3 * of_sample * data.samples_until(plan.last_step))  # the backward pass costs two forward passes


def checked_model(
    options: Options, data: StepBatches, device: torch.device, val_sets: Sequence[LoadedSet] = ()
) -> RestorationModel:
    """Build the model, and check that it accepts the samples of all phases that are left, and of ``val_sets``."""
    dist.wait_for_all()  # scanning the data may take one process much longer than another
    model = build_model(options, device)
    model.take_added_layers()
    for phase, sample in data.remaining:
        with data.naming(phase):
            if model.frozen_teacher and "lq" in sample:
                sample["gt"] = model.frozen_teacher.gt_of(sample)
            model.check_sample(sample, "datasets.train", train=True)
    check_first_samples(model, val_sets)
    return model


def plan_memory(
    options: Options, data: StepBatches, device: torch.device, before: Mapping[str, Any] | None = None
) -> dict[str, Any] | None:
    """Choose the batches with train.fit_batch; otherwise check that the later phases fit.

    Args:
        before: The result of an earlier start of the run.

    Returns:
        What train.fit_batch has chosen; None without it.
    """

    def build() -> RestorationModel:
        return checked_model(options, data, device)

    if not fits_batch(options):
        try_largest(data.remaining, build)
        return None
    if steps_itself(options):
        raise ValueError(
            f"train.fit_batch: expected false for {options.model_type}, whose optimize_parameters takes one batch per "
            "step, got true. Remove it, and set datasets.train.batch_size_per_gpu."
        )
    from vsr.engine.batch_fitting import fit_batches

    chosen = fit_batches(data, build, before)
    empty_cache()
    if device.type == "cuda":
        torch.cuda.reset_peak_memory_stats(device)  # the log shows the peak of the run, not that of the trials
    return chosen
