"""Call all translators: files and overrides in any mixture of dialects become one file with vsr's keys.

Some keys of other programs can only be translated together with their neighbours: ``--set tile.tile_size=128`` means
nothing without the file's ``tile_pad``. So such a key of an override, or of a file with a base, is first moved into the
file that has its neighbours.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from vsr.config.check import Checker
from vsr.config.dialects import forks, unread
from vsr.config.dialects.basicsr import refuse_absent, translate
from vsr.config.dialects.edvr_2019 import gpus_of_2019
from vsr.config.dialects.realesrgan import DEGRADATION_KEYS, SHARPENING_KEYS
from vsr.config.dialects.renames import MOVES, find_paths
from vsr.config.merging import keep_batch_of_recipe, last_with, mark_merging, merge
from vsr.config.own_language import MODEL_TYPES
from vsr.config.reader import Mark, Node

# Each group is translated as a whole. '*' matches every key of a level.
_OF_NETWORKS = ("mode", "group", "act_type", "norm_type", "scale", "upscale")
_OF_REALESRGAN = [f"{key}{order}" for key in DEGRADATION_KEYS for order in ("", "2")]
_GROUPS = (
    ["tile.tile_size", "tile.tile_pad"],
    ["val.grids", "val.crop_size_h", "val.crop_size_w", "val.crop_size_h_ratio", "val.crop_size_w_ratio"],
    ["train.mixing_augs.mixup", "train.mixing_augs.mixup_beta", "train.mixing_augs.use_identity"],
    [f"train.beta{number}{which}" for number in "12" for which in ("", "_G", "_D")],
    ["train.lr_scheme", "train.T_period", "train.restarts", "train.restart_weights"],
    ["gt_size", "high_order_degradation", *SHARPENING_KEYS, *_OF_REALESRGAN]
    + [f"datasets.train.{key}" for key in _OF_REALESRGAN],
    *([f"train.{key}"] for key in ("mixup", "pixel_criterion", "gan_type")),
    *([f"network_g.{key}"] for key in ("predeblur", "ema_decay")),
    *([f"network_{which}.{key}"] for which in "GD" for key in (f"which_model_{which}", *_OF_NETWORKS)),
    *([f"datasets.*.{key}"] for key in ("meta_info_file", "use_duf_downsampling")),  # a missing list becomes `clips`
)

KeyPath = tuple[str, ...]


def translated(
    files: Sequence[Node], overrides: Sequence[Node], lost: Mapping[str, str], checker: Checker, problems: list[str]
) -> Node:
    """Translate the files and overrides to vsr's keys, and merge them as ``vsr.config.merging.merged`` does.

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

    moved, gpus = _move_down(layers), gpus_of_2019(layers)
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
    """Return the value in the translated section ``below`` that corresponds to the untranslated ``key``."""
    losses = below.get("losses")
    if key.endswith("_opt") and isinstance(losses, Node):
        return losses.get(key.removesuffix("_opt"))
    return below.get(MOVES.get(key, key))


def _move_down(layers: Sequence[Node]) -> dict[Mark, int]:
    """Move each dependent key into the nearest lower layer that has a key of its group.

    Args:
        layers: The files, from the lowest base, and then the overrides; not translated yet.

    Returns:
        The number of the layer that each moved key came from, by its mark.
    """
    moved = {}
    for number, layer in enumerate(layers[1:], 1):
        for path, group in list(_dependent_keys(layer)):
            home = _home(path, group, layer, layers[:number])
            if home is not None:
                value, mark = _take(layer, path)
                _set(home, path, value, mark)
                moved[mark] = number
    return moved


def _dependent_keys(layer: Node) -> Iterator[tuple[KeyPath, list[KeyPath]]]:
    """Yield the paths of a layer's dependent keys, each with those of its group."""
    for group in _GROUPS:
        for pattern in group:
            for path in find_paths(layer, pattern.split(".")):
                yield path, [path] if len(group) == 1 else [tuple(each.split(".")) for each in group]


def _home(path: KeyPath, group: Sequence[KeyPath], layer: Node, below: Sequence[Node]) -> Node | None:
    """Return the layer with a key of the group; None if there is none, or if a higher layer replaces its section."""
    above = [layer]
    for lower in reversed(below):
        if any(find_paths(lower, each) for each in group):
            return None if any(_replaces(upper, lower, path[:-1]) for upper in above) else lower
        above.append(lower)
    return None


def _replaces(upper: Node, lower: Node, section: KeyPath) -> bool:
    """Return whether a layer replaces or removes a section of a lower one, or a section around it."""
    new: Any = upper
    old: Any = lower
    for key in section:
        if key not in new or new.where(key).empty:
            return False
        new, old = new[key], old.get(key)
        if not isinstance(new, Node) or not isinstance(old, Node):
            return not isinstance(new, Node) or old is not None
        if upper.on_path and not new.on_path:  # an override of the whole section
            return True
        types = ("type", "which_model_G", "which_model_D")
        if not upper.on_path and any(name in new and new[name] != old.get(name) for name in types):
            return True
    return False


def _take(node: Node, path: KeyPath) -> tuple[Any, Mark]:
    """Remove a key, and the sections that had nothing else."""
    if len(path) == 1:
        return node.take(path[0])
    taken = _take(node[path[0]], path[1:])
    if not node[path[0]]:
        node.take(path[0])
    return taken


def _set(node: Node, path: KeyPath, value: Any, mark: Mark) -> None:
    for key in path[:-1]:
        if node.get(key) is None:
            node.put(key, Node(mark, on_path=node.on_path), mark)
        node = node[key]
    node.put(path[-1], value, mark)
