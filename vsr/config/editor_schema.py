"""Generate docs/options.schema.json, a JSON schema for editors: completion and checks of option files.

Every section and component is an entry of ``$defs`` without required keys, because a file with ``base`` may omit any
key. The entries ``complete.*`` add the required keys for files without ``base``. Only keywords that exist since draft 7
are essential.
"""

import collections.abc
import dataclasses
import functools
import inspect
import json
import types
import typing
from typing import Any

from vsr.config import schema
from vsr.config.annotations import origin_and_arguments, section_of, table_of
from vsr.config.check import COMMON_KEYS, table_named
from vsr.config.fields import Component, Trait, key_of, rest_of, trait_in, trait_of
from vsr.config.sections.train import TrainOptions
from vsr.config.signatures import arguments, comments, documented_arguments, with_trait
from vsr.config.traits import sections

Schema = dict[str, Any]

_SCALARS = {int: "integer", float: "number", bool: "boolean", str: "string", type(None): "null"}
_NULL: Schema = {"type": "null"}
_OBJECT: Schema = {"type": "object"}


def json_schema() -> Schema:
    """Return a JSON schema (draft 2020-12) of the option file."""
    return _Writer().file()


class _Writer:
    """Builds the schema; creates entries of ``$defs`` when they are first referenced."""

    def __init__(self) -> None:
        self.entries: dict[str, Schema] = {}

    def file(self) -> Schema:
        self.ref(schema.Options)
        whole = self.entries.pop("Options")
        whole["properties"] = {**self._properties(schema.FileOptions), **whole["properties"]}
        self._other_spellings(self.entries["TrainOptions"])
        complete = self.complete(schema.Options)
        return {
            "$schema": "https://json-schema.org/draft/2020-12/schema",
            "title": "vsr option file",
            **whole,
            "if": {"type": "object", "required": ["base"]},
            "else": complete,
            "$defs": dict(sorted(self.entries.items())),
        }

    def _other_spellings(self, train: Schema) -> None:
        """Add BasicSR's spellings of train.losses, train.lr_mul and train.freeze."""
        train["patternProperties"] = {"_opt$": self.component("LOSSES")}
        train["properties"] |= {key: {"type": "number"} for key in ("dcn_lr_mul", "flow_lr_mul")}
        train["properties"] |= {key: {"type": ["integer", "null"]} for key in ("tsa_iter", "fix_flow")}
        train["properties"]["mode"] = {"enum": ["freeze", "scratch", None]}

    # --- sections and components -----------------------------------------------------------------

    def ref(self, cls: Any) -> Schema:
        """Return a reference to a section, which may be empty."""
        if cls.__name__ not in self.entries:
            entry = self.entries[cls.__name__] = {"type": ["object", "null"]}
            entry["properties"] = self._properties(cls)
            if rest := _table_of_rest(cls):  # also the keys of a component, which depend on its type
                entry["properties"] |= {key: False for key in _section_keys(rest) if key not in entry["properties"]}
                entry["allOf"] = [self.component(rest)]
            else:
                entry["additionalProperties"] = False
        return _ref(cls.__name__)

    def _properties(self, cls: Any) -> Schema:
        hints = typing.get_type_hints(cls)
        meanings = comments(cls)
        found = {}
        for field in dataclasses.fields(cls):
            if not field.metadata.get("rest"):
                value = self.value(hints[field.name], field.metadata.get("registry"))
                if table := field.metadata.get("names"):
                    optional = [None] if field.default is None else []
                    value = {"enum": [*sorted(table_named(table).table), *optional]}
                found[key_of(field)] = _explained(value, field.default, meanings.get(field.name, ""), trait_of(field))
        return found

    def component(self, table: str) -> Schema:
        """Return a reference to 'a component of this table', whose allowed keys depend on its type."""
        kind = _name(table)
        section_keys = _section_keys(table)
        if kind not in self.entries:
            names = sorted(table_named(table).table)
            known = dict.fromkeys(["type", *section_keys])  # the base of the file may have the type
            entry = self.entries[kind] = {"type": ["object", "null"]}  # null removes a component; see complete
            alike: dict[str, list[str]] = {}
            for name in names:
                known |= dict.fromkeys(argument for argument, _, _ in arguments(table, name))
                known |= dict.fromkeys(COMMON_KEYS.get(table, {}))
                alike.setdefault(json.dumps(self._arguments(table, name)), []).append(name)
            for text, group in alike.items():
                self.entries[f"{kind}.{group[0]}"] = json.loads(text)
            cases = [{"if": _typed(group), "then": _ref(f"{kind}.{group[0]}")} for group in alike.values()]
            untyped = {"if": {"required": ["type"]}, "else": {"propertyNames": {"enum": list(known)}}}
            entry |= {"properties": {"type": {"enum": names}}, "allOf": [*cases, untyped]}
        return _ref(kind)

    def _arguments(self, table: str, name: str) -> Schema:
        meanings = documented_arguments(table_named(table).get(name))
        section_keys = _section_keys(table)
        found = {
            argument: _explained(self.value(hint), default, meanings.get(argument, ""), trait_in(hint))
            for argument, hint, default in arguments(table, name)
            if argument not in section_keys  # a key of the section, which passes it on
        }
        for key, hint in COMMON_KEYS.get(table, {}).items():
            found.setdefault(key, self.value(hint))
        allowed = {"patternProperties": {f"^({'|'.join(section_keys)})$": True}} if section_keys else {}
        return {"properties": {"type": True, **found}, **allowed, "additionalProperties": False}

    # --- values ----------------------------------------------------------------------------------

    def value(self, hint: Any, registry: str | None = None) -> Schema:
        """Return the schema for a type annotation; ``registry`` is the table of the components in it."""
        if section := section_of(hint):
            return {"type": "array", "items": self.whole(self.ref(section), section), "minItems": 1}
        if table := table_of(hint):
            names = {"enum": sorted(table_named(table).table)}
            optional = type(None) in typing.get_args(typing.get_args(hint)[0])
            component = self.component(table)
            if not optional:
                component = self.whole(component, None)
            return {"anyOf": [names, component]}
        origin, inner = origin_and_arguments(hint)
        if origin is typing.Annotated:
            return self.value(inner[0], registry)
        if hint is Component:
            assert registry is not None, "a field that holds a component names its table"
            return self.component(registry)
        if dataclasses.is_dataclass(hint):
            return self.ref(hint)
        if origin in _SCALARS:
            return {"type": _SCALARS[origin]}
        if origin is typing.Literal:
            return {"enum": list(inner)}
        if origin in (typing.Union, types.UnionType):
            return self._union([self.value(part, registry) for part in inner])
        if origin is tuple and inner and inner[-1] is not Ellipsis:
            items = [self.value(part) for part in inner]
            return {"type": "array", "prefixItems": items, "minItems": len(items), "maxItems": len(items)}
        if origin in (list, tuple, collections.abc.Sequence):
            item = self.value(inner[0], registry) if inner else {}
            if not item:
                return {"type": "array"}
            return {"type": "array", "items": self.whole(item, registry)}
        if origin in (dict, collections.abc.Mapping):
            entry = self.value(inner[1], registry) if len(inner) > 1 else {}
            return {"type": "object", "additionalProperties": entry}
        return {}

    def _union(self, parts: list[Schema]) -> Schema:
        """Return the schema of a union, as a list of types if possible."""
        parts = [inner for part in parts for inner in _alternatives(part)]
        if any("$ref" in part for part in parts):  # sections and components may be null themselves
            parts = [part for part in parts if part != _NULL]
        if len(parts) == 1:
            return parts[0]
        if all(set(part) == {"type"} and isinstance(part["type"], str) for part in parts):
            return {"type": list(dict.fromkeys(part["type"] for part in parts))}
        if len(parts) == 2 and parts[1] == _NULL and set(parts[0]) == {"enum"}:
            return {"enum": [*parts[0]["enum"], None]}
        return {"anyOf": parts}

    # --- required keys of a file without base -------------------------------------------------------

    def whole(self, item: Schema, kind: Any) -> Schema:
        """Return the schema of a list entry with its required keys: lists are not merged with those of a base."""
        if "$ref" not in item:
            return item
        parts = [item, _OBJECT]
        if isinstance(kind, str):
            parts.append(self.complete_component(kind))
        elif kind and self.complete(kind):
            parts.append(self.complete(kind))
        return {"allOf": parts}

    def complete(self, cls: Any) -> Schema:
        """Return the required keys of a section and of all nested ones."""
        hints = typing.get_type_hints(cls)
        required = []
        inner = {}
        needs: Schema = {}
        for field in dataclasses.fields(cls):
            if field.metadata.get("rest"):
                needs = self.complete_component(field.metadata["registry"])
                continue
            hint = hints[field.name]
            if field.default is field.default_factory is dataclasses.MISSING:
                required.append(key_of(field))
            inside = self._complete_value(hint, field.metadata.get("registry"))
            if inside and hint is Component:  # it must not be null
                inside = {"allOf": [_OBJECT, inside]}
            if inside:
                inner[key_of(field)] = inside
        parts = {"required": required, "properties": inner}
        found = {key: part for key, part in parts.items() if part}
        if cls is TrainOptions:
            found["patternProperties"] = {"_opt$": self.complete_component("LOSSES")}
        if needs and found:
            return {"allOf": [needs, found]}
        return needs or found

    def _complete_value(self, hint: Any, table: str | None) -> Schema:
        origin, inner = origin_and_arguments(hint)
        if hint is Component and table:
            return self.complete_component(table)
        if dataclasses.is_dataclass(hint):
            return self.complete(hint)
        if origin is collections.abc.Mapping:
            needs = self._complete_value(inner[1], table)
            return {"additionalProperties": needs} if needs else {}
        if origin in (typing.Union, types.UnionType):
            return next(filter(None, (self._complete_value(part, table) for part in inner)), {})
        return {}  # entries of lists always have their required keys

    def complete_component(self, table: str) -> Schema:
        """Return a reference to the required keys of the components of a table."""
        entry = f"complete.{_name(table)}"
        if entry not in self.entries:
            self.entries[entry] = {"required": ["type"]}
            alike: dict[str, list[str]] = {}
            for name in sorted(table_named(table).table):
                if needs := self._needs(table, name):
                    alike.setdefault(json.dumps(needs), []).append(name)
            cases = [{"if": _typed(group), "then": json.loads(text)} for text, group in alike.items()]
            if cases:
                self.entries[entry]["allOf"] = cases
        return _ref(entry)

    def _needs(self, table: str, name: str) -> Schema:
        needed = []
        inner = {}
        for argument, hint, default in arguments(table, name):
            # scale is passed on from the top level
            if default is inspect.Parameter.empty and argument not in ("scale", *_section_keys(table)):
                needed.append(argument)
            if choice := table_of(hint):
                inner[argument] = self.complete_component(choice)
        return {key: part for key, part in {"required": needed, "properties": inner}.items() if part}


