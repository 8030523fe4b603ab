"""Check option files: sections by their dataclass, components by the signature of their constructor."""

import dataclasses
import difflib
import inspect
import logging
import sys
import types
import typing
from collections.abc import Iterable, Mapping
from typing import Any

import vsr.registry
from vsr.config import annotations
from vsr.config.annotations import MismatchError
from vsr.config.doubtful import advice_on_key, advice_on_noise
from vsr.config.dump import to_data
from vsr.config.fields import Component, key_of, keys_of, rest_of
from vsr.config.reader import Mark, Node, one, plain, show
from vsr.config.schema import FileOptions, Options
from vsr.processes.errors import users_packages
from vsr.registry import Registry, measures_images, parameters_of, suggest, takes_any_option
from vsr.utils import working_folder

log = logging.getLogger(__name__)

# Arguments that the caller of Registry.build supplies, so that the option file need not have them.
_CONTEXT = {
    "BLOCKS": frozenset({"channels", "drop_out_rate"}),
    "FUSIONS": frozenset({"channels"}),
    "MEMORIES": frozenset({"channels", "slots", "center"}),
    "DATASETS": frozenset({"scale", "seed", "degradations", "dataset_section"}),
    "METRICS": frozenset({"device"}),
    "OPTIMIZERS": frozenset({"params"}),
    "SCHEDULERS": frozenset({"base_lr"}),
}
_NEVER_IN_FILE = frozenset({"params", "base_lr", "channels", "slots", "center", "dataset_section"})
# Keys that every component of a table takes beside its arguments, with their types; see vsr/losses/routes.py.
COMMON_KEYS: dict[str, dict[str, Any]] = {"LOSSES": {"output": str | list[str] | None, "target": str | None}}
_CHANGE_DATA = ("mean", "std", "color")  # keys that BasicSR's data sets apply, and vsr's do not


def table_named(name: str) -> Registry:
    """Return a table of vsr.registry by its name, 'NETWORKS'."""
    table: Registry = vars(vsr.registry)[name]
    return table


def never_in_file(table: str) -> frozenset[str]:
    """Return the arguments of a table's components that an option file cannot set."""
    return _NEVER_IN_FILE & supplied_arguments(table)


def supplied_arguments(table: str) -> frozenset[str]:
    """Return the arguments that vsr passes to a table's components, unless the option file sets them."""
    return _CONTEXT.get(table, frozenset())


class _Invalid:
    """Placeholder for an invalid value, so that the rest can still be checked."""

    def __repr__(self) -> str:
        return "INVALID"


INVALID: Any = _Invalid()


