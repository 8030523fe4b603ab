"""``read_run``: read a run folder or a test folder, wherever it was copied to."""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from vsr.config.dump import flatten
from vsr.reports.measured import Cost, Measured, budget_note, read_about, read_cost, read_measured
from vsr.runs.folder import is_test, read_log
from vsr.runs.origin import read_origin
from vsr.runs.record import Record, read_record
from vsr.runs.status import Status, status_of
from vsr.runs.weights.of_run import trades_metric_for_texture
from vsr.utils.log_names import IN_LOG
from vsr.utils.names import LOG, PICTURES, VALIDATION

NOT_CURVES = ("step", "val", "keys", "samples", "origin", "best_again")
LOWER = ("lpips", "dists", "niqe", "fid", "tof", "loss", "l1", "mae", "epe")  # by default, lower is better for these
HIGHER = ("psnr", "ssim", "vmaf")


@dataclass(frozen=True)
class Curve:
    """Values by step, in order of the steps; None: not finite."""

    steps: list[int] = field(default_factory=list)
    values: list[float | None] = field(default_factory=list)

    def add(self, step: int, value: float | None) -> None:
        """Add a point. If a resumed run repeats a step, its values from that step on replace the earlier ones."""
        while self.steps and self.steps[-1] >= step:
            self.steps.pop()
            self.values.pop()
        self.steps.append(step)
        self.values.append(value)


