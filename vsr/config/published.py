"""The published results of the test recipes, from options/test/published.toml."""

import functools
import itertools
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from vsr.config.packaged import RECIPES

FILE = RECIPES / "test" / "published.toml"


@dataclass(frozen=True, kw_only=True)
class PublishedResult:
    """What one source has published for one set.

    Args:
        set: The name of the set in the recipe.
        values: The published values, by the name of the metric in the recipe.
        protocol: How they were measured, in words.
    """

    set: str
    values: Mapping[str, float]
    protocol: str
    source: str


@dataclass(frozen=True, kw_only=True)
class PublishedSet:
    """The data that results were measured on; the head of the file explains the fields."""

    count: int
    unit: str
    names: Sequence[str] = ()
    measured: str = ""
    also: Sequence[str] = ()
    copy: str = ""
    part: str = ""


@dataclass(frozen=True, kw_only=True)
class Published:
    """The content of the file. Recipes are named as in ``vsr recipes list``.

    Args:
        sets: The test sets, by their names in the recipes.
        results: The published results of the network of each recipe.
        bicubic: The published results of bicubic upsampling, for the recipes that have its sets and its protocol.
        missing: The reason for each recipe that has no published results.
        degradations: How LQ was made, by the name of a folder that the recipes read it from.
    """

    sets: Mapping[str, PublishedSet]
    results: Mapping[str, Sequence[PublishedResult]]
    bicubic: Mapping[str, Sequence[PublishedResult]]
    missing: Mapping[str, str]
    degradations: Mapping[str, str]


@functools.cache
def published() -> Published:
    """Return the content of the file, which is read once."""
    data = tomllib.loads(FILE.read_text(encoding="utf-8"))
    return Published(
        sets={name: PublishedSet(**entry) for name, entry in data["sets"].items()},
        results={recipe: _results(entries) for recipe, entries in data["results"].items()},
        bicubic={recipe: _results(entry["results"]) for entry in data["bicubic"] for recipe in entry["recipes"]},
        missing=data["missing"],
        degradations={folder: kind for kind, folders in data["degradations"].items() for folder in folders},
    )


def _results(entries: Sequence[Mapping[str, Any]]) -> list[PublishedResult]:
    results = []
    for entry in entries:
        stated = {name: entry[name] for name in ("set", "protocol", "source")}
        values = {name: value for name, value in entry.items() if name not in stated}
        results.append(PublishedResult(**stated, values=values))
    return results


def as_published(value: float) -> str:
    """Return a result with the decimals that papers give it."""
    return f"{value:.2f}" if value > 1 else f"{value:.4f}"


def in_words(recipe: str) -> str:
    """Return all results of a recipe: 'Set5 33.04 dB, Set14 29.23 dB (Y, border 4; the authors')'."""
    if recipe not in published().results:
        return published().missing[recipe]
    parts = []
    for origin, results in itertools.groupby(published().results[recipe], lambda each: (each.protocol, each.source)):
        parts.append(f"{', '.join(map(_with_set, results))} ({'; '.join(origin)})")
    return "; ".join(parts)


def _with_set(result: PublishedResult) -> str:
    texts = []
    for metric, value in result.values.items():
        number = as_published(value)
        texts.append(f"{number} dB" if metric.startswith("psnr") else f"{metric.partition('_')[0].upper()} {number}")
    return f"{result.set} {', '.join(texts)}"
