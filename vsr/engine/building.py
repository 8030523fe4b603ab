"""Build the training data and the model, for a run and for the trials before it."""

from collections.abc import Mapping
from typing import Any

import torch

from vsr.config import Options
from vsr.engine.guards.memory import try_largest
from vsr.engine.planning.batch_fitting import fit_batches
from vsr.engine.planning.reference_batch import fits_batch, has_own_step
from vsr.engine.steps import StepBatches
from vsr.models.restoration import RestorationModel
from vsr.models.support.build import build_model
from vsr.processes import dist
from vsr.utils.memory import empty_cache


def checked_model(options: Options, data: StepBatches, device: torch.device) -> RestorationModel:
    """Build the model, and check that it accepts the samples of all phases that are left."""
    dist.wait_for_all()  # scanning the data may take one process much longer than another
    model = build_model(options, device)
    model.take_added_layers()
    for phase, sample in data.remaining:
        with data.naming(phase):
            if model.frozen_teacher and "lq" in sample:
                sample["gt"] = model.frozen_teacher.gt_of(sample)
            model.check_sample(sample, "datasets.train", train=True)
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
    if has_own_step(options):
        raise ValueError(
            f"train.fit_batch: expected false for {options.model_type}, whose optimize_parameters takes one batch per "
            "step, got true. Remove it, and set datasets.train.batch_size_per_gpu."
        )
    chosen = fit_batches(data, build, before)
    empty_cache()
    if device.type == "cuda":
        torch.cuda.reset_peak_memory_stats(device)  # the log shows the peak of the run, not that of the trials
    return chosen
