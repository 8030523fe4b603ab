"""Read a sweep file: its variants, seeds and baseline, and the name and overrides of each run."""

import itertools
import logging
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from vsr.config import OptionError, load_options
from vsr.config.dump import TextDumper
from vsr.config.reader import plain, read_file
from vsr.config.rules import MAX_NAME
from vsr.runs.membership import Membership
from vsr.runs.origin import digest_of
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

KEYS = ("opt", "grid", "runs", "seeds", "baseline")
LONGEST = 100  # characters of a run's name
SUFFIX_BYTES = 9  # that a name keeps free for a digest

Overrides = Mapping[str, Any]  # values by key path


@dataclass(frozen=True)
class PlannedRun:
    """An option file, the arguments of ``--set`` for one run, and its variant if the sweep has seeds."""

    option_file: str
    overrides: list[str]
    membership: Membership | None = None


def plan_runs(path: Path) -> list[PlannedRun]:
    """Return the runs of a sweep file; all variants with the first seed come first, so that results come in pairs.

    Raises:
        OptionError: The file is invalid.
        FileNotFoundError: The file does not exist.
    """
    given: dict[str, Any] = plain(read_file(path))
    if unknown := [key for key in given if key not in KEYS]:
        raise OptionError([f"{path}: expected {', '.join(KEYS)}, got {', '.join(unknown)}."])
    variants = _variants(given, path)
    option_file = given["opt"]
    base = load_options(option_file).name

    if given.get("seeds") is None:
        if given.get("baseline") is not None:
            raise OptionError([f"{path}: expected seeds for a baseline, got none. Add seeds: [0, 1, 2]."])
        names = _names(base, variants)
        return [
            PlannedRun(option_file, _arguments({**each, "name": name}))
            for each, name in zip(variants, names, strict=True)
        ]

    seeds = _seeds(given["seeds"], variants, path)
    baseline = given.get("baseline")
    if isinstance(baseline, Mapping) and not _matching(baseline, variants):
        log.info("%s: the baseline is none of the variants, and is trained as a further one", path)
        variants.insert(0, baseline)
    names = _names(base, variants)
    baseline_number = _baseline_number(baseline, variants, names, path)
    planned = []
    for seed in seeds:
        for number, (overrides, name) in enumerate(zip(variants, names, strict=True)):
            arguments = _arguments({**overrides, "manual_seed": seed, "name": f"{name}_seed={seed}"})
            membership = Membership(variant=name, number=number, baseline=number == baseline_number)
            planned.append(PlannedRun(option_file, arguments, membership))
    return planned


def _variants(given: Mapping[str, Any], path: Path) -> list[Overrides]:
    """Combine each point of the grid with each entry of runs."""
    grid = given.get("grid") or {}
    listed = given.get("runs") or [{}]
    valid_grid = isinstance(grid, Mapping) and all(isinstance(values, list) and values for values in grid.values())
    valid_runs = isinstance(listed, list) and all(isinstance(entry, Mapping) for entry in listed)
    if not (valid_grid and valid_runs):
        raise OptionError([
            f"{path}: expected grid: {{KEY: [VALUE, ...]}} and runs: [{{KEY: VALUE}}, ...]. "
            "For example: grid: {train.optim_g.lr: [1e-4, 2e-4]}"
        ])  # fmt: skip
    if not isinstance(given.get("opt"), str) or not (grid or given.get("runs") or given.get("seeds")):
        raise OptionError([f"{path}: expected opt (the option file) and grid or runs, got only one. Add the other."])
    if overruled := [key for key in grid if any(key in entry for entry in listed)]:
        log.warning("%s: the values of %s in runs replace those in grid", path, and_more(overruled))
    points = [dict(zip(grid, values, strict=True)) for values in itertools.product(*grid.values())]
    return [{**point, **entry} for point in points for entry in listed]


def _seeds(seeds: Any, variants: Sequence[Overrides], path: Path) -> list[int]:
    numbers = isinstance(seeds, list) and all(type(seed) is int and seed >= 0 for seed in seeds)
    if not numbers or not seeds or len(set(seeds)) < len(seeds):
        raise OptionError([f"{path}: seeds: expected a list of distinct numbers such as [0, 1, 2], got {seeds!r}."])
    if any("manual_seed" in overrides for overrides in variants):
        raise OptionError([f"{path}: expected seeds or manual_seed, got both. Remove manual_seed."])
    return seeds


def _matching(wanted: Overrides, variants: Sequence[Overrides]) -> list[int]:
    """Return the numbers of the variants with exactly these overrides, or else of all that include them."""
    if wanted in variants:
        return [variants.index(wanted)]
    if not wanted:
        return []
    return [
        number for number, overrides in enumerate(variants) if all(item in overrides.items() for item in wanted.items())
    ]


def _baseline_number(baseline: Any, variants: Sequence[Overrides], names: Sequence[str], path: Path) -> int:
    if baseline is None:
        return 0
    if isinstance(baseline, Mapping):
        found = _matching(baseline, variants)
    elif baseline in names:
        found = [names.index(baseline)]
    else:  # the end of a name, such as lr=0.001, or only its value
        endings = (f"_{baseline}", f"={_text(baseline)}")
        found = [number for number, name in enumerate(names) if name.endswith(endings)]
    if len(found) != 1:
        raise OptionError([
            f"{path}: baseline: expected the name or the overrides of one variant ({and_more(names, 8)}), "
            f"got {baseline!r}, which fits {len(found)}."
        ])  # fmt: skip
    return found[0]


def _names(base: str, variants: Sequence[Overrides]) -> list[str]:
    """Return the name that each variant states, or else one from the overrides that differ: edvr_lr=0.0002."""
    texts = [{key: _text(value) for key, value in overrides.items()} for overrides in variants]
    keys = dict.fromkeys(key for overrides in texts for key in overrides)
    differing = [key for key in keys if len({overrides.get(key) for overrides in texts}) > 1] or list(keys)
    derived = []
    for text in texts:
        parts = [f"{key.rpartition('.')[2]}={text[key]}" for key in differing if key in text]
        derived.append(_folder_name([base, *parts]))

    names = []
    for overrides, text, name in zip(variants, texts, derived, strict=True):
        if "name" in overrides:
            names.append(overrides["name"])
        elif derived.count(name) > 1:  # long values, or ones that differ in signs alone
            names.append(f"{name}_{digest_of(text)[:8]}")
        else:
            names.append(name)
    return names


def _folder_name(parts: Sequence[str]) -> str:
    name = re.sub(r"[^\w.=+-]+", "-", "_".join(parts))[:LONGEST]
    return name.encode()[: MAX_NAME - SUFFIX_BYTES].decode(errors="ignore").strip("-.")


def _arguments(overrides: Overrides) -> list[str]:
    return [f"{key}={_text(value)}" for key, value in overrides.items()]


def _text(value: Any) -> str:
    """Return a value in the syntax of ``--set``, on one line."""
    text: str = yaml.dump(value, Dumper=TextDumper, default_flow_style=True, width=10**6)
    return text.removesuffix("\n").removesuffix("\n...")
