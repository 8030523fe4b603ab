"""A ``Record`` identifies an experiment by its options, data, code and initial weights. See ``differences.py``."""

import json
import logging
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import yaml

from vsr.config.dump import TextDumper, stored_options
from vsr.config.effects import effect_of
from vsr.config.fields import Effect
from vsr.runs.folder import is_test, read_options
from vsr.runs.origin import digest_of
from vsr.runs.output import TRAINED, Output
from vsr.runs.status import status_of
from vsr.utils import names
from vsr.utils.files import atomic_write, format_of, read_json
from vsr.utils.logins import without_logins
from vsr.utils.source_files import Source

log = logging.getLogger(__name__)

TRAINING: tuple[Effect, ...] = ("rates", "result", "length", "seed")  # the effects that change the weights
NO_WEIGHTS = "none"  # replaces the digest of the initial weights if they are random
FOLDER = "folder"  # replaces the digest of a path that is a folder
MOST_KEPT = 4  # ``Record.kept`` holds at most this many versions


FORMAT = 3
_UNKNOWN = ("steps", "samples", "start", "teacher", "edits")
NO_RECORD: Mapping[str, Any] = {"options": "{}", "data": {}, **dict.fromkeys(_UNKNOWN)}

_OF_DATA = ("samples", "names", "sized", "sizes", "named")


@dataclass(frozen=True, kw_only=True)
class DataRecord:
    """A fingerprint of the files of a data set. It does not depend on their location.

    Args:
        names: Digest of their names.
        sized: How many of them have a known size: all of a small set, and a sample of a large one.
        sizes: Digest of these sizes.
        named: For a user's own set a digest of the files that its arguments name; '': unknown.
        sampled: Digest of a sample of their bytes; '': unknown.
    """

    samples: int
    names: str
    sized: int
    sizes: str
    named: str = ""
    sampled: str = ""

    def __str__(self) -> str:
        return f"{self.samples:,} samples (files {digest_of([self.names, self.sizes, self.named, self.sampled])})"

    @property
    def has_files(self) -> bool:
        """Whether anything but the number of samples is known."""
        return bool(self.sized or self.named)

    def has_same_content(self, other: "DataRecord") -> bool:
        """Return whether the files are the same, as far as both records show it."""
        same_names = (self.samples, self.names) == (other.samples, other.names)
        same_sizes = self.sized != other.sized or self.sizes == other.sizes
        digests = [(self.named, other.named), (self.sampled, other.sampled)]
        return same_names and same_sizes and all(one == two for one, two in digests if one and two)


@dataclass(frozen=True, kw_only=True)
class Start:
    """The weights that a run started from, or that a test measured.

    Args:
        digest: The digest of the weights; NO_WEIGHTS: the run started from random ones; '': unknown.
        run: The record of the run that trained them, such as a first stage; None: they lie in no run folder.
        cut_at: The step of the weights, if that run had not finished, or they are a checkpoint from before its end.
        fits: Whether the training loaded all tensors, apart from whole parts that a stage adds or drops; None: unknown.
    """

    digest: str
    run: "Record | None" = None
    cut_at: int | None = None
    fits: bool | None = None


@dataclass(frozen=True)
class Edit:
    """A change of options, code or data with which a run was resumed after ``step``. ``text`` describes it."""

    step: int
    text: str


