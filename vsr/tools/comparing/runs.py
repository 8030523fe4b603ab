"""Read several runs or tests, and how their weights were trained. Find what they share, and which is best."""

import logging
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from vsr.config.dump import flatten, to_data
from vsr.config.fields import EFFECTS, Effect
from vsr.config.own_folder import results_root_of
from vsr.reports.file_names import FRAME_SUFFIXES, is_archived
from vsr.reports.measured import Measured, finite
from vsr.reports.runs import StoredRun, read_run
from vsr.runs.budget import read_budget
from vsr.runs.differences import EDITED_OUTPUT, differences
from vsr.runs.folder import has_started, is_of_run, is_test, root_of
from vsr.runs.membership import Membership, read_membership
from vsr.runs.output import TRAINED
from vsr.runs.record import TRAINING, Record, read_record
from vsr.runs.status import Status, status_of
from vsr.runs.weights.of_run import OF_STEP
from vsr.utils.names import values_name
from vsr.utils.text import and_more, natural_key

log = logging.getLogger(__name__)

BY_FINISH = "ended by --finish"
UNFINISHED = "unfinished"
DIVERGED = "diverged"
EARLIER_WEIGHTS = "weights from before the end"


@dataclass(frozen=True, kw_only=True, eq=False)  # hashed by its id, for caches
class Training:
    """Describes how the measured weights were trained.

    Args:
        record: The record of the training run; empty for weights from elsewhere.
        step: The step that the training has reached; None: unknown.
        cut_by: Why the training ended before its planned step. It is '' for a full training, and for val.early_stop.
        stopped_at: The step at which val.early_stop has ended it.
        root: The run folder, if it is available and still holds this training.
    """

    record: Record
    membership: Membership | None = None
    step: int | None = None
    cut_by: str = ""
    stopped_at: int | None = None
    root: Path | None = None

    @property
    def versions(self) -> list[Record]:
        """The run's record, and each later record that the user has accepted for this run, as by --keep."""
        return [replace(version, steps=self.record.steps) for version in self.record.versions]

    @property
    def progress(self) -> str:
        """Return '20, unfinished'."""
        return ", ".join(filter(None, (f"{self.step or 0:,}", self.cut_by)))


def training_of_run(root: Path, record: Record, status: Status, membership: Membership | None) -> Training:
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
    """Return the folder of the run whose weights a test has measured; None if that run has changed since the test."""
    if weights is None or test.start is None or test.start.run is None or not is_of_run(weights):
        return None
    root = root_of(weights)
    now, then = (replace(record, kept=()) for record in (read_record(root), test.start.run))
    return None if differences(then, now, TRAINING) else root


@dataclass(frozen=True, kw_only=True)
class Run(StoredRun):
    """A run or a test in a table or on a page.

    Args:
        membership: The run's place in a sweep. A test takes it from the run whose weights it has measured.
        trained_by: The training run whose results this test provides.
        is_method: The user has declared the run a separate method, and not a variant of the other runs.
    """

    membership: Membership | None = None
    trained_by: "Run | None" = None
    is_method: bool = False

    @property
    def seed(self) -> int:
        """The option manual_seed, taken from ``trained_by`` if that is set."""
        seed = (self.trained_by or self).options.get("manual_seed")
        return seed if type(seed) is int else 0

    @property
    def is_of_edited_network(self) -> bool:
        """Whether this is a test of a network whose code was edited after the training, so that its output changed."""
        return self.is_test and any(EDITED_OUTPUT in words for words in self.record.overruled)

    @cached_property
    def trained(self) -> Training:
        """How the measured weights were trained."""
        if self.trained_by:
            return self.trained_by.trained
        if self.is_test:
            return training_of_test(self.record, self.weights, self.membership)
        return training_of_run(self.root, self.record, self.status, self.membership)

    @cached_property
    def facts(self) -> dict[str, str]:
        """All known facts about the training and the evaluation, by key path; see ``comparable.telling_pairs``."""
        trained = self.trained
        budget = trained.root and read_budget(trained.root)
        parts = {
            "record": self.record,
            "trained": replace(trained, root=None),
            "limits_average": budget and budget.limits_average,
            "kind": {"is_test": self.is_test, "restored_by": self.restored_by or None},
            "measured": {name: replace(part, records=(), baseline_records=()) for name, part in self.measured.items()},
            "validated": {name: course[-1] for name, course in self.course.items()},
        }
        # Drop the TRAINED entries. Their keys contain the hash of the weights, so no two runs share them.
        return {key: value for key, value in flatten(to_data(parts)) if TRAINED not in key}

    @property
    def training_hours(self) -> float | None:
        """The time that the measured weights were trained for, without earlier stages; None: unknown."""
        if self.trained_by:
            return self.trained_by.training_hours
        if root := self.is_test and unchanged_run(self.record, self.weights):
            return read_compared(root).training_hours
        return self.hours.values[-1] if self.hours.values else None


