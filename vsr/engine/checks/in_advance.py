"""What the options alone show, for a run that starts after others: a later stage, or a run of a sweep."""

import logging

from vsr.config import Options
from vsr.config.findings import RefusalError, refusing
from vsr.engine.checks.unreached import check_thawing
from vsr.engine.planning.reference_batch import check_stated_batch
from vsr.engine.planning.scaling import budget_by_fraction, scaled
from vsr.processes import logs


def check_in_advance(options: Options) -> None:
    """Raise now what a new run would raise at its start, after the runs before it have taken their time."""
    try:
        with refusing(options.accept), logs.muted(logging.WARNING):  # the run logs what it accepts
            check_stated_batch(options)
            check_thawing(scaled(options, budget_by_fraction(options)))
    except RefusalError as error:
        raise RefusalError(f"{options.name}: {error}") from error
