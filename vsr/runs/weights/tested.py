"""Adapt the options of a test to the weights that it measures, as for --weights, and suggest runs to test."""

import contextlib
import logging
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr import registry
from vsr.config import OptionError, Options, load_options
from vsr.config.dump import flatten, is_within, key_in, to_data
from vsr.config.load import Source
from vsr.config.own_sections import own_sections
from vsr.config.received import refuse_code
from vsr.config.schema import ArrayOptions
from vsr.interfaces import spec_of
from vsr.processes import logs
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.folder import has_started, is_of_run, is_test, newest_weights, read_options, root_of, run_root
from vsr.runs.origin import listed
from vsr.runs.places import refuse_lost
from vsr.runs.record import as_trained, read_record
from vsr.runs.status import status_of
from vsr.runs.weights.find import Named, find_weights
from vsr.runs.weights.load import (
    averaged_entry,
    find_option,
    load_network,
    options_beside,
    options_to_restore,
    restorer_of,
)
from vsr.runs.weights.of_run import check_gain
from vsr.runs.weights.trained_network import (
    changes_of_output,
    changes_since_run,
    log_other_network,
    refuse_other_arguments,
    trained_values,
)
from vsr.utils.memory import on_meta
from vsr.utils.names import MEASURED, MODELS, OPTIONS
from vsr.utils.text import and_more
from vsr.weights.build import build_network
from vsr.weights.model_class import base_of_vsr, class_named, is_ported, restores_in_own_way

log = logging.getLogger(__name__)

_OF_THE_MODEL_CLASS = ("model_type", "basicsr", "extra")
# These options of a run define what its weights compute. Data sets, metrics and tiling come from the test.
OF_THE_RUN = (*_OF_THE_MODEL_CLASS, "color", "arrays")
_OF_THE_RESULT = ("network_g", "scale", "prediction", *OF_THE_RUN)
_OF_THE_TRAINING = ("train", "network_d", "datasets.train", "manual_seed")
_FOR_ANY_IMAGE_NETWORK = {"ImageModel", "VideoModel", "StereoModel"}
# ``_differences`` skips these options, because --weights always replaces them or logs them separately.
_OF_OTHER_WEIGHTS = (
    "network_g",
    "network_d",
    "train",
    "datasets.train",
    "imports",
    "path.pretrain_network_g",
    "path.pretrain_network_d",
)
MOST_NAMED_RUNS = 3
TRIAL = "_other_options"  # the suffix of a test that runs a run's weights with other arguments
_NAMES_WEIGHTS = re.compile(r"pretrain_(network|model)_g\s*[=:]", re.IGNORECASE)
_OF_NETWORK = re.compile(r"\s*network_g\s*[.:=]")


def options_in(source: Source) -> Source:
    """Return the option file of the run or the test in a folder; any other source as it is."""
    if not isinstance(source, str | Path):
        return source
    folder = os.path.expanduser(source)
    refuse_lost(Path(folder))
    return os.path.join(folder, OPTIONS) if os.path.isdir(folder) and has_started(Path(folder)) else source


def names_weights(source: Source, overrides: Sequence[str]) -> bool:
    """Return whether the caller names the weights to test: by an override, or by the options of an earlier test."""
    repeats_a_test = isinstance(source, str | Path) and (Path(source).parent / MEASURED).is_file()
    return repeats_a_test or any(map(_NAMES_WEIGHTS.search, overrides))


def check_chosen(stated: Options, chosen: Options) -> None:
    """Call ``check_gain`` if vsr chose the weights from a run, as opposed to the user naming the file."""
    weights = chosen.path.pretrain_network_g
    if weights != stated.path.pretrain_network_g:
        check_gain(Path(str(weights)))


