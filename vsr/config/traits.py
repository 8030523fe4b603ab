"""Walk options, and give each key its trait: from its field in the schema, or from the annotation of an argument.

The walk takes ``Options``, or plain data such as the options that a run has stored. An undeclared key (an unknown one,
or an argument of an unregistered class) inherits the effect of its parent key.
``steps.py`` scales options by their traits, and ``effects.py`` compares them.
"""

import contextlib
import dataclasses
import functools
import inspect
import typing
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from types import UnionType
from typing import Annotated, Any

from vsr.config.annotations import hints_of, section_of, table_of
from vsr.config.built_in import built_in
from vsr.config.check import is_plain, supplied_arguments, table_named
from vsr.config.facts import entries
from vsr.config.fields import REQUIRED, Component, Decides, Trait, default_of, key_of, rest_of, trait_in, trait_of
from vsr.config.schema import FileOptions, Options
from vsr.config.sections.datasets import DatasetPart
from vsr.registry import parameters_of


@dataclass(frozen=True, kw_only=True)
class Declared:
    """A field of a section, or an argument of a component.

    Args:
        default: The default value; None also if it has none.
        trait: The declared trait; None: there is no trait.
        table: The table of vsr.registry, if the value holds components.
    """

    hint: Any = Any
    default: Any = None
    trait: Trait | None = None
    table: str | None = None


@dataclass(frozen=True, kw_only=True)
class Setting:
    """A key of the options, with its value and its trait.

    Args:
        path: The keys from the top level on; the entries of a list have their index as text.
        value: The value; None if it is absent.
        trait: The trait, with inherited values filled in. ``affects`` is never None.
        declared: The field or argument that declares the key.
    """

    path: tuple[str, ...]
    value: Any
    trait: Trait
    declared: Declared

    @property
    def key(self) -> str:
        """The key path: 'train.freeze.until'."""
        return ".".join(self.path)

    @property
    def is_number(self) -> bool:
        """Whether the value is an int or a float. Booleans do not count."""
        return type(self.value) in (int, float)

    @property
    def table(self) -> str | None:
        """The table of vsr.registry, if this key is a component, or a section with the keys of one."""
        return self._rest.metadata["registry"] if self._rest else self.declared.table

    def children(self) -> list["Setting"]:
        """Return the settings one level below, as far as the value has them."""
        return [self.child(name) for name in self._entries]

    def child(self, name: str) -> "Setting":
        """Return the setting of a key one level below. If the value lacks that key, it has its default, or None."""
        declared = self.declared_keys.get(name) or self._entry()
        value = self._entries.get(name, declared.default)
        path = (*self.path, str(name))
        trait = declared.trait or self._trait_for(str(name))
        if self._rest and declared.trait:  # an annotated dataroot is still a dataroot
            by_name = self._trait_for(str(name))
            trait = replace(trait, locates=trait.locates or by_name.locates, decides=trait.decides or by_name.decides)
        trait = self._inherit(trait, path)
        return Setting(path=path, value=value, trait=trait, declared=declared)

    @functools.cached_property
    def declared_keys(self) -> Mapping[str, Declared]:
        """The keys one level below that a section or a component declares."""
        keys = dict(self._arguments or {})
        if self._section:
            keys |= _fields_of(self._section)
        return keys

    @functools.cached_property
    def _entries(self) -> Mapping[str, Any]:
        if isinstance(self.value, tuple):
            return entries(list(self.value))
        found = entries(self.value)
        if dataclasses.is_dataclass(self.value) and self._rest:  # its arguments are among the keys already
            return {name: value for name, value in found.items() if name != self._rest.name}
        return found

    @functools.cached_property
    def _section(self) -> Any:
        """The dataclass, if this key is a section."""
        kinds = _members(self.declared.hint)
        return next((kind for kind in kinds if dataclasses.is_dataclass(kind) and kind is not Component), None)

    @functools.cached_property
    def _rest(self) -> "dataclasses.Field[Any] | None":
        """The field of the component whose keys are in this section itself."""
        return rest_of(self._section) if self._section else None

    @functools.cached_property
    def _arguments(self) -> Mapping[str, Declared] | None:
        """The arguments of the class or function, if this key is a component whose class is known."""
        table = self.table
        value = self.value
        if self._rest:
            value = getattr(value, self._rest.name, value)  # plain data have its keys in the section itself
        name = value.type if isinstance(value, Component) else entries(value).get("type")
        if table is None or not isinstance(name, str):
            return None
        if table_named(table).awaits_import(name) and name in built_in().get(table, ()):
            return _listed_arguments(table, name)
        with contextlib.suppress(ValueError, ImportError):  # stored options may name any class
            return _arguments_of(table, table_named(table).get(name))
        return None

    def _entry(self) -> Declared:
        """Return the declaration of an entry of a list or mapping, or of an unknown key."""
        if section := section_of(self.declared.hint):
            return Declared(hint=section)
        for kind in _members(self.declared.hint):
            if typing.get_origin(kind) in (list, Mapping) and typing.get_args(kind):
                return Declared(hint=typing.get_args(kind)[-1], table=self.declared.table)
        return Declared()

    def _trait_for(self, name: str) -> Trait:
        """Return the trait of the key ``name`` in this section, for a key that declares no trait itself."""
        patterns = trait_of(self._rest).keys if self._rest else self.trait.keys
        for pattern, trait in patterns.items():
            if fnmatchcase(name, pattern):
                return trait
        prefix = f"{name}."
        deeper = {key.removeprefix(prefix): trait for key, trait in patterns.items() if key.startswith(prefix)}
        if self._section or self._arguments is not None:
            return Trait(keys=deeper)
        return replace(self.trait, keys=deeper)  # the entries of a list or mapping share its range

    def _inherit(self, trait: Trait, path: tuple[str, ...]) -> Trait:
        affects = trait.affects or self.trait.affects
        if affects == "result" and path[0] == "datasets" and path[1:2] not in ((), ("train",)):
            affects = "measurement"  # training does not read the other sets
        per_stage = trait.per_stage or trait.needs_d or self.trait.per_stage
        if (affects, per_stage) == (trait.affects, trait.per_stage):
            return trait
        return replace(trait, affects=affects, per_stage=per_stage)


