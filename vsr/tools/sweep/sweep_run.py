"""``SweepRun``: a run that a sweep asks for, and how the run in a folder differs from it."""

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.config.dump import is_within, key_in, override, to_data
from vsr.config.sections.datasets import validation_keys
from vsr.engine import states
from vsr.engine.planning.kept_options import kept_values, with_kept
from vsr.engine.planning.plan import as_planned
from vsr.engine.present import Present
from vsr.engine.records import record_of_state
from vsr.processes import logs
from vsr.runs.checkpoints import start_of
from vsr.runs.conflicts import conflicts, edits_before_test, stops_sooner
from vsr.runs.differences import STARTING_WEIGHTS, Difference, differences
from vsr.runs.folder import by_step, newest_weights, run_root
from vsr.runs.membership import Membership, write_membership
from vsr.runs.record import Record, read_record
from vsr.runs.status import Status, status_of
from vsr.runs.weights.of_run import run_weights
from vsr.utils import names

STAGE_FILE = f"{STARTING_WEIGHTS}.stage"


@dataclass(frozen=True)
class SweepRun:
    """One run of a sweep, or one of its earlier stages.

    Args:
        arguments: The arguments for ``vsr train``.
        membership: The variant of the run; None for an earlier stage.
        earlier: The stage that it starts from, if the sweep trains that.
        stated_name: The name that the sweep file gives its variant; None: the name follows from the overrides.
        seeds: The folders of this run and of the runs that differ from it only in their seed. Set only with
            train.hours.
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
        return run_root(self.options)

    @property
    def variant(self) -> str:
        """The name of its variant, or its own name if it belongs to none."""
        return self.membership.variant if self.membership else self.options.name

    @property
    def results(self) -> Path:
        """The folder of its test."""
        return Path(self.options.path.results_root) / self.options.name

    @property
    def stages(self) -> list["SweepRun"]:
        """Its earlier stages and itself, in the order of their training."""
        return [*self.earlier.stages, self] if self.earlier else [self]

    @cached_property
    def stated(self) -> Record:
        """The run's record with only its options."""
        return Record(options=to_data(self.options))

    def arguments_with(self, override: str) -> list[str]:
        return [*self.arguments, override] if "--set" in self.arguments else [*self.arguments, "--set", override]

    def keeping(self, stored: Mapping[str, Any]) -> "SweepRun":
        """Return the run and its stages with the ``kept_values`` of stored options, unless the sweep sets them."""
        stated = set(map(key_in, self.arguments))
        kept = {key: value for key, value in kept_values(self.options, stored).items() if key not in stated}
        earlier = self.earlier.keeping(stored) if self.earlier else None
        run = replace(self, options=with_kept(self.options, kept), earlier=earlier)
        for key, value in kept.items():
            run = replace(run, arguments=run.arguments_with(override(key, value)))
        return run

    def is_named(self, named: Collection[str]) -> bool:
        """Return whether one of these names is that of the run or of its variant."""
        return self.root.name in named or self.variant in named

    def store_membership(self) -> None:
        """Write the variant into the run folder, where tables and pages find it."""
        if self.membership is not None:
            self.root.mkdir(parents=True, exist_ok=True)
            write_membership(self.root, self.membership)

    def status(self) -> Status:
        """Return the run's progress towards the last step that the sweep asks for."""
        last_step = as_planned(self.options).training.total_iter  # train.hours sets it only once the run has begun
        return status_of(self.root, self.options, last_step=last_step)

    def finished(self) -> bool:
        """Whether the run has saved and validated its last step, or has stopped early."""
        return self.status().finished

    def has_work(self) -> bool:
        """Return whether ``vsr train`` would train the run further, or measure it in another way."""
        status = self.status()
        if not status.finished or self.outdated_measurement():
            return True
        latest = self.root / names.MODELS / names.weights_name(names.LATEST)
        if by_step(self.root / names.STATES) and _has_weights(self.root) and not latest.exists():
            return True  # it was stopped just after its last validation
        return status.stopped_early and stops_sooner(read_record(self.root).options, self.stated.options)

    # ---------------------------------------------------------------- training

    def conflicts(self) -> list[Difference]:
        """Return the differences that prevent the stored run from resuming as the requested run; [] if it can."""
        trained = trained_record(self.root)
        if trained is None:
            return []
        status = self.status()
        reached = (status.step or 0) if _has_weights(self.root) else 0
        return conflicts(trained, self.asked(trained), reached, finished=status.finished)

    def asked(self, trained: Record) -> Record:
        """Return the record that the sweep asks for, to compare with that of the stored run."""
        return replace(self._asked_of_stage(trained), steps=self.status().last_step)

    def _asked_of_stage(self, trained: Record) -> Record:
        asked = self.present.training(self.options, trained)
        if self.earlier is None:
            return replace(asked, start=self.present.start(self.options))
        if trained.start is None or trained.start.run is None:
            return asked
        # Compare the stage by its stored record, because its folder may be renamed, or deleted to save space.
        stage = self.earlier._asked_of_stage(trained.start.run)
        return replace(asked, start=replace(trained.start, digest="", run=stage))

    # ---------------------------------------------------------------- measuring

    def outdated_measurement(self) -> list[Difference]:
        """Return how the sweep's validation differs from the stored one. ``vsr train`` then validates again."""
        stored = read_record(self.root)
        keys = validation_keys(self.options.datasets)
        sections = stored.options.get("datasets") or {}
        were_validated = [key for key, section in sections.items() if not (section or {}).get("test_only")]
        only_tested = [f"datasets.{key}" for key in {*self.options.datasets, *sections} - {*keys, *were_validated}]
        found = differences(stored, self.present.record(self.options, keys), ["measurement"])
        return [each for each in found if not is_within(each.key, only_tested)]

    def outdated_test(self) -> list[str]:
        """Describe how the sweep's test differs from the stored test."""
        stored = read_record(self.results)
        keys = [key for key in self.options.datasets if key != "train"]
        now = self.present.record(self.options, keys, of_test=True)
        found = list(map(str, differences(stored, now, ["measurement"])))
        if stored.overruled or (now.source and edits_before_test(stored, read_record(self.root))):
            found.append("it was measured with an edited network")
        return found

    def has_test(self) -> bool:
        """Return whether a complete test has measured the checkpoint that ``--weights RUN`` would load."""
        with logs.muted(logging.WARNING):
            weights = run_weights(self.root / names.MODELS)
        if weights is None or not (self.results / names.REPORT).is_file():
            return False
        tested = read_record(self.results)
        trained = start_of(weights)
        return tested.start is not None and trained is not None and tested.start.digest == trained.digest

    def is_tested(self) -> bool:
        """Return whether the run has such a test, and the test's settings are up to date."""
        return self.has_test() and not self.outdated_test()


def trained_record(root: Path) -> Record | None:
    """Return the record of the run in a folder; None if it has saved nothing, so that nothing can be lost."""
    if not (root / names.RECORD).is_file() and (path := states.newest_valid(root / names.STATES)):
        return record_of_state(states.load(path))  # the training state holds a copy of the record
    has_states = any((root / names.STATES).glob(names.state_name("*")))
    if has_states or _has_weights(root) or status_of(root).finished:
        return read_record(root)
    return None


def _has_weights(root: Path) -> bool:
    return newest_weights(root / names.MODELS) is not None


def numbered(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Return the runs and then their earlier stages, each once: the order of ``--list`` and ``--only``."""
    stages = {stage.root: stage for run in runs for stage in run.stages[:-1]}
    return [*runs, *stages.values()]
