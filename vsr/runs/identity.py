"""``Identity``: what makes two runs the same experiment. ``vsr.runs.differences`` compares two of them."""

import json
import logging
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml

from vsr.config.dump import TextDumper, stored_options
from vsr.config.effects import effect_of
from vsr.config.fields import Effect
from vsr.runs import names
from vsr.runs.checkpoints import checkpoint_digests
from vsr.runs.data_record import DataRecord
from vsr.runs.folder import is_of_run, is_test, numbered_weights, read_options, root_of
from vsr.runs.origin import DIGITS, Origin, digest_of, read_origin
from vsr.runs.probe import Probe
from vsr.runs.status import status_of
from vsr.utils.files import atomic_write, read_json, sha256
from vsr.utils.formats import format_of
from vsr.utils.logins import without_logins

log = logging.getLogger(__name__)

FORMAT = 2
TRAINING: tuple[Effect, ...] = ("rates", "result", "length", "seed")  # the effects that change the weights
NO_WEIGHTS = "none"  # in place of a digest


@dataclass(frozen=True, kw_only=True)
class Start:
    """The weights that a run started from, or that a test measured.

    Args:
        digest: The digest of the weights; NO_WEIGHTS: the run started from random ones.
        run: The identity of the run that trained them, such as a first stage; None: they lie in no run folder.
        cut_at: The step of the weights, if that run had not finished, or they are a checkpoint from before its end.
        fits: Whether a training has loaded all of them, but for whole parts as stages add and drop them; None: unknown.
    """

    digest: str
    run: "Identity | None" = None
    cut_at: int | None = None
    fits: bool | None = None


@dataclass(frozen=True)
class Edit:
    """A change with which a run was resumed after ``step``, in words."""

    step: int
    text: str


@dataclass(frozen=True, kw_only=True)
class Identity:
    """What a run or a test is. A part that is None or empty is unknown, and differs from none.

    Args:
        options: The options with which the newest steps were trained, and its results measured, as plain data.
        steps: The last step, after every scaling.
        samples: The samples per step, over all processes.
        data: The record of each data set, by its key.
        code: The user's definitions, see ``present_code``; None: they are unchecked.
        probe: What the code has computed. A run has it if a sweep has started it.
        network: What the network alone has computed, also with the trained weights. A run has it once it has finished.
        start: The weights in path.pretrain_network_g.
        teacher: The digest of the weights of train.teacher.
        edits: The changes of its training since its first step; (): there were none.
        measured: How its newest results were measured, by the name of each set.
        measuring: What the code of those sets and of the metrics has computed.
    """

    options: Mapping[str, Any]
    steps: int | None = None
    samples: int | None = None
    data: Mapping[str, DataRecord] = field(default_factory=dict)
    code: Mapping[str, str] | None = None
    probe: Probe | None = field(default=None, compare=False)
    network: Probe | None = field(default=None, compare=False)
    start: Start | None = None
    teacher: str | None = None
    edits: Sequence[Edit] | None = None
    measured: Mapping[str, Origin] = field(default_factory=dict)
    measuring: Probe | None = field(default=None, compare=False)

    def to_json(self) -> dict[str, Any]:
        """Return the content of identity.json. ``measured`` and ``measuring`` have files of their own."""
        start = None
        if self.start is not None:
            run = self.start.run.to_json() if self.start.run else None
            start = {"digest": self.start.digest, "run": run, "cut_at": self.start.cut_at, "fits": self.start.fits}
        return {
            "format": FORMAT,
            "steps": self.steps,
            "samples": self.samples,
            "data": {key: asdict(record) for key, record in self.data.items()},
            "definitions": None if self.code is None else dict(self.code),
            "probe": self.probe.to_json() if self.probe else None,
            "network": self.network.to_json() if self.network else None,
            "start": start,
            "teacher": self.teacher,
            "edits": None if self.edits is None else [asdict(edit) for edit in self.edits],
            # As text, since JSON would turn keys that are numbers into strings.
            "options": yaml.dump(without_logins(self.options), Dumper=TextDumper, sort_keys=False),
        }

    @classmethod
    def from_json(cls, content: Any) -> "Identity | None":
        """Read what ``to_json`` has returned; None if it is missing or damaged."""
        if not content:
            return None
        try:
            content = _upgraded(content)
            start = content["start"]
            edits = content["edits"]
            code = content["definitions"]
            return cls(
                options=stored_options(content),
                steps=content["steps"],
                samples=content["samples"],
                data={key: DataRecord(**record) for key, record in content["data"].items()},
                code=None if code is None else dict(code),
                probe=Probe.from_json(content["probe"]),
                network=Probe.from_json(content["network"]),
                start=_read_start(start) if start else None,
                teacher=content["teacher"],
                edits=None if edits is None else tuple(Edit(**edit) for edit in edits),
            )
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            log.debug("a stored identity is damaged: %r", error)
            return None


