"""The digests that versions up to 0.3.0 gave a network, by which their jobs of ``vsr restore`` are recognised.

These versions hashed the bytecode and all attributes of vsr's own layers, in one text with those of a user's layers.
``released_networks.json.xz`` holds vsr's pieces of that text, for each version of vsr and of Python. The walk over a
network takes them in place of today's, so it serves any settings, subclasses, and networks that contain vsr's blocks.
``scripts/network_tables.py`` writes the table.
"""

import functools
import itertools
import json
import logging
import lzma
import pkgutil
import sys
from collections import ChainMap, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import FunctionType
from typing import Any, TypeVar

from torch import nn

from vsr.inference.contents import (
    Contents,
    built_in_class,
    changed_by,
    hash_parts,
    hooks_of,
    is_built_in,
    is_users,
    methods_of,
    weights_of,
    without_numbers,
)
from vsr.inference.identity import changed_arguments
from vsr.ops.library import WRITTEN_CLASS
from vsr.runs.probe import FORWARD, Reading
from vsr.weights.small_output import example_output

log = logging.getLogger(__name__)

T = TypeVar("T")

TABLE = Path(__file__).with_suffix(".json.xz")
HOOKED = "WeakIdKeyDictionary"  # stands in the table for the entries of ``vsr.archs.symmetry._HOOKED``
MOST_GUESSES = 32  # for one network and release

# ["visit", the key of a definition], or ["code", the number of a text for each version of Python]
Step = tuple[str, Any]


@dataclass(frozen=True)
class Definition:
    """A function or a class of ``vsr.archs`` in one release. Its key is 'module:qualified name'.

    Args:
        steps: What the walk did for the function, or for the members of the class.
        bases: The keys of the class and of its base classes in ``vsr.archs``.
        arguments: Those of its constructor.
        assigned: The attributes that its methods assigned.
        state: Those of them that did not count, as they change while it runs.
        values: For each attribute, the texts that it had in some example networks, with their steps.
        layers: The keys of the classes of its layers in these networks, by their places.
    """

    steps: Sequence[Step]
    bases: Sequence[str] = ()
    arguments: Sequence[str] = ()
    assigned: Sequence[str] = ()
    state: Sequence[str] = ()
    values: Mapping[str, Sequence[tuple[str, Sequence[Step]]]] = field(default_factory=dict)
    layers: Mapping[str, Sequence[str]] = field(default_factory=dict)


@dataclass(frozen=True)
class Example:
    """A small network: the key of its class, its arguments, the keys of all its layers, and its output in 0.3.0."""

    network: str
    arguments: Mapping[str, Any]
    layers: Sequence[str]
    output: Sequence[float]


@dataclass(frozen=True)
class Table:
    pythons: Sequence[str]
    texts: Sequence[str]
    releases: Mapping[str, Mapping[str, Definition]]
    examples: Sequence[Example]


@functools.cache
def read_table() -> Table:
    content = json.loads(lzma.decompress(TABLE.read_bytes()))
    releases = {}
    for commit, definitions in content["releases"].items():
        releases[commit] = {key: Definition(**definition) for key, definition in definitions.items()}
    return Table(content["pythons"], content["texts"], releases, [Example(**each) for each in content["examples"]])


def key_of(definition: Any) -> str:
    return f"{definition.__module__}:{definition.__qualname__}"


def released_digests(networks: Sequence[Any]) -> set[tuple[str, ...]]:
    """Return the digests that a released version may have given the networks of a job: one for each in a tuple."""
    table = read_table()
    roots = [_roots(network) for network in networks]
    by_version: dict[Hashable, list[set[str]]] = defaultdict(lambda: [set() for _ in networks])
    for number, network in enumerate(networks):
        weights = hash_parts(weights_of(roots[number]))
        hooked = _hooked_texts(roots[number], list(itertools.chain(*roots)))
        # With no definitions the walk reads today's code. That serves a Python that the table lacks, in unedited files.
        for release, definitions in {**table.releases, "today": {}}.items():
            for walk in _walks(network, definitions):
                architecture = hash_parts(walk.architecture)
                for python in range(len(table.pythons)):
                    digests = by_version[release, python][number]
                    code = walk.code_in(python, table.texts)
                    for text in {code.replace(repr(HOOKED), repr(entries)) for entries in hooked}:
                        digests.add(hash_parts([architecture, hash_parts([text] if walk.code else []), weights]))
    return {job for digests in by_version.values() for job in itertools.product(*digests)}