def read_compared(root: Path, name: str | None = None) -> Run:
    """Return ``read_run`` with the place of the run in its sweep."""
    stored = read_run(root, name)
    trained_in = root_of(stored.weights) if stored.weights and is_test(root) else root
    membership = read_membership(trained_in)
    if membership and root.name.startswith(trained_in.name + OF_STEP):  # another step is not a new seed
        variant = membership.variant + root.name.removeprefix(trained_in.name)
        membership = replace(membership, variant=variant, baseline=False)
    return Run(**vars(stored), membership=membership)


def read_runs(folders: Sequence[str | Path]) -> list[Run]:
    """Read the folders of several experiments, or those of these names below experiments/; make their names distinct.

    Raises:
        FileNotFoundError, ValueError: A folder is missing, or contains neither a run nor a test.
    """
    roots = [next((p for p in (Path(f), Path("experiments", f)) if p.is_dir()), Path(f)) for f in folders]
    return [read_compared(root, name) for root, name in zip(roots, distinct_names(roots), strict=True)]


def without_archived(folders: Sequence[str | Path]) -> list[str | Path]:
    """Drop archived folders, which a pattern such as experiments/* also matches. If all are archived, keep them."""
    archived = [folder for folder in folders if is_archived(Path(folder))]
    if len(archived) == len(folders):
        return list(folders)
    if archived:
        log.info("not counted, as archived: %s. Rename a folder to count it", and_more(list(map(str, archived))))
    return [folder for folder in folders if folder not in archived]


def test_folder(run: Run, step: int | None) -> Path | None:
    """Return the test folder of a training run, or None. With ``step``, look for the test of that step's checkpoint."""
    root = run.root.resolve()
    path = run.options.get("path") or {}
    stated = path.get("results_root") or "results"
    name = str(run.options.get("name"))
    own = results_root_of(root, name, path.get("experiments_root") or "experiments", stated)
    places = (
        Path(own, root.name),
        Path(stated, root.name),  # the run has moved since its test
        root.parent.parent / "results" / root.name,  # both folders were copied
        Path(own, name),  # the run was renamed since
        Path(stated, name),
    )
    folders = places if step is None else [Path(f"{place}{OF_STEP}{step}") for place in places]
    return next((folder for folder in folders if has_started(folder) or any(folder.glob(values_name("*")))), None)


def distinct_names(roots: Sequence[Path]) -> list[str]:
    """Return the folders' names, extended by as many parents as needed to make them distinct."""
    parts = [root.resolve().parts for root in roots]
    endings = Counter(own[start:] for own in set(parts) for start in range(len(own)))
    names = []
    repeats: Counter[str] = Counter()
    for own in parts:
        count = next((n for n in range(1, len(own)) if endings[own[-n:]] == 1), len(own))
        name = "/".join(own[-count:])
        repeats[name] += 1
        names.append(name if repeats[name] == 1 else f"{name} ({repeats[name]})")
    return names


