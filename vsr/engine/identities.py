"""Find out the identity of a run or a test that is about to start; ``vsr.runs.identity`` stores it."""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.data.inventory import UNKNOWN, Inventory, content_of
from vsr.engine.checkpoint import teacher_digest
from vsr.engine.planning.reference_batch import samples_a_step
from vsr.models.restoration import RestorationModel
from vsr.optim.schedules import WarmupStableDecayLR
from vsr.processes import logs
from vsr.runs.code import present_code
from vsr.runs.data_record import DataRecord
from vsr.runs.differences import Difference, changed_code, differences, unchecked_edit
from vsr.runs.identity import Edit, Identity, Start, start_of
from vsr.runs.origin import DIGITS, digest_of
from vsr.runs.probe import NETWORK
from vsr.weights.load import build_network, fits_as_stage, read_weights
from vsr.weights.network_probe import is_kept_for, network_agrees, unseen_edits


def training_identity(model: RestorationModel, options: Options, data: Mapping[str, Inventory]) -> Identity:
    """Return the identity of the steps that this process trains, without their start, their past and their code.

    ``RunRecorder`` adds the code.

    Args:
        model: The model, whose options have the numbers of steps of the run.
        options: The options of the run, unscaled.
        data: The record of each data set, by its key.
    """
    return Identity(
        options=to_data(options),
        steps=model.options.training.total_iter,
        samples=samples_a_step(model.options),
        data={key: data_record(inventory) for key, inventory in data.items()},
        teacher=teacher_digest(model),
    )


def training_start(model: RestorationModel, weights: Path | None) -> Start | None:
    """Return the record of the weights that a new run has loaded; see ``start_of``."""
    start = start_of(weights)
    if start is None or weights is None:
        return start
    path = model.options.path
    if path.strict_load_g:
        return replace(start, fits=True)
    with logs.muted(logging.WARNING):  # loading has logged the same
        tensors = read_weights(weights, path.param_key_g, foreign_bgr=path.bgr_g)
        return replace(start, fits=fits_as_stage(model.network_g, tensors))


def identity_of_test(model: RestorationModel, weights: Path | None) -> Identity:
    """Return the identity of a test of these weights; None: of the frames of another program."""
    options = to_data(model.options)
    if weights is None:
        return Identity(options=options)
    return Identity(options=options, code=present_code(model.options), start=start_of(weights))


def code_changes(root: Path, trained: Identity, options: Options) -> list[Difference]:
    """Return how the code differs from that of the run in a folder, as far as its network and the text show it."""
    if network_agrees(root, trained, options, build_network) is False and not is_kept_for(root, options):
        return [changed_code(NETWORK)]
    edited = unseen_edits(root, trained, options, same_options=True)
    return [unchecked_edit(edited, "vsr cannot check whether that matters")] if edited else []


def continued(before: Identity, now: Identity, step: int, of_code: Sequence[Difference] = ()) -> Identity:
    """Return the identity of a run that had ``before`` up to ``step``, and trains on with ``now`` and these edits."""
    now = replace(now, start=before.start)
    if step == 0:  # nothing was trained in the earlier way
        return replace(now, edits=before.edits)
    # A change of the length alone is no edit: the run equals one that had this length from the start. That does not
    # hold after the rate has decayed towards the earlier end.
    changes = [change for change in differences(before, now, ("rates", "result", "seed")) if change.part != "code"]
    changes = [*(change for change in changes if change.part != "edits"), *of_code]
    scheduler = (before.options.get("train") or {}).get("scheduler") or {}
    if step == before.steps and scheduler.get("type") == WarmupStableDecayLR.__name__:
        changes += [change for change in differences(before, now, ["length"]) if change.part == "steps"]
    edits = [Edit(step, str(change)) for change in changes if not _is_ignored_by_resume(change)]
    if not edits:
        return replace(now, edits=before.edits)  # unknown ones stay unknown
    return replace(now, edits=(*(before.edits or ()), *edits))


def _is_ignored_by_resume(change: Difference) -> bool:
    """Return whether an option only says how to load the starting weights."""
    return change.key.startswith("path.")


def data_record(inventory: Inventory) -> DataRecord:
    """Return what an identity keeps of the files of a set."""
    content = content_of(inventory)
    sizes = [size for size in content.files.values() if size != UNKNOWN]
    return DataRecord(
        samples=content.samples,
        names=content.names[:DIGITS],
        sized=len(sizes),
        sizes=digest_of(sizes),
        named=digest_of([content.named, content.marks]) if content.named else "",
    )
