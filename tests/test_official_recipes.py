"""The recipes of EDVR, FMA-Net, NAFNet, NAFSSR and the memory networks have the values that they are meant to have.

A recipe with an official counterpart has the values in golden/official_recipes.json, except those in
support/intended_differences.py. Every other recipe differs from its origin as support/derived_recipes.py states.
"""

import functools
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from derived_recipes import DERIVED
from intended_differences import INTENDED, RENAMED
from offenders import assert_no_offenders
from official_files import OFFICIAL
from recipe_settings import OPTIONS, Difference, as_test, differences, official, shipped, value_at

from vsr.config.dump import to_data
from vsr.config.schema import PredictionOptions

SYSTEMS = ("EDVR", "FMANet", "NAFNet", "NAFSSR", "MemoryEDVR", "MemoryPrediction")
FOLDERS = [f"{kind}/{system}/" for kind in ("train", "test") for system in SYSTEMS]
FILES = sorted(path for folder in FOLDERS for path in (OPTIONS / folder).rglob("*.yml"))
RECIPES = [path.relative_to(OPTIONS).with_suffix("").as_posix() for path in FILES]


@functools.cache
def from_official(recipe: str) -> dict[str, Difference]:
    found = differences(official(recipe), shipped(recipe))
    if value_at(OFFICIAL[recipe]["settings"], "val.use_image") is False:  # vsr has no such option, and ignores the key
        found["val.use_image"] = Difference(other=False, ours=True)
    return found


def renamings(value: Any) -> list[Any]:
    """Return an official value as it is, and after each entry of RENAMED."""
    values = [value]
    for entry in RENAMED:
        values.append(re.sub(entry.theirs, entry.ours, values[-1]) if isinstance(value, str) else value)
    return values


def mistakes(recipe: str, found: dict[str, Difference], listed: dict[str, Any], other: str) -> Iterator[str]:
    """Yield the differences from the file ``other`` that are not ``listed``, and the listed ones that do not exist."""
    for key, (theirs, ours) in found.items():
        if key not in listed:
            yield f"options/{recipe}.yml: {key} is {ours!r}, but {theirs!r} in {other}"
        elif ours != listed[key]:
            yield f"options/{recipe}.yml: {key} is {ours!r}, but is listed as {listed[key]!r} ({theirs!r} in {other})"
    for key in listed.keys() - found.keys():
        ours = value_at(shipped(recipe), key)
        if ours == listed[key]:
            yield f"options/{recipe}.yml: {key} is {ours!r} as in {other}. Remove the stale entry from the list"
        else:
            yield f"options/{recipe}.yml: {key} is {ours!r}, but is listed as {listed[key]!r}"


def mistakes_beside_official(recipe: str) -> Iterator[str]:
    found = {key: each for key, each in from_official(recipe).items() if renamings(each.other)[-1] != each.ours}
    intended = [entry.values for entry in INTENDED if re.fullmatch(entry.recipes, recipe)]
    listed = {key: value for values in intended for key, value in values.items()}
    return mistakes(recipe, found, listed, OFFICIAL[recipe]["source"])


def mistakes_beside_origin(recipe: str) -> Iterator[str]:
    origin, changes = DERIVED[recipe]
    if origin is None:
        defaults = {"prediction": to_data(PredictionOptions())}
        return mistakes(recipe, differences(defaults, shipped(recipe)), changes, "an empty file")
    is_test_of_training = recipe.startswith("test/") and origin.startswith("train/")
    other = as_test(shipped(origin)) if is_test_of_training else shipped(origin)
    return mistakes(recipe, differences(other, shipped(recipe)), changes, f"options/{origin}.yml")


def test_every_recipe_has_an_official_counterpart_or_an_origin():
    listed = Counter([*OFFICIAL, *DERIVED])
    offenders = [f"options/{name}.yml: is listed {listed[name]} times" for name in RECIPES if listed[name] != 1]
    offenders += [f"options/{name}.yml: is listed, but does not exist" for name in listed if name not in RECIPES]
    assert_no_offenders("A recipe stands either in official_recipes.json or in derived_recipes.py", offenders)


@pytest.mark.parametrize("folder", FOLDERS)
def test_recipes_differ_only_as_listed(folder):
    offenders = []
    for recipe in (name for name in RECIPES if name.startswith(folder)):
        offenders += mistakes_beside_official(recipe) if recipe in OFFICIAL else ()
        offenders += mistakes_beside_origin(recipe) if recipe in DERIVED else ()
    assert_no_offenders("A recipe differs exactly as intended_differences.py or derived_recipes.py lists", offenders)


def test_no_entry_of_the_intended_differences_is_stale():
    unused = [entry for entry in INTENDED if not any(re.fullmatch(entry.recipes, recipe) for recipe in OFFICIAL)]
    steps = [renamings(each.other) for recipe in OFFICIAL for each in from_official(recipe).values()]
    unused += [entry for index, entry in enumerate(RENAMED) if all(each[index] == each[index + 1] for each in steps)]
    assert_no_offenders("Every entry of intended_differences.py applies to a recipe", map(str, unused))


def test_a_name_stands_for_one_training_and_a_test_without_weights_has_it():
    trainings = {shipped(recipe)["name"]: recipe for recipe in RECIPES if recipe.startswith("train/")}
    offenders = []
    for recipe in RECIPES:
        settings = shipped(recipe)
        training = trainings.get(settings["name"])
        place = f"options/{recipe}.yml: name is {settings['name']}"
        if recipe.startswith("train/") and training != recipe:
            offenders.append(f"{place}, as in options/{training}.yml")
        finds_weights = training is not None and shipped(training)["network_g"] == settings["network_g"]
        if recipe.startswith("test/") and not settings["path"]["pretrain_network_g"] and not finds_weights:
            offenders.append(f"{place}, but no training of its network has this name")
    assert_no_offenders("A name stands for the run folder of one training", offenders)
