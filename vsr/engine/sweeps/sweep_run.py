"""``SweepRun``: a run that a sweep asks for, and how the run in a folder differs from it."""

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.config.dump import override, to_data
from vsr.config.fields import Effect
from vsr.config.sections.datasets import validation_keys
from vsr.data.inventory import compare_inventories
from vsr.engine import states
from vsr.engine.planning.kept_options import kept_values, with_kept
from vsr.engine.planning.plan import as_planned
from vsr.engine.probing.measuring import for_measuring, measuring_changes
from vsr.engine.sweeps.present import Present
from vsr.engine.sweeps.sweep_file import key_of
from vsr.processes import logs
from vsr.runs import names
from vsr.runs.checks import last_good_sources, read_checks
from vsr.runs.code import edited_files
from vsr.runs.differences import STARTING_WEIGHTS, Difference, changed_code, differences, unchecked_edit
from vsr.runs.folder import by_step, newest_weights, run_root
from vsr.runs.identity import TRAINING, Identity, identity_of_state, read_identity, start_of
from vsr.runs.membership import Membership, write_membership
from vsr.runs.origin import digest_of
from vsr.runs.probe import NETWORK
from vsr.runs.status import Status, status_of
from vsr.runs.validations import read_state
from vsr.weights.of_run import run_weights

STAGE_FILE = f"{STARTING_WEIGHTS}.stage"


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """A stored run beside the one that a sweep asks for.

    Args:
        version: The version of the stored run that comes closest.
        asked: The run that the sweep asks for, with its earlier stages.
        conflicts: Why the stored run cannot become that one; empty if it can.
    """

    version: Identity
    asked: Identity
    conflicts: Sequence[Difference]

    @property
    def is_new(self) -> bool:
        """Whether the probe has read code or data that the stored run knows nothing of."""
        return bool(self.asked.probe and self.asked.probe.readings) and _bases(self.asked) != _bases(self.version)

    def restated(self) -> Identity:
        """Return the stored run as if it had been trained in the way that is asked for."""
        return _restated(self.version, self.asked, is_kept=bool(self.conflicts))


def _bases(identity: Identity | None) -> list[object]:
    """Return what the probes of a run and of its earlier stages depend on."""
    if identity is None:
        return []
    return [identity.probe and identity.probe.basis, *_bases(identity.start.run if identity.start else None)]


def _restated(version: Identity, asked: Identity, *, is_kept: bool) -> Identity:
    start = version.start
    if start and start.run and asked.start and asked.start.run and asked.start.digest == start.digest:
        start = replace(start, run=_restated(start.run, asked.start.run, is_kept=is_kept))
    elif is_kept and asked.start:
        start = asked.start
    return replace(
        version,
        options=asked.options,
        data={**version.data, **asked.data},
        code=asked.code,
        probe=asked.probe,
        network=None if is_kept else version.network,
        start=start,
        edits=() if is_kept else version.edits,
    )


