"""The training run. Read ``_train`` from top to bottom."""

import gc
import logging
from contextlib import closing
from typing import Any

import torch

from vsr.config import Options
from vsr.data.build import build_dataset
from vsr.data.inventory import inventories
from vsr.data.loading.bad_samples import REPORT, BadSamples
from vsr.data.overlap import shared_frames
from vsr.engine import checkpoint
from vsr.engine.evaluate import EvaluationSet
from vsr.engine.guards.diverged import FaultWatch
from vsr.engine.guards.futile import warn_of_idle_steps, warn_of_lagging_average, warn_of_random_frozen
from vsr.engine.guards.hangs import HangWatch
from vsr.engine.guards.memory import memory_advice
from vsr.engine.guards.stopping import MARKER, StopRequest
from vsr.engine.reports.log import TrainLog
from vsr.engine.rescue import Rescue
from vsr.engine.resume import resume
from vsr.engine.run_folder import RunFolder, write_options
from vsr.engine.scaling import samples_a_step, scale_iterations
from vsr.engine.steps import StepBatches
from vsr.engine.steps import grouped as grouped  # import path of version 0.1.0
from vsr.engine.validation import Validation, should_validate
from vsr.models.algorithms import deterministic
from vsr.models.restoration import RestorationModel
from vsr.models.terms import Term
from vsr.processes import dist, logs
from vsr.registry import MODELS
from vsr.utils.precision import set_tf32

log = logging.getLogger(__name__)


def train(options: Options, *, fresh: bool = False, force: bool = False) -> None:
    """Train with these options; if a run of that name was interrupted, continue it.

    Args:
        options: A checked option file with a ``train`` section.
        fresh: Start over; the earlier run's folder is archived.
        force: Continue the run although its learning rates have changed.
    """
    if options.train is None:
        raise ValueError("train: expected this section in the option file, found none. Add it, or use test.py.")
    device = dist.init(options.dist.timeout)
    with closing(RunFolder(options, fresh=fresh)) as folder, deterministic(options.train.deterministic):
        logs.to_file(folder.root / "train.log")
        log.info("run folder: %s", folder.root)
        while _train(options, folder, device, force=force):
            gc.collect()  # free the diverged model before the next one is built


def _train(given: Options, folder: RunFolder, device: torch.device, *, force: bool = False) -> bool:
    """Train to the last step; return whether the run was rolled back, in which case it has to be built again."""
    options = scale_iterations(given, samples_a_step(given))
    assert options.train is not None
    total = options.train.total_iter
    model, train_set, val_sets, loss_terms = build(options, folder, device)
    start, draw = resume(model, given, folder, force=force)
    record_start(model, given, folder, start)
    describe(model, options, len(train_set), start)
    data, saver = StepBatches(options, train_set, start, draw), checkpoint.Saver(folder, model, given)
    with (
        closing(StopRequest()) as stop,
        closing(HangWatch(options.dist.timeout)) as hangs,
        closing(data.loader(pin_memory=device.type == "cuda")) as loader,
        closing(BadSamples(folder.root / REPORT, options.datasets["train"].max_bad_samples)) as bad,
        closing(TrainLog(options.logger, folder.root, start, total, loss_terms)) as progress,
        Rescue(saver, start, draw) as rescue,
    ):
        validation = Validation(options, model, val_sets, folder, progress, stop)
        validation.catch_up(start)
        if stop.ends(folder.root, start):  # the next run repeats an interrupted validation
            return False
        faults = FaultWatch(model, folder, data.read_again)
        if faults.needs_state(start):
            saver.save(start, draw, last=False)
        for step, batches in data.steps(bad.watched(loader), progress, hangs):
            with memory_advice(model, batches, step):
                terms = model.train_step(batches, step)
            keys, saves = [key for batch in batches for key in batch["key"]], should_save(options, step)
            logged = progress.step(step, terms, rate=model.rate(step), keys=keys, groups=model.optimizer.param_groups)
            if faults.went_back(step, batches, terms, logged=logged, saves=saves):
                return not stop.ends(folder.root, step)
            if saves:  # before validation, so that a run killed while validating loses nothing
                rescue.save(step, data.draw_after(step), last=step == total)
            rescue.completed(step, data.draw_after(step))
            hangs.pause()
            if should_validate(options, step) and not stop.asked():
                validation.run(step)
            if saves:
                validation.with_state(step)
            if stop.asked():
                if saver.saved != step and not faults.check_weights(step):
                    rescue.save(step, data.draw_after(step), last=True)
                stop.leave(folder.root, step)
                return False
    if not val_sets or options.val.weights == "raw":  # otherwise validation has warned
        warn_of_lagging_average(options.train.ema_decay, total, "params_ema, which other commands load, is")
    log.info("finished: %d steps. Weights, logs and states: %s", total, folder.root)
    return False