class Checker:
    """Converts nodes to the dataclasses of the schema, and collects all errors."""

    def __init__(self) -> None:
        self.problems: list[tuple[Mark, str]] = []
        self.cause: Exception | None = None  # error of the first module that could not be imported
        self.of_fork = False  # whether the file is for a fork of BasicSR, which ignores unknown keys and types
        self.own_step = False  # whether the model class has its own training step; then fewer rules apply
        self.unchecked: frozenset[str] = frozenset()  # tables whose components a fork's model class builds itself
        self.imported: list[str] = []  # modules in `imports`
        self._missing = False  # whether one of them could not be imported

    def add(self, mark: Mark, text: str) -> None:
        self.problems.append((mark, text))

    def lines(self) -> list[str]:
        """Return the errors, one per line, sorted by file and line. Errors in overrides come last."""
        ordered = sorted(self.problems, key=lambda problem: problem[0].place)
        return list(dict.fromkeys(f"{mark}: {text}{mark.hint}" for mark, text in ordered))

    def options(self, root: Node) -> Options:
        """Check a whole file, whose ``imports`` are imported already; invalid parts are INVALID."""
        return self.section(Options, root, root.mark)

    def section(self, cls: Any, value: Any, mark: Mark) -> Any:
        """Check a section; None (an empty section) means all defaults."""
        node = Node(mark) if value is None else value
        if not isinstance(node, Node):
            self.add(mark, f"expected a mapping, got {show(value)}. Write its keys below it.")
            return INVALID
        hints = typing.get_type_hints(cls)
        rest = rest_of(cls)
        fields = {key_of(f): f for f in dataclasses.fields(cls) if f is not rest}
        found: dict[str, Any] = {}
        if rest:
            found[rest.name] = self._component(rest.metadata["registry"], node, ignore=fields.keys())
        for key, field in fields.items():
            if key in node:
                found[field.name] = self._value(field, hints[field.name], node[key], node.where(key))
            elif field.default is field.default_factory is dataclasses.MISSING:
                found[field.name] = INVALID
                expected = _expected(field, hints[field.name])
                self.add(node.where(key), f"expected {expected}, got nothing. Add this key.{_on_replacing(node)}")
        for key in [key for key in node if key not in fields and not rest]:
            known = [*fields, *keys_of(FileOptions)] if cls is Options else fields
            self.add(node.where(key), f"unknown key.{_home(key, cls) or suggest(key, known)}")
        return cls(**found)

    def _value(self, field: Any, hint: Any, value: Any, mark: Mark) -> Any:
        """Check the value of a key of a section."""
        inner, optional = _without_none(hint)
        if value is None and optional:
            return None
        if typing.get_origin(inner) is Mapping and isinstance(typing.get_args(inner)[1], type):
            kind = typing.get_args(inner)[1]
            if kind is Component or dataclasses.is_dataclass(kind):
                return self._named(field, kind, value, mark)
        if inner is Component:
            return self._field_component(field, value, mark)
        if inner == list[Component]:
            return self._listed(field, value, mark)
        section = next((kind for kind in (inner, *typing.get_args(inner)) if dataclasses.is_dataclass(kind)), None)
        if section and (section is inner or isinstance(value, Node)):  # a scalar may be allowed, too
            return self.section(section, value, mark)
        if value is None and field.default_factory is not dataclasses.MISSING:
            return field.default_factory()
        return self._fit(hint, value, mark)

    def _named(self, field: Any, kind: Any, value: Any, mark: Mark) -> Any:
        """Check a mapping of names to sections or components; names whose value is null are removed."""
        if value is None:
            return {}
        if not isinstance(value, Node):
            self.add(mark, f"expected a mapping of names, got {show(value)}. Write 'name: {{...}}' below it.")
            return INVALID
        entries = {name: entry for name, entry in value.items() if entry is not None}
        if kind is Component:
            return {name: self._field_component(field, entry, value.where(name)) for name, entry in entries.items()}
        return {name: self.section(kind, entry, value.where(name)) for name, entry in entries.items()}

    def _listed(self, field: Any, value: Any, mark: Mark) -> Any:
        """Check a list of components."""
        if value is None:
            return []
        if not isinstance(value, list):
            self.add(mark, f"expected a list, got {show(value)}. Write '- type: ...' below it for each entry.")
            return INVALID
        return [self._field_component(field, entry, mark.below(i)) for i, entry in enumerate(value)]

    def _field_component(self, field: Any, value: Any, mark: Mark) -> Any:
        table = table_named(field.metadata["registry"])
        if not isinstance(value, Node):
            got = "nothing" if value is None else show(value)
            self.add(mark, f"expected a mapping with a 'type', got {got}. Known types: {', '.join(table.names())}.")
            return INVALID
        return self._component(field.metadata["registry"], value)

    def _component(self, table_name: str, node: Node, ignore: Iterable[str] = ()) -> Any:
        """Check a component by its signature; the keys in ``ignore`` belong to the section around it."""
        table = table_named(table_name)
        name = node.get("type")
        if not isinstance(name, str):
            got = show(name) if "type" in node else "nothing"
            at = node.where("type")
            self.add(at, f"expected the name of {one(table.kind)}, got {got}. Known: {', '.join(table.names())}.")
            return INVALID
        if self._is_left_to_fork(table, table_name, name):
            args = {key: plain(value) for key, value in node.items() if key not in ("type", *ignore)}
            return Component(type=name, args=args)
        if name not in table.names():
            if not self._missing:  # its module may register the name
                hint = self._unregistered(table_name, name) or advice_on_noise(node)
                hint = hint or suggest(name, table.names()) + self.how_to_load()
                self.add(node.where("type"), f"expected the name of {one(table.kind)}, got {show(name)}.{hint}")
            return INVALID
        entry = self.entry(table, name, node.where("type"))
        if entry is None:
            return INVALID
        skip = {"type", *ignore}
        return Component(type=name, args=self._arguments(entry, table, table_name, node, skip))

    def _is_left_to_fork(self, table: Registry, table_name: str, name: str) -> bool:
        """Return whether a component is left unchecked for a fork to build. A mistyped network is still reported."""
        if table_name not in self.unchecked:
            return False
        if table_name != "NETWORKS":
            return True
        return not difflib.get_close_matches(name, table.names(), cutoff=0.85)

    def how_to_load(self) -> str:
        """Return the end of the error for an unknown class."""
        if self.of_fork:
            return ""
        return " For a class of a fork of BasicSR add --basicsr FOLDER; for your own module, imports."

    def _unregistered(self, table_name: str, name: str) -> str:
        """Return what to do if a module in ``imports`` has a class of this name that it does not register."""
        module = next((module for module in self.imported if name in vars(sys.modules[module])), None)
        return f" Put @{table_name}.register, from vsr.registry, above {name} in {module}." if module else ""

    def entry(self, table: Registry, name: str, mark: Mark) -> Any:
        """Return the class or function of a known name; None if its module cannot be imported."""
        try:
            return table.get(name)
        except ImportError as error:
            self.cause = self.cause or error
            self.add(mark, f"the {table.kind} {name} could not be imported: {_one_line(error)}.")
            return None

    def _arguments(self, entry: Any, table: Registry, table_name: str, node: Node, skip: set[str]) -> dict[str, Any]:
        """Return the checked arguments of ``entry`` with all defaults, in the order of its signature."""
        name = node["type"]
        context = supplied_arguments(table_name)
        own = inspect.signature(entry).parameters
        # A fork's class gets its arguments as BasicSR would pass them, unconverted and without defaults.
        as_written = self.of_fork and name not in table.table and table_name != "OPTIMIZERS"
        hints = {} if as_written else annotations.hints_of(entry)
        hidden = set(never_in_file(table_name))
        if table_name in ("METRICS", "LOSSES") and measures_images(entry, node):
            hidden.update(list(own)[:2])
        known = {key: parameter for key, parameter in parameters_of(entry).items() if key not in hidden}
        args: dict[str, Any] = {}
        for key, parameter in known.items():
            if key in skip or (key not in own and key not in node):  # a base class has its own defaults
                continue
            default = parameter.default
            if key in node:
                args[key] = self._argument(hints.get(key, Any), default, node[key], node.where(key))
            elif default is inspect.Parameter.empty:
                if key not in context:
                    self.add(node.where(key), _missing_argument(name, key, hints.get(key, Any)))
            elif key not in context and is_plain(default) and not as_written:
                args[key] = _fit_default(hints.get(key, Any), default)
        common = COMMON_KEYS.get(table_name, {})
        for key in [key for key in node if key not in known and key not in skip]:
            if key in common and not self.own_step:
                args[key] = self._fit(common[key], node[key], node.where(key))
                continue
            if takes_any_option(entry):
                args[key] = plain(node[key])
                continue
            if self.of_fork and table_name in ("DATASETS", "METRICS") and key not in _CHANGE_DATA:
                log.warning("%s: ignored: not an argument of the %s %s", node.where(key), table.kind, name)
                continue
            names = [*known, *(skip - {"type"}), *(() if self.own_step else common)]
            hint = advice_on_key(node, key, table_name) or suggest(key, names)
            self.add(node.where(key), f"not an argument of the {table.kind} {name}.{hint}")
        return args

    def _argument(self, hint: Any, default: Any, value: Any, mark: Mark) -> Any:
        if value is None and default is None:  # 'x: int = None' allows None
            return None
        section = annotations.section_of(hint)
        if section is not None:
            return self._sections(section, value, mark)
        if table := annotations.table_of(hint):
            return self._choice(table, value, mark)
        return self._fit(hint, value, mark)

    def _fit(self, hint: Any, value: Any, mark: Mark) -> Any:
        """Convert a value to its annotated type. A mismatch inside the value is reported at that entry's own line."""
        try:
            return annotations.fit(hint, plain(value))
        except MismatchError as mismatch:
            for key in mismatch.path:
                mark = value.where(str(key)) if isinstance(value, Node) else mark.below(key)
                value = value[key]
            self.add(mark, str(mismatch))
            return INVALID

    def _choice(self, table_name: str, value: Any, mark: Mark) -> Any:
        """Check an argument that is itself a component: a name, or a mapping with type and arguments."""
        table = table_named(table_name)
        if isinstance(value, Node):
            found = self._component(table_name, value)
            return found.as_option() if isinstance(found, Component) else found
        if isinstance(value, str) and value in table.names():
            return value
        hint = suggest(value, table.names()) if isinstance(value, str) else f" Known: {', '.join(table.names())}."
        self.add(mark, f"expected the name of {one(table.kind)}, or a mapping with a 'type', got {show(value)}.{hint}")
        return INVALID

    def _sections(self, cls: Any, value: Any, mark: Mark) -> Any:
        """Check an argument that is a list of sections; the component receives them as plain data."""
        if not isinstance(value, list) or not value:
            got = "an empty one" if value == [] else show(plain(value))
            self.add(mark, f"expected a list, got {got}. Write '- type: ...' below it for each entry.")
            return INVALID
        found = []
        for number, entry in enumerate(value):
            known = len(self.problems)
            part = self.section(cls, entry, mark.below(number))
            # invalid parts stay dataclasses: nothing is built from them, but the rules still read them
            found.append(to_data(part) if len(self.problems) == known else part)
        return found

    def import_modules(self, root: Node) -> None:
        """Import the modules in ``imports``, which register the user's classes."""
        modules = root.get("imports")
        for module in modules if isinstance(modules, list) else []:
            if not isinstance(module, str):
                continue  # reported by the check of the section
            users_packages.add(module.partition(".")[0])
            try:
                working_folder.import_module(module)
                self.imported.append(module)
            except Exception as error:  # a module may raise anything
                self._missing = True
                hint = "Add its folder to PYTHONPATH." if _absent(error, module) else "Fix the module."
                if _absent(error, "basicsr"):
                    hint = "Import these names from vsr.compat.basicsr, or add --basicsr (docs/coming-from-basicsr.md)."
                else:
                    self.cause = self.cause or error
                self.add(
                    root.where("imports"), f"module {show(module)} could not be imported: {_one_line(error)}. {hint}"
                )


