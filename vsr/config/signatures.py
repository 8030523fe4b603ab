"""Read the arguments, defaults and descriptions of option keys from the source: signatures, comments, docstrings."""

import ast
import inspect
import itertools
import re
import textwrap
import typing
from typing import Any

from vsr.config.annotations import hints_of
from vsr.config.check import never_in_file, table_named
from vsr.config.fields import Trait
from vsr.registry import parameters_of

_STEPS_IN_WORDS = {
    "interval": "train.fraction and train.hours scale these steps.",
    "fixed": "These steps are never scaled.",
}


def with_trait(meaning: str, trait: Trait | None) -> str:
    """Return the description of an option, followed by what its trait says."""
    if trait is None:
        return meaning
    sentences = [meaning] if meaning else []
    if bounds := trait.range_in_words():
        sentences.append(f"Range: {bounds}.")
    if trait.steps:
        sentences.append(_STEPS_IN_WORDS.get(trait.steps, "These steps scale with the length of the run."))
    if trait.affects == "speed":
        sentences.append("Runs that differ only in this option count as the same experiment.")
    return " ".join(sentences)


def arguments(table: str, name: str) -> list[tuple[str, Any, Any]]:
    """Return (name, annotation, default) of each argument of a component that an option file can set."""
    entry = table_named(table).get(name)
    hints = hints_of(entry)
    hidden = never_in_file(table)
    return [
        (key, hints.get(key, Any), parameter.default)
        for key, parameter in parameters_of(entry).items()
        if key not in hidden
    ]


def comments(cls: Any) -> dict[str, str]:
    """Return the description of each field of a dataclass: the comment on its last line, or the lines above it."""
    source, _ = inspect.getsourcelines(cls)
    lines = textwrap.dedent("".join(source)).splitlines()
    fields = [node for node in ast.parse("\n".join(lines)).body[0].body if isinstance(node, ast.AnnAssign)]  # type: ignore[attr-defined]
    found = {}
    for node in fields:
        above = itertools.takewhile(lambda line: line.startswith("    # "), reversed(lines[: node.lineno - 1]))
        text = " ".join(reversed([line.removeprefix("    # ") for line in above]))
        behind = lines[(node.end_lineno or 0) - 1].partition("  # ")[2]
        found[typing.cast(ast.Name, node.target).id] = behind or text
    return found


def first_paragraph(entry: Any) -> str:
    """Return the first paragraph of a docstring on one line."""
    text = re.split(r"\n\s*\n", inspect.getdoc(entry) or "")[0]
    return " ".join(text.split())


def documented_arguments(entry: Any) -> dict[str, str]:
    """Return the description of each argument in the ``Args:`` of a class, its base classes, or a function."""
    found: dict[str, str] = {}
    classes = inspect.getmro(entry) if inspect.isclass(entry) else (entry,)
    for cls in reversed(classes):  # a class overrules its base classes
        _, _, rest = inspect.cleandoc(cls.__doc__ or "").partition("Args:\n")
        block = rest.split("\n\n")[0]
        for match in re.finditer(r"^    (\w[\w, ]*): ((?:.*\n?)(?:^     +.*\n?)*)", block, re.MULTILINE):
            for name in match[1].split(","):
                found[name.strip()] = " ".join(match[2].split())
    return found
