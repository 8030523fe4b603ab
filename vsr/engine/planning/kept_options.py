"""Let a run continue with the options that it began with."""

import functools
import itertools
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from vsr.config import Options
from vsr.config.dump import override
from vsr.config.traits import Setting, top_level
from vsr.config.upgrade import PER_SAMPLE, SPLIT_SCENES
from vsr.runs.differences import Difference

DRAWS = f"network_g.{PER_SAMPLE}"
FIT_BATCH = "train.fit_batch"


def kept_values(options: Options, stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return the stored values, by key path, that a run keeps while its options are at their defaults."""
    kept = {}
    if options.split_scenes == "auto" and stored.get(SPLIT_SCENES, "auto") != "auto":
        kept[SPLIT_SCENES] = stored[SPLIT_SCENES]
    if options.training.fit_batch is None and (stored.get("train") or {}).get("fit_batch") is False:
        kept[FIT_BATCH] = False
    arguments = options.network_g.args
    draws_per_batch = arguments.get("drop_path_rate") and arguments.get(PER_SAMPLE) is False
    if draws_per_batch and (stored.get("network_g") or {}).get(PER_SAMPLE):
        kept[DRAWS] = True
    return kept


def with_kept(options: Options, kept: Mapping[str, Any]) -> Options:
    """Return the options with some of their ``kept_values``."""
    network = options.network_g
    if DRAWS in kept:
        network = replace(network, args={**network.args, PER_SAMPLE: kept[DRAWS]})
    if FIT_BATCH in kept:
        options = replace(options, train=replace(options.training, fit_batch=False))
    return replace(options, network_g=network, split_scenes=kept.get(SPLIT_SCENES, options.split_scenes))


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
    if overrides:
        words.append(f"--set {shlex.join(itertools.starmap(override, overrides.items()))}")
    return f"\nTo keep the run's options, add: {' '.join(words)}" if words else ""
