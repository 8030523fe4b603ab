"""The checks of a run, in the order in which all processes call them. Each only reads, and raises or logs.

Those of the data are ``OF_THE_DATA`` in ``vsr/data/inspect/refusals.py``, where `vsr data check` finds them, too.
"""

from collections.abc import Sequence

from vsr.data.inventory import compare_inventories
from vsr.data.loading.bad_samples import with_advice_on_bad_files
from vsr.engine.building import BuiltRun
from vsr.engine.checks.sanity import check_frozen, check_losses_are_read, check_rates
from vsr.engine.checks.unreached import check_thawing, log_early_stop, log_unreached
from vsr.engine.evaluation.definitions import restores_itself
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.run_folder import RunFolder
from vsr.engine.validating.validation import Validation
from vsr.models.restoration import RestorationModel
from vsr.models.support.criteria import check_parameters
from vsr.processes import dist
from vsr.processes.transfer import on_rank_0
from vsr.runs.source import check_loaded_code
from vsr.runs.validations import ValidationState, read_state


def check_first_step(run: BuiltRun) -> None:
    """Check a run whose model has the weights that it starts or continues from; of a finished run only its sets."""
    plan = run.plan
    model = run.model
    has_steps = plan.start < plan.last_step
    if has_steps:
        resumed = run.folder.resumed
        is_longer = bool(resumed and resumed[1].steps != plan.last_step)
        check_loaded_code(run.folder.files)
        check_rates(model, plan.start, is_new=is_longer)
        check_parameters(model.criteria)
        check_losses_are_read(model, run.folder.files)
        on_rank_0(lambda: check_frozen(model, plan.start))
        is_cut = plan.budget.ended_at is not None  # --finish must always end a run
        check_thawing(model.options, steps_before=resumed[1].steps if resumed and not is_cut else None)
        log_unreached(model.options)
    with with_advice_on_bad_files():
        check_validation(model, run.val_sets, run.folder, is_finished=not has_steps)


def check_validation(
    model: RestorationModel, sets: Sequence[LoadedSet], folder: RunFolder, *, is_finished: bool
) -> None:
    """Read and check samples of the sets, and restore and measure one of each: now, not in the first validation.

    Args:
        model: The model, with the weights that the run continues from.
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


def check_result(run: BuiltRun, validation: Validation, step: int) -> None:
    """Check a run that has finished with ``step``."""
    if run.folder.trial:  # nobody uses its weights
        return
    options = run.plan.options
    validation.compare_with_start()
    if step < run.plan.last_step:
        log_early_stop(options, step)
