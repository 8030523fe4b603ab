"""Choose the default checkpoint of a run folder, which every command takes if it gets that folder."""

import json
import logging
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from vsr.runs.folder import best_weights, is_of_run, newest_weights, numbered_weights, root_of
from vsr.runs.validations import ValidationState, read_state_or_empty
from vsr.utils import names

log = logging.getLogger(__name__)

SHARPEN_GT = "SharpenGT"
OF_STEP = "_step_"  # a test of a checkpoint other than the run's default is named NAME_step_N
# A fine-tuning has failed if its metric drops by more than this, about 1 dB. The noise between steps is far smaller.
_FAR_BELOW = {"psnr": 1.0, "ssim": 0.03}
_FAR_SHARE = 0.12  # the relative limit for any other metric; 1 dB increases an error by 12 %
# Losses and metrics are matched by name, which also covers the user's classes and needs no import.
_TEXTURE_LOSS = re.compile(r"(?i:perceptual|lpips|dists|vgg|contextual)|GAN")
_PERCEPTUAL_METRIC = re.compile(r"(?i:lpips|dists|niqe|musiq|iqa|brisque|ntire|(^|_)fid($|_))")


def run_weights(models: Path) -> Path | None:
    """Return the best weights of a run, or its newest ones; None if it has none. ``models`` is in the run folder.

    The newest weights are preferred in three cases: the best weights are from step 0, the run's losses trade the
    selecting metric for texture (as a GAN does with PSNR), or the run has continued without a validation set.
    """
    best = best_weights(models)
    step, newest = max(numbered_weights(models).items(), default=(0, None))
    if best is None or step == 0:
        return best or newest_weights(models)
    root = models.absolute().parent
    selected = _selected(root)
    options = _read(root / names.OPTIONS)
    if selected.get("step") == step:
        return best
    if _has_outrun_validation(root, options, step):
        log.info("%s: using the last weights, of step %d: the run has continued without a validation set", root, step)
        return newest
    if trades_metric_for_texture(options, selected.get("metric")):
        log.info(
            "%s: using the last weights, of step %d: %s trades %s, which has selected %s, for texture. "
            "val.best.metric names a metric to select by",
            root, step, source_of_texture(options), selected.get("metric") or "the metric", names.BEST_WEIGHTS,
        )  # fmt: skip
        return newest
    if selected.get("step") == 0:
        log.info(
            "%s: using the last weights, of step %d, although the starting weights have a better %s. Those are in %s",
            root, step, selected.get("metric"), best,
        )  # fmt: skip
        return newest
    return best


def _has_outrun_validation(root: Path, options: Mapping[str, Any], step: int) -> bool:
    sets = _section(options, "datasets")
    validates = any(key != "train" and not _section(sets, key).get("test_only") for key in sets)
    return bool(sets) and not validates and _read(root / names.VALIDATION_STATE).get("step", step) < step


def check_gain(weights: Path) -> None:
    """Raise ValueError if the default weights of a fine-tuning run are worse than its initial weights.

    That is the case if no validation has beaten the one at step 0, or if the best validation is far below the start.
    """
    if not is_of_run(weights):
        return
    root = root_of(weights)
    options = _read(root / names.OPTIONS)
    start = _section(options, "path").get("pretrain_network_g")
    if not start or source_of_texture(options) or "undirected_metric" in (options.get("accept") or ()):
        return
    selected = _selected(root)
    if selected.get("step") == 0:
        raise ValueError(
            f"{root}: expected a fine-tuning that has gained, but its starting weights have a better "
            f"{selected.get('metric')} than all later ones. Try a lower train.optim_g.lr, or name a file: "
            f"{weights.with_name(names.BEST_WEIGHTS)} has the starting weights, and {weights} the last ones."
        )
    if fall := _fall_from_start(root, options):
        raise ValueError(
            f"{root}: expected a fine-tuning that has gained, but it is far worse than its starting weights: {fall}. "
            f"Try a lower train.optim_g.lr, or use the starting weights. To use its own, name their file: {weights}"
        )