def top_level(options: Options | Mapping[str, Any]) -> Setting:
    """Return the setting that holds all options."""
    return Setting(path=(), value=options, trait=Trait(affects="result"), declared=Declared(hint=Options))


def walk(setting: Setting) -> Iterator[Setting]:
    """Yield all settings below one: each section, list or mapping, and then its entries."""
    for child in setting.children():
        yield child
        yield from walk(child)


def trait_at(key: str, options: Options | Mapping[str, Any] | None = None) -> Trait:
    """Return the trait of any key path. ``options`` name the classes, whose arguments may have traits of their own."""
    return functools.reduce(Setting.child, key.split("."), top_level(options or {})).trait


def keys_that_decide(what: Decides, options: Options | Mapping[str, Any] | None = None) -> list[str]:
    """Return the key paths in path, train and datasets.train with this ``Trait.decides``, set or not."""
    top = top_level(options or {})
    sections = (top.child("path"), top.child("train"), top.child("datasets").child("train"))
    declared = [section.child(name) for section in sections for name in section.declared_keys]
    given = [child for section in sections for child in section.children()]
    return list(dict.fromkeys(setting.key for setting in declared + given if setting.trait.decides == what))


def table_at(key: str) -> str | None:
    """Return the table of vsr.registry from which a key path takes its component, if the schema alone shows it."""
    return functools.reduce(Setting.child, key.split("."), top_level({})).table


def out_of_range(options: Options) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield the path and the error message of each number that is out of its range."""
    for setting in walk(top_level(options)):
        fault = setting.is_number and setting.trait.fault(setting.value)
        if fault:
            yield setting.path, fault


def sections() -> list[Any]:
    """Return the dataclasses of all sections, each followed by its nested sections."""
    found: list[Any] = []

    def add(hint: Any) -> None:
        if hint in found or hint is Component:
            return
        parts = typing.get_args(hint)
        if dataclasses.is_dataclass(hint):
            found.append(hint)
            parts = tuple(typing.get_type_hints(hint).values())
        for part in parts:
            add(part)

    # The last two are not fields of Options. `base` is gone after merging, and parts are an argument of MixedDataset.
    for section in (Options, FileOptions, DatasetPart):
        add(section)
    return found


def _members(hint: Any) -> tuple[Any, ...]:
    """Return the types of a union, or else the one type."""
    return typing.get_args(hint) if typing.get_origin(hint) in (typing.Union, UnionType) else (hint,)


@functools.cache
def _fields_of(section: Any) -> Mapping[str, Declared]:
    hints = typing.get_type_hints(section)
    found = {}
    for field in dataclasses.fields(section):
        if field.metadata.get("rest"):
            continue
        default = default_of(field)
        found[key_of(field)] = Declared(
            hint=hints[field.name],
            default=None if default is REQUIRED else default,
            trait=trait_of(field),
            table=field.metadata.get("registry"),
        )
    return found


@functools.lru_cache(maxsize=256)
def _arguments_of(table: str, entry: Callable[..., Any]) -> Mapping[str, Declared]:
    hints = hints_of(entry)
    own = inspect.signature(entry).parameters
    found = {}
    for name, parameter in parameters_of(entry).items():
        hint = hints.get(name, Any)
        # As in dumped options, skip defaults that may not apply: those of a base class, and those that vsr overrules.
        has_default = name in own and name not in supplied_arguments(table) and is_plain(parameter.default)
        default = parameter.default if has_default else None
        found[name] = Declared(hint=hint, default=default, trait=trait_in(hint), table=table_of(hint))
    return found


def arguments_to_list(table: str, name: str) -> dict[str, dict[str, Any]]:
    """Return the arguments of a built-in component as plain data, for ``built_in.json``."""
    listed = {}
    for key, declared in _arguments_of(table, table_named(table).get(name)).items():
        trait = declared.trait and dataclasses.asdict(declared.trait)
        section = section_of(declared.hint)
        parts = {
            "default": declared.default,
            "trait": trait and {part: value for part, value in trait.items() if value != getattr(Trait(), part)},
            "table": declared.table,
            "section": section and section.__name__,
        }
        listed[key] = {part: value for part, value in parts.items() if value is not None}
    return listed


@functools.cache
def _listed_arguments(table: str, name: str) -> Mapping[str, Declared]:
    """Read a component's arguments from ``built_in.json``. A type hint is restored only if it names a section."""
    found = {}
    for key, parts in built_in()[table][name]["arguments"].items():
        hint: Any = Any
        if "section" in parts:
            hint = Annotated[list[Any], next(each for each in sections() if each.__name__ == parts["section"])]
        trait = Trait(**parts["trait"]) if "trait" in parts else None
        found[key] = Declared(hint=hint, default=parts.get("default"), trait=trait, table=parts.get("table"))
    return found