def _absent(error: Exception, module: str) -> bool:
    """Return whether ``module``, or a package that contains it, does not exist."""
    return (
        isinstance(error, ModuleNotFoundError) and error.name is not None and f"{module}.".startswith(f"{error.name}.")
    )


def _one_line(error: Exception) -> str:
    return f"{type(error).__name__}: {' '.join(str(error).split())}".rstrip(".")


def _without_none(hint: Any) -> tuple[Any, bool]:
    """``X | None`` -> (X, True); anything else -> (hint, False)."""
    args = typing.get_args(hint)
    if typing.get_origin(hint) in (typing.Union, types.UnionType) and type(None) in args and len(args) == 2:
        return next(arg for arg in args if arg is not type(None)), True
    return hint, False


def _expected(field: Any, hint: Any) -> str:
    table = field.metadata.get("registry")
    if table is None:
        return annotations.describe(hint)
    return f"a mapping with the 'type' of a {table_named(table).kind}"


def _missing_argument(component: str, key: str, hint: Any) -> str:
    """Return the error for a required argument that the file lacks."""
    error = f"expected {annotations.describe(hint)} for {component}, got nothing. Add this key."
    if key == "dataroot_gt" and type(None) in typing.get_args(hint):
        return f"{error} To train without GT, write dataroot_gt: null."
    return error


