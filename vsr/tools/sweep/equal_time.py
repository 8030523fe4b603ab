"""Sweeps with train.hours: the speed of a variant is measured once, and all its seeds get the same steps."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from vsr.config.effects import chosen_values
from vsr.engine.hours_to_steps import speed_digest
from vsr.runs.budget import Budget, read_budget, write_budget
from vsr.tools.sweep.sweep_run import STAGE_FILE, SweepRun, trained_record


def with_seeds(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Return the runs, and their stages, with the folders of their seeds; only those with train.hours need them."""
    roots: dict[str, dict[Path, None]] = {}
    timed = [stage for run in runs for stage in run.stages if stage.options.training.hours is not None]
    groups = {stage.root: _group(stage) for stage in timed}
    for root, group in groups.items():
        roots.setdefault(group, {})[root] = None

    def completed(run: SweepRun) -> SweepRun:
        seeds = tuple(roots[groups[run.root]]) if run.root in groups else ()
        return replace(run, seeds=seeds, earlier=completed(run.earlier) if run.earlier else None)

    return [completed(run) for run in runs]


def _group(run: SweepRun) -> str:
    """Return a text that only the seeds of one variant and stage share."""
    values = chosen_values(run.options, ("rates", "result", "length"))
    values.pop(STAGE_FILE, None)
    return repr([run.membership.variant if run.membership else None, values])


def share_steps(run: SweepRun) -> bool:
    """Give a new run the steps of another seed of its variant; return False if it would have to measure its speed."""
    if not run.seeds or trained_record(run.root):
        return True
    budget = _measured_budget(run)
    if budget is not None:
        run.root.mkdir(parents=True, exist_ok=True)
        write_budget(run.root, replace(budget, ended_at=None, measured_for=speed_digest(run.options)))
    return budget is not None


def _measured_budget(run: SweepRun) -> Budget | None:
    for root in run.seeds:
        budget = read_budget(root)
        # Without a state it may be left from a start with other options.
        if budget is not None and budget.hours == run.options.training.hours and trained_record(root):
            return budget
    return None
