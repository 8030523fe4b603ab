"""Check that the channels of networks fit the data: three for RGB, one for `color: gray`.

With `color: bands` only the data know their channels: see ``vsr.models.support.bands``.
"""

from typing import TYPE_CHECKING

import vsr.registry
from vsr.config.bands import check_takes_bands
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
_OUT = (
    "num_out_ch", "out_chans", "out_channels", "out_nc", "out_ch", "out_channel", "output_nc", "output_channels",
)  # fmt: skip
_OF_ONE_VIEW = ("img_channel", "img_channels")  # NAFNet's names; in stereo networks the channels of each view
IN_ARGUMENTS = (*_IN, *_OF_ONE_VIEW)
OUT_ARGUMENTS = _OUT
_DATA = {
    1: "color: gray",
    2: "stereo pairs with color: gray",
    3: "RGB images (grey files are converted)",
    6: "stereo pairs of two RGB images",
}


def check_channels(facts: Facts, checker: Checker, model: "Model") -> None:
    """Report networks whose input or output channels do not fit the data, judged by the names of their arguments.

    Users' own networks may join or split channels: for them only 1 channel for RGB data and 3 for grey data are errors.
    LQ from a user's own data set may have any number of channels.
    """
    if facts.get("color") == "bands":
        check_takes_bands(facts, checker, model)
        return
    if not facts.get("datasets") or facts.get("model_type") not in vsr.registry.MODELS.table:
        return
    for key in ("network_g", "network_d"):
        network = facts.get(key)
        if network is None or network.type not in vsr.registry.NETWORKS.names():
            continue
        stated = [argument for argument in (*_IN, *_OUT, *_OF_ONE_VIEW) if type(facts.get(key, argument)) is int]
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
    if argument in _OUT:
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