def different_options(runs: Sequence[Run], effects: Collection[Effect] = EFFECTS) -> list[tuple[str, list[str]]]:
    """Return the options that differ between runs: key path and the value of each run; '' if a run lacks the key.

    Only options with one of the ``effects`` count. Options that only say where files are do not count.
    """
    records = [Record(options=run.options) for run in runs if run.options]
    found = [difference for other in records[1:] for difference in differences(records[0], other, effects)]
    changed = {difference.key for difference in found if difference.affects != "place"}
    if all(run.name.endswith(f"seed={run.seed}") for run in runs):
        changed.discard("manual_seed")
    # An older run may lack an argument. It then gets the value with which a sweep has accepted the run.
    later = [run.trained.record.kept[0].options if run.trained.record.kept else {} for run in runs]
    flat = [dict(flatten(more)) | dict(flatten(run.options)) for run, more in zip(runs, later, strict=True)]
    keys = dict.fromkeys(key for options in flat for key in options)
    rows = [(key, [options.get(key, "") for options in flat]) for key in keys if overlaps(key, changed)]
    return [(key, values) for key, values in rows if len(set(values)) > 1]


def overlaps(key: str, others: Iterable[str]) -> bool:
    """Return whether a key path equals, contains or lies in one of ``others``, as train does for train.optim_g."""
    return any(f"{key}.".startswith(f"{other}.") or other.startswith(f"{key}.") for other in others)


def metrics_of(runs: Sequence[Run]) -> list[tuple[str, str]]:
    """Return each set and metric that some run was measured with, validation first."""
    found = dict.fromkeys(pair for run in runs for pair in run.validation)
    for run in runs:
        found |= dict.fromkeys((name, metric) for name, part in run.measured.items() for metric in part.totals)
    known = {metric for run in runs for metric in (*run.definitions, *run.described)}
    known |= {name for run in runs for _, part in run.validations if part.origin for name in part.origin.definitions}
    return [pair for pair in found if pair[1] in known or not known]


def higher_is_better(runs: Sequence[Run], metric: str) -> bool | None:
    """Return whether a higher value of a metric is better, by the first run that states it; None: unknown."""
    stating = [run for run in runs if metric in run.higher]
    directions = (run.higher_is_better(metric) for run in stating or runs)
    return next((higher for higher in directions if higher is not None), None)


def worst_frames(runs: Sequence[Run], set_name: str, metric: str) -> list[str]:
    """Return the keys of a set's measured frames, worst first over all runs; by name if the metric has no direction."""
    values: dict[str, list[float]] = {}
    for part in (run.measured[set_name] for run in runs if set_name in run.measured):
        for record in part.records:
            if (value := finite(record.metrics.get(metric))) is not None:
                values.setdefault(record.key, []).append(value)
    higher = higher_is_better(runs, metric)
    keys = sorted(values, key=natural_key)  # the order of equal values
    if higher is None:
        return keys
    if higher:
        return sorted(keys, key=lambda key: min(values[key]))
    return sorted(keys, key=lambda key: -max(values[key]))


def definitions_of(runs: Sequence[Run], metrics: Iterable[str]) -> list[str]:
    """Return a line for each distinct definition of each metric. If none is stored, describe the metric's options."""
    lines = []
    for metric in dict.fromkeys(metrics):
        found = (run.definition(name, metric) for run in runs for name in (*run.course, *run.measured))
        exact = dict.fromkeys(filter(None, found))
        definitions = exact or dict.fromkeys(run.described[metric] for run in runs if metric in run.described)
        lines += [f"{metric}: {text}" for text in definitions]
    return lines


def frames_of(runs: Sequence[Run], set_name: str) -> list[str]:
    """Return the keys of a set's frames, sorted: the measured frames, or else those with pictures."""
    keys = {record.key for run in runs for record in run.measured.get(set_name, Measured(records=[])).records}
    if not keys:
        for run in runs:
            folder = next(reversed(run.pictures(set_name).values()), None)
            files = [file for file in folder.rglob("*") if file.suffix in FRAME_SUFFIXES] if folder else []
            keys |= {path.relative_to(str(folder)).with_suffix("").as_posix() for path in files}
    return sorted(keys, key=natural_key)
