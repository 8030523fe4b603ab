"""Read YAML into plain data that remembers the file and line of every key.

The rules are those of the YAML 1.2 core schema: ``true`` and ``false`` are the only booleans, ``1e-4`` is a number, and
``on``, ``yes``, ``010``, ``000`` and ``12:30`` are text. Aliases, ``<<`` merges and ``!!python/tuple`` work. Duplicate
keys, other tags of Python objects and aliases that expand to huge documents are errors.
"""

import functools
import logging
import math
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml

from vsr.utils import snapshot
from vsr.utils.files import decode_text
from vsr.utils.logins import without_logins
from vsr.utils.text import QUOTES, hidden_in, pasted_hint

log = logging.getLogger(__name__)

_BACKSLASH = "Write paths with '/' or in single quotes: in double quotes a backslash starts an escape sequence."
MAX_BYTES = 2**20  # the largest size of an option file
MAX_NODES = 20_000  # values in a file after its aliases are expanded; large option files have a few hundred
MAX_DEPTH = 50  # nested levels

_TAG = "tag:yaml.org,2002:"
TUPLE_TAG = f"{_TAG}python/tuple"
_TYPES = {"str": "text", "int": "a whole number", "float": "a number", "bool": "true or false", "null": "null"}
_BOOLS = {"true": True, "True": True, "TRUE": True, "false": False, "False": False, "FALSE": False}
# Digits with leading zeros are text: 000 and 010 are names of clips, not numbers.
_INT = re.compile(r"[-+]?(?:0|[1-9][0-9]*)|0o[0-7]+|0x[0-9a-fA-F]+")
_GROUPED_INT = re.compile(r"[-+]?[1-9][0-9]*(?:_[0-9]+)+")  # 300_000, a number in BasicSR's YAML 1.1
_FLOAT = re.compile(
    r"[-+]?(?:(?:0|[1-9][0-9]*)(?:\.[0-9]*(?:[eE][-+]?[0-9]+)?|[eE][-+]?[0-9]+)"
    r"|\.[0-9]+(?:[eE][-+]?[0-9]+)?|\.(?:inf|Inf|INF))|\.(?:nan|NaN|NAN)"
)


class OptionError(ValueError):
    """All errors in an option file, one per line: ``file:line key.path: expected X, got Y. What to do.``"""

    def __init__(self, problems: Iterable[str]) -> None:
        self.problems = tuple(problems)
        super().__init__(self.problems)

    def __str__(self) -> str:
        return "\n".join(self.problems)


@dataclass(frozen=True)
class Mark:
    """The place of a key, for messages.

    Args:
        source: 'file:12', or the override '--set a.b=v'.
        path: The key as in the file, 'train.pixel_opt.loss_weight'; empty: the whole file.
        line: The line number, from 1; 0 in an override.
        hint: The end of error messages, if the line has a character that is easily overlooked.
        empty: Nothing follows the key's colon in the file, not even null.
    """

    source: str
    path: str = ""
    line: int = 0
    hint: str = field(default="", compare=False)
    empty: bool = field(default=False, compare=False)

    def __str__(self) -> str:
        key = self.source.removeprefix("--set ").partition("=")[0].replace(":", ".")  # an override contains its key
        return self.source if not self.path or key == self.path else f"{self.source} {one_line(self.path)}"

    @property
    def is_override(self) -> bool:
        return self.source.startswith("--set ")

    @property
    def place(self) -> tuple[bool, str, int]:
        """The sort key of marks: file and line; overrides last, in their order."""
        return (False, self.source.rpartition(":")[0], self.line) if self.line else (True, "", 0)

    @property
    def file(self) -> Path | None:
        """The file that has the key; None for an override, or for a dict."""
        return Path(self.source.rpartition(":")[0]) if self.line else None

    def below(self, key: str | int) -> "Mark":
        """Return the mark of an entry that has no separate line."""
        if isinstance(key, int):
            return Mark(self.source, f"{self.path}[{key}]", self.line, self.hint)
        return Mark(self.source, f"{self.path}.{key}" if self.path else key, self.line, self.hint)


