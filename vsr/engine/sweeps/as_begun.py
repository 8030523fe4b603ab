"""Let a sweep keep the settings that it began with, where a later version has corrected them."""

import logging
from collections.abc import Sequence
from dataclasses import replace

from vsr.engine.sweeps.sweep_file import key_of, override
from vsr.engine.sweeps.sweep_run import SweepRun, numbered, trained_identity
from vsr.models.support.corrected_recipes import CORRECTIONS, Correction

log = logging.getLogger(__name__)


def as_begun(runs: Sequence[SweepRun], corrections: Sequence[Correction] = CORRECTIONS) -> list[SweepRun]:
    """Return the runs with a former setting if one has begun with it. New runs get it too, so that all compare."""
    for correction in corrections:
        if any(_takes(run, correction) and _began_without(run, correction) for run in numbered(runs)):
            if not correction.of_clips:
                log.warning("%s", correction.describe("sweep"))
            runs = [_without(run, correction) for run in runs]
    return list(runs)


def with_clips_as_begun(run: SweepRun) -> SweepRun:
    """Return a run with the clips that the one in its folder began with: else their data would seem to differ."""
    return as_begun([run], [correction for correction in CORRECTIONS if correction.of_clips])[0]


def _takes(run: SweepRun, correction: Correction) -> bool:
    """Return whether a run has the corrected value from its option file, and not from the sweep."""
    is_stated = correction.key in map(key_of, run.arguments)
    return correction.value_in(run.options) == correction.corrected and not is_stated


def _began_without(run: SweepRun, correction: Correction) -> bool:
    trained = trained_identity(run.root)
    return trained is not None and correction.value_in(trained.options) == correction.former


def _without(run: SweepRun, correction: Correction) -> SweepRun:
    if run.earlier is not None:
        run = replace(run, earlier=_without(run.earlier, correction))
    if not _takes(run, correction):
        return run
    arguments = run.arguments_with(override(correction.key, correction.former))
    return replace(run, options=correction.undo(run.options), arguments=arguments)