@dataclass(frozen=True)
class SweepRun:
    """One run of a sweep, or one of its earlier stages.

    Args:
        arguments: The arguments for ``vsr train``.
        membership: The variant of the run; None for an earlier stage.
        earlier: The stage that it starts from, if the sweep trains that.
        stated_name: The name that the sweep file gives its variant; None: the name follows from the overrides.
        seeds: The folders of the runs that differ from this one only in their seed, with its own; set with train.hours.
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
    def results(self) -> Path:
        """The folder of its test."""
        return Path(self.options.path.results_root) / self.options.name

    @property
    def stages(self) -> list["SweepRun"]:
        """Its earlier stages and itself, in the order of their training."""
        return [*self.earlier.stages, self] if self.earlier else [self]

    @cached_property
    def stated(self) -> Identity:
        """Its identity as far as the options state it."""
        return Identity(options=to_data(self.options), edits=())

    def arguments_with(self, override: str) -> list[str]:
        """Return its arguments with one more override."""
        return [*self.arguments, override] if "--set" in self.arguments else [*self.arguments, "--set", override]

    def keeping(self, stored: Mapping[str, Any]) -> "SweepRun":
        """Return the run and its stages with the ``kept_values`` of stored options, unless the sweep sets them."""
        stated = set(map(key_of, self.arguments))
        kept = {key: value for key, value in kept_values(self.options, stored).items() if key not in stated}
        earlier = self.earlier.keeping(stored) if self.earlier else None
        run = replace(self, options=with_kept(self.options, kept), earlier=earlier)
        for key, value in kept.items():
            run = replace(run, arguments=run.arguments_with(override(key, value)))
        return run

    def is_named(self, named: Collection[str]) -> bool:
        """Return whether one of these names is that of the run or of its variant."""
        return self.root.name in named or bool(self.membership and self.membership.variant in named)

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
        latest = self.root / names.MODELS / names.weights_name(names.LATEST)
        if by_step(self.root / names.STATES) and _has_weights(self.root) and not latest.exists():
            return True  # it was stopped just after its last validation
        return status.stopped_early and bool(self.changes(["length"]))  # another val.early_stop may let it continue

    # ---------------------------------------------------------------- training

    def conflicts(self) -> list[str]:
        """Describe why the run in the folder cannot become the one that is asked for; empty if it can."""
        comparison = self.compare()
        if comparison is None:
            return []
        found = list(map(str, comparison.conflicts))
        if not self.present.probes:
            checks = read_checks(self.root)
            found += checks.refused if checks.refused_code == digest_of(self.present.code(self.options)) else ()
        return found

    def changes(self, effects: Collection[Effect]) -> list[Difference]:
        """Return how the options that are asked for differ from those of the run in the folder."""
        trained = trained_identity(self.root)
        return differences(trained, self.stated, effects) if trained else []

    def compare(self) -> Comparison | None:
        """Compare the run in the folder in options, code, training data and starting weights; None: there is none."""
        trained = trained_identity(self.root)
        if trained is None:
            return None
        checks = read_checks(self.root)
        versions = checks.versions(trained if checks.accepted else self.present.with_probe(trained))
        asked = self._asked(versions)
        status = self.status()
        found = [(version, self._conflicts(version, asked, status)) for version in versions]
        version, conflicts = min(found, key=lambda pair: (len(pair[1]), _bases(pair[0]) != _bases(asked)))
        if status.step and status.last_step and status.step > status.last_step and _has_weights(self.root):
            words = f"is {status.last_step}, below its {status.step} steps"
            shorter = Difference(part="steps", key="train.total_iter", before=None, now=None, affects="length")
            if f"{shorter.key} {words}" not in checks.overruled:
                conflicts.insert(0, replace(shorter, words=words))

        comparison = Comparison(version=version, asked=asked, conflicts=conflicts)
        if conflicts or not self.present.probes or not comparison.is_new:
            return comparison
        return replace(comparison, conflicts=self._of_network(version))

    def _of_network(self, version: Identity) -> list[Difference]:
        """Return what the trained weights show of an edit; without a probe, the text of vsr's networks must agree."""
        agrees = self.present.network_agrees(self.options) if version.network else None
        if agrees is False:
            return [changed_code(NETWORK)]
        if agrees or version.probe:
            return []
        files = edited_files(last_good_sources(self.root), self.present.sources(self.options))
        files = [name for name in files if name.startswith("vsr/")]
        return [unchecked_edit(files, "no sweep had probed the run before the edit")] if files else []

    def _asked(self, versions: Sequence[Identity]) -> Identity:
        asked = self.present.asked(self.options, versions)
        if self.earlier is None:
            return replace(asked, start=self.present.start(self.options))
        # The record of the stage decides, not its folder: that may be renamed, or deleted to save space.
        starts = [version.start for version in versions if version.start and version.start.run]
        if not starts:
            return asked
        stage = self.earlier._asked([start.run for start in starts if start.run])
        return replace(asked, start=replace(starts[0], run=stage))

    def _conflicts(self, version: Identity, asked: Identity, status: Status) -> list[Difference]:
        found = self._differences(version, asked)
        return [each for each in found if each.affects != "length" or _would_stop_earlier(each, status)]

    def _differences(self, version: Identity, asked: Identity) -> list[Difference]:
        if self.earlier is None:
            return differences(version, asked, TRAINING)
        found = differences(version, replace(asked, start=None), TRAINING)
        if not (version.start and version.start.run and asked.start and asked.start.run):
            return found
        found = [change for change in found if change.key != STAGE_FILE]
        for change in self.earlier._differences(version.start.run, asked.start.run):
            found.append(replace(change, part="start", key=f"in its earlier stage, {change.key}", affects="result"))
        return found

    # ---------------------------------------------------------------- measuring

    def measured_keys(self, *, of_test: bool) -> list[str]:
        """Return the keys of the sets that its test, or each of its validations, measures."""
        return (
            [key for key in self.options.datasets if key != "train"]
            if of_test
            else validation_keys(self.options.datasets)
        )

    def outdated_measurement(self) -> list[str]:
        """Describe how the sweep would validate the run differently than it was; ``vsr train`` mends that."""
        stored = read_identity(self.root)
        keys = self.measured_keys(of_test=False)
        sections = (stored.options.get("datasets") or {}).items()
        were_validated = [key for key, section in sections if not (section or {}).get("test_only")]
        only_tested = {*self.options.datasets, *dict(sections)}.difference(keys, were_validated)
        found = self._outdated(stored, keys, ignored=only_tested)
        if found or (stored.measuring and stored.measuring.data):
            return found
        try:
            validated = read_state(self.root).files  # all that a run records by itself
        except (ValueError, OSError):  # then the run awaits its validation anyway
            return found
        for key in keys:
            before = validated.get(self.options.datasets[key].name or key)
            now = self.present.files(for_measuring(self.options), key) if before else None
            if before and now and (change := compare_inventories(before, now)):
                found.append(f"the content of datasets.{key} has changed ({change.text})")
        return found

    def outdated_test(self) -> list[str]:
        """Describe how the sweep would test the run differently than it was."""
        return self._outdated(read_identity(self.results), self.measured_keys(of_test=True))

    def _outdated(self, stored: Identity, keys: Sequence[str], ignored: Collection[str] = ()) -> list[str]:
        """Compare the options, the files and the code of stored results, but not the sets that are ``ignored``."""
        now = self.present.measuring(self.options, keys, stored.measuring)
        data = now.data
        changes = differences(stored, replace(self.stated, data=data), ["measurement"])
        skipped = tuple(f"datasets.{key}." for key in ignored)
        found = [str(each) for each in changes if each.part == "options" and not f"{each.key}.".startswith(skipped)]
        if found:
            return found
        if stored.measuring is None or not stored.measuring.data:
            origins = {key: stored.measured.get(self.options.datasets[key].name or key) for key in data}
            remade = [key for key, was in origins.items() if was and was.data and was.data != data[key].pixels]
            if remade or stored.measuring is None:
                return [f"the content of datasets.{key} has changed" for key in remade]
        return measuring_changes(stored.measuring, now, is_kept=bool(read_checks(self.root).overruled))

    def has_test(self) -> bool:
        """Return whether a complete test has measured the weights that the run hands out."""
        with logs.muted(logging.WARNING):
            weights = run_weights(self.root / names.MODELS)
        if weights is None or not (self.results / names.REPORT).is_file():
            return False
        tested = read_identity(self.results)
        trained = start_of(weights)
        return tested.start is not None and trained is not None and tested.start.digest == trained.digest

    def is_tested(self) -> bool:
        """Return whether that test has measured them in the way that is asked for."""
        return self.has_test() and not self.outdated_test()


def trained_identity(root: Path) -> Identity | None:
    """Return the identity of the run in a folder; None if it has saved nothing, so that nothing can be lost."""
    if not (root / names.IDENTITY).is_file() and (path := states.newest_valid(root / names.STATES)):
        return identity_of_state(states.load(path))  # a state holds a copy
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