def options_for_weights(source: Source, overrides: Sequence[str], weights: Named) -> Options:
    """Load options that test these weights instead of their own, in the network that the weights belong to.

    Args:
        source: The option file, as for ``load_options``.
        overrides: Overrides, as for ``--set``. They come last, so they also change the network of the weights.
        weights: What ``find_weights`` takes.
    """
    if any(map(_NAMES_WEIGHTS.search, overrides)):
        raise ValueError("--weights: expected no other weights, got path.pretrain_network_g, too. Remove one of them.")
    checkpoint = find_weights(weights)
    weights = os.fspath(weights)
    of_test = load_options(source, [text for text in overrides if not _OF_NETWORK.match(text)], kind="test")
    data = to_data(of_test)
    if of_test.path.pretrain_network_g is not None:
        log.info("--weights: they replace path.pretrain_network_g of the options")
        data["path"] |= {"param_key_g": None, "bgr_g": None, "strict_load_g": True}  # these described the old file
    data["path"]["pretrain_network_g"] = str(checkpoint)
    data = _without_training(data)

    stated = data["network_g"]
    has_own_class = registry.is_own(registry.MODELS, of_test.model_type)  # check before the run's fork is loaded
    overrides_class = "model_type" in map(key_in, overrides)
    of_run = _options_of_weights(checkpoint)
    if of_run is not None:
        if of_run.scale != of_test.scale:
            raise ValueError(
                f"--weights: expected weights for scale {of_test.scale}, as in the test, got {weights} for scale "
                f"{of_run.scale}. Choose a test for that scale."
            )
        _take_from_run(data, of_run, keeps_class=has_own_class or overrides_class)
        _take_entry(data, of_run, checkpoint)
    elif not any(map(_OF_NETWORK.match, overrides)):
        data["network_g"] = _fitting_network(stated, checkpoint)
    if data["network_g"] != stated:
        log.info("--weights: testing the network of these weights, %s", _in_words(data["network_g"], stated))
        _fit_sets(data)

    try:
        with logs.muted(logging.INFO):  # the overrides were logged above
            options = load_options(data, [text for text in overrides if not _is_of_training(text)])
    except OptionError as error:
        raise OptionError([f"--weights: {weights} does not fit these options:", *error.problems]) from error
    _log_choices(options, of_test, of_run)
    return options


def _log_choices(used: Options, of_test: Options, of_run: Options | None) -> None:
    """Log which options of the test were changed to fit the weights, and which still differ from their run."""
    sections = list(to_data(used))
    if used.model_type != of_test.model_type and registry.is_own(registry.MODELS, used.model_type):
        log.info(
            "--weights: the test takes %s, since their run was trained with this class. To keep the test's class, add "
            "--set model_type=%s", _differences(used, of_test, _OF_THE_MODEL_CLASS), of_test.model_type,
        )  # fmt: skip
        sections = [section for section in sections if section not in _OF_THE_MODEL_CLASS]
    if taken := _differences(used, of_test, sections):
        log.info("--weights: to fit these weights, the test takes %s", taken)
    if of_run and (kept := _differences(used, of_run, OF_THE_RUN)):
        log.info("--weights: the test differs from the run of these weights: it has %s", kept)


def _differences(used: Options, other: Options, sections: Sequence[str]) -> str:
    """Return 'color: gray instead of rgb' for each option in these sections that differs; '' if there is none."""
    now = dict(flatten(to_data(used)))
    before = dict(flatten(to_data(other)))
    keys = [key for key in {**now, **before} if is_within(key, sections) and not is_within(key, _OF_OTHER_WEIGHTS)]
    changed = [key for key in keys if now.get(key, "{}") != before.get(key, "{}")]  # an empty section states nothing
    return "; ".join(
        f"{key.removeprefix('extra.')}: {now.get(key, 'null')} instead of {before.get(key, 'null')}" for key in changed
    )