def _on_replacing(section: Node) -> str:
    """Return how to change one key of a section that an override has replaced; '' for any other section."""
    if not section or section.on_path or not section.mark.is_override:
        return ""
    one_key = section.where(next(iter(section))).path
    return f" An override with {{...}} replaces the whole section; to change one key, write {one_key}"


def _home(key: str, found_in: Any) -> str:
    """Return where to move an unknown key, if another section has it."""
    hints = typing.get_type_hints(Options)
    for name, hint in hints.items():
        section, _ = _without_none(hint)
        if not dataclasses.is_dataclass(section) or section in (found_in, Component):
            continue
        if key in keys_of(section):
            return f" Move it to '{name}.{key}'."
    if found_in is not Options and key in hints:
        return f" Move '{key}' to the top level."
    return ""


def is_plain(value: Any) -> bool:
    """Return whether YAML can represent ``value``."""
    if isinstance(value, dict):
        return all(isinstance(key, str) and is_plain(entry) for key, entry in value.items())
    if isinstance(value, list | tuple):
        return all(map(is_plain, value))
    return value is None or type(value) in (bool, int, float, str)


def _fit_default(hint: Any, default: Any) -> Any:
    """Return a default converted like a value from the file."""
    try:
        return annotations.fit(hint, default)
    except MismatchError:
        return default
