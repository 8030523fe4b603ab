"""Analyse a fork's ``train.py``, without running it, for behaviour that its option files do not show.

vsr runs neither that script nor its data loader, so ``check_own_loop`` refuses a fork in which they do more than
BasicSR's. It searches the source for the usual ways in which forks change the loop, and cannot find every change.
"""

import ast
import importlib
import re
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from vsr.config import Options, findings
from vsr.registry import DATASETS, FORK_LOADERS, MODELS
from vsr.utils import snapshot

Finding = tuple[ast.expr | ast.stmt, str]  # a place in the source, and what happens there

_ADVICE = "Move it into the model class or the data set (docs/coming-from-basicsr.md)"
_MODEL = re.compile(r"model\.(\w+)(.*)")
_DATASET = re.compile(r"(?:\w*loader\.dataset|train_(?:data)?set)\.(\w+)(.*)")
_OPTION = re.compile(r"\w*opt(\[.*)?\['(\w+)'\]")
_FEEDING = ("feed_data", "feed_train_data")
_STEPPING = (*_FEEDING, "optimize_parameters", "update_learning_rate")
# Methods of a model that vsr calls, or whose work it does itself.
_COVERED = re.compile("|".join((*_STEPPING, r"get_\w+", r"save\w*", r"print_\w+", "validation", "resume_training")))
_PASSED = re.compile(r"iter|step|logger|scaler|is_val")  # matches the arguments that vsr's loop passes, too
_LOADING = re.compile(r"\w*(Sampler|Prefetcher|DataLoader)\w*")
_OF_BASICSR = (
    "EnlargedSampler", "DistIterSampler", "DistributedSampler", "RandomSampler", "SequentialSampler", "CPUPrefetcher",
    "CUDAPrefetcher", "DataLoader", "PrefetchDataLoader",
)  # fmt: skip
_SET_BY_BASICSR = ("root_path", "dist", "rank", "world_size", "manual_seed", "is_train", "num_gpu", "phase", "name")
_OF_DEMO = "img_path"  # NAFNet's train.py reads the options of its demo, too


def train_scripts(folder: Path) -> list[Path]:
    """Return the training scripts of a fork: its files named train.py, or else all that match train*.py."""
    beside = {script: script.with_name("models") for script in snapshot.glob(folder, "*/train*.py")}
    in_packages = [script for script, models in beside.items() if models.exists() or snapshot.has(models)]
    found = [*snapshot.glob(folder, "train*.py"), *in_packages]
    return [script for script in found if script.name == "train.py"] or found


def _nodes_of(script: Path) -> list[ast.AST]:
    """Return all AST nodes of a Python file; [] if it has a syntax error, since then it cannot have been run."""
    try:
        with warnings.catch_warnings(action="ignore"):
            return list(ast.walk(ast.parse(snapshot.read(script))))
    except (SyntaxError, ValueError):
        return []


def sets_of_whole_options(folder: Path) -> Iterator[Any]:
    """Yield the data set classes that a fork builds itself from all options: ``train_set = Videos(opt, phase)``."""
    for script in sorted([*snapshot.glob(folder, "train*.py"), *snapshot.glob(folder, "basicsr/train*.py")]):
        nodes = _nodes_of(script)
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


def _is_of_loop(name: str) -> bool:
    return "collate" in name.lower() or name == "set_epoch"


@FORK_LOADERS.register
def check_own_loop(options: Options) -> None:
    """Refuse the run if the fork's ``train.py`` or ``data/__init__.py`` has code that would change this training."""
    folder = Path(str(options.basicsr))
    model = getattr(MODELS.get(options.model_type), "original", None)
    section = options.datasets.get("train")
    dataset = getattr(DATASETS.get(section.dataset.type), "original", None) if section else None
    texts = []
    for file in (*train_scripts(folder), *snapshot.glob(folder, "*/data/__init__.py")):
        nodes = _nodes_of(file)
        found = [*_of_loader(nodes), *_of_dataset(nodes, dataset)]
        if file.name != "__init__.py":
            found += [*_of_calls(nodes, model, dataset), *_of_assignments(nodes), *_of_batches(nodes)]
        lines: dict[str, int] = {}
        for node, what in sorted(found, key=lambda finding: finding[0].lineno):
            lines.setdefault(what, node.lineno)
        if lines:
            listed = "; ".join(f"{what} (line {line})" for what, line in lines.items())
            texts.append(f"{file}: vsr does not run this file, and so leaves out: {listed}.")
    if texts:
        findings.found("left_out_code", " ".join([*texts, _ADVICE]))


def _of_dataset(nodes: list[ast.AST], dataset: Any) -> Iterator[Finding]:
    """Yield each use of a collate method or ``set_epoch`` that this run's data set has."""
    for node in nodes:
        if not isinstance(node, ast.Attribute) or not ast.unparse(node.value).endswith("set"):
            continue
        if _is_of_loop(node.attr) and hasattr(dataset, node.attr):
            yield node, f"{node.attr} of the data set"