@dataclass(frozen=True, kw_only=True)
class Record:
    """Identifies a run, a test, or the networks of a restore job. A field that is None or empty is unknown.

    Args:
        options: The options with which the latest steps were trained and the results were measured, as plain data.
        steps: The last step, after every scaling.
        samples: The samples per step, over all processes.
        data: The record of each data set, by its key.
        paths: For each option that names a file, the hash of that file; FOLDER for a folder.
        source: The hashes of the classes and functions used for training. In a test or a job: those used for inference.
        measuring: The same for the metrics and the validation or test sets.
        version: The version of vsr.
        output: The fingerprint of network_g's output on a fixed noise input.
        start: The weights in path.pretrain_network_g.
        teacher: The digest of the weights of train.teacher.
        edits: The changes of its training since its first step; (): there were none.
        overruled: The differences that the user has accepted with --keep, in words.
        kept: Later records that the user has accepted with --keep as the same run, the newest first.
        retrained: The user has replaced an earlier run by this one, although their records were equal.
    """

    options: Mapping[str, Any]
    steps: int | None = None
    samples: int | None = None
    data: Mapping[str, DataRecord] = field(default_factory=dict)
    paths: Mapping[str, str] = field(default_factory=dict)
    source: Source | None = None
    measuring: Source | None = None
    version: str = ""
    output: Output | None = None
    start: Start | None = None
    teacher: str | None = None
    edits: Sequence[Edit] | None = None
    overruled: Sequence[str] = ()
    kept: Sequence["Record"] = ()
    retrained: bool = False

    @property
    def versions(self) -> list["Record"]:
        """This record and the ``kept`` records, the newest first. The run matches each of them."""
        if self.kept and self.source is None:  # without a source, this record would match any code
            return list(self.kept)
        return [*self.kept, replace(self, kept=())]

    @property
    def accepted(self) -> list[str]:
        """``overruled`` of the run and of its earlier stages."""
        earlier = self.start.run.accepted if self.start and self.start.run else ()
        return [*self.overruled, *(f"in an earlier stage, {words}" for words in earlier)]

    def overruling(self, differences: Sequence[object]) -> "Record":
        """Return a copy of the record with these differences added to ``overruled``."""
        return replace(self, overruled=tuple(dict.fromkeys([*self.overruled, *map(str, differences)])))

    def keeping(self, now: "Record", differences: Sequence[object]) -> "Record":
        """Return a copy of the record that also accepts ``now`` as the same run, despite these differences."""
        version = replace(
            now,
            samples=now.samples or self.samples,
            data={**self.data, **now.data},
            start=now.start or self.start,
            teacher=now.teacher or self.teacher,
            edits=self.edits,
        )
        return replace(self.overruling(differences), kept=(version, *self.kept)[:MOST_KEPT])

    def measured_like(self, now: "Record") -> "Record":
        """Return the record of the same training, with the validation sets and the metrics of ``now``."""
        data = {key: record for key, record in now.data.items() if key != "train"}
        return replace(self, data={**self.data, **data}, measuring=now.measuring)

    @cached_property
    def _options_text(self) -> str:
        """The options as YAML, since JSON would turn numeric keys into strings. Cached, as every save needs them."""
        return yaml.dump(without_logins(self.options), Dumper=TextDumper, sort_keys=False)

    def to_json(self) -> dict[str, Any]:
        """Return the record as plain data."""
        start = self.start and {**vars(self.start), "run": self.start.run and self.start.run.to_json()}
        return {
            "format": FORMAT,
            **{part.name: getattr(self, part.name) for part in fields(self)},
            "data": {key: asdict(record) for key, record in self.data.items()},
            "output": self.output and asdict(self.output),
            "start": start,
            "edits": None if self.edits is None else [asdict(edit) for edit in self.edits],
            "kept": [version.to_json() for version in self.kept],
            "options": self._options_text,
        }

    @classmethod
    def from_json(cls, content: Any, root: Path | None = None) -> "Record | None":
        """Parse the result of ``to_json``, as stored in the folder ``root``. Return None if missing or damaged."""
        if not content:
            return None
        try:
            content = _upgraded(content, root)
            start = content["start"]
            edits = content["edits"]
            parts = {
                "options": stored_options(content),
                "data": {key: DataRecord(**record) for key, record in content["data"].items()},
                "output": content["output"] and Output(**content["output"]),
                "start": start and Start(**{**start, "run": cls.from_json(start["run"])}),
                "edits": None if edits is None else tuple(Edit(**edit) for edit in edits),
                "overruled": tuple(content["overruled"]),
                "kept": tuple(filter(None, map(cls.from_json, content["kept"]))),
            }
            return cls(**{part.name: content[part.name] for part in fields(cls)} | parts)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            log.debug("a stored record is damaged: %r", error)
            return None