class Node(dict[str, Any]):
    """A YAML mapping with its mark and those of its keys.

    Args:
        on_path: The mapping comes from the key path of an override: it is merged with an existing one.
    """

    def __init__(self, mark: Mark, *, on_path: bool = False) -> None:
        super().__init__()
        self.mark, self.on_path = mark, on_path
        self.marks: dict[str, Mark] = {}

    def put(self, key: str, value: Any, mark: Mark) -> None:
        self[key] = value
        self.marks[key] = mark

    def take(self, key: str) -> tuple[Any, Mark]:
        """Remove ``key`` and return its value and mark."""
        return self.pop(key), self.marks.pop(key)

    def where(self, key: str) -> Mark:
        """Return the mark of ``key``, also if the key is missing."""
        return self.marks.get(key, self.mark.below(key))

    def at(self, *path: str) -> Any:
        """Return the value at a key path; None if there is none."""
        return self.section(*path[:-1]).get(path[-1])

    def section(self, *path: str) -> "Node":
        """Return the mapping at a key path. If there is none, return a new empty mapping that is not inserted."""
        node = self
        for key in path:
            node = node[key] if isinstance(node.get(key), Node) else Node(node.where(key))
        return node


def mapping(mark: Mark, **entries: Any) -> Node:
    """Return a mapping whose keys all have the same mark."""
    node = Node(mark)
    for key, value in entries.items():
        node.put(key, value, mark)
    return node


class TaggedTuple(tuple[Any, ...]):
    """A list with the tag ``!!python/tuple``. Saved options keep its tag; they write other tuples as lists."""


def plain(value: Any) -> Any:
    """Return ``value`` without marks: dicts, lists and scalars only."""
    if isinstance(value, dict):
        return {key: plain(entry) for key, entry in value.items()}
    return [plain(entry) for entry in value] if isinstance(value, list) else value


def read_file(path: str | Path, *, of_fork: bool = False, once: bool = False) -> Node:
    """Read an option file; ``of_fork``: see ``parse``. With ``once``, the active snapshot keeps its text.

    Raises:
        FileNotFoundError: the file does not exist.
        OptionError: the file is not valid YAML as described above.
    """
    text = snapshot.read(Path(path), lambda _: _text_of(path)) if once else _text_of(path)
    root = parse(text, str(path), of_fork=of_fork)
    if root is None:
        raise OptionError([f"{path}: expected options, got an empty file. Start with name, model_type, network_g."])
    if not isinstance(root, Node):
        raise OptionError([f"{path}: expected 'key: value' lines, got {show(root)}. Is this an option file?"])
    return root


def _text_of(path: str | Path) -> str:
    file = Path(path)
    if os.path.isdir(file):
        raise OptionError([f"{path}: expected an option file, got a folder. Name a .yml file in it."])
    if not os.path.exists(file):
        raise FileNotFoundError(f"{path}: expected an option file, found nothing there. Check the path.")
    with file.open("rb") as stream:
        raw = stream.read(MAX_BYTES + 1)
    if len(raw) > MAX_BYTES:
        raise OptionError([f"{path}: expected at most {MAX_BYTES} bytes, got more. Is this an option file?"])
    try:
        return decode_text(raw, path)
    except ValueError as error:
        raise OptionError([str(error)]) from error


def read_as_written(path: Path) -> Any:
    """Return the content of a valid YAML file, with each value as it is written: 24.80 is not 24.8."""

    def text_of(node: Any) -> Any:
        if isinstance(node, yaml.MappingNode):
            return {key.value: text_of(value) for key, value in node.value}
        return [text_of(entry) for entry in node.value] if isinstance(node, yaml.SequenceNode) else node.value

    return text_of(yaml.compose(snapshot.read(path, _text_of), Loader=yaml.SafeLoader))


