"""Read a sweep file: its variants, seeds and baseline, and the name and overrides of each run."""

import itertools
import logging
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vsr.config import OptionError, load_options
from vsr.config.dump import is_within, key_in, override, value_text
from vsr.config.reader import plain, read_as_written, read_file
from vsr.config.rules import MAX_NAME
from vsr.runs.membership import Membership
from vsr.runs.origin import digest_of
from vsr.utils.logins import without_logins
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

KEYS = ("opt", "grid", "runs", "seeds", "baseline", "all_stages", "last_stage_only", "test")
LONGEST = 100  # characters of a run's name
SUFFIX_BYTES = 9  # bytes that a name keeps free for a hash suffix

Overrides = Mapping[str, Any]  # values by key path


@dataclass(frozen=True)
class PlannedRun:
    """One variant with one seed.

    Args:
        overrides: The arguments of ``--set``.
        stated_name: The name that the file gives its variant; None: the name follows from the overrides.
    """

    option_file: str
    overrides: list[str]
    membership: Membership | None = None
    stated_name: str | None = None


@dataclass(frozen=True, kw_only=True)
class SweepFile:
    """What a sweep file asks for.

    Args:
        runs: The runs, seed by seed, so that all variants get a result with one seed before the next seed starts.
        all_stages: Train the earlier stages of each run, too.
        last_stage_only: Key paths whose overrides the earlier stages do not get.
        test: Test each run when it has finished.
    """

    runs: list[PlannedRun]
    all_stages: bool
    last_stage_only: list[str]
    test: bool


def read_sweep_file(path: Path, common: Sequence[str] = ()) -> SweepFile:
    """Read a sweep file; ``common`` are the command's overrides, which all runs get.

    Raises:
        OptionError: The file is invalid.
        FileNotFoundError: The file does not exist.
    """
    given: dict[str, Any] = plain(read_file(path, once=True))
    if unknown := [key for key in given if key not in KEYS]:
        raise OptionError([f"{path}: expected {', '.join(KEYS)}, got {', '.join(unknown)}."])
    for key in ("all_stages", "test"):
        if not isinstance(given.get(key, False), bool):
            raise OptionError([f"{path}: {key}: expected true or false, got {given[key]!r}."])
    kept_back = given.get("last_stage_only") or []
    if not isinstance(kept_back, list) or not all(isinstance(key, str) for key in kept_back):
        raise OptionError([f"{path}: last_stage_only: expected a list such as [train.optim_g.lr], got {kept_back!r}."])
    return SweepFile(
        runs=_runs(given, path, common),
        all_stages=given.get("all_stages", False),
        last_stage_only=kept_back,
        test=given.get("test", False),
    )


def _runs(given: Mapping[str, Any], path: Path, common: Sequence[str]) -> list[PlannedRun]:
    variants = _variants(given, path)
    seeds = None if given.get("seeds") is None else _seeds(given["seeds"], variants, path)
    baseline = given.get("baseline")
    if seeds is None and baseline is not None:
        raise OptionError([f"{path}: expected seeds for a baseline, got none. Add seeds: [0, 1, 2]."])
    if isinstance(baseline, Mapping) and not _matching(baseline, variants):
        log.info("%s: the baseline is none of the variants, and is trained as a further one", path)
        variants.insert(0, baseline)
    _check_common(common, variants, path, has_seeds=seeds is not None)

    base = load_options(given["opt"], common, kind="train").name
    names = _names(base, variants, given.get("grid") or {})
    baseline_number = _baseline_number(baseline, variants, names, path)
    prefix = f"{base}_" if "name" in map(key_in, common) else ""  # derived names begin with it anyway
    keys = dict.fromkeys(key_in(key) for overrides in variants for key in overrides)
    varied = tuple(key for key in keys if key != "name")

    planned = []
    each_seed: Sequence[int | None] = seeds or (None,)
    for seed in each_seed:
        for number, overrides in enumerate(variants):
            stated = f"{prefix}{overrides['name']}" if "name" in overrides else None
            name = f"{prefix}{names[number]}" if stated else names[number]
            own = {"name": name} if seed is None else {"manual_seed": seed, "name": f"{name}_seed={seed}"}
            chosen = {key: value for key, value in overrides.items() if key != "name"}
            arguments = [*_arguments(chosen), *common, *_arguments(own)]
            membership = None
            if "manual_seed" not in varied:  # if it is varied, tables group the runs by their options instead
                membership = Membership(variant=name, number=number, baseline=number == baseline_number, varied=varied)
            planned.append(PlannedRun(given["opt"], arguments, membership, stated))
    return planned


