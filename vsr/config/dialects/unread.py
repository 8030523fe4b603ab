"""Remove from an option file of BasicSR the keys that have no effect there, and that vsr would refuse.

BasicSR ignores every key that its code does not read. vsr ignores only the keys that it knows to be unread, and keys
without a value. Any other key may be a typo, which could waste a training run.
"""

import dataclasses
import difflib
import logging
from collections.abc import Iterable, Sequence

from vsr.config.dialects.renames import MOVES, filled, find_paths, ignore, type_of_set
from vsr.config.fields import key_of, keys_of, trait_of
from vsr.config.own_language import SECTIONS
from vsr.config.reader import Node
from vsr.config.schema import WandbOptions
from vsr.registry import DATASETS, is_own

log = logging.getLogger(__name__)


# BasicSR's programs set these, whatever the file says. Option files that were copied from a log have them.
OVERWRITTEN = (
    "auto_resume", "is_train", "rank", "world_size", "root_path", "datasets.*.phase", "path.root", "path.log",
    "path.models", "path.training_states", "path.visualization",
)  # fmt: skip
# Keys of other model classes and data sets. They remain when a user copies an option file and changes the class.
_LEFT_OVER = ("val.crop_size", "val.window_size", "train.use_grad_clip", "datasets.*.task", "dataset_name")
_OF_TRAINING_SETS = ("gt_size", "gt_size_h", "gt_size_w")
_NOT_OF_SINGLE_IMAGES = ("dataroot_gt", "filename_tmpl")


def drop_unread(root: Node) -> None:
    """Remove the keys without effect from the merged and translated file."""
    _drop(root, _matching(root, OVERWRITTEN), "BasicSR overwrites it, too")
    _drop(root, _matching(root, _LEFT_OVER, but_own_sets=True))
    if root.get("network_d") is None:
        _drop(root, _matching(root, _of_discriminator()))
    if isinstance(root.get("dist"), bool):
        _drop(root, [("dist",)], "BasicSR overwrites it, too")
    _drop_of_sets(root)
    known = keys_of(WandbOptions)
    others = [path for path in find_paths(root, ["logger", "wandb", "*"]) if not _is_near(path[-1], known)]
    _drop(root, others, "BasicSR reads only project and resume_id")
    _drop_empty(root)


def drop_outdated(layer: Node, *, of_fork: bool) -> None:
    """Remove keys in their old place if the file also has them in the new one.

    BasicSR's own files have both only for tests (save_img, suffix). Other duplicates are errors, except in a fork.
    """
    moves = MOVES if of_fork else {old: MOVES[old] for old in ("save_img", "suffix")}
    for old, new in moves.items():
        for path in find_paths(layer, old.split(".")):
            if find_paths(layer, filled(new, path)):
                _drop(layer, [path])


def _of_discriminator() -> list[str]:
    """Return the key paths that BasicSR reads only if there is a network_d."""
    fields = [(name, field) for name, section in SECTIONS.items() for field in dataclasses.fields(section)]
    return [f"{name}.{key_of(field)}" for name, field in fields if trait_of(field).needs_d and trait_of(field).basicsr]


def _drop_of_sets(root: Node) -> None:
    for _, name, key in find_paths(root, ["datasets", "*", "*"]):
        kind = type_of_set(root, name)
        is_idle = name != "train" and key in _OF_TRAINING_SETS
        is_idle |= kind == "SingleImageDataset" and key in _NOT_OF_SINGLE_IMAGES
        is_idle |= key == "scale" and "scale" in root
        if is_idle and not is_own(DATASETS, kind):
            _drop(root, [("datasets", name, key)])


def _drop_empty(root: Node) -> None:
    """Remove keys without a value that vsr does not have, or for which it needs a value."""
    for section, kind in SECTIONS.items():
        above = (section,) if section else ()
        defaults = {key_of(field): field.default for field in dataclasses.fields(kind)}
        node = root.section(*above)
        for key in [key for key, value in node.items() if value is None]:
            if key.startswith("strict_load") and node.get(f"pretrain_network_{key[-1]}"):
                log.info("%s: null is read as false, as in BasicSR", node.where(key))
                node[key] = False
            elif type(defaults.get(key)) in (bool, int, float, str) or not _is_near(key, defaults):
                _drop(root, [(*above, key)], "it has no value")


def _is_near(key: str, known: Iterable[str]) -> bool:
    """Return whether a key is a known one, or looks like a typo of one."""
    return bool(difflib.get_close_matches(key, list(known), cutoff=0.8))


def _matching(root: Node, patterns: Iterable[str], *, but_own_sets: bool = False) -> list[tuple[str, ...]]:
    paths = [path for pattern in patterns for path in find_paths(root, pattern.split("."))]
    of_own_sets = [path for path in paths if path[0] == "datasets" and is_own(DATASETS, type_of_set(root, path[1]))]
    return [path for path in paths if not (but_own_sets and path in of_own_sets)]


def _drop(root: Node, paths: Iterable[Sequence[str]], reason: str = "BasicSR does not use it here") -> None:
    for *above, key in paths:
        ignore(root.section(*above), [key], reason)
