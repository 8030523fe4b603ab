"""Option files of forks of BasicSR: load the fork, and keep the keys of its model class as they are written.

Keys that are not options of vsr are copied to ``extra``, from where the class gets them. Those that the class claims
are not translated as well: otherwise both it and vsr would cut tiles or mix batches.
"""

import copy
import dataclasses
import functools
import logging
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from vsr.config.dialects.basicsr import IGNORED, MODEL_TYPES
from vsr.config.dialects.renames import MOVES, find_paths, is_own, put, type_of_set
from vsr.config.reader import Mark, Node, OptionError, show
from vsr.config.schema import LoggerOptions, Options, PathOptions, TrainOptions, ValOptions, key_of
from vsr.registry import DATASETS, FORK_LOADERS, LOSSES, METRICS, MODELS, NETWORKS, suggest

log = logging.getLogger(__name__)

Claims = Callable[[str], bool]  # whether a model class handles a key itself
SECTIONS = {"": Options, "train": TrainOptions, "val": ValOptions, "path": PathOptions, "logger": LoggerOptions}
# Keys that no class has to read; and keys that vsr translates, unless the class claims them.
HARMLESS = frozenset(path.rpartition(".")[2] for path in (*IGNORED, *MOVES, *MOVES.values(), "use_static_graph"))
TRANSLATED = frozenset((
    "tile", "grids", "crop_size_h", "crop_size_w", "mixing_augs", "mixup", "tsa_iter", "fix_flow", "dcn_lr_mul",
    "flow_lr_mul", "lr_flow", "ldl_opt",
))  # fmt: skip
_OF_THE_LOOP = ("num_gpu", "dist_params", "use_static_graph", "niter", "val_freq", "manual_seed")  # never claimed


def load_fork(top: Node) -> dict[str, str]:
    """Run the code of the fork that ``basicsr`` names, and make its path absolute; see ``vsr.compat.forks``."""
    given, mark = top.get("basicsr"), top.where("basicsr")
    if not isinstance(given, str):  # the check of the section reports other types
        return {}
    if not mark.is_override and any(p.match("models--*/snapshots") for p in Path(mark.source).absolute().parents):
        raise OptionError([f"{mark}: expected no fork in a file from the Hub: it runs code. Use --basicsr FOLDER."])
    folder = os.path.realpath(os.path.expanduser(given))
    if not given or not os.path.isdir(folder):
        raise OptionError([f"{mark}: expected the folder of a fork of BasicSR, found none at {show(given)}."])
    top["basicsr"] = folder
    try:
        lost: dict[str, str] = FORK_LOADERS.get("load_fork")(Path(folder))
    except ValueError as error:
        raise OptionError([f"{mark}: {error}"]) from error
    return lost


def claims_of(model_type: Any) -> Claims | None:
    """Return which keys a model class for BasicSR handles itself; None for other classes."""
    return getattr(MODELS.get(model_type), "claims", None) if is_own(MODELS, model_type) else None


def keep_as_written(layer: Node, claims: Claims, problems: list[str]) -> None:
    """Copy the keys that vsr does not have to ``extra``, and remove those that the class claims."""
    for section, node, key in list(_other_keys(layer, ["scheduler"] if claims("scheduler") else [])):
        path = f"{section}.{key}".lstrip(".")
        claimed = claims(key) and key not in _OF_THE_LOOP and (section == "train" or path not in MOVES)
        if claimed or not (path in MOVES or (section == "train" and key.endswith("_opt"))):  # these are translated back
            keys = ["extra", section, key] if section else ["extra", key]
            put(layer, keys, copy.deepcopy(node[key]), node.where(key), problems)
        if claimed:
            node.take(key)


def drop_unknown(root: Node, *, warn: bool) -> None:
    """Remove the keys that the translation has left over: BasicSR ignores those that nothing reads."""
    for section, node, key in list(_other_keys(root)):
        _, mark = node.take(key)
        if warn:
            hint = suggest(key, map(key_of, dataclasses.fields(SECTIONS[section]))).partition(" Known:")[0]
            log.warning("%s: ignored: neither vsr nor a model class of the fork reads it.%s", mark, hint)


def drop_idle(root: Node) -> None:
    """Remove options that BasicSR does not apply where they stand, and that vsr would refuse."""
    if root.get("network_d") is None:
        _drop(root, find_paths(root, ["train", "optim_d"]))
    tests = [path for path in find_paths(root, ["datasets", "*", "gt_size"]) if path[1] != "train"]
    _drop(root, [path for path in tests if not is_own(DATASETS, type_of_set(root, path[1]))])
    for _, _, name, _ in find_paths(root, ["val", "metrics", "*", "type"]):  # some forks use the names of pyiqa
        metric = root["val"]["metrics"][name]
        if metric["type"] not in METRICS.names() and f"calculate_{metric['type']}" in METRICS.names():
            log.info("%s: read as calculate_%s", metric.where("type"), metric["type"])
            metric["type"] = f"calculate_{metric['type']}"


def drop_outdated(layer: Node) -> None:
    """Remove keys in their old place if the file also has them in the new one."""
    for old, new in MOVES.items():
        for path in find_paths(layer, old.split(".")):
            if find_paths(layer, [path[i] if key == "*" else key for i, key in enumerate(new.split("."))]):
                _drop(layer, [path])


def _drop(root: Node, paths: Sequence[tuple[str, ...]]) -> None:
    for *above, key in paths:
        _, mark = functools.reduce(Node.__getitem__, above, root).take(key)
        log.info("%s: ignored: BasicSR does not use it here", mark)


def _other_keys(root: Node, more: Sequence[str] = ()) -> Iterator[tuple[str, Node, str]]:
    """Yield (name of the section, section, key) for ``more`` and the keys that are not in the schema."""
    for section, kind in SECTIONS.items():
        node = root.get(section) if section else root
        known = {key_of(field) for field in dataclasses.fields(kind)}.difference(more)
        if isinstance(node, Node):
            yield from ((section, node, key) for key in node if key not in known)


def name_classes(root: Node, lost: Mapping[str, str]) -> None:
    """Log the classes of the file that replace vsr's; raise OptionError for those whose files were not imported."""
    tables, problems = (NETWORKS, DATASETS, LOSSES, METRICS, MODELS), []
    for name, mark in dict(_types(root)).items():
        table = next((table for table in tables if is_own(table, name)), None)
        if table is None and name in lost:
            problems.append(f"{mark}: expected the fork's {name}, but {lost[name]}")
        elif table is not None and (name in table.replaced or name in MODEL_TYPES):
            log.info("%s: %s of %s is used instead of vsr's", mark, name, table.get(name).__module__)
    if problems:
        raise OptionError(problems)


def _types(node: Node) -> Iterator[tuple[str, Mark]]:
    for key, value in node.items():
        if isinstance(value, Node):
            yield from _types(value)
        elif key in ("type", "model_type") and isinstance(value, str):
            yield value, node.where(key)
