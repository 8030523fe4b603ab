"""Check before a run with `color: bands` that the channels of the networks are those of the data."""

from collections.abc import Callable, Mapping
from typing import Any

from torch import Tensor

from vsr.config import Component, Options
from vsr.config.channels import IN_ARGUMENTS, OUT_ARGUMENTS
from vsr.registry import NETWORKS
from vsr.utils.memory import out_of_memory
from vsr.utils.text import amount

Sample = Mapping[str, Any]


def check_network_g(
    network: Component, sample: Sample, where: str, trial: Callable[[], Tensor], *, outputs_images: bool
) -> None:
    """Raise ValueError, with the option to change, if network_g does not map the bands of LQ to those of GT.

    Args:
        sample, where: See ``check_sample`` of a model class.
        trial: Restores the sample. A user's network is judged by that, since it may join or split channels.
        outputs_images: The output of the network has the channels of GT.
    """
    lq_bands = sample["lq"].shape[-3]
    gt_bands = sample["gt"].shape[-3] if "gt" in sample else None
    problems = [_input_problem("network_g", network, lq_bands, f"LQ in {where}")]
    if gt_bands is not None and outputs_images:
        problems.append(_output_problem(network, lq_bands, gt_bands, where))
    problem = " ".join(filter(None, problems))
    if network.type not in NETWORKS.table:
        _try(trial, problem, lq_bands, gt_bands, where)
    elif problem:
        raise ValueError(problem)


def check_restored_bands(options: Options, sample: Sample, where: str) -> None:
    """Raise ValueError if network_d or val.show_bands does not fit the bands of a sample's restored frames."""
    _, stated = _stated(options.network_g, OUT_ARGUMENTS)
    bands = sample["gt"].shape[-3] if "gt" in sample else stated or sample["lq"].shape[-3]
    chosen = options.val.show_bands
    if chosen and max(chosen) >= bands:
        raise ValueError(
            f"val.show_bands: expected bands from 0 to {bands - 1}, as {where} has {amount(bands, 'band')}, "
            f"got {chosen}. Bands count from 0."
        )
    discriminator = options.network_d
    if discriminator is None or discriminator.type not in NETWORKS.table:  # ``Adversary`` tries a user's own
        return
    if problem := _input_problem("network_d", discriminator, bands, f"GT in {where}"):
        raise ValueError(problem)


def _stated(network: Component, arguments: tuple[str, ...]) -> tuple[str, int | None]:
    """Return the first of these arguments that holds a number of channels, and that number."""
    for name in arguments:
        if type(value := network.args.get(name)) is int:
            return name, value
    return "", None


def _input_problem(key: str, network: Component, bands: int, data: str) -> str | None:
    argument, stated = _stated(network, IN_ARGUMENTS)
    levels = network.args.get("channels")
    if stated is None and network.type in NETWORKS.table and isinstance(levels, list | tuple):
        argument, stated = "channels[0]", levels[0]  # those of a frame, then of each level
    if stated in (None, bands):
        return None
    return f"{key}.{argument}: expected {bands}, the bands of {data}, got {stated}. Set it to {bands}."


def _output_problem(network: Component, lq_bands: int, gt_bands: int, where: str) -> str | None:
    argument = next((name for name in OUT_ARGUMENTS if name in network.args), None)
    if argument is None:
        if lq_bands == gt_bands or network.type not in NETWORKS.table:
            return None
        return (
            f"network_g.type: expected a network from {amount(lq_bands, 'band')} to {gt_bands} for {where}, got "
            f"{network.type}, which returns as many as it takes. Choose one with num_out_ch, such as RRDBNet or SPAN."
        )
    stated = network.args[argument]
    if (lq_bands if stated is None else stated) == gt_bands:
        return None
    got = f"null, which means {lq_bands}" if stated is None else stated
    return f"network_g.{argument}: expected {gt_bands}, the bands of GT in {where}, got {got}. Set it to {gt_bands}."


def _try(trial: Callable[[], Tensor], problem: str, lq_bands: int, gt_bands: int | None, where: str) -> None:
    """Raise ``problem``, or else a general error, if a user's network fails on the bands or returns other ones."""
    try:
        restored_bands = trial().shape[-3]
    except (RuntimeError, ValueError) as error:
        if out_of_memory(error) or "channel" not in str(error):  # the run reports other errors, in their place
            return
        general = f"network_g: expected a network for the {amount(lq_bands, 'band')} of LQ in {where}, got: {error}"
        raise ValueError(problem or general) from error
    if gt_bands not in (None, restored_bands):
        general = f"network_g: expected {gt_bands} output channels, the bands of GT in {where}, got {restored_bands}."
        raise ValueError(problem or f"{general} Change its last layer.")
