"""Load option files: read, translate, merge, override, check."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from vsr.config import own_sections, received
from vsr.config.base import mark_merging, merge, read_chain
from vsr.config.check import Checker
from vsr.config.dialects import forks, unread
from vsr.config.dialects.basicsr import MODEL_TYPES, refuse_absent, translate
from vsr.config.dialects.dependent import move_down
from vsr.config.dialects.edvr_2019 import gpus_of_2019
from vsr.config.dialects.fmanet_cfg import CFG_ADVICE, is_cfg
from vsr.config.doubtful import use_noise_alone, warn_of_doubtful
from vsr.config.dump import to_data
from vsr.config.from_python import Overrides, override_texts, read_dict
from vsr.config.missing_sets import requiring_named_roots, without_missing_sets
from vsr.config.named_files import Kind, find_stage
from vsr.config.own_folder import in_own_folder
from vsr.config.packaged import find_demo_data, option_file
from vsr.config.protocols import expand_protocol
from vsr.config.reader import Node, OptionError, read_override
from vsr.config.rules import check_rules
from vsr.config.schedule_length import fill_schedule_length
from vsr.config.schema import Options
from vsr.processes import hangs

Source = str | Path | Mapping[str, Any] | Options  # see ``load_options``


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
    root = _merged(source, texts, kind, problems, checker)
    _expand_home(root.get("path"))
    find_stage(root)
    received.check_stages(root)
    refuse_absent(root)
    expand_protocol(root)
    use_noise_alone(root)
    fill_schedule_length(root)
    options = checker.options(root)
    check_rules(options, root, checker)
    problems = [*checker.lines(), *problems]
    if problems and isinstance(source, Path) and is_cfg(source):
        problems[-1] += CFG_ADVICE
    if problems:
        raise OptionError(problems) from checker.cause
    warn_of_doubtful(root)
    options = requiring_named_roots(find_demo_data(options), texts)
    return in_own_folder(options, root), root


def _merged(
    source: Path | Node, overrides: Sequence[str], kind: Kind | None, problems: list[str], checker: Checker
) -> Node:
    """Translate the files and the overrides, and merge them in their order."""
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
    files = read_chain(source, changes, kind)
    root, *above = layers = [*files, *changes]
    moved, gpus = move_down(layers), gpus_of_2019(layers)
    _announce_timeout(layers)
    code = _import_code(layers, checker, is_run=kind is not None)
    own_sections.move_to_extra(layers, problems)
    of_basicsr = bool(code) or checker.of_fork or any(str(layer.get("model_type")) in MODEL_TYPES for layer in layers)
    for layer in layers:
        if code:
            forks.keep_as_written(layer, code, problems)
        if of_basicsr:
            unread.drop_outdated(layer, of_fork=checker.of_fork)
    translate(root, problems)
    for number, layer in enumerate(above, 1):
        is_file = number < len(files)
        if is_file:
            mark_merging(layer, root)
        translate(layer, problems, over=root, gpus_2019=gpus)
        merge(root, layer, problems, is_file=is_file, keep={mark for mark in moved if moved[mark] > number})
    own_sections.complete(root)
    if of_basicsr:
        unread.drop_unread(root)
    if code or checker.of_fork:
        forks.drop_unknown(root, warn=code is None)
    if code and code.independent:
        forks.name_the_unnamed(root)
    if checker.of_fork:
        forks.complete_sets(root)
    if checker.of_fork and "METRICS" not in checker.unchecked:
        forks.rename_metrics(root)
    return root


def _announce_timeout(layers: Sequence[Node]) -> None:
    """Give dist.timeout to the watch for hangs before the options are checked: an import of the user's may hang."""
    for layer in layers:
        section = layer.get("dist")
        seconds = section.get("timeout") if isinstance(section, Mapping) else None
        if isinstance(seconds, int | float) and seconds > 0:
            hangs.expect_timeout(seconds)


def _import_code(layers: Sequence[Node], checker: Checker, *, is_run: bool) -> forks.OwnCode | None:
    """Load the fork and the modules that the options name: the translation depends on their classes.

    Args:
        is_run: The options are for a training or a test, whose weights may import the same modules later.
    """
    fork, imports, model = (
        next((layer for layer in reversed(layers) if key in layer), layers[0])
        for key in ("basicsr", "imports", "model_type")
    )
    received.check_layers(layers, fork, imports)
    lost = forks.load_fork(fork)
    checker.import_modules(imports)
    if is_run:
        received.remember_modules(checker.imported, imports)
    for layer in layers:
        forks.name_classes(layer, lost)
    code = forks.code_of(model.get("model_type"))
    checker.of_fork = fork.get("basicsr") is not None
    checker.own_step = code is not None and code.steps
    checker.unchecked = forks.unchecked_tables(code)
    return code


def _expand_home(paths: Any) -> None:
    """Expand ~ in the section ``path``, unless the path exists as it is written. Data sets expand their own."""
    for key, value in paths.items() if isinstance(paths, Node) else ():
        if isinstance(value, str) and not os.path.exists(value):
            paths[key] = os.path.expanduser(value)
        _expand_home(value)