def with_trained_network(options: Options, weights: Path, overrides: Sequence[str] = ()) -> Options:
    """Return the options of a test with the network that a run's weights were trained in, and log what that changes.

    If the options are the run's own file, they are reset to the values of the training. ``overrides``, and a user's
    model class with its options, are exempt. Any other option file keeps its network. If the output then differs from
    the run's, the test is renamed NAME_other_options, so that it does not overwrite the run's results.

    Raises:
        ValueError: Another file has arguments of network_g that change the output, and no override has set them.
    """
    of_result = [text for text in overrides if is_within(key_in(text), (*_OF_THE_RESULT, "manual_seed"))]
    asked = list(map(key_in, of_result))
    if registry.is_own(registry.MODELS, options.model_type):
        asked += _OF_THE_MODEL_CLASS
    if not is_of_run(weights):
        return options if "model_type" in asked else _with_own_way(options, weights)
    root = root_of(weights)
    if options.train is not None and root.resolve() == run_root(options).resolve():
        options = _with_options_of_run(options, weights, of_result, asked)
    else:
        if not options.name.endswith(TRIAL) and not any(is_within(key, ["network_g"]) for key in asked):
            refuse_other_arguments(weights, options)
        if "model_type" not in asked:
            options = _with_own_way(options, weights)
    if not _is_trial(options, weights, asked):
        return options
    log_other_network(weights, options, _OF_THE_RESULT)
    is_named_as_run = options.name in (root.resolve().name, read_options(root).get("name"))
    return replace(options, name=options.name + TRIAL) if is_named_as_run else options


def _with_options_of_run(options: Options, weights: Path, overrides: Sequence[str], asked: Sequence[str]) -> Options:
    """Reset the options of a run's own file to the values of its training, except for the ``asked`` keys."""
    changes = changes_since_run(weights, options, (*_OF_THE_RESULT, *_OF_THE_TRAINING))
    unasked = [change for change in changes if not is_within(change.key, asked)]
    if not unasked:
        return options
    try:
        options = _as_in_run(options, root_of(weights), overrides)
    except ValueError as error:  # a class of the user's, or one of its arguments, may have been renamed
        log.debug("the options of the run cannot be loaded: %s", error)
        return load_options(_without_training(to_data(options)))
    log.info("%s: using the options of this run, which has %s", root_of(weights), trained_values(unasked))
    return options


def _with_own_way(options: Options, weights: Path) -> Options:
    """Switch the options to the model class of the weights, if that is a user's class that changes inference."""
    stored = read_options(root_of(weights) if is_of_run(weights) else weights.parent)
    if not stored and (restorer := restorer_of(weights)) and restorer.needs_class:
        stored = {"model_type": restorer.model_type}
    if stored.get("model_type", options.model_type) in registry.MODELS.table and not stored.get("basicsr"):
        return options
    try:
        of_run = _options_of_weights(weights)
    except ValueError as error:  # without its code it is unknown what the class does
        log.debug("the options of %s cannot be loaded: %s", weights, error)
        return options
    if of_run is None or not restores_in_own_way(of_run.model_type):
        return options
    run = to_data(of_run)
    data = _without_training(to_data(options)) | {key: run[key] for key in _OF_THE_MODEL_CLASS}
    data["imports"] = list(dict.fromkeys([*data["imports"], *run["imports"]]))
    _take_entry(data, of_run, weights)
    log.info(
        "%s: using their model class %s. --set model_type=%s keeps yours",
        weights,
        run["model_type"],
        options.model_type,
    )
    return load_options(data)


def _take_entry(data: dict[str, Any], of_run: Options, checkpoint: Path) -> None:
    """Set param_key_g to the entry that the run validated. A BasicSR model class would otherwise load params."""
    if is_ported(class_named(data["model_type"])) and checkpoint.is_file():
        data["path"]["param_key_g"] = data["path"]["param_key_g"] or averaged_entry(checkpoint, of_run)


def _is_trial(options: Options, weights: Path, asked: Sequence[str]) -> bool:
    """Return whether these options make the weights of a run give a different output than in that run."""
    changes = [each for each in changes_since_run(weights, options, _OF_THE_RESULT) if is_within(each.key, asked)]
    classes = (options.model_type, str(read_record(root_of(weights)).options.get("model_type")))
    if not any(map(restores_in_own_way, classes)):
        changes = [each for each in changes if not is_within(each.key, _OF_THE_MODEL_CLASS)]
    # An argument that is newer than the run, or a renamed class, may change nothing.
    has_other_value = any(each.before is not None and each.key != "network_g.type" for each in changes)
    return has_other_value or _takes_other_entry(options, weights) or bool(changes_of_output(weights, options))


