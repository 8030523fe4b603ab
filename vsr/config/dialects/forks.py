"""Option files of forks of BasicSR: keep the keys of their model classes as they are written.

Keys that are not options of vsr are copied to ``extra``, where the class finds them. A key that the class handles
itself ("claims") is not translated. Otherwise both the class and vsr would, for example, cut tiles or mix batches.
"""

import copy
import dataclasses
import logging
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Protocol

from vsr.config.dialects.basicsr import IGNORED
from vsr.config.dialects.renames import MOVES, find_paths
from vsr.config.dialects.unread import OVERWRITTEN
from vsr.config.dump import to_data
from vsr.config.fields import default_of, key_of, keys_of, trait_of
from vsr.config.merging import put
from vsr.config.own_language import MODEL_TYPES, SECTIONS, sets
from vsr.config.reader import Mark, Node, OptionError, mapping, plain
from vsr.registry import DATASETS, LOSSES, METRICS, MODELS, NETWORKS, is_own, suggest

log = logging.getLogger(__name__)

# HARMLESS: keys that a model class need not read. TRANSLATED: keys that vsr translates, unless the class claims them.
HARMLESS = frozenset(path.rpartition(".")[2] for path in (*IGNORED, *MOVES, *MOVES.values(), *OVERWRITTEN))
HARMLESS |= {"use_static_graph"}
TRANSLATED = frozenset((
    "tile", "grids", "crop_size_h", "crop_size_w", "mixing_augs", "mixup", "tsa_iter", "fix_flow", "dcn_lr_mul",
    "flow_lr_mul", "lr_flow", "ldl_opt",
))  # fmt: skip
# The training loop handles these keys, so a class never claims them.
_OF_THE_LOOP = ("num_gpu", "dist_params", "use_static_graph", "niter", "val_freq", "manual_seed")
# The sections in which a fork may use the name of an option of vsr for a key of its own.
_OPEN_SECTIONS = ("", "train", "val")
UNNAMED = "OfTheModelClass"  # the type of network_g and optim_g in a file that has none
ALL_OPTIONS = "all_options"  # key in the section of a data set that reads the whole file


class OwnCode(Protocol):
    """What a model class for BasicSR does itself: see ``vsr.compat.own_code``."""

    @property
    def independent(self) -> bool: ...
    @property
    def steps(self) -> bool: ...
    @property
    def validates(self) -> bool: ...
    def claims(self, key: str) -> bool: ...
    def mentions(self, key: str) -> bool: ...


def code_of(model_type: Any) -> OwnCode | None:
    """Return what a model class for BasicSR does itself; None for other classes."""
    return getattr(MODELS.get(model_type), "code", None) if is_own(MODELS, model_type) else None


def unchecked_tables(code: OwnCode | None) -> frozenset[str]:
    """Return the registries whose components a model class builds in its own way, so that vsr cannot check them."""
    if code is None:
        return frozenset()
    tables = {"NETWORKS", "OPTIMIZERS"} if code.independent else set()
    if code.validates:
        tables.add("METRICS")
    return frozenset(tables)


def defaults_of_vsr(section: str) -> dict[str, Any]:
    """Return the options of a section that BasicSR does not have, with their defaults as plain data."""
    fields = dataclasses.fields(SECTIONS[section]) if section in _OPEN_SECTIONS else ()
    return {key_of(field): to_data(default_of(field)) for field in fields if not trait_of(field).basicsr}


def keep_as_written(layer: Node, code: OwnCode, problems: list[str]) -> None:
    """Copy the keys that vsr does not have to ``extra``, and remove those that the class claims."""
    is_saved = "imports" in layer and "dist" in layer  # the options.yml of a run has all keys, in vsr's meaning
    if not is_saved:
        _leave_namesakes(layer, code, problems)
        _keep_empty_param_keys(layer, problems)
    taken_over = ["scheduler"] if code.claims("scheduler") else []
    for section, node, key in list(_other_keys(layer, taken_over)):
        path = f"{section}.{key}".lstrip(".")
        is_renamed = path in MOVES and not (path == "model" and code_of(layer.get("model")) is None)
        claimed = code.claims(key) and key not in _OF_THE_LOOP and (section == "train" or not is_renamed)
        if is_saved and key == "scheduler" and node[key] is None:
            continue
        if claimed or not (is_renamed or (section == "train" and key.endswith("_opt"))):  # these are translated back
            _copy_to_extra(layer, section, node, key, problems)
        if claimed or (path == "model" and not is_renamed):
            node.take(key)