def _alternatives(value: Schema) -> list[Schema]:
    """Return the members of a plain union, or else the one schema."""
    return list(value["anyOf"]) if set(value) == {"anyOf"} else [value]


def _ref(entry: str) -> Schema:
    return {"$ref": f"#/$defs/{entry}"}


def _name(table: str) -> str:
    return str(table_named(table).kind).replace(" ", "_")


def _typed(names: list[str]) -> Schema:
    return {"properties": {"type": {"enum": names}}, "required": ["type"]}


def _table_of_rest(cls: Any) -> str | None:
    """Return the table of the component whose keys are in the section itself."""
    rest = rest_of(cls)
    return rest.metadata["registry"] if rest else None


@functools.cache
def _section_keys(table: str) -> list[str]:
    """Return the keys of the sections that contain the keys of a component of ``table``."""
    fields = [field for cls in sections() if _table_of_rest(cls) == table for field in dataclasses.fields(cls)]
    return list(dict.fromkeys(key_of(field) for field in fields if not field.metadata.get("rest")))


def _explained(value: Schema, default: Any, meaning: str, trait: Trait | None) -> Schema:
    """Return ``value`` with range, default and description; references cannot have them in older drafts."""
    if "$ref" in value:
        return value
    explained = _bounded(value, trait or Trait())
    if type(default) in (int, float, bool, str):
        explained["default"] = default
    description = with_trait(meaning, trait)
    if description:
        explained["description"] = description
    return explained


def _bounded(value: Schema, trait: Trait) -> Schema:
    """Return a copy of ``value`` with the range of a trait on each number in it."""
    if "anyOf" in value:
        return {**value, "anyOf": [_bounded(part, trait) for part in value["anyOf"]]}
    for entries in ("items", "additionalProperties"):
        if entries in value:
            return {**value, entries: _bounded(value[entries], trait)}
    lower = {"minimum": trait.least, "exclusiveMinimum": trait.above}
    upper = {"maximum": trait.most, "exclusiveMaximum": trait.below}
    return value | {keyword: bound for keyword, bound in (lower | upper).items() if bound is not None}
