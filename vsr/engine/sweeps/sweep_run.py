"""``SweepRun``: a run that a sweep asks for, and how the run in a folder differs from it."""

import logging
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.config.fields import Effect
from vsr.data.inventory import compare_inventories
from vsr.engine import states
from vsr.engine.identities import data_record
from vsr.engine.planning.plan import as_planned
from vsr.engine.sweeps.present import Present
from vsr.processes import logs
from vsr.runs import names
from vsr.runs.differences import STARTING_WEIGHTS, Difference, differences
from vsr.runs.folder import newest_weights, run_root
from vsr.runs.identity import TRAINING, Identity, identity_of_state, read_identity, start_of
from vsr.runs.membership import Membership, write_membership
from vsr.runs.status import Status, status_of
from vsr.runs.validations import read_state
from vsr.weights.of_run import run_weights

STAGE_FILE = f"{STARTING_WEIGHTS}.stage"


@dataclass(frozen=True)
class SweepRun:
    """One run of a sweep, or one of its earlier stages.

    Args:
        arguments: For ``vsr train``.
        membership: Its variant; None for an earlier stage.
        earlier: The stage that it starts from, if the sweep trains that.
        stated_name: The name that the sweep file gives its variant; None: the name follows from the overrides.
        seeds: With train.hours: the folders of the runs that differ from it only in their seed, with its own.
        tests: The sweep tests it when it has finished.
    """

    options: Options
    arguments: list[str]
    membership: Membership | None = None
    earlier: "SweepRun | None" = None
    stated_name: str | None = None
    seeds: tuple[Path, ...] = ()
    tests: bool = False
    present: Present = field(default_factory=Present, compare=False, repr=False)

    @property
    def root(self) -> Path:
        """The run folder."""
        return run_root(self.options)

    @property
    def stages(self) -> list["SweepRun"]:
        """Its earlier stages and itself, in the order of their training."""
        return [*self.earlier.stages, self] if self.earlier else [self]

    @cached_property
    def stated(self) -> Identity:
        """Its identity as far as the options state it."""
        return Identity(options=to_data(self.options), edits=())

    def store_membership(self) -> None:
        """Write the variant into the run folder, where tables and pages find it."""
        if self.membership is not None:
            self.root.mkdir(parents=True, exist_ok=True)
            write_membership(self.root, self.membership)

    def status(self) -> Status:
        """Return how far the run has come on the way to the step that the sweep asks for."""
        last_step = as_planned(self.options).training.total_iter  # hours fix it only once the run has begun
        return status_of(self.root, self.options, last_step=last_step)

    def finished(self) -> bool:
        """Whether the run has saved and validated its last step, or has stopped early."""
        return self.status().finished

    def has_work(self) -> bool:
        """Return whether ``vsr train`` would train the run further, or measure it in another way."""
        status = self.status()
        if not status.finished or self.outdated_measurement():
            return True
        return status.stopped_early and bool(self.changes(["length"]))  # another val.early_stop may let it continue

    def conflicts(self) -> list[str]:
        """Describe why the run in the folder cannot become the one that is asked for; empty if it can."""
        trained = trained_identity(self.root)
        if trained is None:
            return []
        status = self.status()
        found = [
            str(change)
            for change in self.differences_from(trained)
            if change.affects != "length" or _would_stop_earlier(change, status)
        ]
        if status.step and status.last_step and status.step > status.last_step and _has_weights(self.root):
            found.insert(0, f"train.total_iter is {status.last_step}, below its {status.step} steps")
        return found

    def changes(self, effects: Collection[Effect]) -> list[Difference]:
        """Return how the run that is asked for differs from the one in the folder."""
        trained = trained_identity(self.root)
        return self.differences_from(trained, effects) if trained else []

    def differences_from(self, trained: Identity, effects: Collection[Effect] = TRAINING) -> list[Difference]:
        """Return how it differs from a trained run: in options, code, training data and starting weights."""
        files = self.present.files(self.options, "train") if trained.data else None
        asked = replace(
            self.stated,
            code=self.present.code(self.options) if trained.code else {},
            data={"train": data_record(files)} if files else {},
            start=None if self.earlier else self.present.start(self.options),
        )
        found = differences(trained, asked, effects)
        before = trained.start.run if trained.start else None
        if self.earlier is None or before is None:
            return found

        # The record of the stage decides, not its folder: that may be renamed, or deleted to save space.
        found = [change for change in found if change.key != STAGE_FILE]
        if "result" in effects:
            for change in self.earlier.differences_from(before):
                found.append(replace(change, part="start", key=f"in its earlier stage, {change.key}", affects="result"))
        return found

    def outdated_measurement(self) -> list[str]:
        """Describe how the sweep would validate the run differently than it was; ``vsr train`` mends that."""
        found = [str(change) for change in differences(read_identity(self.root), self.stated, ["measurement"])]
        try:
            validated = read_state(self.root).files
        except (ValueError, OSError):  # then the run awaits its validation anyway
            return found
        for key, section in self.options.datasets.items():
            before = validated.get(section.name or key) if key != "train" else None
            now = self.present.files(self.options, key) if before else None
            if before and now and (change := compare_inventories(before, now)):
                found.append(f"the content of datasets.{key} has changed ({change.text})")
        return found

    def is_tested(self) -> bool:
        """Return whether a complete test has measured the run's weights in the way that is asked for."""
        results = Path(self.options.path.results_root) / self.options.name
        with logs.muted(logging.WARNING):
            weights = run_weights(self.root / names.MODELS)
        if weights is None or not (results / names.REPORT).is_file():
            return False
        tested = read_identity(results)
        trained = start_of(weights)
        if tested.start is None or trained is None or tested.start.digest != trained.digest:
            return False
        return not differences(tested, self.stated, ["measurement"])


def trained_identity(root: Path) -> Identity | None:
    """Return the identity of the run in a folder; None if it has saved nothing, so that nothing can be lost."""
    if not (root / names.IDENTITY).is_file() and (path := states.newest_valid(root / names.STATES)):
        return identity_of_state(states.load(path))  # earlier versions recorded only there what was trained
    has_states = any((root / names.STATES).glob(names.state_name("*")))
    if has_states or _has_weights(root) or status_of(root).finished:
        return read_identity(root)
    return None


def _has_weights(root: Path) -> bool:
    return newest_weights(root / names.MODELS) is not None


def _would_stop_earlier(change: Difference, status: Status) -> bool:
    """Return whether a new val.early_stop might have ended a run that has trained on without it."""
    return change.key.startswith("val.early_stop") and change.now is not None and not status.stopped_early


def numbered(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Return the runs and then their earlier stages, each once: the order of ``--list`` and ``--only``."""
    stages = {stage.root: stage for run in runs for stage in run.stages[:-1]}
    return [*runs, *stages.values()]