@dataclass(frozen=True, kw_only=True)
class StoredRun:
    """A training run or a test, as read from its folder.

    Args:
        name: The label of the run.
        root: The run folder.
        options: All options in the run's record, as dicts and lists; empty if they are unknown.
        training: Logged values of training steps, by name: losses, 'lr', 'time' (seconds per step) ...
        validation: Validation curves by set and metric.
        measured: Values of each frame, by set, from the test or the newest validation.
        definitions: Exact definitions of metrics, by name; empty if the run does not have them.
        described: Description of each metric from the options, by name.
        higher: Whether a higher value is better, by metric, as far as the run states it; None: it has no direction.
        samples: The samples per step; None: unknown.
        validations: Set and totals of every logged validation.
        course: The validations by set, except those that a resume or a roll-back to an earlier step has replaced.
        cost: The cost of the measured network; None: it is not recorded.
        restored_by: The place of the frames, for a test of another program's frames.
        budget_note: How the length of the training differs from its recipe's; '': it does not.
        record: The run's record, as far as its folder has one.
    """

    name: str
    root: Path
    options: Mapping[str, Any]
    training: Mapping[str, Curve]
    validation: Mapping[tuple[str, str], Curve]
    measured: Mapping[str, Measured]
    definitions: Mapping[str, str]
    described: Mapping[str, str]
    higher: Mapping[str, bool | None]
    samples: int | None
    validations: Sequence[tuple[str, Measured]] = ()
    course: Mapping[str, Sequence[Measured]] = field(default_factory=dict)
    cost: Cost | None = None
    restored_by: str = ""
    budget_note: str = ""
    record: Record = field(default_factory=lambda: Record(options={}))

    def option(self, key: str) -> str | None:
        """Return the option with this key path as text; None if it is not set."""
        return dict(flatten(self.options)).get(key)

    @property
    def step(self) -> int | None:
        """The newest logged step."""
        return max((curve.steps[-1] for curve in (*self.training.values(), *self.validation.values())), default=None)

    @cached_property
    def status(self) -> Status:
        return status_of(self.root)

    @property
    def total(self) -> int | None:
        """Steps of the whole run, from its budget or else its options."""
        return self.status.last_step

    @cached_property
    def is_test(self) -> bool:
        """Whether the folder is that of a test, not of a training run."""
        return is_test(self.root)

    @property
    def weights(self) -> Path | None:
        """The checkpoint that a test measured, or that a run started from."""
        path = (self.options.get("path") or {}).get("pretrain_network_g")
        return Path(path) if isinstance(path, str) else None

    @property
    def finished(self) -> bool:
        """Whether a training run has validated its last step, or has stopped early; true for a test."""
        return self.is_test or self.status.finished

    @cached_property
    def hours(self) -> Curve:
        """Hours of training at the logged steps, without validation."""
        hours = Curve()
        before = 0
        seconds = 0.0
        time = self.training.get("time", Curve())
        for step, each in zip(time.steps, time.values, strict=True):
            seconds += (each or 0.0) * (step - before)
            before = step
            hours.add(step, seconds / 3600)
        return hours

    def higher_is_better(self, metric: str) -> bool | None:
        """Return whether a higher value of a metric is better; None: unknown."""
        return self.higher.get(metric, usual_direction(metric))

    def latest(self, set_name: str, metric: str) -> Measured | None:
        """Return the newest results of a set that have this metric, from validation or else from the test."""
        parts = self.course.get(set_name) or ([self.measured[set_name]] if set_name in self.measured else [])
        return next((part for part in reversed(parts) if metric in part.totals), None)

    def definition(self, set_name: str, metric: str) -> str | None:
        """Return the exact definition of the newest value of a metric on a set, if it was stored."""
        part = self.latest(set_name, metric)
        if part is None:
            return None
        definitions = part.origin.definitions if part.origin else self.definitions
        return definitions.get(metric)

    def best(self, set_name: str, metric: str) -> tuple[float, int | None] | None:
        """Return the best value of a metric on a set and its step; for a test its total. None: not measured.

        Only values with the same definition as the newest one count. The last value is returned instead if the metric
        has no direction, or if the run's losses trade the metric for texture (as a GAN's do), since such a run's last
        weights are the ones that are used.
        """
        last = self.latest(set_name, metric)
        if last is None:
            return None
        if trades_metric_for_texture(self.options, None) or self.higher_is_better(metric) is None:
            return last.totals[metric], last.step
        parts = [part for part in self.course.get(set_name, [last]) if _alike(part, last, metric)]
        known = [(part.totals[metric], part.step) for part in parts if metric in part.totals]
        sign = -1 if self.higher_is_better(metric) else 1
        return min(known, key=lambda pair: (sign * pair[0], pair[1] or 0))

    def redefined_at(self, set_name: str, metric: str) -> int | None:
        """Return the step from which a metric has its newest definition, or None if the definition never changed."""
        last = self.latest(set_name, metric)
        curve = self.validation.get((set_name, metric), Curve())
        parts = [part for part in self.course.get(set_name, ()) if metric in part.totals]
        other = max((part.step or 0 for part in parts if last and not _alike(part, last, metric)), default=None)
        if other is None:
            return None
        return next((step for step in curve.steps if step > other), None)

    def pictures(self, set_name: str) -> dict[int | None, Path]:
        """Return the folders of a set's restored frames by step, in order; the step of a test is None.

        A validation that is still being written is not included.
        """
        folder = self.root / PICTURES / set_name
        steps = sorted(int(path.name) for path in folder.glob("*") if path.name.isdecimal() and path.is_dir())
        if self.training or self.validation:
            curves = (curve for (name, _), curve in self.validation.items() if name == set_name)
            logged = max((curve.steps[-1] for curve in curves), default=0)
            return {step: folder / str(step) for step in steps if step <= logged}
        return {None: folder} if folder.is_dir() else {}


def usual_direction(metric: str) -> bool | None:
    """Return whether a higher value is better, for the name of a well-known metric; None for any other."""
    return next((word in HIGHER for word in (*LOWER, *HIGHER) if word in metric.lower()), None)