def _check_common(common: Sequence[str], variants: Sequence[Overrides], path: Path, *, has_seeds: bool) -> None:
    """Raise OptionError if an override of the command would make variants or seeds equal."""
    differing = [key_in(key) for key in _differing_keys(variants) if key != "name"]
    if has_seeds:
        differing.append("manual_seed")
    for key in map(key_in, common):
        if lost := [other for other in differing if is_within(other, [key])]:
            raise OptionError([
                f"{path}: expected the command to set options that all runs share, got {lost[0]}, which the file "
                "varies. Remove it from one of the two."
            ])  # fmt: skip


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
        log.info("%s: the values of %s in runs replace those in grid", path, and_more(overruled))
    listed = [_with_written_name(entry, number, path) for number, entry in enumerate(listed)]
    points = [dict(zip(grid, values, strict=True)) for values in itertools.product(*grid.values())]
    return [{**point, **entry} for point in points for entry in listed]


def _with_written_name(entry: Overrides, number: int, path: Path) -> Overrides:
    """Return an entry of runs with its name as written in the file, even if YAML reads it as a number, such as 1.10."""
    name = entry.get("name", "")
    if isinstance(name, str):
        return entry
    written = read_as_written(path)["runs"][number].get("name", name)
    if name is None or not isinstance(written, str | int | float):
        raise OptionError([f"{path}: runs[{number}].name: expected text, got {name!r}. Name it, or remove the key."])
    return {**entry, "name": str(written)}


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
    elif (written := read_as_written(path).get("baseline")) in names:
        found = [names.index(written)]
    else:  # the end of a name, such as lr=0.001, or only its value
        endings = (f"_{baseline}", f"={value_text(baseline)}")
        found = [number for number, name in enumerate(names) if name.endswith(endings)]
    if len(found) != 1:
        raise OptionError([
            f"{path}: baseline: expected the name or the overrides of one variant ({and_more(names, 8)}), "
            f"got {baseline!r}, which fits {len(found)}."
        ])  # fmt: skip
    return found[0]


def _names(base: str, variants: Sequence[Overrides], grid: Mapping[str, Sequence[Any]]) -> list[str]:
    """Return the name of each variant from the overrides that differ: edvr_lr=0.0002.

    A variant that states a name keeps it, followed by its values of the grid.
    """
    variants = [without_logins(overrides) for overrides in variants]
    differing = _differing_keys(variants) or [key for overrides in variants[:1] for key in overrides]
    of_grid = [key for key, values in grid.items() if len(values) > 1 and key != "name"]
    names = []
    for overrides in variants:
        keys = of_grid if "name" in overrides else differing
        parts = [f"{key.rpartition('.')[2]}={value_text(overrides[key])}" for key in keys if key in overrides]
        if "name" in overrides and not parts:
            names.append(str(overrides["name"]))
        else:
            names.append(_folder_name([str(overrides.get("name", base)), *parts]))

    distinct = []
    for overrides, name in zip(variants, names, strict=True):
        if names.count(name) > 1 and name != overrides.get("name"):  # the values were cut, or differ only in symbols
            texts = {key: value_text(value) for key, value in overrides.items()}
            distinct.append(f"{name}_{digest_of(texts)[:8]}")
        else:
            distinct.append(name)
    return distinct


def _differing_keys(variants: Sequence[Overrides]) -> list[str]:
    """Return the keys that not all variants set to the same value."""
    texts = [{key: value_text(value) for key, value in overrides.items()} for overrides in variants]
    keys = dict.fromkeys(key for overrides in texts for key in overrides)
    return [key for key in keys if len({overrides.get(key) for overrides in texts}) > 1]


def _folder_name(parts: Sequence[str]) -> str:
    name = re.sub(r"[^\w.=+-]+", "-", "_".join(parts))[:LONGEST]
    return name.encode()[: MAX_NAME - SUFFIX_BYTES].decode(errors="ignore").strip("-.")


def _arguments(overrides: Overrides) -> list[str]:
    return [override(key, value) for key, value in overrides.items()]