def should_save(options: Options, step: int) -> bool:
    """Return whether a run saves its state after ``step``."""
    assert options.train is not None
    return step % options.logger.save_checkpoint_freq == 0 or step == options.train.total_iter


def build(
    options: Options, folder: RunFolder, device: torch.device
) -> tuple[RestorationModel, Any, list[EvaluationSet], dict[str, Term]]:
    """Build the model and the data sets, and check that they fit; return them and the properties of the loss terms."""
    assert options.train is not None
    section = options.datasets["train"]
    set_tf32(options.train.tf32)
    how: dict[str, Any] = {"scale": options.scale, "seed": options.manual_seed, "color": options.color}
    train_set = build_dataset(section, key="train", **how)
    val_sets = [EvaluationSet(key, options) for key in options.datasets if key != "train"]
    model: RestorationModel = MODELS.build({"type": options.model_type}, options=options, device=device)
    sample = train_set[0, 0]
    model.check_sample(sample, "datasets.train", train=True)
    for val_set in val_sets:
        model.check_sample(val_set.first_sample(model), f"datasets.{val_set.key}", train=False)
        val_set.check_memory(model)
        check_disjoint(train_set, val_set)
    folder.data = inventories({"train": train_set, **{part.key: part.dataset for part in val_sets}})
    dist.wait_for_all()  # scanning the data may take one process much longer than another
    return model, train_set, val_sets, model.loss_terms(sample["gt"].numel() * section.batch_size_per_gpu)


def record_start(model: RestorationModel, given: Options, folder: RunFolder, start: int) -> None:
    """Write the options into the run folder, after they have been checked against the data and the states."""
    if dist.is_main():
        checkpoint.set_aside(folder, start)
        write_options(folder.root, given)
        (folder.root / MARKER).unlink(missing_ok=True)


def check_disjoint(train_set: Any, val_set: EvaluationSet) -> None:
    """Raise ValueError if validation and training share frames."""
    if shared := shared_frames(train_set, val_set.dataset):
        raise ValueError(
            f"datasets.{val_set.key}: expected frames that datasets.train does not hold, but they share {shared}. "
            "Separate them by clips, exclude_clips, val_partition or frames."
        )


def describe(model: RestorationModel, options: Options, samples: int, start: int) -> None:
    """Log network, data and schedule at the start."""
    assert options.train is not None
    section, count = options.datasets["train"], sum(p.numel() for p in model.network_g.parameters())
    accumulate = options.train.accumulate
    batch = samples_a_step(options)
    times = f" x {accumulate} (accumulate)" if accumulate > 1 else ""
    log.info("network_g: %s, %s parameters, on %s", options.network_g.type, f"{count:,}", model.device)
    log.info(
        "data: %d samples x %d; %d processes x batch %d%s = %d samples per step; %.1f epochs in %d steps",
        samples, section.dataset_enlarge_ratio, dist.world_size(), section.batch_size_per_gpu, times, batch,
        options.train.total_iter * batch / (samples * section.dataset_enlarge_ratio), options.train.total_iter,
    )  # fmt: skip
    if start >= options.train.total_iter:
        more = " and the steps of train.scheduler (with --force)" if options.train.scheduler else ""
        log.info(
            "this run is already finished: raise train.total_iter%s to continue it, or start over with --fresh", more
        )
        return
    if late := [step for step in options.val.val_at if step > options.train.total_iter]:
        log.warning("val.val_at: ignored %s, after train.total_iter", ", ".join(map(str, late)))
    warn_of_idle_steps(model, start)
    if dist.is_main():
        warn_of_random_frozen(model, start)
