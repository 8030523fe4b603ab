"""Read a fork's own training program for what its option files do not say. The program is not run."""

import ast
import importlib
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from vsr.utils import snapshot


def train_scripts(folder: Path) -> list[Path]:
    """Return the training programs of a fork: its files train.py, or else those whose names begin so."""
    beside = {script: script.with_name("models") for script in snapshot.glob(folder, "*/train*.py")}
    in_packages = [script for script, models in beside.items() if models.exists() or snapshot.has(models)]
    found = [*snapshot.glob(folder, "train*.py"), *in_packages]
    return [script for script in found if script.name == "train.py"] or found


def nodes_of(script: Path) -> list[ast.AST]:
    """Return all nodes of a Python file; none if it has a syntax error, as it could not have been used either."""
    try:
        with warnings.catch_warnings(action="ignore"):
            return list(ast.walk(ast.parse(snapshot.read(script))))
    except (SyntaxError, ValueError):
        return []


def sets_of_whole_options(folder: Path) -> Iterator[Any]:
    """Yield the data set classes that a fork builds itself from all options: ``train_set = Videos(opt, phase)``."""
    for script in sorted([*snapshot.glob(folder, "train*.py"), *snapshot.glob(folder, "basicsr/train*.py")]):
        nodes = nodes_of(script)
        imports = [node for node in nodes if isinstance(node, ast.ImportFrom) and node.module and not node.level]
        modules = {alias.name: str(node.module) for node in imports for alias in node.names}
        for name in filter(None, map(_class_of_set, nodes)):
            if modules.get(name, "").startswith("basicsr."):
                found = getattr(importlib.import_module(modules[name]), name, None)
                if isinstance(found, type):
                    yield found


def _class_of_set(node: ast.AST) -> str | None:
    """Return NAME if the statement is ``train_set = NAME(opt, ...)``."""
    if not isinstance(node, ast.Assign) or not isinstance(node.value, ast.Call):
        return None
    arguments = [ast.unparse(argument) for argument in node.value.args]
    if ast.unparse(node.targets[0]) in ("train_set", "train_dataset") and arguments[:1] == ["opt"]:
        return ast.unparse(node.value.func)
    return None
