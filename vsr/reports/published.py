"""Find the published results that apply to a test, and put them beside the results of that test.

A published result applies if its recipe has the same network, data set and protocol. ``match_recipe`` compares the
options, not the file that they came from. So a copy of a recipe, or a file with it as its base, gets the published
results as long as it measures the same.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path, PurePath, PureWindowsPath
from typing import Any

from vsr.config import base, merging
from vsr.config.effects import differences
from vsr.config.load import load_options
from vsr.config.packaged import RECIPES
from vsr.config.published import PublishedResult, as_published, published
from vsr.config.reader import OptionError
from vsr.config.schema import Options, ValOptions
from vsr.config.sections.datasets import DatasetOptions
from vsr.data.files.index import Index, index_of
from vsr.reports.results import Results, decimals_of, lay_out
from vsr.utils.text import amount, and_more

OF_THE_NETWORK = ("model_type", "scale", "color", "arrays", "basicsr", "network_g")
OF_THE_PROTOCOL = ("totals", "crop_frames", "self_ensemble", "flip_seq", "center_frame_only")  # keys of val
OF_TRAINING = ("_path", "_pretrained", "drop_path_rate", "drop_path_per_sample")  # suffixes of network arguments
PATHS = ("dataroot_", "meta_info_file")  # prefixes of the data set arguments that are paths

# Programs agree on the PSNR of bicubic upsampling within this many dB, if the data and the protocol are the same.
SAME_BICUBIC = 0.05
OTHER_DATA = 0.3  # dB; different copies of one data set differ by less than this
LEVELS = 4  # this many parent folders of a frame are searched for the name of a split, such as 'val'
_PART = re.compile(r"(train(ing)?|test(ing)?|(?P<val>val(id|idation)?))($|[_.])", re.IGNORECASE)


@dataclass(frozen=True, kw_only=True)
class Match:
    """A recipe that a test resembles on one set.

    Args:
        changed: The options in which the test measures something else. If there are any, no result applies.
        results, bicubic: The published results of the set, with the test's names of the metrics, and without metrics
            that it lacks.
        weights: The file name of the recipe's weights if the test has others; else ''.
        other_data: How the measured data differ from the published set. Then no result applies.
    """

    recipe: str
    changed: Sequence[str] = ()
    results: Sequence[PublishedResult] = ()
    bicubic: Sequence[PublishedResult] = ()
    weights: str = ""
    other_data: str = ""


def match_recipe(options: Options, key: str) -> Match | None:
    """Return the recipe for the set ``datasets[key]``; None if none has its name and network, or several disagree."""
    name = _published_name(options.datasets[key].name)
    if options.basicsr:  # the fork's classes have replaced those that the recipes mean
        return None
    try:
        recipes = {recipe: _load_quietly(recipe) for recipe in _candidates(options, name)}
    except OptionError:  # a class of the user's has the name of the recipe's, and other arguments
        return None

    # Recipes may differ only in their weights and LQ folder. Choose among them by the name, or else by the weights.
    own = [recipe for recipe, stated in recipes.items() if stated.name == options.name]
    own = own or [recipe for recipe, stated in recipes.items() if _weights(stated) == _weights(options)]
    matches = [_match(options, key, recipe, recipes[recipe]) for recipe in own or recipes]
    fitting = [match for match in matches if not match.changed]
    fullest = max(fitting, key=lambda match: len(_values(match)), default=None)
    if fullest is not None and all(_values(match) <= _values(fullest) for match in fitting):
        return fullest
    return (fitting or matches)[0] if own else None


def _published_name(name: str) -> str:
    return next((known for known, stated in published().sets.items() if name in stated.also), name)


def _values(match: Match) -> set[tuple[str, float]]:
    return {value for result in match.results for value in result.values.items()}


def _load_quietly(recipe: str) -> Options:
    """Load a recipe without the log of what it removes from its base: the user has not named this file."""
    was_disabled = merging.log.disabled
    merging.log.disabled = True
    try:
        return load_options(RECIPES / f"{recipe}.yml")
    finally:
        merging.log.disabled = was_disabled


def _candidates(options: Options, set_name: str) -> Iterator[str]:
    """Yield the recipes with results for this set and network type. Loading the rest would import their networks."""
    for recipe, results in published().results.items():
        if not any(result.set == set_name for result in results):
            continue
        networks = [file.get("network_g") or {} for file in base.read_chain(RECIPES / f"{recipe}.yml")]
        types = [network["type"] for network in networks if "type" in network]
        if types[-1] == options.network_g.type:
            yield recipe


def _match(options: Options, key: str, recipe: str, stated: Options) -> Match:
    section = replace(options.datasets[key], name=_published_name(options.datasets[key].name), test_only=False)
    [stated_section] = [each for each in stated.datasets.values() if each.name == section.name]
    changed = [
        *_changes_of_network(stated, options),
        *(f"datasets.{key}.{name}" for name in _changes_of_set(stated, stated_section, section)),
        *(f"val.{name}" for name in OF_THE_PROTOCOL if getattr(stated.val, name) != getattr(options.val, name)),
    ]
    if changed:
        return Match(recipe=recipe, changed=changed)

    names = _names_of_metrics(stated, options)
    results = _renamed(published().results[recipe], section.name, names)
    if not results:
        return Match(recipe=recipe, changed=["val.metrics"])
    has_other_weights = stated.path.pretrain_network_g is not None and _weights(stated) != _weights(options)
    return Match(
        recipe=recipe,
        results=results,
        bicubic=_renamed(published().bicubic.get(recipe, ()), section.name, names),
        weights=_weights(stated) if has_other_weights else "",
    )


def _weights(options: Options) -> str:
    return PurePath(str(options.path.pretrain_network_g)).name


def _changes_of_network(stated: Options, options: Options) -> list[str]:
    with_network = replace(stated, **{name: getattr(options, name) for name in OF_THE_NETWORK})
    keys = [difference.key for difference in differences(stated, with_network, ["result"])]
    return [key for key in keys if not key.endswith(OF_TRAINING)]


def _changes_of_set(stated: Options, before: DatasetOptions, now: DatasetOptions) -> list[str]:
    """Return the keys of a set that change its samples. Another path changes nothing, unless it names other data."""
    if _degradation(before.dataset.args.get("dataroot_lq")) == "BD" and _makes_bd(now):
        arguments = {**now.dataset.args, "dataroot_lq": before.dataset.args["dataroot_lq"]}
        now = replace(now, dataset=replace(now.dataset, args=arguments), degradations=before.degradations)
    one, other = (replace(stated, datasets={"test": section}) for section in (before, now))
    changed = []
    for difference in differences(one, other, ("result", "measurement")):
        name = difference.key.removeprefix("datasets.test.")
        if name == "dataroot_lq":
            is_same = _is_same_lq(difference.before, difference.now) and not _names_other_set(difference.now, now.name)
        else:
            has_moved = name.startswith(PATHS) and None not in (difference.before, difference.now)
            is_same = has_moved and not _names_other_set(difference.now, now.name)
        if not is_same:
            changed.append(name)
    return changed


def _makes_bd(section: DatasetOptions) -> bool:
    """Return whether a set makes its LQ from GT by the standard BD degradation (blur, then downsample)."""
    stages = [(stage.type, any(value is not None for value in stage.args.values())) for stage in section.degradations]
    return stages == [("BlurDown", False)]


def _is_same_lq(before: Any, now: Any) -> bool:
    """Return whether two values of dataroot_lq may hold the same LQ. A folder with an unknown name always matches."""
    if now is None:
        return _degradation(before) == "bicubic"
    return _degradation(now) in ("", _degradation(before))


def _degradation(root: Any) -> str:
    if root is None:  # vsr makes LQ from GT
        return "bicubic"
    known = published().degradations
    return next((known[folder] for folder in reversed(_folders(root)) if folder in known), "")


def _names_other_set(root: Any, name: str) -> bool:
    """Return whether a path leads through the folder of another published set, and not through that of this one."""
    sets = {result.set for results in published().results.values() for result in results}
    named = sets.intersection(_folders(root))
    return bool(named) and name not in named


def _folders(root: Any) -> Sequence[str]:
    return PureWindowsPath(root).parts if isinstance(root, str) else ()  # it splits at both kinds of slashes


def _names_of_metrics(stated: Options, options: Options) -> dict[str, str]:
    """Return for each metric of a recipe the name of the test's metric with the same definition, if it has one."""

    def only(metric: Any) -> Options:
        return replace(stated, val=replace(stated.val, metrics={"metric": replace(metric, better=None)}))

    names: dict[str, str] = {}
    for stated_name, stated_metric in stated.val.metrics.items():
        for name, metric in options.val.metrics.items():
            is_same_type = metric.metric.type == stated_metric.metric.type
            if is_same_type and not differences(only(stated_metric), only(metric)):
                names.setdefault(stated_name, name)
    return names


