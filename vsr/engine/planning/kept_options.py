"""Let a run continue with the options that it began with."""

import functools
import itertools
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from vsr.config import Options
from vsr.config.dump import PER_SAMPLE, SPLIT_SCENES, override, to_data
from vsr.config.fields import Component
from vsr.config.merging import BATCH_OF_RECIPE
from vsr.config.traits import Setting, top_level
from vsr.runs.budget import EMA_SHARE
from vsr.runs.differences import Difference

DRAWS = f"network_g.{PER_SAMPLE}"
ACCEPT = "accept"
FIT_BATCH = "train.fit_batch"
RECIPE_BATCH = f"train.{BATCH_OF_RECIPE}"
PRECISION = "train.precision"
# Before 0.5.0, these probabilities applied even if an option file named only one kind of noise.
MIXED_NOISE = {"gaussian_noise_prob": 0.5, "gray_noise_prob": 0.4}


def kept_values(options: Options, stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return the stored values, by key path, that a resumed run keeps unless the user sets these options."""
    kept = {}
    if options.split_scenes == "auto" and stored.get(SPLIT_SCENES, "auto") != "auto":
        kept[SPLIT_SCENES] = stored[SPLIT_SCENES]
    if options.training.fit_batch is None and (stored.get("train") or {}).get("fit_batch") is False:
        kept[FIT_BATCH] = False
        # Only runs from before 0.5.0 store fit_batch: false without their option file setting it.
        kept |= _mixed_noise(options, stored) | _long_average(options)
    if _began_with_own_batch(options, stored):
        kept[RECIPE_BATCH] = None
    precision = (stored.get("train") or {}).get("precision")
    if options.training.precision == "auto" and precision:
        kept[PRECISION] = precision
    arguments = options.network_g.args
    draws_per_batch = arguments.get("drop_path_rate") and arguments.get(PER_SAMPLE) is False
    if draws_per_batch and (stored.get("network_g") or {}).get(PER_SAMPLE):
        kept[DRAWS] = True
    return kept


def _began_with_own_batch(options: Options, stored: Mapping[str, Any]) -> bool:
    """Return whether a run treated its changed batch size as the recipe's, as all runs did before 0.6.0."""
    of_recipe = options.training.reference_batch_per_gpu
    batch = ((stored.get("datasets") or {}).get("train") or {}).get("batch_size_per_gpu")
    return bool(of_recipe and batch) and batch != of_recipe and not (stored.get("train") or {}).get(BATCH_OF_RECIPE)


def _long_average(options: Options) -> dict[str, Any]:
    """Return the ``accept`` entry that keeps an old run's EMA decay, if the current rule would lower that decay."""
    train = options.training
    is_long = train.ema_decay > 0 and 1 / (1 - train.ema_decay) > EMA_SHARE * train.total_iter
    return {ACCEPT: [*options.accept, "long_average"]} if is_long and "long_average" not in options.accept else {}


def _mixed_noise(options: Options, stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return the stored degradations of each set that differ from those of the options only by ``MIXED_NOISE``."""
    kept = {}
    for key, section in options.datasets.items():
        now = to_data(section.degradations)
        before = ((stored.get("datasets") or {}).get(key) or {}).get("degradations") or []
        if before != now and len(before) == len(now) and all(map(_is_mixture_of, before, now)):
            kept[f"datasets.{key}.degradations"] = before
    return kept


def _is_mixture_of(before: Mapping[str, Any], now: Mapping[str, Any]) -> bool:
    changed = {name: value for name, value in before.items() if value != now.get(name)}
    return changed.items() <= MIXED_NOISE.items() and all(now.get(name) in (0, 1) for name in changed)


def with_kept(options: Options, kept: Mapping[str, Any]) -> Options:
    """Return the options with some of their ``kept_values``."""
    network = options.network_g
    if DRAWS in kept:
        network = replace(network, args={**network.args, PER_SAMPLE: kept[DRAWS]})
    if FIT_BATCH in kept:
        options = replace(options, train=replace(options.training, fit_batch=False))
    if RECIPE_BATCH in kept:
        options = replace(options, train=replace(options.training, reference_batch_per_gpu=None))
    if PRECISION in kept:
        options = replace(options, train=replace(options.training, precision=kept[PRECISION]))
    sets = dict(options.datasets)
    for key, section in options.datasets.items():
        if stages := kept.get(f"datasets.{key}.degradations"):
            sets[key] = replace(section, degradations=list(map(_component, stages)))
    of_top_level = {key: kept[key] for key in (SPLIT_SCENES, ACCEPT) if key in kept}
    return replace(options, network_g=network, datasets=sets, **of_top_level)


def _component(option: Mapping[str, Any]) -> Component:
    return Component(type=option["type"], args={name: value for name, value in option.items() if name != "type"})


def how_to_keep(changes: Iterable[Difference], stored: Mapping[str, Any]) -> str:
    """Return a line with the ``--set`` that gives the changed options their stored values; '' if there are none."""
    overrides = {}
    for change in changes:
        if change.part == "options":
            path = itertools.takewhile(lambda name: not name.isdecimal(), change.key.split("."))  # lists are set whole
            setting = functools.reduce(Setting.child, path, top_level(stored))
            overrides[setting.key] = setting.value
    # These flags come after any --set.
    words = [f"--{name} {value}" for name in ("fraction", "hours") if (value := overrides.pop(f"train.{name}", None))]
    if PRECISION in overrides and (stored.get("train") or {}).get("fast"):  # --fast keeps the stored precision
        del overrides[PRECISION]
        words.append("--fast")
    if overrides:
        words.append(f"--set {shlex.join(itertools.starmap(override, overrides.items()))}")
    return f"\nTo keep the run's options, add: {' '.join(words)}" if words else ""
