"""Rules for `color: bands`, val.show_bands and the section arrays, as far as they need no data."""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import vsr.registry
from vsr.config.check import Checker
from vsr.config.facts import Facts

if TYPE_CHECKING:
    from vsr.interfaces import Model

# vsr's metrics that take any bands. The others compare colours, or run networks that were trained on photos.
METRICS_OF_BANDS = (
    "calculate_psnr", "calculate_ssim", "calculate_skimage_ssim", "calculate_ms_ssim", "calculate_l1", "calculate_loss",
    "calculate_frame_mse", "calculate_frame_mae",
)  # fmt: skip
LOSSES_OF_RGB = ("PerceptualLoss", "LPIPSLoss", "DISTSLoss")
_LUMA_ARGUMENTS = ("test_y_channel", "toY")
_OR_RGB = "or set color: rgb for data in RGB"


def check_band_options(facts: Facts, checker: Checker) -> None:
    """Report wrong ranges and bands to show, and losses and metrics that need RGB."""
    for name in ("range", "lq_range"):
        ends = facts.get("arrays", name)
        if ends is not None and not (len(ends) == 2 and -math.inf < ends[0] < ends[1] < math.inf):
            text = f"expected [low, high], two finite numbers with low below high, got {ends}. Correct it."
            checker.add(facts.where("arrays", name), text)
    _check_shown(facts, checker)
    if facts.get("color") != "bands":
        return
    for path in facts.matching("train.losses.*"):
        if (loss := facts.get(*path)) is not None:
            _check_loss(facts, checker, path, loss.as_option())
    for path in facts.matching("val.metrics.*"):
        if (metric := facts.get(*path, "metric")) is not None:
            _check_metric(facts, checker, path, metric.as_option())


def _check_shown(facts: Facts, checker: Checker) -> None:
    chosen, color = facts.get("val", "show_bands"), facts.get("color")
    if not chosen:
        return
    where = facts.where("val", "show_bands")
    if color not in (None, "bands"):
        checker.add(where, f"expected color: bands for this option, got color: {color}. Set that, or remove this.")
    elif len(chosen) not in (1, 3) or min(chosen) < 0:
        text = f"expected three bands for red, green and blue, or one for grey, got {chosen}. Bands count from 0."
        checker.add(where, text)


def _check_loss(facts: Facts, checker: Checker, path: tuple[str, ...], loss: Mapping[str, Any]) -> None:
    if loss.get("type") in LOSSES_OF_RGB:
        text = f"expected a loss of any bands for color: bands, got {loss['type']}, which needs RGB"
        checker.add(facts.where(*path, "type"), f"{text}. Remove it, {_OR_RGB}.")
    _check_luma(facts, checker, path, loss)


def _check_metric(facts: Facts, checker: Checker, path: tuple[str, ...], metric: Mapping[str, Any]) -> None:
    name = metric["type"]
    if name in vsr.registry.METRICS.table and name not in METRICS_OF_BANDS:
        text = f"expected a metric of any bands for color: bands, got {name}, which needs RGB"
        checker.add(facts.where(*path, "type"), f"{text}. Use one of {', '.join(METRICS_OF_BANDS)}, {_OR_RGB}.")
    elif name == "calculate_loss":
        loss = metric.get("loss")
        _check_loss(facts, checker, (*path, "loss"), loss if isinstance(loss, Mapping) else {"type": loss})
    else:
        _check_luma(facts, checker, path, metric)


def _check_luma(facts: Facts, checker: Checker, path: tuple[str, ...], arguments: Mapping[str, Any]) -> None:
    for argument in _LUMA_ARGUMENTS:
        if arguments.get(argument) is True:
            text = f"expected false for color: bands, got true: luma needs RGB. Remove it, {_OR_RGB}."
            checker.add(facts.where(*path, argument), text)


def check_takes_bands(facts: Facts, checker: Checker, model: "Model") -> None:
    """Report a model class or a network of stereo pairs, which split the channels into two views."""
    from vsr.interfaces import spec_of  # imports torch, which the network has imported already

    network = facts.get("network_g")
    is_known = network is not None and network.type in vsr.registry.NETWORKS.names()
    if model.of_pairs:
        text = f"expected rgb or gray for the stereo pairs of model_type {facts.get('model_type')}, got bands"
        checker.add(facts.where("color"), f"{text}. Remove it, or restore each view with model_type: ImageModel.")
    elif is_known and spec_of(vsr.registry.NETWORKS.get(network.type)).is_stereo:
        text = f"expected a network of images for color: bands, got {network.type}, which takes stereo pairs"
        checker.add(facts.where("network_g", "type"), f"{text}. Choose another one.")