def _renamed(results: Sequence[PublishedResult], set_name: str, names: Mapping[str, str]) -> list[PublishedResult]:
    renamed = []
    for result in results:
        values = {names[metric]: value for metric, value in result.values.items() if metric in names}
        if result.set == set_name and values:
            renamed.append(replace(result, values=values))
    return renamed


def with_data(match: Match, results: Results) -> Match:
    """Return the match without its published results if a test has measured other data than the published set."""
    if not match.results:
        return match
    stated = published().sets[match.results[0].set]
    found = [each.casefold() for each in dict.fromkeys(record.clip or record.key for record in results.records)]
    missing = [name for name in stated.names if not any(re.search(name, each) for each in found)]
    if len(results.records) != stated.count:
        here = f"this one has {len(results.records)}"
    elif missing:
        here = f"this one lacks {_listed(missing)}. If your files are these, give them the names"
    elif not any(stated.measured in definition for definition in results.definitions.values()):
        here = "this one is another"
    else:
        return match
    details = _listed(stated.names) or stated.measured
    there = amount(stated.count, stated.unit) + f" ({details})" * bool(details)
    return _withheld(match, f"The published set has {there}, and {here}")


def with_part(match: Match, dataset: Any) -> Match:
    """Drop the published results if GT comes from the validation split, and the published set from another split.

    The validation split of REDS has clips named like REDS4. That of Flickr1024 has as many pairs as the test split.
    """
    stated = published().sets[match.results[0].set] if match.results else None
    index = index_of(dataset)
    if stated is None or not stated.part or index is None:
        return match
    folder = Path(index.gt_files()[0]).parent
    parts = (found for name in reversed(folder.parts[-LEVELS:]) if (found := _PART.match(name)))
    nearest = next(parts, None)
    if nearest is None or not nearest["val"]:
        return match
    if index.clips and _has_only(folder.parent, stated.names, index):  # FMA-Net moves REDS4 into val_sharp
        return match
    return _withheld(match, f"The published set is from {stated.part}, and this one from {nearest.string}")