def computes_as_released(networks: Sequence[Any]) -> bool:
    """Return whether small networks with the same layers of vsr give the outputs that they gave in 0.3.0."""
    layers = set()
    for network in networks:
        for root in _roots(network):
            layers |= built_in_layers(root)

    unchecked = set(layers)
    # An example with further layers would also detect edits that do not concern the job, so those come last.
    for example in sorted(read_table().examples, key=lambda each: len(set(each.layers) - layers)):
        if layers.issuperset(example.layers) or unchecked.intersection(example.layers):
            if not _gives_its_output(example):
                log.debug("no result of 0.3.0 or earlier counts, because %s was edited", example.network)
                return False
            unchecked -= set(example.layers)
    return True


def built_in_layers(network: nn.Module) -> set[str]:
    """Return the keys of the classes of ``vsr.archs`` that the layers of a network have or inherit from."""
    kinds = {built_in_class(type(layer)) for layer in network.modules()}
    return {key_of(kind) for kind in kinds if kind is not None}


def _gives_its_output(example: Example) -> bool:
    try:
        output = example_output(pkgutil.resolve_name(example.network), example.arguments)
    except Exception as error:  # edited code may raise anything
        log.debug("could not run %s: %r", example.network, error)
        return False
    return output.agrees_with(Reading(example.output, FORWARD))


def _roots(network: Any) -> list[nn.Module]:
    contents = Contents()
    contents.visit(network)
    return contents.roots


def _hooked_texts(own: Sequence[nn.Module], of_job: Sequence[nn.Module]) -> set[str]:
    """Return what the table of all symmetric parameters in the process may have held."""
    alive = getattr(sys.modules.get("vsr.archs.symmetry"), "_HOOKED", {})
    texts = set()
    for parameters in ([], _symmetric(own), _symmetric(of_job), list(alive)):
        keys = sorted(set(map(Contents().describe, parameters)))
        texts.add(str([(key, "RemovableHandle") for key in keys]))
    return texts


def _symmetric(networks: Iterable[nn.Module]) -> list[nn.Parameter]:
    layers = [layer for network in networks for layer in network.modules() if "layouts" in vars(layer)]
    return [parameter for layer in layers for parameter in layer.parameters()]


def _walks(network: Any, definitions: Mapping[str, Definition]) -> Iterator["_ReleasedContents"]:
    """Yield a walk over a network for each guess at what was removed or renamed since a release."""
    first = _ReleasedContents(definitions, {})
    first.visit(network)
    if first.has_new_argument:
        return
    yield first
    guesses = itertools.product(*map(range, first.questions.values()))
    for guess in itertools.islice(guesses, 1, MOST_GUESSES):
        walk = _ReleasedContents(definitions, dict(zip(first.questions, guess, strict=True)))
        walk.visit(network)
        yield walk


@dataclass(frozen=True)
class _RemovedValue:
    text: str
    steps: Sequence[Step]