def _takes_other_entry(options: Options, weights: Path) -> bool:
    """Return whether the options select the raw weights although the run validated the EMA, or the reverse."""
    entries = {"ema": "params_ema", "raw": "params"}
    of_run = (read_options(root_of(weights)).get("val") or {}).get("weights", "ema")
    taken = options.path.param_key_g or entries[options.val.weights]
    return taken != entries.get(of_run) and "params_ema" in checkpoint_entries(weights)


def _without_training(data: dict[str, Any]) -> dict[str, Any]:
    """Remove the training sections from options, since they do not describe how the tested weights were trained."""
    datasets = {key: section for key, section in data["datasets"].items() if key != "train"}
    path = data["path"] | {"pretrain_network_d": None}
    return data | {"train": None, "network_d": None, "datasets": datasets, "path": path}


def _as_in_run(options: Options, root: Path, overrides: Sequence[str]) -> Options:
    stated = to_data(options)
    trained = _trained_options(root)
    kept = ["path"]  # which names the weights to test
    if registry.is_own(registry.MODELS, options.model_type):
        kept += _OF_THE_MODEL_CLASS
    data = as_trained(trained, stated) | {key: stated[key] for key in kept}
    data["imports"] = list(dict.fromkeys([*stated["imports"], *data["imports"]]))
    if data["network_g"]["type"] != stated["network_g"]["type"]:
        data["network_g"] = trained["network_g"]
    with logs.muted(logging.INFO):
        if data["network_g"] != stated["network_g"]:
            _fit_sets(data)
        return load_options(data, overrides)


def _trained_options(root: Path) -> Mapping[str, Any]:
    """Return the options in the record of a run, which may name other code than its options.yml."""
    options = read_record(root).options
    refuse_code(options, root)
    return options


def _in_words(network: Mapping[str, Any], stated: Mapping[str, Any]) -> str:
    """Return how a network differs from the one that the test has stated: by its class, or else by its arguments."""
    if network["type"] != stated["type"]:
        return f"{network['type']} instead of {stated['type']}"
    arguments = [
        f"{key}: {listed(value) or 'null'} instead of {listed(stated.get(key)) or 'null'}"
        for key, value in network.items()
        if stated.get(key) != value
    ]
    return f"{network['type']} with {and_more(arguments, 6)}" if arguments else str(network["type"])


def _is_of_training(override: str) -> bool:
    return re.match(r"\s*(datasets\s*[.:]\s*)?(train|network_d)\s*[.:=]", override) is not None


def _options_of_weights(checkpoint: Path) -> Options | None:
    """Return the options of a checkpoint; for a run, those with which it was trained."""
    if not is_of_run(checkpoint):
        return options_to_restore(checkpoint)
    options = options_beside(checkpoint)
    if options and changes_since_run(checkpoint, options, _OF_THE_RESULT):
        with contextlib.suppress(OptionError):  # the trained options may no longer load
            return load_options(_trained_options(root_of(checkpoint)))
    return options


def _take_from_run(data: dict[str, Any], options: Options, *, keeps_class: bool) -> None:
    """Copy a run's network into the options of a test, with the options that define its output, such as color.

    Args:
        keeps_class: Keep the test's model class, because it is the user's or an override names it. The class may be the
            method that the user wants to measure.
    """
    run = to_data(options)
    stated, trained = data["network_g"], run["network_g"]
    if stated["type"] == f"{trained['type']}Local":  # the same weights, with the pooling that suits whole images
        trained = {key: trained.get(key, value) for key, value in stated.items()} | {"type": stated["type"]}
    if keeps_class:
        data["basicsr"] = data["basicsr"] or run["basicsr"]
        data["extra"] = _sections_of_own_class(data, run)
    else:
        if _needs_class_of_test(options, data["model_type"]):
            run["model_type"] = data["model_type"]
        data |= {key: run[key] for key in _OF_THE_MODEL_CLASS}
    data["color"] = run["color"]
    defaults = to_data(ArrayOptions())
    data["arrays"] = run["arrays"] | {key: value for key, value in data["arrays"].items() if value != defaults[key]}
    data["network_g"] = trained
    data["imports"] = list(dict.fromkeys([*data["imports"], *run["imports"]]))
    if options.val.weights == "raw":
        data["val"]["weights"] = "raw"
    if options.prediction is not None or data["prediction"] is not None:
        test_type = options.prediction.test_type if options.prediction else "nextframe"
        data["prediction"] = (data["prediction"] or {}) | {"test_type": test_type}


