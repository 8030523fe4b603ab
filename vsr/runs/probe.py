"""``Probe``: a few numbers that the code of a run has computed. The same numbers mean the same experiment.

``vsr.engine.probing`` computes them for sweeps: in float32, on small crops, and with seed 0 for every run.
"""

import functools
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

import numpy as np
from torch import Tensor

from vsr.runs.data_record import DataRecord
from vsr.utils.formats import format_of

FORMAT = 2
VERSION = 1  # of the readings; raise it if the same code would give other ones, so that they are not compared

# The topics of readings, in the words of messages. Each loss, validation set and metric is a topic, too.
SAMPLES = "datasets.train"
NETWORK = "network_g"
SCHEDULE = "train.scheduler"
OPTIMIZER = "train.optim_g"
LOSSES = "train.losses"
STEP = "the training step"
RESTORING = "the model class's restore"

# Tolerances, as shares of the size of a reading. Float32 rounds to 1e-7, and a deep network to about 1e-6.
EXACT = 1e-5
FORWARD = 1e-4
PIXELS = 3e-4  # another processor may round single pixels of a sample to another level
BACKWARD = 2e-2  # rounding can flip a ReLU or the sign of an L1 loss, and with it a part of the gradient

_WIDTH = 4099  # prime, so that no side of a picture repeats the directions
_DIRECTIONS = 4


@dataclass(frozen=True)
class Reading:
    """Numbers, of which the first is the size of all, and the share of that size by which they may differ."""

    values: Sequence[float]
    tolerance: float

    def agrees_with(self, other: "Reading") -> bool:
        """Return whether two readings are equal within rounding."""
        if len(self.values) != len(other.values):
            return False
        allowed = self.tolerance * max(abs(self.values[0]), abs(other.values[0]))
        return all(abs(one - two) <= allowed for one, two in zip(self.values, other.values, strict=True))


Readings = dict[str, dict[str, Reading]]  # by topic, and by what was read


@dataclass(frozen=True, kw_only=True)
class Basis:
    """Digests of all that a probe depends on. While they stay the same, it is not computed again.

    Args:
        code: The digest of the user's definitions.
        steps: train.total_iter.
        device: The kind of device that has computed it; '': the best one, in a probe that is still to be taken.
        frames: The most frames of a training clip that it has used; None: all.
    """

    code: str
    vsr: str = ""
    options: str = ""
    data: str = ""
    steps: int = 0
    device: str = ""
    frames: int | None = None

    def is_taken_like(self, other: "Basis") -> bool:
        """Return whether the same code would give both probes the same readings."""
        return (self.steps, self.device, self.frames) == (other.steps, other.device, other.frames)


@dataclass(frozen=True, kw_only=True)
class CodeEdits:
    """What was edited between the training of some weights and their use.

    Args:
        files: The edited files, or definitions if the run has no copy of them.
        changed: The network computes something else than in the training.
        unchecked: Nothing shows whether the edits matter.
    """

    files: Sequence[str] = ()
    changed: bool = False
    unchecked: bool = False