def read_run(root: Path, name: str | None = None) -> StoredRun:
    """Read the folder of a run (finished, running or copied) or of a test.

    Raises:
        FileNotFoundError, ValueError: It is missing, or contains neither.
    """
    if not root.is_dir():
        raise FileNotFoundError(f"{root}: expected the folder of a run (experiments/NAME) or of a test, found none.")
    training: dict[str, Curve] = {}
    validation: dict[tuple[str, str], Curve] = {}
    validations: list[tuple[str, Measured]] = []
    course: dict[str, list[Measured]] = {}
    samples = None
    for entry in read_log(root / LOG):
        step = entry["step"]
        val = entry.get("val")
        samples = entry.get("samples", samples)
        if val is not None:
            parts = [_logged(each) for each in (entry.get("best_again"), entry) if isinstance(each, dict)]
            validations += [(str(val), part) for part in parts]
            earlier = course.setdefault(str(val), [])
            while earlier and (earlier[-1].step or 0) >= step:
                earlier.pop()
            earlier += parts
        for key, value in entry.items():
            if key in NOT_CURVES or not (value is None or type(value) in (int, float)):
                continue
            if val is None:
                training.setdefault(key, Curve()).add(step, value)
            else:
                validation.setdefault((str(val), IN_LOG.stated(key)), Curve()).add(step, value)
    record = read_record(root, level=logging.WARNING)
    options = record.options
    pooled = (options.get("val") or {}).get("totals") == "frames"
    where = root / VALIDATION if (root / VALIDATION).is_dir() else root
    measured = read_measured(where, pooled=pooled)
    about = read_about(where)
    if not (training or validation or measured or options):
        raise ValueError(
            f"{root}: expected the folder of a run or of a test, with log.jsonl, options.yml or csv files, found none "
            "of them. Name a folder below experiments/ or results/."
        )
    metrics = (options.get("val") or {}).get("metrics") or {}
    return StoredRun(
        name=name or root.resolve().name,
        root=root,
        options=options,
        record=record,
        training=training,
        validation=validation,
        measured=measured,
        definitions=about.get("definitions", {}),
        described={key: _described(option) for key, option in metrics.items()},
        higher={**about.get("higher_is_better", {}), **_stated(metrics)},
        samples=_samples(options, samples if type(samples) is int else None),
        validations=validations,
        course=course,
        cost=read_cost(about.get("cost")),
        restored_by=str(about.get("restored_by", "")),
        budget_note=budget_note(root) or str(about.get("budget", "")),
    )


def _logged(entry: Mapping[str, Any]) -> Measured:
    """Return the totals in a validation's line of log.jsonl."""
    numbers = {key: value for key, value in entry.items() if key not in NOT_CURVES and type(value) in (int, float)}
    values = {IN_LOG.stated(key): value for key, value in numbers.items()}
    origin = read_origin(entry.get("origin"))
    return Measured(
        records=[], logged=values, step=entry.get("step"), origin=origin, data=origin.data if origin else ""
    )


def _alike(one: Measured, other: Measured, metric: str) -> bool:
    """Return whether two results of a run define a metric alike. Two results without an origin count as alike."""
    return (one.origin and one.origin.definition(metric)) == (other.origin and other.origin.definition(metric))


def _described(option: Any) -> str:
    """Describe a metric from its options, for runs without its exact definition."""
    if not isinstance(option, Mapping):
        return ""
    arguments = ", ".join(f"{key}: {value}" for key, value in flatten({**option, "type": None, "better": None}))
    return f"{option.get('type', '')} ({arguments})" if arguments else str(option.get("type", ""))


def _stated(metrics: Mapping[str, Any]) -> dict[str, bool]:
    stated = {key: option.get("better") for key, option in metrics.items() if isinstance(option, Mapping)}
    return {key: better == "higher" for key, better in stated.items() if better}


def _samples(options: Mapping[str, Any], logged: int | None) -> int | None:
    """Return the samples per step: the logged ones, else those of a single process; None if a schedule changes them."""
    section = (options.get("datasets") or {}).get("train") or {}
    if section.get("mini_batch_sizes") or any("batch_size" in key for key, _ in flatten(section.get("schedule"))):
        return None
    if logged:
        return logged
    batch = section.get("batch_size_per_gpu")
    accumulate = (options.get("train") or {}).get("accumulate", 1)
    return batch * accumulate if type(batch) is int and type(accumulate) is int else None
