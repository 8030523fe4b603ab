"""Read from the text of a Python file what it defines and what it imports. Comments and layout do not count."""

import ast
import contextlib
import functools
import importlib.util
from collections import defaultdict
from collections.abc import Mapping

OTHER_STATEMENTS = "other statements"  # stands for the name of those that define none

_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)


@functools.lru_cache(maxsize=1024)
def statements_of(text: str, is_script: bool) -> Mapping[str, list[str]]:
    """Return the statements that define each name, in one layout."""
    statements: dict[str, list[str]] = defaultdict(list)
    try:
        tree = _without_docstrings(text)
        for statement in tree.body:
            if isinstance(statement, ast.Import | ast.ImportFrom):
                for alias in statement.names:
                    source = getattr(statement, "module", "")
                    statements[alias.asname or alias.name].append(f"{source} {alias.name}")
            elif not (isinstance(statement, ast.If) and "__main__" in ast.unparse(statement.test)):
                statements[_defined_by(statement)].append(_unparsed(statement, text))
    except (SyntaxError, ValueError, RecursionError):  # in the middle of an edit
        return {OTHER_STATEMENTS: [text]}
    if is_script:  # its other lines start trainings, and differ from run to run
        return {name: statements[name] for name in _read_by_classes(tree) if name in statements}
    return dict(statements)


def _without_docstrings(text: str) -> ast.Module:
    """Return the syntax tree of a file, which has neither comments nor docstrings.

    Raises:
        SyntaxError, ValueError, RecursionError: Python cannot parse the text.
    """
    tree = ast.parse(text)
    for node in _blocks_in(tree):
        if isinstance(node, (ast.Module, *_DEFINITIONS)) and ast.get_docstring(node) is not None:
            del node.body[0]
    return tree


def _unparsed(statement: ast.stmt, text: str) -> str:
    try:
        return ast.unparse(statement)
    except RecursionError:  # a sum of hundreds of terms
        return ast.get_source_segment(text, statement) or text


def _defined_by(statement: ast.stmt) -> str:
    if isinstance(statement, _DEFINITIONS):
        return statement.name
    target = statement.targets[0] if isinstance(statement, ast.Assign) else getattr(statement, "target", None)
    return target.id if isinstance(target, ast.Name) else OTHER_STATEMENTS


def _read_by_classes(tree: ast.Module) -> list[str]:
    """Return the classes and decorated functions of a file, and the names that they read, also through others."""
    definitions = [each for each in tree.body if isinstance(each, _DEFINITIONS)]
    names = [each.name for each in definitions if isinstance(each, ast.ClassDef) or each.decorator_list]
    for name in names:  # which grow
        nodes = (node for each in tree.body if _defined_by(each) == name for node in ast.walk(each))
        read = {node.id for node in nodes if isinstance(node, ast.Name)}
        names += sorted(read.difference(names))
    return names


@functools.lru_cache(maxsize=1024)
def imports_in(text: str, package: str) -> tuple[str, ...]:
    """Return the names that may be modules which a file imports, inside functions too."""
    names: list[str] = []
    with contextlib.suppress(SyntaxError, ValueError, ImportError, RecursionError):
        tree = ast.parse(text)
        for node in ast.walk(tree) if "import_module" in text else _blocks_in(tree):
            if isinstance(node, ast.Import):
                names += [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom) and (package or not node.level):
                base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                names += [base, *(f"{base}.{alias.name}" for alias in node.names)]
            elif isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "import_module":
                names += [str(each.value) for each in node.args[:1] if isinstance(each, ast.Constant)]
    return tuple(names)


def _blocks_in(tree: ast.AST) -> list[ast.AST]:
    """Return the nodes of a tree without its expressions, which are most of them."""
    nodes = [tree]
    for node in nodes:  # which grow
        nodes += [child for child in ast.iter_child_nodes(node) if not isinstance(child, ast.expr)]
    return nodes
