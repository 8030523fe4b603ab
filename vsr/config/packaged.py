"""Find option files from any working folder: the named file, its ``base`` and its earlier stage.

A user's file takes precedence over the recipes that ship with vsr. The recipes are searched next, so that a copy of a
recipe works in any folder. The demo data ship with vsr, too.
"""

import dataclasses
import difflib
import logging
import os
from collections.abc import Mapping
from pathlib import Path, PurePath
from typing import Any, Literal

from vsr.config.reader import Mark, Node, OptionError
from vsr.config.schema import Options
from vsr.utils import snapshot
from vsr.utils.files import same_file
from vsr.utils.names import OPTIONS
from vsr.utils.text import pasted_hint

log = logging.getLogger(__name__)

Kind = Literal["train", "test"]  # the folders of the recipes

_PACKAGE = Path(__file__).resolve().parents[1]
_SHARE = _PACKAGE / "share"  # setup.py creates it for wheels; in a checkout the folders are next to the package
INSTALLED = _SHARE.is_dir()
ROOT = _SHARE if INSTALLED else _PACKAGE.parent
RECIPES = ROOT / "options"
DEMO_DATA = "datasets/demo/"  # path of the demo data in option files, relative to ROOT


def recipe_names() -> list[str]:
    """Return the name of every recipe: its path below options/, without suffix."""
    return sorted(path.relative_to(RECIPES).with_suffix("").as_posix() for path in RECIPES.rglob("*.yml"))


def find_recipe(name: str | Path) -> Path | None:
    """Return the option file of a recipe: 'demo/edvr_bunny_x4', or 'options/demo/edvr_bunny_x4.yml'."""
    stem = _plain(name)
    return RECIPES / f"{stem}.yml" if stem in recipe_names() else None


def option_file(name: str | Path) -> Path:
    """Return the option file for a path or the name of a recipe; an existing path takes precedence."""
    for path in (name, os.path.expanduser(name)):
        if snapshot.exists(path):  # Path.exists raises an error for a name that is too long
            return Path(path)
    if recipe := find_recipe(name):
        return recipe
    stem, names = _plain(name), recipe_names()
    near = [each for each in names if PurePath(each).name == stem] or difflib.get_close_matches(stem, names, n=3)
    hint = f"Did you mean {' or '.join(near)}?" if near else "`vsr recipes list` prints the recipes."
    hint += pasted_hint(str(name))
    raise FileNotFoundError(f"{name}: expected an option file or the name of a recipe, found neither. {hint}")


def _plain(name: str | Path) -> str:
    return PurePath(name).as_posix().removeprefix("options/").removesuffix(".yml")


def find_base(name: str, file: Path | None, mark: Mark, kind: Kind | None) -> Path:
    """Return the path of the base that an option file names. If it is not found, return the expected path.

    Args:
        name: The value of ``base``.
        file: The file that names it; None: a dict, whose paths begin in the current folder.
        mark: The place of ``base``.
        kind: The recipes to search first; None: all.

    Raises:
        OptionError: Several recipes have this name.
    """
    beside = _beside(os.path.expanduser(name), file)
    if snapshot.exists(beside) and not is_same(beside, file):
        return beside
    if recipe := find_recipe(name):
        return recipe
    recipe = _search(name, mark, kind)
    return beside if recipe is None else recipe


def _beside(name: str, file: Path | None) -> Path:
    """Resolve a path relative to a file. With symlinks, try the link's folder, the target's, then the typed path."""
    if file is None:
        return Path(name)
    typed = Path(os.path.normpath(file.parent / name))  # 'link/..' is not the folder that holds the link
    for place in (file.parent / name, file.resolve().parent / name):
        if snapshot.exists(place):
            return typed if is_same(place, typed) else place.parent.resolve() / place.name
    return typed


def start_of(layer: Node) -> Node | None:
    """Return path.pretrain_network_g, if it names a stage."""
    start = layer.section("path", "pretrain_network_g")
    return start if isinstance(start.get("stage"), str) else None


def find_stage(root: Node) -> None:
    """Complete path.pretrain_network_g.stage of merged options, if the current folder does not have that file.

    Raises:
        OptionError: Several recipes have this name.
    """
    start = start_of(root)
    if start is None:
        return
    name, mark = start["stage"], start.where("stage")
    file = mark.file
    if file is not None and (file.name == OPTIONS or file.resolve().is_relative_to(RECIPES)) and find_recipe(name):
        return  # in a recipe or a run, the name means the recipe, even if such a file lies beside it
    own = _own_stage(name, file)
    if snapshot.exists(os.path.expanduser(name)):
        if own is not None and not is_same(own, Path(name).expanduser()):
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
    return next((place for place in places if snapshot.is_file(place) and not is_same(place, file)), None)


def _search(name: str, mark: Mark, kind: Kind | None) -> Path | None:
    """Return the recipe whose path ends with ``name``: one of this kind, or else of any kind."""
    parts = [part for part in PurePath(name).parts if part != ".."]
    ending = "/" + "/".join(parts).removesuffix(".yml")
    matches = [recipe for recipe in recipe_names() if f"/options/{recipe}".endswith(ending)]
    matches = [recipe for recipe in matches if recipe.startswith(f"{kind}/")] or matches
    if len(matches) > 1:
        got = f"{name}, which is the name of {' and '.join(matches)}"
        raise OptionError([f"{mark}: expected a file of yours or one recipe, got {got}. Write one of these names."])
    if not matches:
        return None
    recipe = RECIPES / f"{matches[0]}.yml"
    log.info("%s: you have no file %s; using the recipe %s (%s)", mark, name, matches[0], recipe)
    return recipe


def is_same(path: Path, other: Path | None) -> bool:
    """Return whether two paths are the same option file, even if it now exists only in the active code snapshot."""
    if other is None or not snapshot.exists(other):
        return False
    if os.path.exists(path) and os.path.exists(other):
        return same_file(path, other)
    return os.path.realpath(path) == os.path.realpath(other)


def find_demo_data(options: Options) -> Options:
    """Return the options with the actual paths of the demo data, unless the working folder has it."""
    sets = {}
    for key, section in options.datasets.items():
        dataset = dataclasses.replace(section.dataset, args=with_demo_paths(section.dataset.args))
        sets[key] = dataclasses.replace(section, dataset=dataset)
    return dataclasses.replace(options, datasets=sets)


def with_demo_paths(value: Any) -> Any:
    """Return plain data with the actual paths of the demo data."""
    if isinstance(value, str) and value.startswith(DEMO_DATA) and not os.path.exists(value):
        return str(ROOT / value) if os.path.exists(ROOT / value) else value
    if isinstance(value, Mapping):
        return {key: with_demo_paths(each) for key, each in value.items()}
    return [with_demo_paths(each) for each in value] if isinstance(value, list) else value


def docs_page(name: str) -> Path:
    """Return the path of a page in docs/ that a command writes; raise ValueError outside a checkout."""
    if INSTALLED:
        raise ValueError(f"docs/{name}: expected a checkout of vsr to write it, got the installed {_PACKAGE}.")
    return ROOT / "docs" / name
