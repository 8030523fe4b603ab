"""The checks before the first step. Each only reads, and raises or logs; all processes call them in this order."""

from collections.abc import Callable

from vsr.config import Options
from vsr.data.refusals import OF_THE_DATA, Sets
from vsr.engine.guards.sanity_checks import check_frozen, check_rates
from vsr.engine.guards.unreached import log_unreached
from vsr.models.restoration import RestorationModel
from vsr.models.support.criteria import check_parameters
from vsr.processes.transfer import on_rank_0

OF_THE_START: tuple[Callable[[RestorationModel, int], None], ...] = (
    lambda model, _: check_parameters(model.criteria),
    lambda model, start: on_rank_0(lambda: check_frozen(model, start)),
    lambda model, _: log_unreached(model.options),
)


def check_sets(options: Options, sets: Sets) -> None:
    """Run the checks of the data."""
    for check in OF_THE_DATA:
        for key in sets:
            check(options, key, sets)


def check_steps(model: RestorationModel, start: int, *, is_longer: bool) -> None:
    """Run the checks of a model that is about to train after step ``start``; ``is_longer`` than its run was so far."""
    check_rates(model, start, is_new=is_longer)
    for check in OF_THE_START:
        check(model, start)
