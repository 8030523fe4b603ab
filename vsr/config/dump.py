"""Write complete options as YAML, from which a run can be repeated, and read those that any version has stored."""

import dataclasses
import functools
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import yaml

from vsr.config.fields import Component, key_of
from vsr.config.reader import TUPLE_TAG, OptionError, TaggedTuple, parse, plain, resolvers
from vsr.config.schema import Options
from vsr.utils.logins import without_logins

# Tables and sweeps read the options of all their runs many times, hence the large cache. ``plain`` copies the result.
_parsed = functools.lru_cache(2**13)(parse)


PER_SAMPLE = "drop_path_per_sample"
SPLIT_SCENES = "split_scenes"


def to_data(value: Any) -> Any:
    """Return options, or a part of them, as dicts, lists and scalars, as in an option file."""
    if isinstance(value, str | int | float | None):  # first, as most values are
        return value
    if isinstance(value, Component):
        return to_data(value.as_option())
    if dataclasses.is_dataclass(value):
        data: dict[str, Any] = {}
        for field in dataclasses.fields(value):
            entry = to_data(getattr(value, field.name))
            data.update(entry if field.metadata.get("rest") else {key_of(field): entry})
        return data
    if isinstance(value, Mapping):
        return {key: to_data(entry) for key, entry in value.items()}
    if isinstance(value, TaggedTuple):
        return value
    return [to_data(entry) for entry in value] if isinstance(value, list | tuple) else value


def dump_options(options: Options) -> str:
    """Return YAML with every default written out and no login, which ``load_options`` reads to equal options."""
    data = without_logins(to_data(options))
    text: str = yaml.dump(data, Dumper=TextDumper, sort_keys=False, allow_unicode=True, width=120)
    return text


def stored_options(state: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options in a training state as plain data, unchecked and without logins; empty if it has none."""
    try:
        stored = plain(_parsed(str(state.get("options", "")), "the options of the training state"))
    except OptionError:
        return {}
    return upgraded(without_logins(stored)) if isinstance(stored, dict) else {}


def upgraded(stored: dict[str, Any]) -> dict[str, Any]:
    """Add the keys that an older version of vsr lacked to its stored options, with values that keep its behaviour.

    Stored options are a plain option file without a format version, so the version is inferred from their keys.
    """
    val = stored.get("val")
    is_complete = bool(stored.get("datasets")) and isinstance(val, Mapping) and "val_freq" in val
    if is_complete and SPLIT_SCENES not in stored:
        is_of_0_3_0 = "batch_size" in stored["val"]  # 0.3.0 added val.batch_size, and first split folders into scenes
        stored = {**stored, SPLIT_SCENES: "always" if is_of_0_3_0 else "never"}

    network = stored.get("network_g")
    if not isinstance(network, dict) or network.get("type") not in ("NAFSSR", "NAFNetSR", "GuidedNAFSSR"):
        return stored
    is_ours = "extraction_block" in network  # a fork's class has no such argument
    if is_ours and network.get("drop_path_rate") and PER_SAMPLE not in network:
        return {**stored, "network_g": {**network, PER_SAMPLE: True}}
    return stored


def flatten(options: Any, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield the key path and the value of each option, both as text, without logins."""
    if isinstance(options, Mapping) and options:
        for key, value in options.items():
            yield from flatten(value, f"{path}.{key}" if path else str(key))
    elif options is not None:
        words = {True: "true", False: "false"}
        yield path, words[options] if isinstance(options, bool) else without_logins(str(options))


def override(key: str, value: Any) -> str:
    """Return the argument of ``--set`` that gives an option this value."""
    return f"{key}={value_text(value)}"


def key_in(override: str) -> str:
    """Return the key path of an argument of ``--set``."""
    return ".".join(key.strip() for key in re.split("[.:]", override.partition("=")[0]))


def is_within(key: str, sections: Iterable[str]) -> bool:
    """Return whether a key path is one of these, or lies below one."""
    return any(f"{key}.".startswith(f"{section}.") for section in sections)


def value_text(value: Any) -> str:
    """Return a value in the syntax of ``--set``, on one line."""
    text: str = yaml.dump(value, Dumper=TextDumper, default_flow_style=True, width=10**6)
    return text.removesuffix("\n").removesuffix("\n...")


class TextDumper(yaml.SafeDumper):
    """YAML writer that quotes all text that ``reader.py`` or other YAML readers would not read as text."""

    yaml_implicit_resolvers = resolvers(yaml.SafeDumper)

    def ignore_aliases(self, data: Any) -> bool:
        return True

    def represent_sequence(self, tag: str, sequence: Any, flow_style: bool | None = None) -> yaml.SequenceNode:
        """Write lists of scalars on one line: [0.9, 0.99]."""
        flat = not any(isinstance(entry, dict | list) for entry in sequence)
        return super().represent_sequence(tag, sequence, flow_style=flat)


def _text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    """Write text; the character U+0085 (next line) is escaped, because PyYAML would lose it."""
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style='"' if "\x85" in text else None)


TextDumper.add_representer(str, _text)
TextDumper.add_representer(TaggedTuple, lambda dumper, value: dumper.represent_sequence(TUPLE_TAG, value))