def _has_only(root: Path, names: Sequence[str], index: Index) -> bool:
    """Return whether a folder or an LMDB holds no other clips than these, as far as it can be listed."""
    try:
        return set(index.reader.storage.clips(str(root), "dataroot_gt")) <= set(names)
    except (ValueError, OSError):
        return True


def with_bicubic(match: Match, totals: Mapping[str, float]) -> Match:
    """Drop the published results if the bicubic baseline differs from the published one by more than OTHER_DATA."""
    for result in match.bicubic:
        for metric, value in result.values.items():
            if abs(totals.get(metric, value) - value) > OTHER_DATA:
                values = f"{as_published(value)} on the published set, and {totals[metric]:.2f} here"
                return _withheld(match, f"Bicubic has {metric} {values}")
    return match


def with_shifted_lq(match: Match) -> Match:
    """Drop the published results, because LQ was subsampled at the first pixel of each block, and so is shifted."""
    return _withheld(match, "The published LQ is centred on each block of GT, and this LQ is shifted")


def _withheld(match: Match, reason: str) -> Match:
    copy = published().sets[match.results[0].set].copy
    text = f"these are not the published data. {reason}" + f". Take {copy}" * bool(copy)
    return replace(match, results=(), bicubic=(), other_data=text)


def _listed(names: Sequence[str]) -> str:
    return ", ".join(name.partition("|")[0] for name in names)


def format_published(name: str, match: Match, totals: Mapping[str, float], notes: Sequence[str]) -> str:
    """Return a table of the published results beside a test's ``totals`` on the set ``name``; or why none apply."""
    if match.changed:
        changed = and_more(match.changed, 3)
        return f"{name}: the published results of {match.recipe} do not apply, as this test differs in {changed}"
    if match.other_data:
        return f"{name}: the published results of {match.recipe} do not apply, as {match.other_data}"
    rows = [("", "here", "published", "difference")]
    origins = [""]
    for result in match.results:
        for metric, value in result.values.items():
            if metric in totals:
                rows.append((metric, *_compared(totals[metric], value)))
                origins.append(f"  {result.source} ({result.protocol})")
    table = [line + origin for line, origin in zip(lay_out(list(zip(*rows, strict=True))), origins, strict=True)]
    return "\n".join([f"{name}, beside the published results of {match.recipe}", *table, *notes])


def published_fact(name: str, match: Match, totals: Mapping[str, float], notes: Sequence[str]) -> str:
    """Return ``format_published`` as one line, for the report; '' if the options differ from those of the recipe."""
    if match.other_data:
        return format_published(name, match, totals, notes)
    parts = []
    for result in match.results:
        for metric, value in result.values.items():
            if metric in totals:
                _, stated, difference = _compared(totals[metric], value)
                parts.append(f"{metric} {stated} by {result.source}, here {difference}")
    return f"{name}: {'; '.join([*parts, *notes])}" if parts else ""


def _compared(here: float, stated: float) -> tuple[str, str, str]:
    places = decimals_of([here, stated])
    return f"{here:.{places}f}", as_published(stated), f"{here - stated:+.{places}f}"


def notes_on_conditions(match: Match, val: ValOptions, *, auto_tile: bool) -> list[str]:
    """Return what else explains a difference: other weights, and options that trade exactness for memory or time."""
    notes = []
    if match.weights:
        notes.append(
            f"the published results are those of {match.weights}; this test has other weights, or another name for them"
        )
    used = {
        "val.tile": val.tile,
        "val.auto_tile": auto_tile,
        "val.chunk": val.chunk,
        "val.precision": val.precision != "float32",
    }
    if any(used.values()):
        keys = ", ".join(key for key, is_used in used.items() if is_used)
        notes.append(f"this test has used {keys}, which can change the values")
    return notes


def notes_on_bicubic(results: Sequence[PublishedResult], totals: Mapping[str, float]) -> list[str]:
    """Return notes on whether the test's ``totals`` of bicubic upsampling agree with the published ones."""
    notes = []
    for result in results:
        for metric, value in result.values.items():
            if metric not in totals:
                continue
            is_same = abs(totals[metric] - value) <= SAME_BICUBIC
            verdict = "they agree" if is_same else "the data or the protocol differ, so the results do not compare"
            notes.append(
                f"bicubic has {metric} {totals[metric]:.3f} here, and {as_published(value)} as published: {verdict}"
            )
    return notes