@dataclass(frozen=True, kw_only=True)
class Probe:
    """The readings of a training, of its network alone, or of a measurement. Outside sweeps the last has none.

    Args:
        unchecked: The reason for each topic that has no readings.
        data: The files of the sets, by their keys.
        inputs: The shapes of the network's arguments, by their names; those of positional ones are '0', '1' ...
        code: The user's definitions that a measurement reads, which decide where it has no readings; None: unknown.
        edits: Those between the training of the weights and the measurement.
    """

    basis: Basis
    readings: Readings = field(default_factory=dict)
    unchecked: Mapping[str, str] = field(default_factory=dict)
    data: Mapping[str, DataRecord] = field(default_factory=dict)
    inputs: Mapping[str, Sequence[int]] = field(default_factory=dict)
    code: Mapping[str, str] | None = None
    edits: CodeEdits = CodeEdits()

    def of_network(self) -> "Probe | None":
        """Return the readings of the network alone; None if there are none."""
        if NETWORK not in self.readings:
            return None
        return replace(self, readings={NETWORK: self.readings[NETWORK]}, unchecked={}, data={})

    def to_json(self) -> dict[str, Any]:
        """Return the probe as plain data."""
        return {"format": FORMAT, "version": VERSION, **asdict(self)}

    @classmethod
    def from_json(cls, content: Any) -> "Probe | None":
        """Read what ``to_json`` has returned; None if it is missing, damaged, or of another VERSION."""
        try:
            content = _upgraded(content)
            if content["version"] != VERSION:
                return None
            readings = {
                topic: {name: Reading(list(map(float, each["values"])), each["tolerance"]) for name, each in of.items()}
                for topic, of in content["readings"].items()
            }
            return cls(
                basis=Basis(**content["basis"]),
                readings=readings,
                unchecked=dict(content["unchecked"]),
                data={key: DataRecord(**record) for key, record in content["data"].items()},
                inputs=dict(content["inputs"]),
                code=content["code"],
                edits=CodeEdits(**content["edits"]),
            )
        except (AttributeError, KeyError, TypeError, ValueError):
            return None


def _upgraded(content: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a stored probe in today's format."""
    if format_of(content, FORMAT, "the probe of a run") == FORMAT:
        return content
    basis = {"device": "cpu", "frames": 5, **content["basis"]}  # as 0.2.0 took every probe
    edits = {"changed": content.get("edited_network", False)}
    return {"code": None, "edits": edits, **content, "basis": basis}


def changed_topics(before: Readings, now: Readings) -> list[str]:
    """Return the topics with a reading that differs. A reading that only one side has is no difference."""
    return [
        topic
        for topic, readings in now.items()
        if any(not old.agrees_with(readings[name]) for name, old in before.get(topic, {}).items() if name in readings)
    ]


def causes(topics: Sequence[str]) -> list[str]:
    """Return the changed topics of a training without those that follow from others: a step uses all of them."""
    if SAMPLES in topics or NETWORK in topics:
        topics = [topic for topic in topics if not topic.startswith(LOSSES)]
    return [topic for topic in topics if topic != STEP] or list(topics)


def number(value: float | Tensor, tolerance: float) -> Reading:
    """Return the reading of one number; raise ValueError if it is not finite, as it would then show nothing."""
    return _finite(Reading([float(value)], tolerance))


def sketch(tensors: Iterable[Tensor | np.ndarray], tolerance: float, *, least: float = 0.0) -> Reading:
    """Return the reading of many numbers: their root mean square, and their projections on fixed random directions.

    A change of the numbers moves each projection by about the root mean square of that change.

    Args:
        least: The size that the tolerance refers to, if the numbers are smaller.
    """
    flat = [np.ravel(each.detach().float().cpu().numpy() if isinstance(each, Tensor) else each) for each in tensors]
    count = max(1, sum(map(len, flat)))
    rows = np.concatenate([*flat, np.zeros(-count % _WIDTH or _WIDTH)], dtype=np.float64)
    rows = rows[: len(rows) // _WIDTH * _WIDTH].reshape(-1, _WIDTH)
    signs = np.sign(noise((_DIRECTIONS, len(rows)), seed=1))
    projections = np.einsum("dw,dw->d", np.einsum("dr,rw->dw", signs, rows), _directions()) / math.sqrt(count)
    size = math.sqrt(np.einsum("rw,rw->", rows, rows) / count)
    return _finite(Reading([float(f"{value:.9g}") for value in (max(size, least), *projections)], tolerance))


def noise(shape: Sequence[int], seed: int = 0) -> np.ndarray:
    """Return numbers between -1 and 1 that are the same on every machine, and in every version of NumPy."""
    return np.random.RandomState(seed).uniform(-1, 1, tuple(shape)).astype(np.float32)


@functools.cache
def _directions() -> np.ndarray:
    return np.sign(noise((_DIRECTIONS, _WIDTH)))


def _finite(reading: Reading) -> Reading:
    if not all(map(math.isfinite, reading.values)):
        raise ValueError("its values are not finite")
    return reading
