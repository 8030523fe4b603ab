"""Find the published results that apply to a test: those of a recipe with the same network, set and protocol.

The options are compared, not the file that they came from. So a copy of a recipe, or a file with it as its base, has
the results as long as it measures the same.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePath, PureWindowsPath
from typing import Any

from vsr.config import base
from vsr.config.effects import differences
from vsr.config.load import load_options
from vsr.config.packaged import RECIPES
from vsr.config.published import PublishedResult, published
from vsr.config.reader import OptionError
from vsr.config.schema import Options
from vsr.config.sections.datasets import DatasetOptions

OF_THE_NETWORK = ("model_type", "scale", "color", "arrays", "basicsr", "network_g")
OF_THE_PROTOCOL = ("totals", "crop_frames", "self_ensemble", "flip_seq", "center_frame_only")  # keys of val
OF_TRAINING = ("_path", "_pretrained", "drop_path_rate", "drop_path_per_sample")  # ends of a network's arguments
PATHS = ("dataroot_", "meta_info_file")  # starts of a data set's arguments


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

    # Recipes may differ only in their weights and the folder of LQ. Their name, or else the weights, tell them apart.
    own = [recipe for recipe, stated in recipes.items() if stated.name == options.name]
    own = own or [recipe for recipe, stated in recipes.items() if _weights(stated) == _weights(options)]
    matches = [_compared(options, key, recipe, recipes[recipe]) for recipe in own or recipes]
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
    was_disabled = base.log.disabled
    base.log.disabled = True
    try:
        return load_options(RECIPES / f"{recipe}.yml")
    finally:
        base.log.disabled = was_disabled


def _candidates(options: Options, set_name: str) -> Iterator[str]:
    """Yield the recipes with results for a set and this type of network; loading the others would import theirs."""
    for recipe, results in published().results.items():
        if not any(result.set == set_name for result in results):
            continue
        networks = [file.get("network_g") or {} for file in base.read_chain(RECIPES / f"{recipe}.yml")]
        types = [network["type"] for network in networks if "type" in network]
        if types[-1] == options.network_g.type:
            yield recipe


def _compared(options: Options, key: str, recipe: str, stated: Options) -> Match:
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
    """Return whether a set makes the LQ of the published BD from GT."""
    stages = [(stage.type, any(value is not None for value in stage.args.values())) for stage in section.degradations]
    return stages == [("BlurDown", False)]


def _is_same_lq(before: Any, now: Any) -> bool:
    """Return whether two values of dataroot_lq may be the same LQ; a folder of an unknown name may be any."""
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
