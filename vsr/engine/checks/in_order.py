"""The checks of a run, in the order in which all processes call them. Each only reads, and raises or logs.

Those of the data are ``OF_THE_DATA`` in ``vsr/data/inspect/refusals.py``, where `vsr data check` finds them, too.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from vsr.config import Options
from vsr.data.inspect.refusals import OF_THE_DATA, Sets
from vsr.data.loading.bad_samples import with_advice_on_bad_files
from vsr.engine.checks.sanity import check_frozen, check_rates
from vsr.engine.checks.unreached import log_early_stop, log_unreached
from vsr.engine.checks.validation import check_validation
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.below_input import log_if_below_input
from vsr.engine.planning.plan import RunPlan
from vsr.engine.run_folder import RunFolder
from vsr.engine.validating.validation import Validation
from vsr.models.restoration import RestorationModel
from vsr.models.support.criteria import check_parameters
from vsr.processes.transfer import on_rank_0
from vsr.reports.ema_lag import log_lagging_average


def check_sets(options: Options, sets: Sets) -> None:
    """Run the checks of the data."""
    for check in OF_THE_DATA:
        for key in sets:
            check(options, key, sets)


@dataclass(frozen=True, kw_only=True)
class Start:
    """A run before its first step; the model has the weights that it starts or continues from."""

    plan: RunPlan
    model: RestorationModel
    val_sets: Sequence[LoadedSet]
    folder: RunFolder

    @property
    def trains(self) -> bool:
        return self.plan.start < self.plan.last_step


def _rates(run: Start) -> None:
    resumed = run.folder.resumed
    is_longer = bool(resumed and resumed[1].steps != run.plan.last_step)
    check_rates(run.model, run.plan.start, is_new=is_longer)


def _losses(run: Start) -> None:
    check_parameters(run.model.criteria)


def _frozen(run: Start) -> None:
    on_rank_0(lambda: check_frozen(run.model, run.plan.start))


def _phases(run: Start) -> None:
    log_unreached(run.model.options)


def _validation(run: Start) -> None:
    with with_advice_on_bad_files():
        check_validation(run.model, run.val_sets, run.folder, is_finished=not run.trains)


OF_THE_START: tuple[Callable[[Start], None], ...] = (_rates, _losses, _frozen, _phases, _validation)


def check_first_step(run: Start) -> None:
    """Run the checks of the start; of a finished run only that of its validation."""
    for check in OF_THE_START if run.trains else (_validation,):
        check(run)


@dataclass(frozen=True, kw_only=True)
class End:
    """A run that has finished with ``step``."""

    plan: RunPlan
    step: int
    validation: Validation
    train_set: Any


def _against_the_input(run: End) -> None:
    log_if_below_input(run.validation.model, run.validation.last, run.train_set, run.validation.stop)


def _against_the_start(run: End) -> None:
    run.validation.compare_with_start()


def _average(run: End) -> None:
    options = run.plan.options
    if not run.validation.sets or options.val.weights == "raw":  # otherwise the validation has logged it
        log_lagging_average(options.training.ema_decay, run.step, "params_ema, which other commands load, is")


def _length(run: End) -> None:
    if run.step < run.plan.last_step:
        log_early_stop(run.plan.options, run.step)


OF_THE_END: tuple[Callable[[End], None], ...] = (_against_the_input, _against_the_start, _average, _length)


def check_result(run: End) -> None:
    """Run the checks of the end."""
    for check in OF_THE_END:
        check(run)
