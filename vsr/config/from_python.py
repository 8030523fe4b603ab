"""Read options and overrides that a program gives as dicts, by the rules of option files."""

import dataclasses
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import yaml

from vsr import registry
from vsr.config.check import table_named
from vsr.config.dump import TextDumper, to_data
from vsr.config.reader import MAX_DEPTH, Mark, Node, OptionError, TaggedTuple, parse
from vsr.config.traits import table_at
from vsr.registry import is_definition

Overrides = Sequence[str] | Mapping[str, Any]  # ['train.total_iter=100'], or {'train.total_iter': 100}

DICT = "options"  # stands for a file's name in messages
_WITH_EXPONENT = re.compile(r"-?\d+(\.\d*)?[eE][-+]?\d+")  # yaml.safe_load returns 1e-4 as text
_ONE_LINE = 2**30  # PyYAML's width


def read_dict(options: Mapping[str, Any]) -> Node:
    """Return a dict with the keys of an option file as if it were read from one."""
    mark = Mark(DICT)
    root: Node = parse(_dumped(_plain(options, mark, depth=0)), DICT, mark, of_fork=bool(options.get("basicsr")))
    return root


def override_texts(overrides: Overrides) -> list[str]:
    """Return overrides as the texts of ``--set``.

    In a dict, nested keys are merged one by one, and a mapping with a ``type`` replaces the whole component.
    """
    if isinstance(overrides, Mapping):
        return list(_texts(overrides, Mark("overrides")))
    return [overrides] if isinstance(overrides, str) else list(overrides)


def budget_overrides(hours: float | None, fraction: float | None) -> list[str]:
    """Return the overrides for a budget. They replace both train.hours and train.fraction of the file."""
    if hours is not None and fraction is not None:
        raise ValueError("hours, fraction: expected one budget, got both. Remove one of them.")
    if hours is None and fraction is None:
        return []
    return override_texts({"train.hours": hours, "train.fraction": fraction})


def _texts(overrides: Mapping[str, Any], above: Mark) -> Iterator[str]:
    for key, value in overrides.items():
        mark = above.below(str(key))
        if isinstance(value, Mapping) and value and "type" not in value:
            yield from _texts(value, mark)
        else:
            in_mapping = _dumped({"v": _plain(value, mark, depth=0)})  # PyYAML ends a lone scalar with a line of dots
            yield f"{mark.path}={in_mapping.removeprefix('{v: ').removesuffix('}')}"


def _dumped(data: dict[str, Any]) -> str:
    text: str = yaml.dump(
        data, Dumper=TextDumper, default_flow_style=True, sort_keys=False, allow_unicode=True, width=_ONE_LINE
    )
    return text.strip()


def _plain(value: Any, mark: Mark, depth: int) -> Any:
    """Return a value as the dicts, lists and scalars of YAML; raise OptionError if an option file cannot hold it."""
    if depth > MAX_DEPTH:
        raise OptionError([f"{mark.source}: expected at most {MAX_DEPTH} levels, got more. Does it contain itself?"])
    if isinstance(value, os.PathLike):  # also the result of ``vsr.train``
        return os.fspath(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):  # a part of loaded options
        value = to_data(value)
    if isinstance(value, Mapping):
        return {key: _plain(entry, mark.below(str(key)), depth + 1) for key, entry in value.items()}
    if isinstance(value, TaggedTuple):
        return value
    if isinstance(value, list | tuple | range):
        return [_plain(entry, mark.below(index), depth + 1) for index, entry in enumerate(value)]
    if isinstance(value, str) and _WITH_EXPONENT.fullmatch(value) and not mark.path.endswith("name"):
        return float(value)
    if value is None or type(value) in (bool, int, float, str):
        return value
    if not isinstance(value, type) and hasattr(value, "tolist"):  # numbers and arrays of NumPy and PyTorch
        return _plain(value.tolist(), mark, depth + 1)
    return _name_of(value, mark)


def _name_of(value: Any, mark: Mark) -> str:
    """Return the name of a class or function, and register it if it is new; raise OptionError for any other object."""
    key = re.sub(r"\[(\d+)\]", r".\1", mark.path)
    table = _table_of(key.removesuffix(".type"))
    if is_definition(value):
        try:
            if table and key.endswith("type"):
                return table_named(table).name_of(value)
        except ValueError as error:
            raise OptionError([f"{mark}: {error}"]) from error
        if not table and _is_registered(value):  # the argument of a class, such as the block of a network
            return str(value.__name__)

    name = getattr(value, "__name__", type(value).__name__)
    advice = "Give a class its arguments as numbers or text; register a part of it, and give the name of that part"
    if table:
        advice = f'Give the class of the {table_named(table).kind} and its arguments: {{"type": {name}, ...}}'
    expected = "text, numbers, lists or dicts, which a run can store"
    raise OptionError([f"{mark}: expected {expected}, got the Python object {name}. {advice}."])


def _table_of(key: str) -> str | None:
    if re.fullmatch(r"train\.\w+_opt", key):  # BasicSR's train.pixel_opt and the like, which have no field
        return "LOSSES"
    return "MODELS" if key == "model_type" else table_at(key)


def _is_registered(entry: Any) -> bool:
    tables = [table for table in vars(registry).values() if isinstance(table, registry.Registry)]
    return any(entry.__name__ in table and table.get(entry.__name__) is entry for table in tables)