def _upgraded(content: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a stored identity in today's format."""
    if format_of(content, FORMAT, names.IDENTITY) == FORMAT:
        return content
    probe = Probe.from_json(content.get("probe"))
    network = probe.of_network() if probe else None  # it was a part of the probe
    added = {"definitions": None, "probe": None, "network": network.to_json() if network else None}
    start = content["start"] and {"cut_at": None, "fits": None, **content["start"]}
    return {**added, **content, "start": start}


def _read_start(content: Mapping[str, Any]) -> Start:
    run = Identity.from_json(content["run"])
    return Start(digest=content["digest"], run=run, cut_at=content["cut_at"], fits=content["fits"])


def write_identity(root: Path, identity: Identity, name: str = names.IDENTITY) -> None:
    """Write the identity into the folder of a run or a test; call on rank 0 alone."""
    with atomic_write(root / name, "w") as file:
        json.dump(identity.to_json(), file, indent=1)


def read_identity(root: Path, *, level: int = logging.DEBUG) -> Identity:
    """Return all that the folder of a run or a test says about its identity.

    ``level`` is that of the log line about a damaged options.yml.
    """
    latest = read_options(root, level=level)
    stored = Identity.from_json(read_json(root / names.IDENTITY, dict)) or Identity(options=latest)
    options = latest or stored.options
    if stored.options and latest:  # BasicSR's states hold none
        options = as_trained(stored.options, latest)
    if is_test(root):
        return _with_measurement(replace(stored, options=options), root)
    status = status_of(root)
    steps = status.last_step and max(status.last_step, status.step or 0)  # a smaller budget takes back no step
    return _with_measurement(replace(stored, options=options, steps=steps), root / names.VALIDATION)


def _with_measurement(identity: Identity, folder: Path) -> Identity:
    """Add how the newest results were measured. That may have been long after the training, and on other files."""
    measuring = read_measuring(folder)
    if measuring and measuring.code is None:
        measuring = replace(measuring, code=identity.code)
    data = {**identity.data, **measuring.data} if measuring else identity.data
    return replace(identity, data=data, measured=_origins(folder), measuring=measuring)


def read_measuring(folder: Path) -> Probe | None:
    """Return the probe of a test, or that of the validations in this folder of a run."""
    return Probe.from_json(read_json(folder / names.PROBE, dict))


def write_measuring(folder: Path, probe: Probe) -> None:
    """Write what ``read_measuring`` returns."""
    folder.mkdir(parents=True, exist_ok=True)
    with atomic_write(folder / names.PROBE, "w") as file:
        json.dump(probe.to_json(), file)


def as_trained(trained: Mapping[str, Any], latest: Mapping[str, Any]) -> dict[str, Any]:
    """Return the ``latest`` options, but with the options of training as they were when the run was ``trained``."""
    return _as_trained(trained, latest, "", latest)


def _as_trained(
    trained: Mapping[str, Any], latest: Mapping[str, Any], prefix: str, options: Mapping[str, Any]
) -> dict[str, Any]:
    section = {}
    for name in {**latest, **trained}:
        old = trained.get(name)
        new = latest.get(name)
        if old != new and isinstance(old, Mapping) and isinstance(new, Mapping):
            section[name] = _as_trained(old, new, f"{prefix}{name}.", options)
            continue
        is_untrained_change = old != new and effect_of(f"{prefix}{name}", options) in TRAINING
        source = trained if is_untrained_change else latest
        if name in source:
            section[name] = source[name]
    return section


def identity_of_state(state: Mapping[str, Any]) -> Identity:
    """Return the identity of a run up to one of its training states."""
    if stored := Identity.from_json(state.get("identity")):
        return stored
    samples = state.get("course", {}).get("samples")
    return Identity(options=stored_options(state), samples=samples, teacher=state.get("teacher"))


def start_of(weights: Path | None) -> Start | None:
    """Return the record of a checkpoint, or of a start from random weights; None if it is no single file."""
    if weights is None:
        return Start(digest=NO_WEIGHTS)
    if not weights.is_file():
        return None
    # By the tensors, where the format allows it: the bytes of two files with the same weights may differ.
    digests = checkpoint_digests(weights)
    digest = digest_of(sorted(digests)) if digests else sha256(weights)[:DIGITS]
    if not is_of_run(weights):
        return Start(digest=digest)
    return Start(digest=digest, run=read_identity(root_of(weights)), cut_at=_cut_at(weights))


def _cut_at(weights: Path) -> int | None:
    """Return the step of a run's checkpoint, unless it is the best or the last one of a finished run."""
    root = root_of(weights)
    status = status_of(root)
    steps = {path.name: step for step, path in numbered_weights(root / names.MODELS).items()}
    step = steps.get(weights.name, status.step)
    return None if status.finished and step == status.step else step


def _origins(folder: Path) -> dict[str, Origin]:
    stored = read_json(folder / names.MEASURED, dict).get("origins")
    if not isinstance(stored, dict):
        return {}
    return {name: origin for name, entry in stored.items() if (origin := read_origin(entry))}
