"""Convert option files of other programs to vsr's keys, including their comments."""

import dataclasses
import math
import os
import re
import tempfile
from collections.abc import Iterable
from decimal import Decimal
from pathlib import Path
from typing import Any

import yaml

from vsr.config.base import read_chain
from vsr.config.dump import TextDumper
from vsr.config.fields import keys_of
from vsr.config.load import load_options, read_options
from vsr.config.merging import merged
from vsr.config.own_language import is_cfg, needs_translation
from vsr.config.packaged import RECIPES, option_file
from vsr.config.reader import Node, OptionError
from vsr.config.schema import Options
from vsr.config.sections.train import TrainOptions
from vsr.utils.files import read_text

_WIDTH = 118
_DERIVED = ("reference_batch", "relativistic")  # these are derived from other keys, whose comments do not apply
_SCALAR = (str, int, float, bool, type(None))


@dataclasses.dataclass(frozen=True)
class Converted:
    """A converted option file.

    Args:
        text: Content of the new file, which loads to the same options.
        lost: The line numbers of the old file's comments that were dropped, because their keys are ignored.
        sources: The old file and its bases.
    """

    text: str
    lost: list[int]
    sources: tuple[str, ...] = ()


def convert(path: str | Path) -> Converted:
    """Convert an option file of any supported program to vsr's keys, in the order of the schema."""
    path = option_file(path)
    if path.resolve().is_relative_to(RECIPES) and not needs_translation(files := read_chain(path, [], None)):
        # A recipe is only joined with its bases. Checking it would import its classes, and so PyTorch.
        problems: list[str] = []
        root = merged(files, [], problems)
        if problems:
            raise OptionError(problems)
        return _written(path, root, skip_null=False)
    options, root = read_options(path)
    for skip_null in (True, False):  # first try to omit keys whose value is null
        converted = _written(path, root, skip_null=skip_null)
        if _load(converted.text) == options:
            return converted
    raise AssertionError(f"{path}: the converted file has other options:\n{converted.text}")


def _written(path: Path, root: Node, *, skip_null: bool) -> Converted:
    """Return the merged keys of a file as text, with the comments of that file and of its bases."""
    sources = tuple(file for file in sorted({str(path), *_sources(root)}) if os.path.isfile(file))
    comments = _Comments()
    for file in sources:
        if not is_cfg(file):  # the comments of an INI file are not at vsr's keys
            comments.read(file, base=file != str(path))
    text = "\n".join(_Writer(comments, skip_null=skip_null).file(root)) + "\n"
    return Converted(text, comments.left(), sources)


def _load(text: str) -> Options | None:
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder) / "converted.yml"
        copy.write_text(text, encoding="utf-8")
        try:
            return load_options(copy)
        except ValueError:
            return None


def _sources(node: Node) -> set[str]:
    """Return the files that the keys come from: the option file and its bases."""
    found = {mark.source.rpartition(":")[0] for mark in node.marks.values()}
    return found.union(*(_sources(value) for value in node.values() if isinstance(value, Node)))


class _Comments:
    """The comments of YAML files, indexed by the position of their key, 'file:12'. A comment trails or precedes it."""

    def __init__(self) -> None:
        self.behind: dict[str, str] = {}
        self.above: dict[str, list[tuple[int, str]]] = {}
        self.end: list[tuple[int, str]] = []
        self.bases: set[str] = set()

    def read(self, file: str, *, base: bool) -> None:
        """Add the comments of a file. The header comment of a base is skipped, because it describes only that file."""
        text = read_text(file)
        waiting: list[tuple[int, str]] = []
        values = _values(text)
        first = True
        if base:
            self.bases.add(file)
        for number, line in enumerate(text.splitlines(), 1):
            start = _comment_start(line, values.get(number, []))
            comment = line[start:].rstrip() if start is not None else ""
            if start is not None and not line[:start].strip():
                waiting.append((number, comment))
            elif line.strip() and not line.startswith("base:"):  # base is no key of the merged file
                if comment:
                    self.behind[f"{file}:{number}"] = comment
                if waiting and not (base and first):
                    self.above[f"{file}:{number}"] = waiting
                waiting, first = [], False
        if not base:
            self.end = waiting

    def has(self, place: str) -> bool:
        return place in self.behind or place in self.above

    def take(self, place: str) -> tuple[list[str], str]:
        """Return and remove the comments above a key and on its line."""
        above = [comment for _, comment in self.above.pop(place, [])]
        return above, self.behind.pop(place, "")

    def left(self) -> list[int]:
        """Return the line numbers of all remaining comments, except those of bases."""
        behind = {place: [int(place.rpartition(":")[2])] for place in self.behind}
        above = {place: [number for number, _ in lines] for place, lines in self.above.items()}
        places = [*behind.items(), *above.items()]
        return sorted(n for place, lines in places if place.rpartition(":")[0] not in self.bases for n in lines)


def _values(text: str) -> dict[int, list[tuple[float, float]]]:
    """Return the column ranges of keys and values for each line."""
    spans: dict[int, list[tuple[float, float]]] = {}
    for token in yaml.scan(text, Loader=yaml.SafeLoader):
        if isinstance(token, yaml.ScalarToken):
            first, last = token.start_mark, token.end_mark
            block = token.style in ("|", ">")  # the first line of a block scalar may have a comment
            for line in range(first.line + (1 if block else 0), last.line + 1):
                start = first.column if line == first.line else 0
                spans.setdefault(line + 1, []).append((start, last.column if line == last.line else math.inf))
    return spans


