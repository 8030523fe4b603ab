"""``Trait``, the metadata of an option, and the functions that create the fields of ``schema.py``."""

import dataclasses
import functools
import typing
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

Effect = Literal[
    "rates",  # the learning rates, and so the weights
    "result",  # the weights, in any other way
    "length",  # only where the run ends: the steps that two such runs share are equal
    "seed",  # the weights, but not the experiment
    "measurement",  # only the measured numbers
    "speed",  # only time and memory, apart from rounding
    "logs",  # only what is written: logs, pictures, checkpoints
    "place",  # nothing: names and folders
]
EFFECTS: tuple[Effect, ...] = typing.get_args(Effect)

# How an option in steps is scaled when a run is shortened or stretched. None, 0 and -1 ('never', 'off') are kept.
Steps = Literal[
    "count",  # so many steps, or the step after which something happens: multiplied, and at least 1
    "first",  # the first step of a phase: multiplied, but at least one step remains before it
    "next",  # the step after a count, such as 100001: that count is multiplied
    "interval",  # steps between logs, saves or validations: follows only train.fraction and train.hours
    "fixed",  # part of the method, such as 'every second step': never multiplied
]
_KINDS_OF_STEPS = typing.get_args(Steps)

# How tables compare two runs in an option that affects the measurement.
Compared = Literal[
    "as_set",  # by its value
    "as_applied",  # by what was recorded of its effect, such as the method of inference
    "never",  # it changes no measured value, or the results record its effect in another way
]

# An option that only says where files are, or how to fetch them.
Locates = Literal[
    "recorded",  # the run records the files' content, so moving them does not make it another run
    "unrecorded",  # the run does not record their content, so another value makes it another run
]

# The part of a training that an option affects. A comparison of two runs uses it to explain how they differ.
Decides = Literal[
    "batch",  # how many samples a step has
    "files",  # which of the files in its folders a data set takes
    "crops",  # only the crops that are taken from these files
    "steps",  # how many steps the recipe has
    "budget",  # the fraction of these steps that a run trains
    "start",  # where the starting weights are, or how strictly they must fit
]

REQUIRED: Any = dataclasses.MISSING  # in place of a default


@dataclass(frozen=True, kw_only=True)
class Trait:
    """The properties of an option. An argument declares them as ``Annotated[int, Trait(least=1, steps="count")]``.

    The range and ``steps`` apply to a number, or to each number in a list or mapping.

    Args:
        affects: What a change of the option affects. None: the same as a change of the component around it.
        least, most: The smallest and the largest valid value.
        above, below: Bounds that are not valid themselves.
        message: The error for a value out of range, with {} for the value, if the usual one says too little.
        steps: How the option counts training steps. None: it does not.
        compared: How tables compare this option between two runs.
        locates: The option only says where files are. Results and machines are compared by the files' content instead.
        decides: What the option decides about the samples, the length or the start of a run, if anything.
        in_step: The option changes no result, but affects the communication between processes, so all must agree on it.
        needs_d: Only a run with network_d may set it.
        per_stage: ``vsr train --all-stages`` does not pass an override of it on to earlier stages.
        basicsr: BasicSR has this key too, with the same meaning. A fork's model class may give its own meaning to any
            other key in train, in val and at the top level.
        keys: The traits of keys below it, by name or pattern ('cache_*'), unless their class states others.

    Raises:
        ValueError: ``affects`` or ``steps`` is unknown.
    """

    affects: Effect | None = None
    least: float | None = None
    most: float | None = None
    above: float | None = None
    below: float | None = None
    message: str = ""
    steps: Steps | None = None
    compared: Compared = "as_set"
    locates: Locates | None = None
    decides: Decides | None = None
    in_step: bool = False
    needs_d: bool = False
    per_stage: bool = False
    basicsr: bool = False
    keys: Mapping[str, "Trait"] = field(default_factory=dict, hash=False)

    def __post_init__(self) -> None:
        for name, known in (("affects", EFFECTS), ("steps", _KINDS_OF_STEPS)):
            value = getattr(self, name)
            if value is not None and value not in known:
                raise ValueError(f"Trait({name}=...): expected one of {', '.join(known)}, got {value!r}.")

    def range_in_words(self) -> str:
        """Return the valid values: '0 or more, less than 1'; empty if all are valid."""
        lower = {"{} or more": self.least, "more than {}": self.above}
        upper = {"{} or less": self.most, "less than {}": self.below}
        return ", ".join(words.format(bound) for words, bound in (lower | upper).items() if bound is not None)

    def fault(self, value: float) -> str | None:
        """Return the error message for a number out of range; None for a valid one."""
        if self.least is not None and value < self.least:
            usual = f"expected {self.least} or more, got {value}. Raise it."
        elif self.above is not None and value <= self.above:
            usual = f"expected more than {self.above}, got {value}. Raise it."
        elif self.most is not None and value > self.most:
            usual = f"expected {self.most} or less, got {value}. Lower it."
        elif self.below is not None and value >= self.below:
            usual = f"expected less than {self.below}, got {value}. Lower it."
        else:
            return None
        return self.message.format(value) or usual