def read_override(text: str) -> Node:
    """Return an override ``a.b=v`` (or ``a:b=v``) as nested mappings: {a: {b: v}}."""
    mark = Mark(f"--set {one_line(without_logins(text))}", hint=pasted_hint(text))
    name, equals, value = text.partition("=")
    keys = [key.strip() for key in re.split("[.:]", name)]
    if not equals or not all(keys):
        advice = mark.hint or " For example: train.total_iter=100"
        raise OptionError([f"{mark}: expected key.path=value, got {show(text)}.{advice}"])
    root = node = Node(mark, on_path=True)
    for key in keys[:-1]:
        child = Node(node.mark.below(key), on_path=True)
        node.put(key, child, child.mark)
        node = child
    at = node.mark.below(keys[-1])
    if _is_text(value.strip()):
        _warn_of_pasted(value.strip(), at)
        node.put(keys[-1], value.strip(), at)
    else:
        node.put(keys[-1], parse(value, mark.source, at), at)
    return root


def _is_text(value: str) -> bool:
    """Return whether the value of an override is text that YAML would cut or refuse: 'take #2', '/a: b', '%d.png'."""
    if re.match(r"""[\[{"'!]|- |\w+:\s""", value) or one_line(value) != value:
        return False
    first = re.split(r"\s#", value)[0].strip()
    if first in (*_BOOLS, "~", "null") or _INT.fullmatch(first) or _FLOAT.fullmatch(first):
        return False
    return re.search(r"^[#%@`*&,]|\s#|:(?:\s|$)", value) is not None


def _warn_of_pasted(text: str, mark: Mark) -> None:
    """Warn of text with invisible characters or typographic quotes, which usually come from copy and paste."""
    if hidden_in(text) or (text and text[0] in QUOTES and text[-1] in QUOTES):
        log.warning("%s: read as %s.%s", mark, show(text), pasted_hint(text))


def parse(text: str, source: str, at: Mark | None = None, *, of_fork: bool = False) -> Any:
    """Parse YAML of the file ``source``; return a Node, a list or a scalar.

    ``at`` is the mark of an override, which all values get instead of line numbers. With ``of_fork``, or the key
    ``basicsr``, a repeated key replaces the earlier one, yes, no, on and off are booleans, and 1_000 is a number, as
    in BasicSR.
    """
    lines = enumerate([] if text.isascii() else text.split("\n"), 1)
    hints = {number: hint for number, line in lines if (hint := pasted_hint(re.split(r"(?:^|\s)#", line)[0]))}
    try:
        root = _composed(text)
    except yaml.MarkedYAMLError as error:
        spot = error.problem_mark or error.context_mark
        problem = " ".join(str(error.problem or error.context).split())
        line = spot.line + 1 if spot else 0
        cause = max((number for number in hints if number <= line), default=0)  # YAML may fail some lines later
        hint = hints[cause].replace(" It ", " It " if at or cause == line else f" Line {cause} ", 1) if cause else ""
        raise OptionError([_invalid(source, 0 if at else line, problem) + hint]) from error
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        problem = f"the character U+{ord(text[error.position]):04X} is not allowed"
        raise OptionError([_invalid(source, 0 if at else line, problem)]) from error
    if root is None:
        return None
    top = root.value if isinstance(root, yaml.MappingNode) else []
    of_fork = of_fork or any(key.value == "basicsr" and child.tag == f"{_TAG}str" for key, child in top)
    converter = _Converter(source, at, hints, of_fork)
    value = converter.convert(root, at or Mark(f"{source}:{root.start_mark.line + 1}", line=root.start_mark.line + 1))
    if converter.problems:
        raise OptionError(converter.problems)
    return value


@functools.lru_cache(64)  # many files have the same base, and PyYAML is slow
def _composed(text: str) -> yaml.Node | None:
    return _Composer(text).get_single_node()


def _invalid(source: str, line: int, problem: str) -> str:
    advice = "Indent with spaces." if "\\t" in problem else "Check indentation, colons and quotes there."
    if "escape" in problem:
        advice = _BACKSLASH
    return f"{source}{f':{line}' if line else ''}: expected valid YAML, got: {problem}. {advice}"


def one_line(text: str) -> str:
    """Return ``text`` with its control characters as escapes."""
    return re.sub(r"[\x00-\x1f\x7f\x85\u2028\u2029]", lambda match: repr(match[0])[1:-1], text)


