"""Find the option files that an option file names: its ``base`` and its earlier stage.

A file of the user's comes first. Then come vsr's recipes, so that a copy of a recipe works in any folder.
"""

import logging
import os
from pathlib import Path, PurePath
from typing import Literal

from vsr.config.packaged import RECIPES, find_recipe, recipe_names
from vsr.config.reader import Mark, Node, OptionError
from vsr.utils.files import same_file
from vsr.utils.names import OPTIONS

log = logging.getLogger(__name__)

Kind = Literal["train", "test"]  # the folders of the recipes


def find_base(name: str, file: Path | None, mark: Mark, kind: Kind | None) -> Path:
    """Return the base that an option file names; if there is none, the place where it was expected.

    Args:
        name: The value of ``base``.
        file: The file that names it; None: a dict, whose paths begin in the current folder.
        mark: The place of ``base``.
        kind: The recipes to search first; None: all.

    Raises:
        OptionError: Several recipes have this name.
    """
    beside = _beside(os.path.expanduser(name), file)
    if os.path.exists(beside) and not _is_same(beside, file):
        return beside
    if recipe := find_recipe(name):
        return recipe
    recipe = _search(name, mark, kind)
    return beside if recipe is None else recipe


def _beside(name: str, file: Path | None) -> Path:
    """Return a path relative to a file. With links: beside the file, beside its target, or along the typed path."""
    if file is None:
        return Path(name)
    typed = Path(os.path.normpath(file.parent / name))  # 'link/..' is not the folder that holds the link
    for place in (file.parent / name, file.resolve().parent / name):
        if os.path.exists(place):
            return typed if os.path.exists(typed) and same_file(typed, place) else place.parent.resolve() / place.name
    return typed


def find_stage(root: Node) -> None:
    """Complete path.pretrain_network_g.stage of merged options, if the current folder does not have that file.

    Raises:
        OptionError: Several recipes have this name.
    """
    paths = root.get("path")
    start = paths.get("pretrain_network_g") if isinstance(paths, Node) else None
    if not isinstance(start, Node) or not isinstance(start.get("stage"), str):
        return
    name, mark = start["stage"], start.where("stage")
    file = mark.file
    if file is not None and (file.name == OPTIONS or file.resolve().is_relative_to(RECIPES)) and find_recipe(name):
        return  # a recipe or a run means what it says, whatever lies beside it
    own = _own_stage(name, file)
    if os.path.exists(os.path.expanduser(name)):
        if own is not None and not _is_same(own, Path(name).expanduser()):
            log.info("%s: using %s, not %s, which lies beside this file. To use that, name it", mark, name, own)
    elif own is not None:
        log.info("%s: using %s, which lies beside this file", mark, own)
        start["stage"] = str(own)
    elif recipe := find_recipe(name):
        log.info("%s: using the recipe %s", mark, recipe)
    elif recipe := _search(name, mark, "train"):
        start["stage"] = recipe.relative_to(RECIPES).with_suffix("").as_posix()  # valid in every installation


def _own_stage(name: str, file: Path | None) -> Path | None:
    """Return the earlier stage beside the file that names it; a user's copy of a recipe counts, too."""
    if file is None:
        return None
    recipe = find_recipe(name)
    places = [_beside(each, file) for each in (name, *([recipe.name] if recipe else []))]
    return next((place for place in places if os.path.isfile(place) and not _is_same(place, file)), None)


def _search(name: str, mark: Mark, kind: Kind | None) -> Path | None:
    """Return the recipe whose path ends with ``name``: one of this kind, or else of any kind."""
    parts = [part for part in PurePath(name).parts if part != ".."]
    ending = "/" + "/".join(parts).removesuffix(".yml")
    matches = [recipe for recipe in recipe_names() if f"/options/{recipe}".endswith(ending)]
    matches = [recipe for recipe in matches if recipe.startswith(f"{kind}/")] or matches
    if len(matches) > 1:
        raise OptionError(
            [
                f"{mark}: expected a file of yours or one recipe, got {name}, which is the name of "
                f"{' and '.join(matches)}. Write one of these names."
            ]
        )
    if not matches:
        return None
    recipe = RECIPES / f"{matches[0]}.yml"
    log.info("%s: you have no file %s; using the recipe %s (%s)", mark, name, matches[0], recipe)
    return recipe


def _is_same(path: Path, other: Path | None) -> bool:
    return other is not None and os.path.exists(other) and same_file(path, other)