def _comment_start(line: str, values: list[tuple[float, float]]) -> int | None:
    """Return the column where the comment of a line starts: at a '#' after a space, outside of keys and values."""
    for position, character in enumerate(line):
        apart = position == 0 or line[position - 1] in " \t"
        if character == "#" and apart and not any(start <= position < end for start, end in values):
            return position
    return None


class _Writer:
    """Writes nodes as YAML: short mappings on one line, sections in the order of the schema."""

    def __init__(self, comments: _Comments, *, skip_null: bool) -> None:
        self.comments, self.skip_null = comments, skip_null

    def file(self, root: Node) -> list[str]:
        lines: list[str] = []
        for key in _ordered(root, Options):
            value = root[key]
            if value is None and self.skip_null:
                continue
            section = isinstance(value, Node)
            block = self.entry(root, key, 0, block=section, order=TrainOptions if key == "train" else None)
            lines += ["", *block] if section and block else block
        return [*lines, *(comment for _, comment in self.comments.end)]

    def entry(self, node: Node, key: str, indent: int, *, block: bool = False, order: Any = None) -> list[str]:
        """Return the lines of one key with its comments; ``block`` puts each entry on a separate line."""
        value, place = node[key], node.where(key).source
        head = f"{' ' * indent}{_scalar(key)}:"
        body: list[str] = []
        inner: list[str] = []
        sections = isinstance(value, Node) and bool(value) and all(isinstance(entry, Node) for entry in value.values())
        flow = f"{head} {self.flow(value)}"
        real = not isinstance(value, Node) or all(
            value.where(name).path.startswith(f"{node.where(key).path}.") for name in value
        )  # False: the translation created this mapping for moved keys, which keep their comments
        above, behind = self.comments.take(place) if real and key not in _DERIVED else ([], "")
        if isinstance(value, Node) and (block or sections or len(flow) > _WIDTH or self._commented(value, place)):
            nested = indent == 0 and key == "datasets"
            for name in _ordered(value, order):
                if value[name] is not None or not self.skip_null:
                    inner += self.entry(value, name, indent + 2, block=nested)
            body = [head, *inner]
            if not inner and not self.skip_null:
                body = [f"{head} {{}}"]
        elif _listed(value) and len(flow) > _WIDTH:
            body = [head]
            for entry in value:
                body += self.item(entry, indent + 2)
        else:
            body = [flow]
        if isinstance(value, Node) and not inner and body == [head]:
            return []  # all entries are null
        body[0] += f" {behind}" if behind else ""
        return [*(f"{' ' * indent}{comment}" for comment in above), *body]

    def item(self, value: Any, indent: int) -> list[str]:
        """Return the lines of a list entry."""
        flow = f"{' ' * indent}- {self.flow(value)}"
        if not isinstance(value, Node) or len(flow) <= _WIDTH:
            return [flow]
        lines = [line for key in value for line in self.entry(value, key, indent + 2)]
        lines[0] = f"{' ' * indent}- {lines[0].lstrip()}"
        return lines

    def flow(self, value: Any) -> str:
        """Return a value on one line."""
        if isinstance(value, Node):
            entries = (
                f"{_scalar(key)}: {self.flow(entry)}"
                for key, entry in value.items()
                if entry is not None or not self.skip_null
            )
            return f"{{{', '.join(entries)}}}"
        if isinstance(value, list):
            return f"[{', '.join(map(self.flow, value))}]"
        return _scalar(value)

    def _commented(self, node: Node, place: str) -> bool:
        """Return whether a mapping contains comments, which need separate lines."""
        below = ((key, node.where(key).source) for key in node)
        return any(
            (at != place and self.comments.has(at))
            or (isinstance(node[key], Node) and self._commented(node[key], place))
            for key, at in below
        )


def _ordered(node: Node, schema: Any) -> Iterable[str]:
    """Return the keys of a section in the order of its dataclass. Without a dataclass, name and type come first."""
    if schema is None:
        return sorted(node, key=lambda key: ("name", "type").index(key) if key in ("name", "type") else 2)
    order = keys_of(schema)
    return sorted(node, key=lambda key: order.index(key) if key in order else len(order))


def _listed(value: Any) -> bool:
    """Return whether a value is a list with entries that are not scalars."""
    return isinstance(value, list) and any(not isinstance(entry, _SCALAR) for entry in value)


def _scalar(value: Any) -> str:
    """Return a scalar in a readable form: 4e-4, not 0.0004; text in quotes only if needed."""
    if isinstance(value, float) and value and abs(value) < 0.01:
        sign, digits, exponent = Decimal(repr(value)).normalize().as_tuple()
        mantissa = "".join(map(str, digits))
        point = f".{mantissa[1:]}" if len(mantissa) > 1 else ""
        return f"{'-' * sign}{mantissa[0]}{point}e{int(exponent) + len(mantissa) - 1}"
    if isinstance(value, float) and value.is_integer() and abs(value) >= 1000:
        return str(int(value))
    style = '"' if isinstance(value, str) and "\n" in value else None  # allows line breaks on one line
    text: str = yaml.dump(
        [value], Dumper=TextDumper, default_style=style, default_flow_style=True, width=10**6, allow_unicode=True
    )
    return re.sub(r"^\[|\]\n$", "", text)
