"""Checks before the first step, so that an error which would stop the first validation stops the start of a run."""

from collections.abc import Sequence

from vsr.data.inventory import compare_inventories
from vsr.engine.evaluation.definitions import restores_itself
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.run_folder import RunFolder
from vsr.models.restoration import RestorationModel
from vsr.processes import dist
from vsr.runs.validations import ValidationState, read_state


def check_validation(
    model: RestorationModel, sets: Sequence[LoadedSet], folder: RunFolder, *, is_finished: bool
) -> None:
    """Read and check samples of the sets, and restore and measure one of each. Every process calls it.

    Args:
        model: The model, with the weights that the run continues from.
        sets: The validation sets.
        folder: The folder of the run. A set whose files an earlier validation has read is not read again.
        is_finished: The run has no steps left.
    """
    if model.options.val.compare_alone and set(model.options.datasets) == {"train"}:
        raise ValueError("val.compare_alone: expected a validation set, got none. Add datasets.val, or remove this.")
    network = network_of(model)
    for val_set in sets:
        network.check(val_set)
    if is_finished:
        # Only a trial shows which methods a user's ``restore`` applies, and so whether the stored results still hold.
        if restores_itself(model):
            for val_set in sets:
                network.try_out(val_set)
        return
    try:
        state = read_state(folder.root)
    except (ValueError, OSError):  # the validation reports it
        state = ValidationState()
    for val_set in sets:
        files = folder.data.get(val_set.key)
        validated = state.files.get(val_set.name)
        if not files or not validated or compare_inventories(validated, files):
            network.check_samples(val_set)
        dist.wait_for_all()
        network.try_out(val_set)