def one(noun: str) -> str:
    """Return a noun with its article: 'a network', 'an optimizer'."""
    return f"{'an' if noun[0] in 'aeiou' else 'a'} {noun}"


def show(value: Any) -> str:
    """Return a value for messages: short, on one line, as in YAML."""
    if isinstance(value, dict):
        return "a mapping"
    if isinstance(value, list | tuple):
        text = f"[{', '.join(map(show, value[:8]))}{', ...' if len(value) > 8 else ''}]"
    elif value is None or isinstance(value, bool):
        text = {None: "null", True: "true", False: "false"}[value]
    else:
        text = repr(without_logins(value))
    return text if len(text) <= 80 else f"{text[:77]}..."


def resolvers(base: type[Any] = yaml.resolver.BaseResolver) -> dict[Any, Any]:
    """Return PyYAML's implicit resolvers for the rules above, appended to those of ``base``."""
    table = {key: list(entries) for key, entries in base.yaml_implicit_resolvers.items()}
    rules = [
        ("null", re.compile(r"^(?:~|null|Null|NULL|)$"), ["~", "n", "N", ""]),
        ("bool", re.compile(f"^(?:{'|'.join(_BOOLS)})$"), list("tTfF")),
        ("int", re.compile(f"^(?:{_INT.pattern})$"), list("-+0123456789")),
        ("float", re.compile(f"^(?:{_FLOAT.pattern})$"), list("-+.0123456789")),
        ("merge", re.compile(r"^<<$"), ["<"]),
    ]
    for name, pattern, first in rules:
        for character in first:
            table.setdefault(character, []).append((_TAG + name, pattern))
    return table


class _Composer(
    yaml.reader.Reader, yaml.scanner.Scanner, yaml.parser.Parser, yaml.composer.Composer, yaml.resolver.BaseResolver
):
    """Parses text to YAML nodes, without constructing objects. Limits the depth and the number of nodes."""

    yaml_implicit_resolvers = resolvers()

    def __init__(self, text: str) -> None:
        yaml.reader.Reader.__init__(self, text)
        yaml.scanner.Scanner.__init__(self)
        yaml.parser.Parser.__init__(self)
        yaml.composer.Composer.__init__(self)
        yaml.resolver.BaseResolver.__init__(self)
        self.depth = self.count = 0

    def compose_node(self, parent: Any, index: Any) -> Any:
        self.depth += 1
        self.count += 1
        if self.depth > MAX_DEPTH or self.count > MAX_NODES:
            problem = f"more than {MAX_DEPTH} levels" if self.depth > MAX_DEPTH else f"more than {MAX_NODES} values"
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=self.peek_event().start_mark)
        node = super().compose_node(parent, index)
        self.depth -= 1
        return node


