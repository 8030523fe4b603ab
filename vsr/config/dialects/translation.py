"""The door to all translators: files and overrides in any mixture of dialects become one file in vsr's language."""

from collections.abc import Mapping, Sequence
from typing import Any

from vsr.config.base import keep_batch_of_recipe, last_with, mark_merging, merge
from vsr.config.check import Checker
from vsr.config.dialects import forks, unread
from vsr.config.dialects.basicsr import refuse_absent, translate
from vsr.config.dialects.dependent import move_down
from vsr.config.dialects.edvr_2019 import gpus_of_2019
from vsr.config.dialects.renames import MOVES
from vsr.config.own_language import MODEL_TYPES
from vsr.config.reader import Node


def translated(
    files: Sequence[Node], overrides: Sequence[Node], lost: Mapping[str, str], checker: Checker, problems: list[str]
) -> Node:
    """Return what ``vsr.config.base.merged`` would, if all files and overrides were in vsr's language.

    Args:
        lost: The classes that a fork lacks because their files could not be imported, each with the reason.
        checker: Its attributes are set to the checks that a fork and its model class need.
        problems: Errors are appended to it.
    """
    layers = [*files, *overrides]
    for layer in layers:
        forks.name_classes(layer, lost)
    code = forks.code_of(last_with("model_type", layers).get("model_type"))
    of_fork = checker.of_fork = last_with("basicsr", layers).get("basicsr") is not None
    checker.own_step = code is not None and code.steps
    checker.unchecked = forks.unchecked_tables(code)
    of_basicsr = bool(code) or of_fork or any(str(layer.get("model_type")) in MODEL_TYPES for layer in layers)

    moved, gpus = move_down(layers), gpus_of_2019(layers)
    for layer in layers:
        if code:
            forks.keep_as_written(layer, code, problems)
        if of_basicsr:
            unread.drop_outdated(layer, of_fork=of_fork)

    # The meaning of a key may depend on the layers below, so each layer is translated just before it is merged.
    root, *above = layers
    translate(root, problems)
    for number, layer in enumerate(above, 1):
        is_file = number < len(files)
        if is_file:
            mark_merging(layer, root, _counterpart)  # before the translation, which may rename sections
        translate(layer, problems, over=root, gpus_2019=gpus)
        keep_batch_of_recipe(root, layer, [*files[number:], *overrides])
        merge(root, layer, problems, is_file=is_file, keep={mark for mark in moved if moved[mark] > number})

    if of_basicsr:
        unread.drop_unread(root)
    if code or of_fork:
        forks.drop_unknown(root, warn=code is None)
    if code and code.independent:
        forks.name_the_unnamed(root)
    if of_fork:
        forks.complete_sets(root)
    if of_fork and "METRICS" not in checker.unchecked:
        forks.rename_metrics(root)
    refuse_absent(root)
    return root


def _counterpart(below: Node, key: str) -> Any:
    """Return what a translated section has for a key that is not translated yet."""
    losses = below.get("losses")
    if key.endswith("_opt") and isinstance(losses, Node):
        return losses.get(key.removesuffix("_opt"))
    return below.get(MOVES.get(key, key))
