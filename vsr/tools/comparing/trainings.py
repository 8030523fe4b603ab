"""``Training``: how the weights that a run or a test has measured were trained, and how far."""

from dataclasses import dataclass, replace
from pathlib import Path

from vsr.runs.budget import read_budget
from vsr.runs.differences import differences
from vsr.runs.folder import is_of_run, root_of
from vsr.runs.record import TRAINING, Record, read_record
from vsr.runs.status import Status, status_of
from vsr.tools.sweep.membership import Membership

BY_FINISH = "ended by --finish"
UNFINISHED = "unfinished"
DIVERGED = "diverged"
EARLIER_WEIGHTS = "weights from before the end"


@dataclass(frozen=True, kw_only=True, eq=False)  # hashed by its id, for caches
class Training:
    """The training of measured weights.

    Args:
        record: The record of the training run; empty for weights from elsewhere.
        step: The step that the training has reached; None: unknown.
        cut_by: Why that is not the planned end; '': it is, or val.early_stop has chosen it.
        stopped_at: The step at which val.early_stop has ended it.
        root: The run folder, if it is at hand, and still holds this training.
    """

    record: Record
    membership: Membership | None = None
    step: int | None = None
    cut_by: str = ""
    stopped_at: int | None = None
    root: Path | None = None

    @property
    def versions(self) -> list[Record]:
        """The record, and the later ones for which the run counts, too."""
        return [replace(version, steps=self.record.steps) for version in self.record.versions]

    @property
    def progress(self) -> str:
        """Return '20, unfinished'."""
        return ", ".join(filter(None, (f"{self.step or 0:,}", self.cut_by)))


def training_of_run(root: Path, record: Record, status: Status, membership: Membership | None) -> Training:
    """Return the training of the run in a folder."""
    budget = read_budget(root)
    cut_by = ""
    if not status.finished:
        cut_by = DIVERGED if status.diverged else UNFINISHED
    elif budget and budget.ended_at and budget.ended_at == status.step:
        cut_by = BY_FINISH
    stopped_at = status.step if status.stopped_early else None
    return Training(
        record=record,
        membership=membership,
        step=status.step,
        cut_by=cut_by,
        stopped_at=stopped_at,
        root=root,
    )


def training_of_test(record: Record, weights: Path | None, membership: Membership | None) -> Training:
    """Return the training of the weights that a test has measured, as it was at the time of the test."""
    start = record.start
    if start is None or start.run is None:
        return Training(record=Record(options={}), membership=membership)
    if start.cut_at is not None:
        return Training(record=start.run, membership=membership, step=start.cut_at, cut_by=EARLIER_WEIGHTS)
    if root := unchanged_run(record, weights):
        return training_of_run(root, read_record(root), status_of(root), membership)
    return Training(record=start.run, membership=membership, step=start.run.steps)


def unchanged_run(test: Record, weights: Path | None) -> Path | None:
    """Return the folder of the run whose weights a test has measured, if it is still as it was then."""
    if weights is None or test.start is None or test.start.run is None or not is_of_run(weights):
        return None
    root = root_of(weights)
    now, then = (replace(record, kept=()) for record in (read_record(root), test.start.run))
    return None if differences(then, now, TRAINING) else root
