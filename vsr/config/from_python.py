"""Read options and overrides that a program gives as dicts, by the rules of option files."""

import dataclasses
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import yaml

from vsr.config.dump import TextDumper, to_data
from vsr.config.reader import MAX_DEPTH, Mark, Node, OptionError, TaggedTuple, parse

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
    if dataclasses.is_dataclass(value) and not isinstance(value, type):  # a part of loaded options
        value = to_data(value)
    if isinstance(value, Mapping):
        return {key: _plain(entry, mark.below(str(key)), depth + 1) for key, entry in value.items()}
    if isinstance(value, TaggedTuple):
        return value
    if isinstance(value, list | tuple | range):
        return [_plain(entry, mark.below(index), depth + 1) for index, entry in enumerate(value)]
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if isinstance(value, str) and _WITH_EXPONENT.fullmatch(value) and not mark.path.endswith("name"):
        return float(value)
    if value is None or type(value) in (bool, int, float, str):
        return value
    if not isinstance(value, type) and hasattr(value, "tolist"):  # numbers and arrays of NumPy and PyTorch
        return _plain(value.tolist(), mark, depth + 1)
    name = getattr(value, "__name__", type(value).__name__)
    raise OptionError(
        [
            f"{mark}: expected text, numbers, lists or dicts, which a run can store, got the Python object {name}. "
            f'Register a class, for example with @NETWORKS.register, and give its name: {{"type": "{name}"}}.'
        ]
    )
