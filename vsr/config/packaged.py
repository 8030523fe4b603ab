"""Find the recipes and the demo data that come with vsr, from any working folder."""

import dataclasses
import difflib
import os
from collections.abc import Mapping
from pathlib import Path, PurePath
from typing import Any

from vsr.config.schema import Options
from vsr.utils.pasted import pasted_hint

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
        if os.path.exists(path):  # Path.exists raises an error for a name that is too long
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


def find_demo_data(options: Options) -> Options:
    """Return the options with the actual paths of the demo data, unless the working folder has it."""
    sets = {
        key: dataclasses.replace(each, dataset=dataclasses.replace(each.dataset, args=_found(each.dataset.args)))
        for key, each in options.datasets.items()
    }
    return dataclasses.replace(options, datasets=sets)


def _found(value: Any) -> Any:
    if isinstance(value, str) and value.startswith(DEMO_DATA) and not os.path.exists(value):
        return str(ROOT / value) if os.path.exists(ROOT / value) else value
    if isinstance(value, Mapping):
        return {key: _found(each) for key, each in value.items()}
    return [_found(each) for each in value] if isinstance(value, list) else value


def docs_page(name: str) -> Path:
    """Return the path of a page in docs/ that a command writes; raise ValueError outside a checkout."""
    if INSTALLED:
        raise ValueError(f"docs/{name}: expected a checkout of vsr to write it, got the installed {_PACKAGE}.")
    return ROOT / "docs" / name
