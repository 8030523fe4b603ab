"""Substitutes for PyTorch's private pytree functions, which handle values nested in lists, tuples and dicts."""

from collections.abc import Callable, Iterable
from typing import Any


def tree_map(function: Callable[..., Any], tree: Any, *others: Any) -> Any:
    """Apply ``function`` to each leaf, with the matching leaves of ``others`` as further arguments. Keep the layout."""
    if isinstance(tree, dict):
        mapped = tree.copy()  # keeps the class
        for key, value in tree.items():
            mapped[key] = tree_map(function, value, *(other[key] for other in others))
        return mapped
    is_named_tuple = isinstance(tree, tuple) and hasattr(tree, "_fields")
    if is_named_tuple or type(tree) in (list, tuple):
        items = [tree_map(function, *at_place) for at_place in zip(tree, *others, strict=True)]
        return type(tree)(*items) if is_named_tuple else type(tree)(items)
    return function(tree, *others)


def tree_map_only(kind: type, function: Callable[[Any], Any], tree: Any) -> Any:
    """Apply ``function`` to the leaves of one class, and keep the other leaves."""
    return tree_map(lambda leaf: function(leaf) if isinstance(leaf, kind) else leaf, tree)


def tree_leaves(tree: Any) -> list[Any]:
    """Return the leaves, depth first. ``None`` is a leaf."""
    return tree_flatten(tree)[0]


def tree_flatten(tree: Any) -> tuple[list[Any], Any]:
    """Return the leaves, and the layout: the tree with ``None`` for each leaf."""
    leaves: list[Any] = []
    layout = tree_map(leaves.append, tree)
    return leaves, layout


def tree_unflatten(leaves: Iterable[Any], layout: Any) -> Any:
    """Return the tree that has these leaves in the layout of ``tree_flatten``."""
    remaining = iter(leaves)
    return tree_map(lambda _: next(remaining), layout)