class _Converter:
    """Converts YAML nodes to Node, list and scalars, and collects all errors."""

    def __init__(self, source: str, at: Mark | None, hints: dict[int, str], of_fork: bool) -> None:
        self.source, self.at, self.hints, self.of_fork = source, at, hints, of_fork
        self.problems: list[str] = []
        self.count = 0
        self.open: list[yaml.Node] = []  # the nodes around the current one

    def convert(self, node: yaml.Node, mark: Mark) -> Any:
        self.count += 1
        if self.count > MAX_NODES or any(node is outer for outer in self.open):
            problem = f"{mark}: expected at most {MAX_NODES} values, got an alias that expands to more. Remove it."
            raise OptionError([*self.problems, problem])
        self.open.append(node)
        try:
            return self._convert(node, mark)
        finally:
            self.open.pop()

    def _convert(self, node: yaml.Node, mark: Mark) -> Any:
        kind = node.tag.removeprefix(_TAG)
        if isinstance(node, yaml.MappingNode) and kind == "map":
            return self._mapping(node, mark)
        if isinstance(node, yaml.SequenceNode) and kind == "seq":
            return [self.convert(child, self._at(child, mark.below(i))) for i, child in enumerate(node.value)]
        if isinstance(node, yaml.SequenceNode) and node.tag == TUPLE_TAG:
            return TaggedTuple(plain(self.convert(child, mark.below(i))) for i, child in enumerate(node.value))
        if isinstance(node, yaml.ScalarNode) and kind in {*_TYPES, "merge"}:
            _warn_of_pasted(node.value, mark)
            if self.of_fork and not node.style and node.value.lower() in ("yes", "no", "on", "off"):
                return node.value.lower() in ("yes", "on")
            if self.of_fork and not node.style and _GROUPED_INT.fullmatch(node.value):
                return int(node.value)
            if node.style == '"' and one_line(node.value) != node.value:  # "C:\new\tests"
                log.warning("%s: read as %s. %s", mark, show(node.value), _BACKSLASH)
            try:
                return _scalar("str" if kind == "merge" else kind, node.value)
            except (ValueError, OverflowError):
                self.problems.append(
                    f"{mark}: expected {_TYPES[kind]}, got {show(node.value)}.{mark.hint or ' Correct the value.'}"
                )
                return None
        tag = node.tag.replace(_TAG, "!!")
        self.problems.append(f"{mark}: expected plain data, got the tag '{tag}'. Remove the tag.")
        return None

    def _at(self, node: yaml.Node, mark: Mark) -> Mark:
        if self.at:
            return mark
        line = node.start_mark.line + 1
        return Mark(f"{self.source}:{line}", mark.path, line, self.hints.get(line, ""))

    def _mapping(self, node: yaml.MappingNode, mark: Mark) -> Node:
        result, merged = Node(mark), Node(mark)
        for key_node, child in node.value:
            at = self._at(key_node, mark)
            if key_node.tag == f"{_TAG}merge":
                if merged.marks.get("<<"):
                    self.problems.append(f"{at}: expected one '<<', got two. Write <<: [*first, *second].")
                    continue
                merged.marks["<<"] = at
                self._merge(child, at, merged)
                continue
            if key_node.tag != f"{_TAG}str":
                got = show(key_node.value) if isinstance(key_node, yaml.ScalarNode) else "a list or mapping"
                self.problems.append(f"{at}: expected text as key, got {got}. Put it in quotes.")
                continue
            key = key_node.value
            at = at.below(key)
            _warn_of_pasted(key, at)
            if key in result.marks and self.of_fork:
                log.info("%s: overruled by %s", result.marks[key], at)
            elif key in result.marks:
                first = "" if self.at else f" (first in line {result.marks[key].line})"
                self.problems.append(f"{at}: expected each key once, got it twice{first}. Remove one of them.")
                continue
            empty = not self.at and child.tag == f"{_TAG}null" and child.value == ""
            result.put(key, self.convert(child, at), replace(at, empty=empty))
        for key in (key for key in merged if key not in result):
            result.put(key, merged[key], merged.marks[key])
        return result

    def _merge(self, child: yaml.Node, at: Mark, merged: Node) -> None:
        """Add the mapping after ``<<:``, or a list of mappings, of which the first takes precedence."""
        for source in child.value if isinstance(child, yaml.SequenceNode) else [child]:
            value = self.convert(source, at)
            if not isinstance(value, Node):
                self.problems.append(f"{at}: expected an alias of a mapping after '<<', got {show(value)}. Correct it.")
                continue
            for key in (key for key in value if key not in merged):
                merged.put(key, value[key], value.marks[key])


def _scalar(kind: str, text: str) -> Any:
    """Return the value of a scalar; raise ValueError if ``text`` is not of its explicit tag's type."""
    if kind == "str":
        return text
    if kind == "null":
        return None
    if kind == "bool":
        if text not in _BOOLS:
            raise ValueError(text)
        return _BOOLS[text]
    if kind == "int":
        return int(text, 0)  # refuses leading zeros, reads 0o and 0x
    special = re.fullmatch(r"([-+]?)\.(inf|nan)", text.lower())
    value = float(special[1] + special[2]) if special else float(text)
    if math.isinf(value) and not special:
        raise OverflowError(text)
    return value