@dataclass(frozen=True, kw_only=True)
class Component:
    """A registered class or function (YAML ``type``) and its arguments (all other keys)."""

    type: str
    args: Mapping[str, Any] = field(default_factory=dict)

    def as_option(self) -> dict[str, Any]:
        """Return the form that ``Registry.build`` takes: ``{"type": ..., **arguments}``."""
        return {"type": self.type, **self.args}


def option(default: Any, affects: Effect, **trait: Any) -> Any:
    """Return the field of an option.

    Args:
        default: Value if the key is absent, or REQUIRED. A class (list, dict, a section) stands for its empty value.
        affects, trait: See ``Trait``.
    """
    return _field(default, trait=Trait(affects=affects, **trait))


def component(
    registry: str, affects: Effect | None = None, *, rest: bool = False, default: Any = REQUIRED, **trait: Any
) -> Any:
    """Return a field for a component from a table of vsr.registry, or for a dict or list of them.

    Args:
        registry: Name of the table, 'NETWORKS'.
        rest: The component's keys are in the section itself, not in a mapping below it.
        default, affects, trait: The arguments of ``option``.
    """
    return _field(default, registry=registry, rest=rest, trait=Trait(affects=affects, **trait))


def named(registry: str, affects: Effect | None = None, *, default: Any = REQUIRED, **trait: Any) -> Any:
    """Return a field for the name of an entry of a table of vsr.registry."""
    return _field(default, names=registry, trait=Trait(affects=affects, **trait))


def of_models(affects: Effect | None = None, **trait: Any) -> Any:
    """Return a field for an optional section that is read only by model classes with it in ``option_sections``."""
    return _field(None, of_models=True, trait=Trait(affects=affects, **trait))


def _field(default: Any, **metadata: Any) -> Any:
    if isinstance(default, type):
        return field(default_factory=default, metadata=metadata)
    return field(default=default, metadata=metadata)


def key_of(entry: "dataclasses.Field[Any]") -> str:
    """Return the YAML key of a field: its name without the trailing underscore of Python keywords (``except_``)."""
    return entry.name.rstrip("_")


def keys_of(section: Any) -> list[str]:
    """Return the keys that a section of the schema has."""
    return [key_of(entry) for entry in dataclasses.fields(section)]


def default_of(entry: "dataclasses.Field[Any]") -> Any:
    """Return the value of a field whose key is absent, or REQUIRED."""
    return entry.default if entry.default_factory is dataclasses.MISSING else entry.default_factory()


@functools.cache
def rest_of(section: Any) -> "dataclasses.Field[Any] | None":
    """Return the field of the component whose keys are in a section itself; None if the section has none."""
    return next((entry for entry in dataclasses.fields(section) if entry.metadata.get("rest")), None)


def trait_of(entry: "dataclasses.Field[Any]") -> Trait:
    """Return the ``Trait`` of a field."""
    trait: Trait = entry.metadata.get("trait") or Trait()
    return trait


def trait_in(hint: Any) -> Trait | None:
    """Return the trait in the annotation of an argument, also within ``X | None`` or ``list[X]``."""
    if isinstance(hint, Trait):
        return hint
    return next(filter(None, map(trait_in, typing.get_args(hint))), None)
