"""Load option files: read, merge or translate, complete, check."""

import logging
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import vsr.registry
from vsr.config import own_sections, received
from vsr.config.base import read_chain
from vsr.config.check import Checker
from vsr.config.doubtful import use_noise_alone, warn_of_doubtful
from vsr.config.dump import to_data
from vsr.config.fields import Component
from vsr.config.from_python import Overrides, override_texts, read_dict
from vsr.config.merging import last_with, merged
from vsr.config.own_folder import in_own_folder
from vsr.config.own_language import CFG_ADVICE, is_cfg, needs_translation
from vsr.config.packaged import Kind, find_demo_data, find_stage, option_file
from vsr.config.reader import Node, OptionError, mapping, plain, read_file, read_override
from vsr.config.rules import check_rules
from vsr.config.schema import Options
from vsr.config.sections.datasets import validation_keys
from vsr.processes import hangs, restarts
from vsr.registry import FORK_LOADERS, SCHEDULERS
from vsr.utils import snapshot
from vsr.utils.plain_trees import tree_leaves
from vsr.utils.source_files import hold_imports

log = logging.getLogger(__name__)


Source = str | Path | Mapping[str, Any] | Options  # see ``load_options``

# The argument of a schedule that holds its length.
_LENGTHS = {
    "CosineAnnealingRestartLR": "periods",
    "CosineAnnealingRestartCyclicLR": "periods",
    "TrueCosineAnnealingLR": "T_max",
    "OneCycleLR": "total_iter",
    "LinearLR": "total_iter",
    "VibrateLR": "total_iter",
}


def load_options(path: Source, overrides: Overrides = (), *, kind: Kind | None = None) -> Options:
    """Read, translate and check options. Data files and checkpoints are not opened.

    A file with ``base: other.yml`` states only what differs from that file, which may have a base, too. The
    options.yml of a run or a test gets the name and the place of the folder that it lies in.

    Args:
        path: A YAML file in the vocabulary of vsr, BasicSR, NAFNet, or EDVR's and mmsr's code of 2019; or FMA-Net's
            experiment.cfg. Or the name of a recipe of vsr: 'demo/edvr_bunny_x4'. Or a dict with the keys of such a
            file, or options that are loaded already.
        overrides: 'key.path=value' (or 'key:path=value') each, applied in this order, with values in YAML; null removes
            a loss, a metric or a data set. Or a dict: {'train.total_iter': 100}.
        kind: What the options are for, 'train' or 'test'. A ``base`` that does not lie beside its file is searched
            among the recipes of this kind, and sets with ``skip_if_missing`` are dropped if they are missing. None:
            all recipes are searched, and all sets stay.

    Raises:
        FileNotFoundError: there is no such file.
        OptionError: the file has errors; lists all of them, one per line.
        ValueError: the file came with weights, and names code that is not the user's own.
    """
    if isinstance(path, Options):
        options = load_options(to_data(path), overrides) if overrides else path
    else:
        options = read_options(path, overrides, kind)[0]
    return options if kind is None else without_missing_sets(options)


def read_options(
    path: str | Path | Mapping[str, Any], overrides: Overrides = (), kind: Kind | None = None
) -> tuple[Options, Node]:
    """Return the options, and the merged nodes of all files and overrides, translated to vsr's keys."""
    problems: list[str] = []
    checker = Checker()
    if not isinstance(path, str | os.PathLike | Mapping):
        raise TypeError(f"options: expected a path, the name of a recipe or a dict, got {type(path).__name__}.")
    source = read_dict(path) if isinstance(path, Mapping) else option_file(path)
    texts = override_texts(overrides)
    changes = _read_overrides(texts, problems)
    files = read_chain(source, changes, kind)
    layers = [*files, *changes]
    _announce_timeout(layers)
    lost = _import_code(layers, checker, is_run=kind is not None)
    own_sections.move_to_extra(layers, problems)
    if needs_translation(layers):
        from vsr.config.dialects.translation import translated

        root = translated(files, changes, lost, checker, problems)
    else:
        root = merged(files, changes, problems)

    own_sections.complete(root)
    _expand_home(root.get("path"))
    find_stage(root)
    received.check_stages(root)
    _expand_protocol(root)
    use_noise_alone(root)
    _fill_schedule_length(root)
    _expand_fast(root)

    options = checker.options(root)
    check_rules(options, root, checker)
    problems = [*checker.lines(), *problems]
    if problems and isinstance(source, Path) and is_cfg(source):
        problems[-1] += CFG_ADVICE
    if problems:
        raise OptionError(problems) from checker.cause
    restarts.remember()
    warn_of_doubtful(root)
    options = _requiring_named_roots(find_demo_data(options), texts)
    return in_own_folder(options, root), root


def check_left_out(options: Options) -> None:
    """Refuse a training if vsr would skip code of the fork that the options name; see ``vsr.compat.train_script``."""
    if options.has_foreign_code:
        FORK_LOADERS.get("check_own_loop")(options)


def _read_overrides(overrides: Sequence[str], problems: list[str]) -> list[Node]:
    changes = []
    for text in overrides:
        try:
            changes.append(read_override(text))
        except OptionError as error:
            problems += error.problems
            continue
        if "base" in changes[-1]:
            _, mark = changes[-1].take("base")
            problems.append(f"{mark}: expected a base in an option file, got an override. Write a file with it.")
    return changes


def _announce_timeout(layers: Sequence[Node]) -> None:
    """Pass dist.timeout to the hang watchdog before the options are checked, because a user's import may hang."""
    for layer in layers:
        seconds = layer.at("dist", "timeout")
        if isinstance(seconds, int | float) and seconds > 0:
            hangs.expect_timeout(seconds)


