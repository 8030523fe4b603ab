"""Let a sweep validate its first stages with the border that it began with, which a later version has corrected."""

import logging
from collections.abc import Sequence
from dataclasses import replace

from vsr.engine.sweeps.sweep_file import key_of, override
from vsr.engine.sweeps.sweep_run import SweepRun, numbered, trained_identity
from vsr.models.support.corrected_recipes import BORDER, FORMER_BORDER, border_of_stage_1, with_former_border

log = logging.getLogger(__name__)


def with_border_as_begun(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Return the runs with the former border if one has begun with it. New runs get it too, so that all compare."""
    if not any(_takes_corrected_border(run) and _has_former_border(run) for run in numbered(runs)):
        return list(runs)
    log.warning(
        "%s: stays %d in stage 1, as when the sweep began; new sweeps use 0, as the authors do", BORDER, FORMER_BORDER
    )
    return [_with_former_border(run) for run in runs]


def _takes_corrected_border(run: SweepRun) -> bool:
    """Return whether a run has the border 0 from its option file, and not from the sweep."""
    return border_of_stage_1(run.options) == 0 and BORDER not in map(key_of, run.arguments)


def _has_former_border(run: SweepRun) -> bool:
    trained = trained_identity(run.root)
    return trained is not None and border_of_stage_1(trained.options) == FORMER_BORDER


def _with_former_border(run: SweepRun) -> SweepRun:
    if run.earlier is not None:
        run = replace(run, earlier=_with_former_border(run.earlier))
    if not _takes_corrected_border(run):
        return run
    arguments = run.arguments_with(override(BORDER, FORMER_BORDER))
    return replace(run, options=with_former_border(run.options), arguments=arguments)
