"""Sections of option files that users' model classes name in ``option_sections``; they are kept in ``extra``."""

from collections.abc import Sequence
from typing import Any

import vsr.registry
from vsr.config.fields import keys_of
from vsr.config.merging import put
from vsr.config.reader import Node
from vsr.config.schema import Options
from vsr.registry import is_own


def sections_of(model_class: Any) -> list[str]:
    """Return the ``option_sections`` of a model class and of its base classes."""
    sections: list[str] = []
    for kind in getattr(model_class, "__mro__", [model_class]):
        named = getattr(kind, "option_sections", ())
        sections += [named] if isinstance(named, str) else named
    return list(dict.fromkeys(sections))


def own_sections(model_type: Any) -> list[str]:
    """Return the sections that a model class reads, and that are no options of vsr."""
    if not is_own(vsr.registry.MODELS, model_type):
        return []
    return [name for name in sections_of(vsr.registry.MODELS.get(model_type)) if name not in keys_of(Options)]


def move_to_extra(layers: Sequence[Node], problems: list[str]) -> None:
    """Move the sections of all model classes to ``extra``, in each file and override.

    An override of such a section then also applies to a run's options.yml, which stores the section in ``extra``.
    """
    for name in _of_all_models():
        for layer in (layer for layer in layers if name in layer):
            put(layer, ["extra", name], *layer.take(name), problems)


def complete(root: Node) -> None:
    """Remove null sections from ``extra``. Add an empty one for each missing section that the model class reads."""
    extra = root.get("extra")
    if isinstance(extra, Node):
        removed = [name for name in _of_all_models() if name in extra and extra[name] is None]
        for name in removed:
            extra.take(name)
        if removed and not extra:
            root.take("extra")
    for name in own_sections(root.get("model_type")):
        if not isinstance(extra, Node) or name not in extra:
            put(root, ["extra", name], Node(root.where(name)), root.where(name), [])


def _of_all_models() -> list[str]:
    return sorted({name for model in vsr.registry.MODELS.names() for name in own_sections(model)})
