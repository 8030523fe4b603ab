"""``vsr test --weights``: let any option file measure any weights, and name the runs that it could measure."""

import contextlib
import logging
import os
import re
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from vsr.config import OptionError, Options, load_options
from vsr.config.dump import to_data
from vsr.config.load import Source
from vsr.interfaces import spec_of
from vsr.processes import logs
from vsr.runs.folder import is_test, newest_weights, read_options, run_root
from vsr.runs.names import MEASURED, MODELS, OPTIONS
from vsr.runs.status import status_of
from vsr.utils.meta import on_meta
from vsr.weights.find import find_weights
from vsr.weights.hub import refuse_imports
from vsr.weights.load import build_network, find_option, load_network

log = logging.getLogger(__name__)

# A run's options that say what its weights compute. Data sets, metrics and tiles stay those of the test.
OF_THE_RUN = ("model_type", "basicsr", "extra", "color", "arrays")
MOST_NAMED_RUNS = 3
_NAMES_WEIGHTS = re.compile(r"pretrain_(network|model)_g\s*[=:]", re.IGNORECASE)
_OF_NETWORK = re.compile(r"\s*network_g\s*[.:=]")


def names_weights(source: Source, overrides: Sequence[str]) -> bool:
    """Return whether the caller names the weights to test: by an override, or by the options of an earlier test."""
    repeats_a_test = isinstance(source, str | Path) and (Path(source).parent / MEASURED).is_file()
    return repeats_a_test or any(map(_NAMES_WEIGHTS.search, overrides))


def options_for_weights(source: Source, overrides: Sequence[str], weights: str | Path) -> Options:
    """Load options that test these weights instead of their own, in the network that the weights belong to.

    Args:
        source: The option file, as for ``load_options``.
        overrides: Overrides, as for ``--set``. They come last, so they also change the network of the weights.
        weights: What ``find_weights`` takes.
    """
    if any(map(_NAMES_WEIGHTS.search, overrides)):
        raise ValueError("--weights: expected no other weights, got path.pretrain_network_g, too. Remove one of them.")
    checkpoint = find_weights(weights)
    of_test = load_options(source, [text for text in overrides if not _OF_NETWORK.match(text)], kind="test")
    data = to_data(of_test)
    if of_test.path.pretrain_network_g is not None:  # these options describe the weights that are replaced
        data["path"] |= {"param_key_g": None, "bgr_g": None, "strict_load_g": True}
    data["path"]["pretrain_network_g"] = str(checkpoint)
    # The section train, and the training data, were written for another network.
    data |= {"train": None, "network_d": None}
    data["path"] |= {"pretrain_network_d": None}
    data["datasets"].pop("train", None)

    stated = data["network_g"]
    if (of_run := _options_beside(checkpoint)) is not None:
        if of_run.scale != of_test.scale:
            raise ValueError(
                f"--weights: expected weights for scale {of_test.scale}, as in the test, got {weights} for scale "
                f"{of_run.scale}. Choose a test for that scale."
            )
        _take_from_run(data, of_run)
    elif not any(map(_OF_NETWORK.match, overrides)):
        data["network_g"] = _fitting_network(stated, checkpoint)
    if data["network_g"] != stated:
        log.info("--weights: testing the network of these weights: %s", data["network_g"])
        _fit_sets(data)

    try:
        with logs.muted(logging.INFO):  # the overrides were logged above
            return load_options(data, [text for text in overrides if not _is_of_training(text)])
    except OptionError as error:
        raise OptionError([f"--weights: {weights} does not fit these options:", *error.problems]) from error


def _is_of_training(override: str) -> bool:
    return re.match(r"\s*(datasets\s*[.:]\s*)?(train|network_d)\s*[.:=]", override) is not None


def _options_beside(checkpoint: Path) -> Options | None:
    """Return the options of the run folder or the published folder that a checkpoint lies in."""
    for folder in (checkpoint.parent, checkpoint.parent.parent):
        if (folder / OPTIONS).is_file():
            refuse_imports(folder / OPTIONS)
            return load_options(folder / OPTIONS)
    return None


def _take_from_run(data: dict[str, Any], options: Options) -> None:
    """Put the network of a run into the options of a test, with all that says what its output means."""
    run = to_data(options)
    stated, trained = data["network_g"], run["network_g"]
    if stated["type"] == f"{trained['type']}Local":  # the same weights, with the pooling that suits whole images
        trained = {key: trained.get(key, value) for key, value in stated.items()} | {"type": stated["type"]}
    if (run["model_type"], data["model_type"]) == ("ImageModel", "VideoModel"):  # which restores frame by frame
        run["model_type"] = "VideoModel"
    data |= {key: run[key] for key in OF_THE_RUN}
    data["network_g"] = trained
    data["imports"] = list(dict.fromkeys([*data["imports"], *run["imports"]]))
    if options.val.weights == "raw":
        data["val"]["weights"] = "raw"
    if options.prediction is not None or data["prediction"] is not None:
        test_type = options.prediction.test_type if options.prediction else "nextframe"
        data["prediction"] = (data["prediction"] or {}) | {"test_type": test_type}


def _fitting_network(stated: dict[str, Any], checkpoint: Path) -> dict[str, Any]:
    """Return the stated network if a checkpoint without options fits it, and else the one that its tensors show."""
    with logs.muted(logging.WARNING), contextlib.suppress(ValueError):  # the test loads the file again
        load_network(checkpoint, stated)
        return stated
    try:
        return find_option(checkpoint)
    except ValueError:  # the test reports which tensors do not fit
        return stated


def _fit_sets(data: dict[str, Any]) -> None:
    """Let the test sets of windows give what the network takes: windows of its length, or whole clips."""
    with logs.muted(logging.WARNING), on_meta():
        spec = spec_of(build_network(data["network_g"]))
    for section in data["datasets"].values():
        if "padding" not in section:  # images, pairs, or whole clips, which every video network takes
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