def _of_loader(nodes: list[ast.AST]) -> Iterator[Finding]:
    """Yield collate functions, and samplers, prefetchers and loaders that BasicSR does not have."""
    # ``_of_dataset`` knows whether the data set of this run has such a method.
    of_dataset = any(isinstance(node, ast.Attribute) and _is_collate_method(node) for node in nodes)
    for value in _values_of("collate_fn", nodes) if not of_dataset else ():
        if ast.unparse(value).rpartition(".")[2] not in ("None", "default_collate"):
            yield value, f"the collate function {_short(value)}"
    for call in (node for node in nodes if isinstance(node, ast.Call)):
        name = ast.unparse(call.func).rpartition(".")[2]
        if _LOADING.fullmatch(name) and name not in _OF_BASICSR:
            yield call, name


def _is_collate_method(node: ast.Attribute) -> bool:
    return "collate" in node.attr.lower() and ast.unparse(node.value).endswith("set")


def _values_of(argument: str, nodes: list[ast.AST]) -> Iterator[ast.expr]:
    """Yield the values of an argument: in calls, and in dicts of arguments."""
    for node in nodes:
        if isinstance(node, ast.keyword) and node.arg == argument:
            yield node.value
        elif isinstance(node, ast.Dict):
            pairs = zip(node.keys, node.values, strict=True)
            yield from (value for key, value in pairs if key is not None and ast.unparse(key) == repr(argument))
        elif isinstance(node, ast.Assign) and ast.unparse(node.targets[0]).endswith(f"[{argument!r}]"):
            yield node.value


def _of_calls(nodes: list[ast.AST], model: Any, dataset: Any) -> Iterator[Finding]:
    """Yield calls that vsr does not make, or makes with fewer arguments. ``model`` and ``dataset`` are classes."""
    unused_results = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
    for call in (node for node in nodes if isinstance(node, ast.Call)):
        name = ast.unparse(call.func)
        if name.removeprefix("model.") in _STEPPING:
            yield from _of_arguments(call, name.removeprefix("model."))
        elif _is_left_out(name, model, dataset, is_statement=id(call) in unused_results):
            yield call, f"the call of {name}"


def _of_arguments(call: ast.Call, method: str) -> Iterator[Finding]:
    arguments: list[ast.AST] = [*call.args, *call.keywords]
    if method in _FEEDING:
        arguments = arguments[1:]  # the first is the batch
    others = [_short(argument) for argument in arguments if not _PASSED.search(ast.unparse(argument))]
    if others:
        yield call, f"{', '.join(others)} as an argument of {method}"


def _is_left_out(name: str, model: Any, dataset: Any, *, is_statement: bool) -> bool:
    """Return whether a call, such as model.set_stage, would act on the model or the data set of this run."""
    of_model = _MODEL.fullmatch(name)
    found = of_model or _DATASET.fullmatch(name)
    if found is None:
        return False
    attribute, rest = found.groups()
    if rest:  # a call on an attribute, such as model.net_g; if its result is used, assume it only reads
        return is_statement
    if of_model:
        return hasattr(model, attribute) and not _COVERED.fullmatch(attribute)
    return hasattr(dataset, attribute) and not _is_of_loop(attribute)


def _of_assignments(nodes: list[ast.AST]) -> Iterator[Finding]:
    """Yield changes of the model, the data set, the options, the learning rates and of what is frozen."""
    for statement, target in _targets(nodes):
        option = _OPTION.fullmatch(target)
        is_option = option and option[2] not in (*_SET_BY_BASICSR, _OF_DEMO)
        is_option = is_option and not target.startswith("opt['path']")
        is_training = target.endswith((".requires_grad", "group['lr']"))
        if is_option or is_training or _MODEL.fullmatch(target) or _DATASET.fullmatch(target):
            yield statement, f"the assignment to {target}"


def _of_batches(nodes: list[ast.AST]) -> Iterator[Finding]:
    """Yield changes of a batch on its way from the loader to the model."""
    # Restormer's loop builds new batches for progressive learning, which vsr implements itself.
    is_progressive = any(isinstance(node, ast.Constant) and node.value == "gt_sizes" for node in nodes)
    for call in (node for node in nodes if isinstance(node, ast.Call) and node.args):
        if ast.unparse(call.func).removeprefix("model.") not in _FEEDING:
            continue
        batch = call.args[0]
        if not isinstance(batch, ast.Name):
            if not is_progressive:
                yield call, f"the batch {_short(batch)}"
            continue
        for statement, target in _targets(nodes):
            reads_batch = re.search(rf"\b{batch.id}\b", ast.unparse(statement.value))
            if target.startswith(f"{batch.id}[") or (target == batch.id and reads_batch):
                yield statement, f"the change of {target}"


def _targets(nodes: list[ast.AST]) -> Iterator[tuple[ast.Assign | ast.AugAssign, str]]:
    """Yield each assignment with the source of each thing that it assigns to."""
    for node in nodes:
        if isinstance(node, ast.Assign | ast.AugAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                for part in target.elts if isinstance(target, ast.Tuple) else [target]:
                    yield node, ast.unparse(part)


def _short(node: ast.AST) -> str:
    text = ast.unparse(node)
    return text if len(text) <= 60 else f"{text[:57]}..."
