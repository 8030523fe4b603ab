"""The digests of a network's source that runs before 0.2.0 have recorded. Start at ``old_edits``.

What counts: the classes of the network and of its layers, their bases, and the functions, classes and constants that
these name, as far as they stand in a file that one of the classes comes from. Comments, docstrings, annotations, layout
and everything else in those files do not count. Neither do PyTorch, and vsr's kernels and fast paths.
"""

import ast
import contextlib
import importlib.util
import inspect
import logging
import sys
import textwrap
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from types import FunctionType, ModuleType
from typing import Any

from torch import nn

from vsr.config import Options
from vsr.runs.code import present_code
from vsr.runs.identity import Identity
from vsr.runs.origin import digest_of

log = logging.getLogger(__name__)

Code = Mapping[str, str]  # the digest of each definition, by 'FILE.NAME' such as 'edvr.PCDAlignment'

_LIBRARIES = frozenset({"torch", "torchvision", *sys.stdlib_module_names}) - {"__main__"}
_FAST_PATHS = ("vsr.ops.", "vsr.archs.fast.")  # which of these a network has depends on the device
_WITHOUT_EFFECT = frozenset({"ctx", "kind", "annotation", "returns", "type_comment", "type_params"})  # fields of nodes
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)


def old_edits(trained: Identity, options: Options, build: Callable[[Mapping[str, Any]], nn.Module]) -> list[str]:
    """Return the user's definitions of network_g that differ from the digests of such a run."""
    if not trained.old_code or not present_code(options):
        return []
    try:
        return edited_since(trained.old_code, build(options.network_g.as_option()))
    except Exception as error:  # the user's code may raise anything
        log.debug("could not build network_g: %r", error)
        return []


def remark_on(identity: Identity, *, is_checked: bool) -> str:
    """Return what a caption says of the user's code in such a run; ``is_checked``: a sweep has counted it."""
    if is_checked:
        return "of an earlier version, so earlier edits of the losses and the training set are unchecked"
    return (
        "of an earlier version, so its code is unchecked; a sweep of these runs checks it" if identity.old_code else ""
    )


def edited_since(before: Code, network: nn.Module) -> list[str]:
    """Return the user's definitions that differ from the stored digests. vsr's own change with every update."""
    classes = {base for layer in network.modules() for base in type(layer).__mro__}
    users = {kind.__module__.rpartition(".")[2] for kind in classes if not kind.__module__.startswith("vsr.")}
    now = {label: digest for label, digest in code_of(network).items() if label.partition(".")[0] in users}
    return [label for label in now if before.get(label, now[label]) != now[label]]


def code_of(network: nn.Module) -> dict[str, str]:
    """Return the digests of a network's definitions; it may be on the meta device. Those without source are missing."""
    classes = {base for layer in network.modules() for base in type(layer).__mro__ if _counts(base.__module__)}
    parsed = {module: _parse(module) for module in {kind.__module__ for kind in classes}}
    files = {module: file for module, file in parsed.items() if file is not None}

    forms: dict[str, list[str]] = defaultdict(list)  # a list, as two packages may have a file of one name
    waiting = []
    for kind in classes:
        outermost = kind.__qualname__.partition(".")[0]  # a class may be defined inside a function
        if kind.__module__ in files:
            waiting.append((kind.__module__, outermost))
        elif methods := _methods_of(kind):
            forms[_label(kind.__module__, outermost)].append(digest_of(methods))

    seen = set()
    while waiting:
        module, name = waiting.pop()
        statements = files[module].definitions.get(name) if module in files else None
        if not statements or (module, name) in seen:
            continue
        seen.add((module, name))
        used = {dotted for statement in statements for dotted in _global_names(statement)}
        # 'import relu as act' may become 'import gelu as act'. Where a name comes from may change without effect.
        imported = {files[module].imports.get(dotted[0], ("", ""))[1] for dotted in used} - {""}
        forms[_label(module, name)].append(digest_of([_form(statements), sorted(imported)]))
        waiting += [_home(files[module], dotted) for dotted in used]
    return {label: digest_of(sorted(forms[label])) for label in sorted(forms)}


@dataclass
class _File:
    """The top level of a source file.

    Args:
        definitions: The statements that define or change each name.
        imports: The source module and the name there, for each ``from ... import``.
    """

    module: ModuleType
    definitions: dict[str, list[ast.stmt]] = field(default_factory=dict)
    imports: dict[str, tuple[str, str]] = field(default_factory=dict)


def _counts(module: str) -> bool:
    return module.partition(".")[0] not in _LIBRARIES and not module.startswith(_FAST_PATHS)


def _label(module: str, name: str) -> str:
    return f"{module.rpartition('.')[2]}.{name}"