def _fall_from_start(root: Path, options: Mapping[str, Any]) -> str:
    """Describe the initial and the best value of the metric if the best is far worse. Otherwise return ''."""
    state = read_state_or_empty(root)
    start = state.start
    if start is None or start.definition != definition_of_start(state) or not (state.history and state.history_of):
        return ""
    if state.history[-1][0] < max(numbered_weights(root / names.MODELS), default=0):  # later weights may be better
        return ""
    set_name, metric, _ = state.history_of
    if state.best is None:
        return f"{metric} on {set_name} was {start.value:.4f}, and has no finite value since"
    loss = start.value - state.best.value if start.definition.endswith("max") else state.best.value - start.value
    kind = str(_section(options, "val", "metrics", str(metric)).get("type", metric)).lower()
    limit = next((fall for word, fall in _FAR_BELOW.items() if word in kind), _FAR_SHARE * abs(start.value))
    if loss <= limit:
        return ""
    return f"{metric} on {set_name} was {start.value:.4f}, and is {state.best.value:.4f} at best"


def definition_of_start(state: ValidationState) -> str:
    """Return the set, metric and definition that comparable values share. The text ends in 'max' or 'min'."""
    return " ".join(map(str, state.history_of or ()))


def trades_metric_for_texture(options: Mapping[str, Any], metric: str | None) -> bool:
    """Return whether a run trains for texture (as by a GAN), but selects its best weights by a default like PSNR.

    Args:
        options: The options of the run, as plain data.
        metric: The name of the metric in val.metrics; None: the first one.
    """
    if not source_of_texture(options) or _section(options, "val", "best").get("metric"):
        return False
    metrics = _section(options, "val", "metrics")
    name = str(metric or next(iter(metrics), ""))
    return not _PERCEPTUAL_METRIC.search(str(_section(metrics, name).get("type", name)))


def source_of_texture(options: Mapping[str, Any]) -> str:
    """Return the part of a training that gives up PSNR for a crisper picture, in words; '' if it has none."""
    losses = [loss for loss in _section(options, "train", "losses").values() if isinstance(loss, Mapping)]
    kinds = [str(loss.get("type")) for loss in losses if loss.get("loss_weight") != 0]
    if options.get("network_d") or any(map(_TEXTURE_LOSS.search, kinds)):
        return "a GAN or perceptual loss"
    augments = _section(options, "train").get("batch_augment") or ()
    sharpens = any(isinstance(augment, Mapping) and augment.get("type") == SHARPEN_GT for augment in augments)
    return SHARPEN_GT if sharpens else ""


def warn_of_starting_weights(file: Path) -> None:
    """Warn if a checkpoint in a run folder holds the weights before the first step."""
    if file.name == names.BEST_WEIGHTS:
        is_untrained = _selected(root_of(file)).get("step") == 0
    else:
        is_untrained = file.name == names.weights_name(0) and is_of_run(file)
    if is_untrained:
        log.warning("%s: has the starting weights of its run (step 0), and nothing of what the run has learned", file)


def _selected(root: Path) -> Mapping[str, Any]:
    """Return the step and the metric that have selected the best weights; empty if they are unknown."""
    return _section(_read(root / names.VALIDATION_STATE), "best")


def _read(path: Path) -> Mapping[str, Any]:
    """Return a JSON or YAML file of a run folder; empty if it is missing or damaged, as in a partial copy."""
    try:
        text = path.read_text(encoding="utf-8")
        return _section(json.loads(text) if path.suffix == ".json" else yaml.safe_load(text))
    except (OSError, ValueError, yaml.YAMLError) as error:
        log.debug("%s: could not be read: %s", path, error)
        return {}


def _section(data: Any, *keys: str) -> Mapping[str, Any]:
    for key in keys:
        data = data.get(key) if isinstance(data, Mapping) else None
    return data if isinstance(data, Mapping) else {}
