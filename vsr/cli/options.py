"""Explain option keys and components (networks, losses, data sets ...) with their arguments.

    vsr options total_iter
    vsr options train.ema_decay EDVR
    vsr options                     all sections and components

A key may be given with or without its section. docs/options.md has everything on one page.
"""

import argparse
import dataclasses
import difflib
import re
import textwrap
import typing
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from vsr.config.built_in import built_in

WIDTH = 100


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", nargs="*", metavar="NAME", help="a key, or the `type` of a component")


def run(given: argparse.Namespace) -> int:
    lines = [line for name in given.names for line in ["", *explain(name)]][1:] or list(overview())
    print("\n".join(lines))
    return 0


def overview() -> Iterator[str]:
    """Yield the top-level keys, and the names of all components."""
    from vsr.config.check import table_named
    from vsr.config.manual import TABLES

    for path, (row, _) in sections().items():
        if "." not in path:
            yield from described(path, row)
    for table in TABLES:
        yield from ["", f"{table_named(table).kind}: `type`" if table != "MODELS" else "`model_type`"]
        yield from wrapped(", ".join(sorted(table_named(table).table)))


def explain(name: str) -> list[str]:
    """Return the description of a key or a component.

    Raises:
        ValueError: The name is unknown; the message contains the nearest names.
    """
    from vsr.config.check import table_named
    from vsr.config.reader import one

    keys = sections()
    found = []
    for path, (row, is_section) in keys.items():
        if fits(name, path):
            below = {key: row for key, (row, _) in keys.items() if key.rpartition(".")[0] in (path, f"{path}.NAME")}
            found += described(path, row)
            found += [f"  {line}" for key, row in below.items() if is_section for line in described(key, row)]
    components = {each: table for table, names in built_in().items() for each in names}
    if table := components.get(name):
        listed = built_in()[table][name]
        found += [f"{name}: {one(table_named(table).kind)}", *wrapped(listed["summary"])]
        found += [f"  {line}" for row in listed["rows"] for line in described(plain(row[0]), row)]
    return found or _explain_argument(name, components, keys)


def _explain_argument(name: str, components: Mapping[str, str], keys: Iterable[str]) -> list[str]:
    """Return the meaning of an argument in each component that has it."""
    last = name.rpartition(".")[2]  # datasets.train.gt_size
    arguments: dict[str, dict[str, list[str]]] = {}  # argument name -> description -> components that have it
    for each, table in components.items():
        for row in built_in()[table][each]["rows"]:
            key = plain(row[0])
            arguments.setdefault(key, {}).setdefault("\n".join(described(key, row)), []).append(each)
    if last in arguments:
        return [
            line for text, of in arguments[last].items() for line in [*text.split("\n"), *wrapped(f"({', '.join(of)})")]
        ]
    names = {each.rpartition(".")[2].lower(): each for each in (*arguments, *components, *keys)}
    near = [names[each] for each in difflib.get_close_matches(last.lower(), names, n=3)]
    hint = f"Did you mean {' or '.join(near)}?" if near else "`vsr options` prints the sections and components."
    raise ValueError(f"{name}: expected a key of option files, or a component's name. {hint}")


def sections() -> dict[str, tuple[list[str], bool]]:
    """Return every key of the schema by its path: its row in docs/options.md, and whether it is a section."""
    from vsr.config import schema
    from vsr.config.manual import section_rows

    found: dict[str, tuple[list[str], bool]] = {}

    def add(cls: Any, above: str) -> None:
        hints = {name.rstrip("_"): hint for name, hint in typing.get_type_hints(cls).items()}
        for row in section_rows(cls):
            key = plain(row[0])
            if key not in hints:  # 'type, ...': a component between the section's own keys
                continue
            inner = next((hint for hint in parts(hints[key]) if dataclasses.is_dataclass(hint)), None)
            section = inner if inner is not schema.Component else None
            found[f"{above}{key}"] = (row, section is not None)
            if section is not None:
                add(section, f"{above}{key}.NAME." if row[1].startswith("a mapping of names") else f"{above}{key}.")

    add(schema.FileOptions, "")
    add(schema.Options, "")
    return found


def parts(hint: Any) -> Iterator[Any]:
    """Yield a type annotation and all its parts."""
    yield hint
    for inner in typing.get_args(hint):
        yield from parts(inner)


def fits(name: str, path: str) -> bool:
    """Return whether the path of a key ends in ``name``; NAME in the path matches any name."""
    asked, there = name.split("."), path.split(".")
    return len(asked) <= len(there) and all(
        one in (other, "NAME") for one, other in zip(there[-len(asked) :], asked, strict=True)
    )


def described(name: str, row: Sequence[str]) -> list[str]:
    """Return a key with type and default on one line, and its description below; ``row`` is from docs/options.md."""
    _, value, default, meaning = map(plain, row)
    line = f"{name}: {value}"
    if default == "required":
        line += ", required"
    elif default:
        line += f", default {default}"
    return [line, *wrapped(meaning)]


def wrapped(text: str) -> list[str]:
    return textwrap.wrap(text, WIDTH, initial_indent="    ", subsequent_indent="    ")


def plain(text: str) -> str:
    """Return a table cell without links and backticks."""
    return re.sub(r"\[(\w+)\]\(#\w+\)", r"\1", text).replace("`", "")
