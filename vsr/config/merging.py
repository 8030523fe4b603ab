"""Merge an option file into its base, and overrides into the result. ``base.py`` reads these files."""

import logging
from collections.abc import Callable, Collection, Sequence
from typing import Any

from vsr.config.reader import Mark, Node, plain, show

log = logging.getLogger(__name__)

BATCH_OF_RECIPE = "reference_batch_per_gpu"

Counterpart = Callable[[Node, str], Any]  # (section of the base, key of the inheriting file) -> the base's value


def last_with(key: str, layers: Sequence[Node]) -> Node:
    """Return the file or override whose value of a top-level key applies; the first one if none has the key."""
    return next((layer for layer in reversed(layers) if key in layer), layers[0])


def merged(files: Sequence[Node], overrides: Sequence[Node], problems: list[str]) -> Node:
    """Merge a chain of files, and then the overrides, into the first file. Return that file."""
    root, *above = [*files, *overrides]
    for number, layer in enumerate(above, 1):
        is_file = number < len(files)
        if is_file:
            mark_merging(layer, root)
        keep_batch_of_recipe(root, layer, [*files[number:], *overrides])
        merge(root, layer, problems, is_file=is_file)
    return root


def keep_batch_of_recipe(root: Node, layer: Node, others: Sequence[Node]) -> None:
    """Record the recipe's batch size as train.reference_batch_per_gpu if ``layer`` changes batch_size_per_gpu.

    Do nothing if ``layer`` or ``others`` also set the total batch size or that of later phases: that is a new recipe.
    """
    train = root.section("train")
    total = train.get("reference_batch")
    before, now = (each.at("datasets", "train", "batch_size_per_gpu") for each in (root, layer))
    if total is None or type(before) is not int or now in (None, before) or train.get(BATCH_OF_RECIPE) is not None:
        return

    def has_own_batches(each: Node) -> bool:
        stated, data = each.section("train"), each.section("datasets", "train")
        has_phases = "mini_batch_sizes" in data or any(
            isinstance(entry, Node) and "batch_size_per_gpu" in entry for entry in data.section("schedule").values()
        )
        return has_phases or BATCH_OF_RECIPE in stated or stated.get("reference_batch", total) != total

    is_overridden = train.where("reference_batch").is_override  # by an earlier override, which is merged already
    if not (is_overridden or any(map(has_own_batches, [layer, *others]))):
        train.put(BATCH_OF_RECIPE, before, root.section("datasets", "train").where("batch_size_per_gpu"))


def mark_merging(layer: Node, below: Node, counterpart: Counterpart = Node.get) -> None:
    """Mark the sections of a file that are merged with those of its base, ``below``, as in an override."""
    _drop_empty_sections(layer, below, counterpart)
    layer.on_path = True
    for key, value in layer.items():
        if isinstance(value, Node) and isinstance(counterpart(below, key), Node):
            _mark_all(value)


def _drop_empty_sections(layer: Node, below: Node, counterpart: Counterpart) -> None:
    """Keep a section of the base where the file has only its heading, as when all entries are commented out."""
    for key, value in list(layer.items()):
        there = counterpart(below, key)
        if isinstance(there, Node) and layer.where(key).empty:
            _, mark = layer.take(key)
            log.info("%s: is empty, so the section of the base is kept. To remove it, write null", mark)
        elif isinstance(there, Node) and isinstance(value, Node) and _fit_together(value, there):
            _drop_empty_sections(value, there, counterpart)


def _mark_all(node: Node) -> None:
    node.on_path = True
    for value in node.values():
        if isinstance(value, Node):
            _mark_all(value)


def merge(root: Node, layer: Node, problems: list[str], *, is_file: bool = False, keep: Collection[Mark] = ()) -> None:
    """Merge an override, or an option file with a base, into ``root``. Log the entries that this discards.

    A component of a file (a mapping with a ``type``) replaces a component of another type completely. An override
    replaces it only if it sets the whole component: ``--set network_g.type=X`` keeps the other arguments.

    ``keep`` has the marks of values in ``root`` that come from later layers, and so take precedence.
    """
    for key, value in layer.items():
        target: Any = root.get(key)
        if not (isinstance(value, Node) and value.on_path) or (is_file and not _fit_together(value, target)):
            if key in root and root.where(key) in keep:
                log.info("%s: overruled by %s", layer.where(key), root.where(key))
                continue
            if key in root:
                _log_loss(target, root.where(key), value, layer.where(key))
            root.put(key, value, layer.where(key))
            continue
        if target is None:
            target = Node(value.mark)
            root.put(key, target, value.mark)
        if isinstance(target, Node):
            merge(target, value, problems, is_file=is_file, keep=keep)
        else:
            where = value.mark.source
            problems.append(f"{where}: expected a mapping at {value.mark.path}, got {show(target)}. Set all of it.")


def _log_loss(old: Any, old_mark: Mark, new: Any, mark: Mark) -> None:
    """Log a replacement that does more than change the value of a file: it removes entries, or undoes an override."""
    if old is None or plain(old) == plain(new):
        return
    if old_mark.is_override:
        log.info("%s: overruled by %s", old_mark, mark)
    elif isinstance(old, Node):
        lost = [key for key in old if old[key] is not None and not (isinstance(new, Node) and key in new)]
        if lost:
            verb = "removes" if new is None else "replaces"
            log.info("%s: %s the section at %s, with its keys %s", mark, verb, old_mark.source, ", ".join(lost))
    elif new is None:
        removed = _named(old) if isinstance(old, list) else old
        log.info("%s: removes %s, set at %s", mark, show(removed), old_mark.source)
    elif isinstance(old, list) and isinstance(new, list):
        gone = _named([entry for entry in old if entry not in new])
        if any(isinstance(entry, str) for entry in gone):  # names and components, not numbers such as milestones
            log.info("%s: replaces the list at %s, with its entries %s", mark, old_mark.source, show(gone))


def _named(entries: list[Any]) -> list[Any]:
    """Return the entries of a list, with the name of its type instead of each component."""
    return [entry.get("type") if isinstance(entry, Node) else entry for entry in entries]


def _fit_together(value: Node, target: Any) -> bool:
    """Return whether a section of a file is merged with the existing value ``target`` or replaces it."""
    return target is None or (isinstance(target, Node) and value.get("type", target.get("type")) == target.get("type"))


def put(root: Node, keys: Sequence[str], value: Any, mark: Mark, problems: list[str]) -> None:
    """Set ``value`` at the path ``keys`` below ``root``, and create missing sections."""
    node: Any = root
    for key in keys[:-1]:
        if node.get(key) is None:
            section = Node(Mark(mark.source, node.mark.below(key).path, mark.line), on_path=root.on_path)
            node.put(key, section, section.mark)
        node = node[key]
        if not isinstance(node, Node):
            return  # reported by the check of the section
    if keys[-1] in node and value is None:  # an empty key in one place, and a value in the other
        return
    if node.get(keys[-1]) is not None:
        name, there = ".".join(keys), node.where(keys[-1])
        problems.append(f"{mark}: expected {name} once, got it twice. See {there}.")
    else:
        node.put(keys[-1], value, mark)
