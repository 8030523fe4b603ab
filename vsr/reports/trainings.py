"""``Training``: how the weights that a run or a test has measured were trained, and how far."""

from dataclasses import dataclass, field, replace
from pathlib import Path

from vsr.config.effects import chosen_values
from vsr.runs.budget import read_budget
from vsr.runs.checks import Checks, read_checks
from vsr.runs.folder import is_of_run, root_of
from vsr.runs.identity import TRAINING, Identity, read_identity
from vsr.runs.membership import Membership
from vsr.runs.status import Status, status_of

BY_FINISH = "ended by --finish"
UNFINISHED = "unfinished"
DIVERGED = "diverged"
EARLIER_WEIGHTS = "weights from before the end"


@dataclass(frozen=True, kw_only=True, eq=False)  # hashed by its id, for caches
class Training:
    """The training of measured weights.

    Args:
        identity: The identity of the training run; empty for weights from elsewhere.
        step: The step that the training has reached; None: unknown.
        cut_by: Why that is not the planned end; '': it is, or val.early_stop has chosen it.
        stopped_at: The step at which val.early_stop has ended it.
        root: The run folder, if it is at hand, and still holds this training.
        checks: What sweeps have recorded there.
    """

    identity: Identity
    membership: Membership | None = None
    step: int | None = None
    cut_by: str = ""
    stopped_at: int | None = None
    root: Path | None = None
    checks: Checks = field(default_factory=Checks)

    @property
    def versions(self) -> list[Identity]:
        """The identity, and the later ones for which the run counts, too."""
        return [replace(version, steps=self.identity.steps) for version in self.checks.versions(self.identity)]

    @property
    def progress(self) -> str:
        """Return '20, unfinished'."""
        return ", ".join(filter(None, (f"{self.step or 0:,}", self.cut_by)))


def training_of_run(root: Path, identity: Identity, status: Status, membership: Membership | None) -> Training:
    """Return the training of the run in a folder."""
    budget = read_budget(root)
    cut_by = ""
    if not status.finished:
        cut_by = DIVERGED if status.diverged else UNFINISHED
    elif budget and budget.ended_at and budget.ended_at == status.step:
        cut_by = BY_FINISH
    stopped_at = status.step if status.stopped_early else None
    return Training(
        identity=identity,
        membership=membership,
        step=status.step,
        cut_by=cut_by,
        stopped_at=stopped_at,
        root=root,
        checks=read_checks(root),
    )


def training_of_test(identity: Identity, weights: Path | None, membership: Membership | None) -> Training:
    """Return the training of the weights that a test has measured, as it was at the time of the test."""
    start = identity.start
    if start is None or start.run is None:
        return Training(identity=Identity(options={}), membership=membership)
    if start.cut_at is not None:
        return Training(identity=start.run, membership=membership, step=start.cut_at, cut_by=EARLIER_WEIGHTS)
    if root := unchanged_run(identity, weights):
        return training_of_run(root, start.run, status_of(root), membership)
    return Training(identity=start.run, membership=membership, step=start.run.steps)


def unchanged_run(test: Identity, weights: Path | None) -> Path | None:
    """Return the folder of the run whose weights a test has measured, if it is still as it was then."""
    if weights is None or test.start is None or test.start.run is None or not is_of_run(weights):
        return None
    root = root_of(weights)
    return root if _of_training(read_identity(root)) == _of_training(test.start.run) else None


def _of_training(identity: Identity) -> tuple[object, ...]:
    """Return what stays the same when a run is only measured again."""
    options = chosen_values(identity.options, TRAINING) if identity.options else {}
    return options, identity.data.get("train"), replace(identity, options={}, data={}, measured={})


def budget_note(root: Path) -> str:
    """Return how the run in this folder was shortened, stretched or extended; '' if it has its recipe's length."""
    budget = read_budget(root)
    if budget is None:
        return ""
    identity = read_identity(root)
    if identity.steps and identity.steps > budget.last_step:  # it was last started with less than it had trained
        train = identity.options.get("train") or {}
        has_budget = train.get("fraction") or train.get("hours")
        whole = budget.recipe_steps if has_budget else identity.steps
        budget = replace(budget, recipe_steps=whole, steps=identity.steps, ended_at=None)
        budget = replace(budget, fraction=train.get("fraction"), hours=train.get("hours"))

    of_budget = ("train.fraction", "train.hours", "the last step")
    edits = [edit for edit in identity.edits or () if edit.text.startswith(of_budget)]
    changes = [f"continued with another budget after step {edit.step:,} ({edit.text})" for edit in edits]
    return ", and ".join(filter(None, (budget.note(), *changes)))
