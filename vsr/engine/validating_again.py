"""Validate a finished run again whose training states were deleted, or were never copied."""

import logging
from contextlib import closing
from dataclasses import replace

from vsr.config import Options, dump_options
from vsr.data.inventory import inventories
from vsr.engine.building import Launch
from vsr.engine.checks import check_validation
from vsr.engine.evaluation.sets import check_first_samples, validation_sets
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.machines.agreement import check_data, share_weights
from vsr.engine.machines.folders import weights_of_rank_0
from vsr.engine.planning.plan import as_planned_on_rank_0
from vsr.engine.present import Present
from vsr.engine.records import record_of
from vsr.engine.run_folder import RunFolder, write_options
from vsr.engine.same_run import expire_validations, refusal_of, take_measuring
from vsr.engine.validating.validation import Validation
from vsr.models.restoration import RestorationModel
from vsr.processes import dist
from vsr.processes.transfer import on_rank_0
from vsr.registry import MODELS
from vsr.reports.tracking.log import TrainLog
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.conflicts import conflicts
from vsr.runs.record import read_record
from vsr.runs.source import files_of_run
from vsr.utils import names
from vsr.weights.fill import fill

log = logging.getLogger(__name__)


def validate_from_weights(stated: Options, folder: RunFolder, launch: Launch, step: int) -> None:
    """Take a run that has finished with ``step`` and has no states, and validate it if that is asked for.

    Raises:
        SharedError: It was trained in another way, and ``launch.keep`` is not set.
    """
    folder.files = files_of_run(stated)
    on_rank_0(lambda: _check_run(stated, folder, step, keep=launch.keep))
    _validate(as_planned_on_rank_0(stated), folder, step, launch)
    if dist.is_main():
        folder.record = record_of(stated, folder.files, folder.data)
        take_measuring(folder)
        folder.write_record(step)
        write_options(folder.root, dump_options(stated))
    log.info("this run is already finished. It has no training state, so it can be measured, but not continued")


def _check_run(stated: Options, folder: RunFolder, step: int, *, keep: bool) -> None:
    """Give the folder the record of the run, or refuse it."""
    before = read_record(folder.root)
    present = Present()
    now = replace(present.training(stated, before), start=present.start(stated))
    changes = conflicts(before, now, step, finished=True)
    if changes and not keep:
        raise refusal_of(changes, before, folder, has_steps=False)
    folder.resumed = (step, before.keeping(now, changes) if changes else before)
    expire_validations(before, now, folder.root)


def _validate(options: Options, folder: RunFolder, step: int, launch: Launch) -> None:
    """Validate the weights of ``step`` and the best ones, unless their stored results still hold."""
    sets = validation_sets(options)
    datasets = {val_set.key: val_set.dataset for val_set in sets}
    folder.data = inventories(datasets)
    check_data(folder.data, keep=launch.keep)

    model: RestorationModel = MODELS.build({"type": options.model_type}, options=options, device=launch.device)
    model.take_added_layers()
    weights = folder.models / names.weights_name(step)
    entries = checkpoint_entries(weights_of_rank_0(weights))
    if "params" not in entries:
        raise ValueError(f"{weights}: expected the last weights of the run, got a damaged file. Copy it again.")
    fill(model.network_g, entries["params"], source=str(weights))
    if model.network_ema is not None:
        fill(model.network_ema, entries.get("params_ema") or entries["params"], source=str(weights))
    share_weights(model)
    check_first_samples(model, sets)
    check_validation(model, sets, folder, is_finished=True)

    with StopRequest() as stop, closing(TrainLog(options.logger, folder.root, step, step)) as progress:
        Validation(options, model, sets, folder, progress, stop).catch_up(step)
        if stop.asked():
            stop.leave(folder.root, step)