def _import_code(layers: Sequence[Node], checker: Checker, *, is_run: bool) -> dict[str, str]:
    """Load the fork and the modules that the options name; return the classes that the fork lacks, with the reasons.

    Args:
        is_run: The options are for a training or a test, whose weights may import the same modules later.
    """
    fork, imports = last_with("basicsr", layers), last_with("imports", layers)
    received.check_layers(layers, fork, imports)
    lost = {} if fork.get("basicsr") is None else FORK_LOADERS.get("load_named_fork")(fork)
    checker.import_modules(imports)
    hold_imports(checker.imported)
    if (active := snapshot.current()) and active.classes:
        sections = [plain(layer[key]) for layer in layers for key in layer if last_with(key, layers)[key] is not None]
        active.register({word for word in tree_leaves(sections) if isinstance(word, str)})
    if is_run:
        received.remember_modules(checker.imported, imports)
    return lost


def _expand_home(paths: Any) -> None:
    """Expand ~ in the section ``path``, unless the path exists as it is written. Data sets expand their own."""
    for key, value in paths.items() if isinstance(paths, Node) else ():
        if isinstance(value, str) and not os.path.exists(value):
            paths[key] = os.path.expanduser(value)
        _expand_home(value)


def _expand_protocol(root: Node) -> None:
    """Replace ``val.protocol`` by its metrics and totals; the settings of the file take precedence.

    The key is removed: otherwise the saved options would restore a metric that the file removes. Unknown names stay.
    """
    val = root.section("val")
    if val.get("protocol") not in vsr.registry.PROTOCOLS.names() or not isinstance(val.get("metrics"), Node | None):
        return
    name, mark = val.take("protocol")
    protocol = vsr.registry.PROTOCOLS.get(name)()
    own = val.section("metrics")
    metrics = Node(mark if val.get("metrics") is None else own.mark)
    for key, metric in protocol["metrics"].items():
        metrics.put(key, mapping(mark, **metric), mark)
    for key, metric in own.items():
        if isinstance(metric, Node) and "type" not in metric and key in metrics:  # only some arguments differ
            for argument, value in metric.items():
                metrics[key].put(argument, value, metric.where(argument))
        else:
            metrics.put(key, metric, own.where(key))
    val.put("metrics", metrics, val.where("metrics"))
    if "totals" not in val:
        val.put("totals", protocol["totals"], mark)


def _expand_fast(root: Node) -> None:
    """With train.fast, set precision, channels_last and compile to auto, unless the options state them."""
    if root.at("train", "fast") is True:
        train = root.section("train")
        for key in ("precision", "channels_last", "compile"):
            if key not in train:
                train.put(key, "auto", train.where("fast"))


def _fill_schedule_length(root: Node) -> None:
    """Default the length of a built-in schedule to train.total_iter, so that changing that key alone extends a run."""
    scheduler = root.section("train", "scheduler")
    kind = str(scheduler.get("type"))
    name = _LENGTHS.get(kind)
    total = root.at("train", "total_iter")
    if name and name not in scheduler and total and SCHEDULERS.get(kind).__module__.startswith("vsr."):
        scheduler.put(name, [total] if name == "periods" else total, scheduler.mark)


def _requiring_named_roots(options: Options, overrides: Sequence[str]) -> Options:
    """Turn off ``skip_if_missing`` for sets whose dataroot is overridden, so that a typo in the path is an error."""
    sets = dict(options.datasets)
    for key, section in options.datasets.items():
        names_root = re.compile(rf"\s*datasets[.:]{re.escape(key)}[.:]dataroot")
        if section.skip_if_missing and any(map(names_root.match, overrides)):
            sets[key] = replace(section, skip_if_missing=False)
    return replace(options, datasets=sets)


def without_missing_sets(options: Options) -> Options:
    """Drop the data sets that have ``skip_if_missing`` and whose dataroot does not exist, and warn of each."""
    kept = dict(options.datasets)
    for key, section in options.datasets.items():
        if not section.skip_if_missing:
            continue
        roots = [root for name, root in section.dataset.args.items() if name.startswith("dataroot")]
        missing = [root for root in roots if isinstance(root, str) and not os.path.exists(os.path.expanduser(root))]
        if missing:
            del kept[key]
            is_last = options.train is not None and not validation_keys(kept)
            result = ". Without a validation set, a run has no best weights, and tests take its last ones"
            log.warning("datasets.%s: skipped, as %s does not exist%s", key, missing[0], result if is_last else "")
    return replace(options, datasets=kept)


class _AsStored(Checker):
    """Keeps the arguments of each component as they are written, and needs none of their classes."""

    def _component(self, table_name: str, node: Node, ignore: Iterable[str] = ()) -> Any:
        arguments = {key: plain(value) for key, value in node.items() if key not in ("type", *ignore)}
        return Component(type=str(node.get("type")), args=arguments)


def unchecked_options(file: Path) -> Options:
    """Read the options.yml of a run whose classes may have been edited or deleted. Nothing is imported or checked.

    ``imports`` and ``basicsr`` are dropped if their code came with the run, because a later call would trust them.
    """
    root = read_file(file)
    if strangers := received.received_modules(root.get("imports"), file.parent):
        root["imports"] = [module for module in root["imports"] if module not in strangers]
    if received.is_received_fork(root.get("basicsr"), file.parent):
        root["basicsr"] = None
    return in_own_folder(_AsStored().options(root), root)