class _ReleasedContents(Contents):
    """Describes a network as a release did.

    Args:
        guess: The number of the answer to each question; the default is the first answer.

    Attributes:
        questions: The number of answers to each question that the walk has met.
        has_new_argument: The release could not build this network.
    """

    def __init__(self, definitions: Mapping[str, Definition], guess: Mapping[Hashable, int]) -> None:
        super().__init__()
        self.questions: dict[Hashable, int] = {}
        self.has_new_argument = False
        self._definitions = definitions
        self._guess = guess
        self._visited: set[str] = set()
        self._from_table: dict[int, Sequence[int]] = {}  # the numbers of the texts for a position in ``code``
        self._assigned: Callable[..., set[str]] = functools.cache(_assigned_by)

    def code_in(self, python: int, texts: Sequence[str]) -> str:
        """Return ``code`` as one text, for the version of Python with this number."""
        parts = list(self.code)
        for position, numbers in self._from_table.items():
            parts[position] = texts[numbers[python]]
        return "\n".join(parts)

    def describe(self, value: Any, depth: int = 0) -> str:
        if isinstance(value, _RemovedValue):
            self._take(value.steps)
            return value.text
        return super().describe(value, depth)

    def visit_function(self, function: FunctionType) -> None:
        is_ours = is_built_in(function.__globals__.get("__name__", ""))  # a wrapper has the name of what it wraps
        if is_ours and key_of(function) in self._definitions:
            self._visit_key(key_of(function))
        else:
            super().visit_function(function)

    def visit_class(self, kind: type) -> None:
        if self._is_released(kind):
            self._visit_key(key_of(kind))
            return
        for base in self._released_bases(kind):
            if isinstance(base, str):
                self._take(self._definitions[base].steps)
            else:
                self.add_members(base)

    def visit_layers(self, layers: Mapping[str, nn.Module]) -> None:
        keys: dict[str, str] = {}  # of the released classes of vsr's layers, by path
        added: list[str] = []  # the paths of layers that the release did not have, each with a final dot
        for path, layer in layers.items():
            if f"{path}.".startswith(tuple(added)):
                continue
            key = self._released_key(path, layer, keys)
            if key is None:
                super().visit_layers({path: layer})
                continue
            keys[path] = key
            kind = type(layer)
            definition = self._definitions[key]
            self.has_new_argument |= not changed_arguments(layer).keys() <= set(definition.arguments)
            new_names = self._assigned(kind, is_built_in) - self._assigned(kind, is_users) - set(definition.assigned)
            added += [f"{path}.{name}.".lstrip(".") for name in new_names if name in layer._modules]
            attributes = self._released_attributes(layer, key, new_names)
            if is_built_in(kind.__module__) and WRITTEN_CLASS not in vars(kind):
                self.add_layer(path, key.partition(":")[2], attributes, hooks_of(layer))
                self._visit_key(key)
            else:
                self.add_layer(path, kind.__qualname__, attributes, hooks_of(layer))
                self.visit(kind)

    def _released_key(self, path: str, layer: nn.Module, keys: Mapping[str, str]) -> str | None:
        """Return the key of the class of vsr that a layer had. One that was renamed is known by its place."""
        kind = built_in_class(type(layer))
        if kind is None:
            return None
        if key_of(kind) in self._definitions:
            return key_of(kind)
        owner = path
        while owner:
            owner = owner.rpartition(".")[0]
            if owner in keys:
                place = without_numbers(path.removeprefix(owner).lstrip("."))
                candidates = self._definitions[keys[owner]].layers.get(place)
                return self._choose((keys[owner], place), candidates) if candidates else None
        return None

    def _released_attributes(self, layer: nn.Module, key: str, new_names: set[str]) -> dict[str, Any]:
        """Return the attributes of a layer without the added ones, and with a guess at the removed ones."""
        definition = self._definitions[key]
        left_out = new_names.union(definition.state)
        attributes = {name: value for name, value in self.attributes_of(layer).items() if name not in left_out}
        values = ChainMap(*(dict(self._definitions[base].values) for base in definition.bases))
        removed = set(definition.assigned) - self._assigned(type(layer), is_built_in) - vars(layer).keys()
        for name in sorted(removed & values.keys()):
            value = self._choose((key, name), [*values[name], None])  # None: only some layers had it
            if value is not None:
                attributes[name] = _RemovedValue(*value)
        for name in sorted(attributes.keys() & values.keys()):
            was_never_false = all(text != "False" for text, _ in values[name])
            # The release may have set a switch only if it was on, as EDVR did with ``flow_guided``.
            if attributes[name] is False and was_never_false and self._choose((key, name), [True, False]):
                del attributes[name]
        return attributes

    def _released_bases(self, kind: type) -> list[type | str]:
        """Return the classes from which a user's class inherited; those of vsr by their keys."""
        today = [key_of(base) if self._is_released(base) else base for base in kind.__mro__]
        ours = built_in_class(kind)
        if ours is None or not self._is_released(ours):
            return today
        released = list(self._definitions[key_of(ours)].bases)
        if released == [key_of(base) for base in ours.__mro__ if is_built_in(base.__module__)]:
            return today
        first = kind.__mro__.index(ours)
        later = [today[index] for index, base in enumerate(kind.__mro__) if index > first and base not in ours.__mro__]
        return [*today[:first], *released, *later]

    def _is_released(self, kind: type) -> bool:
        return key_of(kind) in self._definitions and WRITTEN_CLASS not in vars(kind)

    def _visit_key(self, key: str) -> None:
        if key not in self._visited:
            self._visited.add(key)
            for each in self._definitions[key].bases or [key]:
                self._take(self._definitions[each].steps)

    def _take(self, steps: Sequence[Step]) -> None:
        for action, content in steps:
            if action == "visit":
                self._visit_key(content)
            else:
                self._from_table[len(self.code)] = content
                self.code.append("")

    def _choose(self, question: Hashable, answers: Sequence[T]) -> T:
        self.questions[question] = len(answers)
        return answers[self._guess.get(question, 0)]


def _assigned_by(kind: type, is_counted: Callable[[str], bool]) -> set[str]:
    """Return the attributes that the methods of a class assign, as far as ``is_counted`` accepts their modules."""
    bases = [base for base in kind.__mro__ if is_counted(base.__module__)]
    return {name for base in bases for method in methods_of(base) for name in changed_by(method)}
