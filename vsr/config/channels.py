"""Check that networks, losses and metrics fit the channels of the data: three for RGB, one for `color: gray`.

With `color: bands` the number of channels is known only from the data, so ``vsr.models.sample_checks`` checks it.
"""

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import vsr.registry
from vsr.config.check import Checker
from vsr.config.facts import Facts
from vsr.utils.text import amount

if TYPE_CHECKING:
    from vsr.interfaces import Model

# Argument names of published networks for the channels of their input and of their output.
_IN = (
    "num_in_ch", "in_chans", "in_channels", "in_nc", "in_ch", "in_channel", "inp_channels", "input_nc",
    "input_channels", "n_colors",
)  # fmt: skip
OUT_ARGUMENTS = (
    "num_out_ch", "out_chans", "out_channels", "out_nc", "out_ch", "out_channel", "output_nc", "output_channels",
)  # fmt: skip
_OF_ONE_VIEW = ("img_channel", "img_channels")  # NAFNet's names; in stereo networks the channels of each view
IN_ARGUMENTS = (*_IN, *_OF_ONE_VIEW)
_DATA = {
    1: "color: gray",
    2: "stereo pairs with color: gray",
    3: "RGB images (grey files are converted)",
    6: "stereo pairs of two RGB images",
}

# vsr's metrics that take any bands. The others compare colours, or run networks that were trained on photos.
METRICS_OF_BANDS = (
    "calculate_psnr", "calculate_ssim", "calculate_skimage_ssim", "calculate_ms_ssim", "calculate_l1", "calculate_loss",
    "calculate_frame_mse", "calculate_frame_mae",
)  # fmt: skip
LOSSES_OF_RGB = ("PerceptualLoss", "LPIPSLoss", "DISTSLoss")
_LUMA_ARGUMENTS = ("test_y_channel", "toY")
_OR_RGB = "or set color: rgb for data in RGB"


def check_channels(facts: Facts, checker: Checker, model: "Model") -> None:
    """Report networks whose input or output channels do not fit the data, judged by the names of their arguments.

    A user's network may join or split channels, so only two cases are errors: 1 channel for RGB data, and 3 for grey.
    LQ from a user's own data set may have any number of channels.
    """
    if facts.get("color") == "bands":
        _check_takes_bands(facts, checker, model)
        return
    if not facts.get("datasets") or facts.get("model_type") not in vsr.registry.MODELS.table:
        return
    for key in ("network_g", "network_d"):
        network = facts.get(key)
        if network is None or network.type not in vsr.registry.NETWORKS.names():
            continue
        stated = [
            argument for argument in (*_IN, *OUT_ARGUMENTS, *_OF_ONE_VIEW) if type(facts.get(key, argument)) is int
        ]
        if _is_grey(facts) and network.type in vsr.registry.NETWORKS.table and not stated:
            text = f"expected a network with an argument for its channels, for color: gray, got {network.type}."
            checker.add(facts.where(key, "type"), f"{text} Remove color, or choose another network.")
        for argument in stated:
            if _counts_colours(facts, key, argument, model):
                _check_argument(facts, checker, key, argument, model)


def _is_grey(facts: Facts) -> bool:
    return bool(facts.get("color") == "gray")


def _counts_colours(facts: Facts, key: str, argument: str, model: "Model") -> bool:
    """Return whether an argument of the network ``key`` has to equal the channels of the images."""
    if argument in OUT_ARGUMENTS:
        return key == "network_g" and model.outputs_images  # the output of a discriminator is no image
    if key == "network_d" or argument in _OF_ONE_VIEW:
        return True
    datasets = [facts.get(*path) for path in facts.matching("datasets.*.dataset")]
    return any(dataset is None or dataset.type in vsr.registry.DATASETS.table for dataset in datasets)


def _check_argument(facts: Facts, checker: Checker, key: str, argument: str, model: "Model") -> None:
    name = facts.get(key).type
    grey = _is_grey(facts)
    of_both_views = model.of_pairs and argument not in _OF_ONE_VIEW and (key == "network_d" or _takes_pairs(name))
    expected = (1 if grey else 3) * (2 if of_both_views else 1)
    value = facts.get(key, argument)
    judges_views = key == "network_d" and value == (1 if grey else 3)
    if value == expected or judges_views:
        return
    if name not in vsr.registry.NETWORKS.table and value != (3 if grey else 1):
        return
    advice = f"Set it to {expected}"
    if key == "network_d" and of_both_views:
        advice += f", or to {expected // 2} to judge each view alone"
    elif expected == 3 and value == 1:
        advice += ", or color: gray for the whole file"
    elif not model.of_pairs and value not in (1, 3):
        advice += f", or color: bands for data with {value} bands"
    text = f"expected {amount(expected, 'channel')} for {_DATA[expected]}, got {value}{facts.by_default(key, argument)}"
    checker.add(facts.where(key, argument), f"{text}. {advice}.")


def _takes_pairs(name: str) -> bool:
    from vsr.interfaces import spec_of  # imports torch, which the network has imported already

    return spec_of(vsr.registry.NETWORKS.get(name)).is_stereo


def _check_takes_bands(facts: Facts, checker: Checker, model: "Model") -> None:
    """Report a model class or a network of stereo pairs, which split the channels into two views."""
    network = facts.get("network_g")
    is_known = network is not None and network.type in vsr.registry.NETWORKS.names()
    if model.of_pairs:
        text = f"expected rgb or gray for the stereo pairs of model_type {facts.get('model_type')}, got bands"
        checker.add(facts.where("color"), f"{text}. Remove it, or restore each view with model_type: ImageModel.")
    elif is_known and _takes_pairs(network.type):
        text = f"expected a network of images for color: bands, got {network.type}, which takes stereo pairs"
        checker.add(facts.where("network_g", "type"), f"{text}. Choose another one.")


def check_band_options(facts: Facts, checker: Checker) -> None:
    """Report invalid value ranges and val.show_bands, and losses and metrics that need RGB with `color: bands`."""
    for name in ("range", "lq_range"):
        ends = facts.get("arrays", name)
        if ends is not None and not (len(ends) == 2 and -math.inf < ends[0] < ends[1] < math.inf):
            text = f"expected [low, high], two finite numbers with low below high, got {ends}. Correct it."
            checker.add(facts.where("arrays", name), text)
    if facts.get("arrays", "floats") and not facts.get("arrays", "unbounded"):
        checker.add(facts.where("arrays", "floats"), "expected it only with arrays.unbounded. Set that, or remove it.")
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