def _source_of(name: str) -> str:
    """Return the text of a loaded module; '' if it has no source file."""
    path = str(getattr(sys.modules.get(name), "__dict__", {}).get("__file__"))
    if path.endswith(".py"):
        with contextlib.suppress(OSError, SyntaxError, ValueError), open(path, "rb") as file:
            return importlib.util.decode_source(file.read())
    return ""


def _parse(name: str) -> _File | None:
    """Return the top level of a loaded module; None if its source is missing, or in the middle of an edit."""
    try:
        statements = ast.parse(_source_of(name)).body
    except SyntaxError:
        return None
    if not statements:
        return None
    file = _File(sys.modules[name])
    for statement in statements:
        if isinstance(statement, ast.If) and "__main__" in ast.unparse(statement.test):
            continue
        for defined in set(_defined_by(statement)):
            file.definitions.setdefault(defined, []).append(statement)
        for node in ast.walk(statement):
            if isinstance(node, ast.ImportFrom):
                relative = "." * node.level + (node.module or "")
                with contextlib.suppress(ImportError):
                    source = importlib.util.resolve_name(relative, file.module.__package__)
                    file.imports |= {alias.asname or alias.name: (source, alias.name) for alias in node.names}
    return file


def _defined_by(node: ast.AST) -> Iterator[str]:
    """Yield the global names that a statement defines or changes: 'SIZES' for ``SIZES["small"] = 8``."""
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        yield node.name
    elif isinstance(node, ast.Name | ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store):
        target: ast.expr = node
        while isinstance(target, ast.Attribute | ast.Subscript):
            target = target.value
        if isinstance(target, ast.Name):
            yield target.id
    elif not isinstance(node, ast.expr) or isinstance(node, ast.Tuple | ast.List | ast.Starred):
        for child in ast.iter_child_nodes(node):
            yield from _defined_by(child)


def _global_names(node: ast.AST, local: frozenset[str] = frozenset()) -> Iterator[tuple[str, ...]]:
    """Yield the global names that code reads, also with their first attribute: ('blocks',), ('blocks', 'conv')."""
    if isinstance(node, _FUNCTIONS):
        # Defaults are read outside the function: def __init__(self, act=act).
        for default in filter(None, (*node.args.defaults, *node.args.kw_defaults)):
            yield from _global_names(default, local)
        local |= _local_names(node)
    if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load) and node.id not in local:
        yield (node.id,)
    if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id not in local:
        yield node.value.id, node.attr
    for name, value in ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST) and name not in _WITHOUT_EFFECT:
                yield from _global_names(child, local)


def _local_names(function: ast.AST) -> set[str]:
    nodes = list(ast.walk(function))
    arguments = {node.arg for node in nodes if isinstance(node, ast.arg)}
    assigned = {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}
    declared_global = {name for node in nodes if isinstance(node, ast.Global) for name in node.names}
    return (arguments | assigned) - declared_global


def _home(file: _File, dotted: tuple[str, ...]) -> tuple[str, str]:
    """Return the module that defines a global name of a file, and the name there."""
    module = file.module
    name = dotted[0]
    if name in file.definitions:
        return module.__name__, name
    value = vars(module).get(name)
    if isinstance(value, ModuleType) and len(dotted) > 1:
        module = value
        name = dotted[1]
        value = vars(module).get(name)
    elif name in file.imports and not isinstance(value, type | FunctionType):  # a constant does not know its module
        return file.imports[name]
    if isinstance(value, type | FunctionType):
        return value.__module__, value.__qualname__.partition(".")[0]
    return module.__name__, name


def _methods_of(kind: type) -> list[Any]:
    """Return the forms of the methods of a class without a file: a notebook keeps the source of functions alone."""
    forms = []
    for member in vars(kind).values():
        if isinstance(member, FunctionType):
            with contextlib.suppress(OSError, SyntaxError):
                forms.append(_form(ast.parse(textwrap.dedent(inspect.getsource(member))).body))
    return forms


def _form(node: Any) -> Any:
    """Return a syntax tree as plain data. Empty fields are dropped: each version of Python adds some."""
    if isinstance(node, list):
        return [_form(entry) for entry in node if not _is_idle(entry)]
    if isinstance(node, ast.Constant):
        return ascii(node.value)  # repr would depend on the version of Unicode
    if isinstance(node, ast.JoinedStr):  # some versions of Python 3.12 add empty pieces to an f-string
        return ["JoinedStr", [_form(piece) for piece in node.values if getattr(piece, "value", None) != ""]]
    if isinstance(node, ast.AnnAssign) and node.value is not None:
        return _form(ast.Assign(targets=[node.target], value=node.value))
    if not isinstance(node, ast.AST):
        return node
    fields = {name: _form(value) for name, value in ast.iter_fields(node) if name not in _WITHOUT_EFFECT}
    return [type(node).__name__, {name: value for name, value in fields.items() if value not in (None, [])}]


def _is_idle(node: Any) -> bool:
    """Return whether a statement does nothing, as a docstring."""
    return isinstance(node, ast.Pass) or (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant))