def _leave_namesakes(layer: Node, code: OwnCode, problems: list[str]) -> None:
    """Move keys to ``extra`` that the class reads and whose names clash with options of vsr, such as val.tile."""
    for section in _OPEN_SECTIONS:
        node = layer.section(section) if section else layer
        for key in defaults_of_vsr(section):
            if key in node and key != "dist" and code.mentions(key):
                log.info("%s: is left to the model class, which reads it", node.where(key))
                _copy_to_extra(layer, section, node, key, problems)
                node.take(key)


def _keep_empty_param_keys(layer: Node, problems: list[str]) -> None:
    """Keep ``param_key_g: ~``: BasicSR then loads the whole file, but ``params`` if the key is absent."""
    for key in ("param_key_g", "param_key_d"):
        if find_paths(layer, ["path", key]) and layer["path"][key] is None and not layer.on_path:
            _copy_to_extra(layer, "path", layer["path"], key, problems)


def _copy_to_extra(layer: Node, section: str, node: Node, key: str, problems: list[str]) -> None:
    keys = ["extra", section, key] if section else ["extra", key]
    put(layer, keys, copy.deepcopy(node[key]), node.where(key), problems)


def name_the_unnamed(root: Node) -> None:
    """Fill in network_g and optim_g, which vsr requires, for a class that takes them from other keys."""
    if "type" not in root.section("network_g"):
        _replace_by_unnamed(root, "", root, "network_g")
    train = root.get("train")
    if isinstance(train, Node) and not {"type", "lr"} <= train.section("optim_g").keys():
        _replace_by_unnamed(root, "train", train, "optim_g", lr=0.0)


def complete_sets(root: Node) -> None:
    """Fill in the type of data sets that a fork's train.py chooses, and pass them all options, as that script does."""
    own = [name for name in DATASETS.names() if is_own(DATASETS, name)]
    chosen = [name for name in own if getattr(DATASETS.get(name), "takes_all_options", False)]
    sections = list(sets(root)) if chosen else []
    for section in sections:
        if "type" not in section and len(chosen) == 1:
            log.info("%s: has no type; the fork's train.py uses %s", section.mark, chosen[0])
            section.put("type", chosen[0], section.mark)
        if ALL_OPTIONS in section:  # left over from the run that wrote this options.yml
            section.take(ALL_OPTIONS)
    whole = {key: plain(root[key]) for key in ("name", "scale", "manual_seed", "datasets") if key in root}
    for section in sections:
        if section.get("type") in chosen:
            section.put(ALL_OPTIONS, {**plain(root.get("extra") or {}), **whole}, section.mark)


def _replace_by_unnamed(root: Node, section: str, node: Node, key: str, **arguments: Any) -> None:
    if node.get(key) is not None:
        _copy_to_extra(root, section, node, key, [])
    node.put(key, mapping(node.where(key), type=UNNAMED, **arguments), node.where(key))


def drop_unknown(root: Node, *, warn: bool) -> None:
    """Remove the unknown keys that remain after the translation. BasicSR ignores unknown keys, too."""
    for section, node, key in list(_other_keys(root)):
        _, mark = node.take(key)
        if warn:
            hint = suggest(key, keys_of(SECTIONS[section])).partition(" Known:")[0]
            log.warning("%s: ignored: neither vsr nor a model class of the fork reads it.%s", mark, hint)


def rename_metrics(root: Node) -> None:
    """Translate the names of pyiqa's metrics, which some forks use."""
    for _, _, name, _ in find_paths(root, ["val", "metrics", "*", "type"]):
        metric = root["val"]["metrics"][name]
        if metric["type"] not in METRICS.names() and f"calculate_{metric['type']}" in METRICS.names():
            log.info("%s: read as calculate_%s", metric.where("type"), metric["type"])
            metric["type"] = f"calculate_{metric['type']}"


def _other_keys(root: Node, more: Sequence[str] = ()) -> Iterator[tuple[str, Node, str]]:
    """Yield (name of the section, section, key) for ``more`` and the keys that are not in the schema."""
    for section, kind in SECTIONS.items():
        node = root.section(section) if section else root
        known = set(keys_of(kind)).difference(more)
        yield from ((section, node, key) for key in node if key not in known)


def name_classes(root: Node, lost: Mapping[str, str]) -> None:
    """Log the file's classes that replace vsr's. Raise OptionError for a class whose module failed to import."""
    tables = (NETWORKS, DATASETS, LOSSES, METRICS, MODELS)
    problems = []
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
