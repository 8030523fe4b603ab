"""Access to options and their lines by key path, for rules that compare several options."""

import dataclasses
import functools
from collections.abc import Mapping
from typing import Any

from vsr.config.check import INVALID
from vsr.config.fields import Component, key_of, rest_of
from vsr.config.own_sections import own_sections
from vsr.config.reader import Mark, Node
from vsr.config.schema import Options


class Facts:
    """Options and their lines by key path: ``facts.get("train", "total_iter")``. Passed to ``Model.check_options``."""

    def __init__(self, options: Options, root: Node) -> None:
        self.options, self.root = options, root

    def get(self, *path: str) -> Any:
        """Return the value at ``path``; None if it is absent or invalid."""
        value = self._value(path)
        return None if value is INVALID else value

    def has(self, *path: str) -> bool:
        """Return whether ``path`` is set, even if its value is invalid."""
        return self._value(path) is not None

    def _value(self, path: tuple[str, ...]) -> Any:
        value: Any = self.options
        for key in self._in_extra(path):
            value = entries(value).get(key)
        return value

    def _in_extra(self, path: tuple[str, ...]) -> tuple[str, ...]:
        """Return the full path if it begins with a section of the model class: these are kept in ``extra``."""
        return ("extra", *path) if path and path[0] in own_sections(self.options.model_type) else path

    def where(self, *path: str) -> Mark:
        """Return the mark (file and line) of ``path``, or of the nearest section around it in the file."""
        node: Any = self.root
        mark = self.root.mark
        for key in self._in_extra(path):
            below = entries(node).get(key)
            if isinstance(node, Node):
                mark = node.where(key)
            else:  # a list
                mark = below.mark if isinstance(below, Node) else mark.below(int(key))
            if not isinstance(below, Node | list):
                break
            node = below
        return mark

    def by_default(self, *path: str) -> str:
        """Return ' by default' if the file does not set ``path``, else ''."""
        node: Any = self.root
        for key in self._in_extra(path):
            node = entries(node).get(key, INVALID)
        return " by default" if node is INVALID else ""

    def matching(self, pattern: str) -> list[tuple[str, ...]]:
        """Return the paths that match a pattern; '*' matches every key of a level."""
        paths: list[tuple[str, ...]] = [()]
        for part in pattern.split("."):
            paths = [(*path, key) for path in paths for key in (entries(self.get(*path)) if part == "*" else [part])]
        return paths


def entries(value: Any) -> Mapping[str, Any]:
    """Return the entries of a section, a component or a mapping by key, and those of a list by index."""
    if isinstance(value, Component):
        return value.args
    section: type = type(value)
    if dataclasses.is_dataclass(section):
        found = {key: getattr(value, name) for key, name in _attributes(section).items()}
        rest = rest_of(section)
        if rest and isinstance(found[rest.name], Component):
            return {**found[rest.name].args, **found}
        return found
    if isinstance(value, list):
        return {str(number): entry for number, entry in enumerate(value)}
    return value if isinstance(value, Mapping) else {}


@functools.cache
def _attributes(section: Any) -> Mapping[str, str]:
    """Return the name of each field of a section by its key."""
    return {key_of(field): field.name for field in dataclasses.fields(section)}
