"""Validate a finished run again whose training states were deleted, or were never copied."""

import logging
from contextlib import closing

import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.config.sections.datasets import validation_keys
from vsr.data.inventory import inventories
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.machines.checks import check_data, check_model
from vsr.engine.machines.run_files import weights_of_rank_0
from vsr.engine.planning.plan import as_planned, as_planned_on_rank_0
from vsr.engine.probing.recording import RunRecorder
from vsr.engine.run_folder import RunFolder, write_options
from vsr.engine.validating.checks import check_validation
from vsr.engine.validating.validation import Validation
from vsr.models.restoration import RestorationModel
from vsr.processes import dist
from vsr.registry import MODELS
from vsr.reports.tracking.log import TrainLog
from vsr.runs import names
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.differences import differences
from vsr.runs.folder import by_step, numbered_weights
from vsr.runs.identity import Identity, read_identity
from vsr.runs.status import status_of
from vsr.weights.load import fill

log = logging.getLogger(__name__)


def validate_from_weights(stated: Options, folder: RunFolder, device: torch.device) -> bool:
    """Validate a finished run without states, if it is to be measured in another way; return whether it was so."""
    step = _last_step(stated, folder)
    if step is None:
        return False
    recorder = RunRecorder(stated, folder)
    asked = Identity(options=to_data(stated))
    has_other_options = dist.is_main() and bool(differences(read_identity(folder.root), asked, ["measurement"]))
    _validate(as_planned_on_rank_0(stated), folder, step, device, recorder)
    if not dist.any_process(has_other_options or (dist.is_main() and recorder.has_validated())):
        return False
    if dist.is_main():
        write_options(folder.root, stated)
        recorder.end_measuring()
    log.info("this run is already finished. It has no training state, so it can be measured, but not continued")
    return True


def _last_step(options: Options, folder: RunFolder) -> int | None:
    """Return the last step of a run that has no step left, and has its weights but no state; otherwise None."""
    step = None
    if dist.is_main() and (folder.root / names.IDENTITY).is_file() and not options.path.resume_state:
        weights = {} if by_step(folder.states) else numbered_weights(folder.models)
        status = weights and status_of(folder.root, options, last_step=as_planned(options).training.total_iter)
        if status and (status.stopped_early or max(weights) == status.last_step):
            step = max(weights)
    shared: int | None = dist.broadcast_json(step)
    return shared


def _validate(options: Options, folder: RunFolder, step: int, device: torch.device, recorder: RunRecorder) -> None:
    """Validate the weights of ``step`` and the best ones, unless their stored results still hold."""
    sets = [LoadedSet(key, options) for key in validation_keys(options.datasets)]
    datasets = {val_set.key: val_set.dataset for val_set in sets}
    check_data(datasets)
    folder.data = inventories(datasets)

    model: RestorationModel = MODELS.build({"type": options.model_type}, options=options, device=device)
    model.take_added_layers()
    weights = folder.models / names.weights_name(step)
    entries = checkpoint_entries(weights_of_rank_0(weights))
    if "params" not in entries:
        raise ValueError(f"{weights}: expected the last weights of the run, got a damaged file. Copy it again.")
    fill(model.network_g, entries["params"], source=str(weights))
    if model.network_ema is not None:
        fill(model.network_ema, entries.get("params_ema") or entries["params"], source=str(weights))
    check_model(model)
    for val_set in sets:
        model.check_sample(val_set.first_sample(model), f"datasets.{val_set.key}", train=False)
    check_validation(model, sets, folder, is_finished=True)

    if dist.is_main():
        recorder.notice_measuring(has_steps=False)
    dist.wait_for_all()
    with StopRequest() as stop, closing(TrainLog(options.logger, folder.root, step, step)) as progress:
        Validation(options, model, sets, folder, progress, stop).catch_up(step)
        if stop.asked():
            stop.leave(folder.root, step)