def _sections_of_own_class(test: Mapping[str, Any], run: Mapping[str, Any]) -> Any:
    """Return ``extra`` of a test that keeps its model class. The run supplies the keys that it omits."""
    sections = dict(test["extra"] or {})
    read = own_sections(test["model_type"])
    for name, of_run in (run["extra"] or {}).items():
        if name in read or run["model_type"] == test["model_type"]:
            stated = sections.get(name, of_run)
            sections[name] = of_run | stated if isinstance(of_run, dict) and isinstance(stated, dict) else stated
    return sections or test["extra"]


def _needs_class_of_test(run: Options, of_test: str) -> bool:
    """Return whether a network was trained on another kind of data than the test has, and can take both.

    An image network accepts images, frames and stereo views alike, unless its model class changes inference.
    """
    base = base_of_vsr(run.model_type)
    if "NoisyVideoModel" in (base, of_test):  # it restores as VideoModel does, but takes longer windows
        return not restores_in_own_way(run.model_type)
    if base == of_test or not {base, of_test} <= _FOR_ANY_IMAGE_NETWORK or restores_in_own_way(run.model_type):
        return False
    with logs.muted(logging.WARNING), on_meta():
        spec = spec_of(build_network(run.network_g))
    return (spec.kind, spec.temporal) == ("restoration", "image")


def _fitting_network(stated: dict[str, Any], checkpoint: Path) -> dict[str, Any]:
    """Return ``stated`` if the checkpoint loads into it. Otherwise detect the network from the tensors."""
    with logs.muted(logging.WARNING), contextlib.suppress(ValueError):  # the test loads the file again
        load_network(checkpoint, stated)
        return stated
    try:
        return find_option(checkpoint)
    except ValueError:  # the test reports which tensors do not fit
        return stated


def _fit_sets(data: dict[str, Any]) -> None:
    """Adapt the sliding-window test sets to the network: windows of its ``num_frame``, or whole clips."""
    with logs.muted(logging.WARNING), on_meta():
        spec = spec_of(build_network(data["network_g"]))
    for key, section in data["datasets"].items():
        if key == "train" or "padding" not in section:  # images, pairs, or whole clips, which every video network takes
            continue
        if spec.temporal == "window":
            section["num_frame"] = spec.num_frame
        elif section["type"] == "VideoTestDataset":
            del section["padding"]
            section |= {"type": "VideoRecurrentTestDataset", "num_frame": -1}


def advice_on_runs(options: Options) -> str:
    """Return a sentence that names finished runs of the network of a test, and how to test one; '' without any."""
    runs = _finished_runs(options)
    if not runs:
        return ""
    advice = f" To test your own run of {options.network_g.type}, add --weights {shlex.quote(str(runs[0]))}"
    others = ", ".join(map(str, runs[1:MOST_NAMED_RUNS]))
    return f"{advice} (also finished: {others})" if others else advice


def _finished_runs(options: Options) -> list[Path]:
    """Return the finished runs of a network: first that with the name of the options, then the newest."""
    wanted = options.network_g.type.removesuffix("Local")
    runs = []
    for file in Path(options.path.experiments_root).glob(f"*/{OPTIONS}"):
        root = file.parent
        network = read_options(root).get("network_g")
        is_same = isinstance(network, dict) and str(network.get("type")).removesuffix("Local") == wanted
        if is_same and not is_test(root) and newest_weights(root / MODELS) and status_of(root).finished:
            runs.append(root)
    return sorted(runs, key=lambda root: (root != run_root(options), -os.path.getmtime(root / MODELS)))