def write_record(root: Path, record: Record) -> None:
    """Write the record into the folder of a run or a test; call on rank 0 alone."""
    with atomic_write(root / names.RECORD, "w") as file:
        json.dump(record.to_json(), file, indent=1)


def read_record(root: Path, *, level: int = logging.DEBUG) -> Record:
    """Return the record of a run or a test, combined from its stored record, its options.yml and its status.

    A damaged options.yml is logged at ``level``.
    """
    latest = read_options(root, level=level)
    content = read_json(root / names.RECORD, dict) or NO_RECORD
    stored = Record.from_json(content, root) or Record(options=latest)
    options = latest or stored.options
    if stored.options and latest:  # BasicSR's states hold none
        options = as_trained(stored.options, latest)
    if is_test(root):
        return replace(stored, options=options)
    status = status_of(root)
    steps = status.last_step and max(status.last_step, status.step or 0)  # a smaller budget undoes no step
    return replace(stored, options=options, steps=steps)


def as_trained(
    trained: Mapping[str, Any], latest: Mapping[str, Any], prefix: str = "", options: Any = None
) -> dict[str, Any]:
    """Return the ``latest`` options, except that each option that affects the weights has its ``trained`` value."""
    options = options or latest  # the whole options; in the recursion, trained and latest are sections
    section = {}
    for name in {**latest, **trained}:
        old = trained.get(name)
        new = latest.get(name)
        if old != new and isinstance(old, Mapping) and isinstance(new, Mapping):
            section[name] = as_trained(old, new, f"{prefix}{name}.", options)
            continue
        is_untrained_change = old != new and effect_of(f"{prefix}{name}", options) in TRAINING
        source = trained if is_untrained_change else latest
        if name in source:
            section[name] = source[name]
    return section


def _upgraded(content: Mapping[str, Any], root: Path | None) -> Mapping[str, Any]:
    """Convert a stored record to the current format. ``root`` is its folder; None if a state or record holds it."""
    if format_of(content, FORMAT, names.RECORD) == FORMAT:
        return content
    checks = read_json(root / names.CHECKS, dict) if root else {}
    measuring = read_json((root if is_test(root) else root / names.VALIDATION) / names.PROBE, dict) if root else {}
    data = {**content["data"], **measuring.get("data", {})}
    source = content.get("definitions")
    kept = checks.get("accepted", [])

    overruled = list(checks.get("overruled", ()))
    if not overruled and source is not None and any(each.get("definitions") != source for each in kept):
        overruled.append("the code was edited, in which a short trial found no effect")
    if measuring.get("edited_network") or measuring.get("edits", {}).get("changed"):
        overruled.append("the code of network_g computes something else now")

    return {
        **content,
        "data": {key: {name: record[name] for name in _OF_DATA if name in record} for key, record in data.items()},
        "paths": {},
        "source": source,
        "measuring": measuring.get("code", source),
        "version": "",
        "output": _upgraded_output(content.get("network") or content.get("probe")),
        "overruled": overruled,
        "kept": kept,
        "retrained": bool(checks.get("retrained")),
    }


def _upgraded_output(probe: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Convert an old format's ``probe`` to an ``Output``. Only the readings with trained weights are still valid."""
    if not probe:
        return None
    of_network = probe["readings"].get("network_g", {})
    readings = {name: reading["values"] for name, reading in of_network.items() if name.startswith(TRAINED)}
    if not readings:
        return None
    return {"readings": readings, "device": probe["basis"].get("device", "cpu"), "inputs": probe["inputs"]}
