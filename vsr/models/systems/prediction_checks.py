"""Check before the first step that the options, the network and the samples suit a PredictionModel."""

import inspect
from collections.abc import Callable
from typing import Any

from torch import nn

from vsr.config import Options, PredictionOptions
from vsr.config.check import Checker
from vsr.config.facts import Facts
from vsr.interfaces import spec_of
from vsr.models.validation.inference_parts import Batch
from vsr.registry import NETWORKS
from vsr.utils.records import names_ahead

_REQUIRED = {"num_frame": "the number of input frames", "num_out_ch": "the channels of its output"}
_USELESS: dict[tuple[str, ...], Any] = {  # keys without effect, each with its neutral value
    ("val", "tile"): 0,
    ("val", "self_ensemble"): False,
    ("val", "save_outputs"): [],
    ("val", "draw_memory"): 0,
    ("train", "batch_augment"): [],
}


def check_prediction(facts: Facts, checker: Checker) -> None:
    """Report option errors that are specific to PredictionModel."""
    if facts.get("prediction", "wsupervised"):
        for key, useless in (("memory_size", 1), ("input_size", 1), ("hops", 0)):
            if facts.get("network_g", key) == useless:
                text = f"expected 0 beside network_g.{key}: {useless}, which leaves no choice. Set one of the two."
                checker.add(facts.where("prediction", "wsupervised"), text)
    test_type = facts.get("prediction", "test_type")
    if facts.get("prediction", "loss_on_inputs") and test_type not in (None, "nextframe"):
        text = f"expected false beside prediction.test_type: {test_type}, got true. Remove one of the two."
        checker.add(facts.where("prediction", "loss_on_inputs"), text)
    for path in facts.matching("datasets.*.input_size"):
        wanted, value = facts.get("network_g", "input_size"), facts.get(*path)
        if isinstance(wanted, int) and isinstance(value, int) and wanted != value:
            wants = f"{wanted}{facts.by_default('network_g', 'input_size')}"
            text = f"expected {wants}, network_g.input_size, got {value}{facts.by_default(*path)}. Change one of them."
            checker.add(facts.where(*path), text)
    for path, useless in _USELESS.items():
        if facts.get(*path) not in (None, useless):
            checker.add(facts.where(*path), "expected none for model_type PredictionModel, which does not use it.")


def check_network(network: nn.Module, options: Options, prediction: PredictionOptions, *, train: bool) -> None:
    """Raise ValueError unless network_g predicts, takes the arguments that it will get, and returns the channels."""
    name = options.network_g.type
    if spec_of(network).kind != "prediction":
        raise ValueError(
            f"network_g.type: expected a prediction network for model_type PredictionModel, got {name}. "
            "Use MemoryPrediction, ConvLSTM or SimVP, or model_type: VideoModel."
        )
    for attribute, meaning in _REQUIRED.items():
        if getattr(network, attribute, None) is None:
            raise ValueError(
                f"network_g.type: expected a prediction network with the attribute {attribute}, {meaning}, got {name} "
                "without it. Set it in the constructor."
            )
    if not _takes_weights(network.forward):
        raise ValueError(
            f"network_g.type: expected a prediction network whose forward takes with_weights, got {name}. "
            "Write forward(x, *, with_weights=False), which returns (out, weights) if asked; weights may be {}."
        )
    takes_inputs = "with_inputs" in inspect.signature(network.forward).parameters
    if train and prediction.loss_on_inputs and not takes_inputs:
        raise ValueError(
            f"prediction.loss_on_inputs: expected a network whose forward takes with_inputs, such as ConvLSTM, got "
            f"{name}. Remove the option."
        )
    _check_output_channels(network, options, prediction.test_type)


def _takes_weights(forward: Callable[..., Any]) -> bool:
    parameters = inspect.signature(forward).parameters
    return "with_weights" in parameters or any(p.kind is p.VAR_KEYWORD for p in parameters.values())


def _check_output_channels(network: Any, options: Options, test_type: str) -> None:
    name = options.network_g.type
    if test_type == "opticalflow":
        channels = 2
        if network.num_out_ch != channels and _returns_input_channels(options):
            raise ValueError(
                f"prediction.test_type: expected nextframe or subtract for {name}, which returns the channels of its "
                "input, got opticalflow. Change it, or use MemoryPrediction."
            )
    elif options.color == "bands":  # only the samples know their channels: see ``_check_bands``
        return
    elif options.color == "gray":
        if name not in NETWORKS.table:  # a user's network may state 3 and return one channel
            return
        channels = 1
    else:
        channels = 3
    if network.num_out_ch != channels:
        raise ValueError(
            f"network_g.num_out_ch: expected {channels} for prediction.test_type {test_type}, "
            f"got {network.num_out_ch}. Change one of them."
        )


def check_sequence(
    sample: Batch, where: str, network: nn.Module, options: Options, prediction: PredictionOptions, *, train: bool
) -> None:
    """Raise ValueError unless a sample of the data set ``where`` is a sequence that network_g can continue."""
    _check_is_sequence(sample, where)
    _check_frames_ahead(sample, where, prediction, train=train)
    _check_size(tuple(sample["lq"].shape), where, network, options.network_g.type)
    if prediction.test_type == "opticalflow" and "flow" not in sample:
        raise ValueError(f"{where}.with_flow: expected true for prediction.test_type opticalflow, got false.")
    if options.color == "bands":
        _check_bands(sample, where, network, options, prediction.test_type)
    else:
        _check_colours(sample, where, network, options)


def _check_is_sequence(sample: Batch, where: str) -> None:
    has_gt = "gt" in sample and sample["gt"].dim() in (3, 4)
    has_interval = "interval" in sample  # in windows, which have none, gt is the centre frame
    if sample["lq"].dim() == 4 and has_gt and has_interval:
        return
    got = f"lq {tuple(sample['lq'].shape)}"
    got += f" with gt {tuple(sample['gt'].shape)}" if "gt" in sample else " without gt"
    if not has_interval:
        got += " and no interval"
    raise ValueError(
        f"{where}.type: expected a data set of sequences followed by gt (samples with 'interval') "
        f"for model_type PredictionModel, got {got}. "
        "Use HumanEvaDataset, CharadesDataset, MovingMNISTDataset or NextFrameDataset."
    )


def _check_frames_ahead(sample: Batch, where: str, prediction: PredictionOptions, *, train: bool) -> None:
    gt = sample["gt"]
    if gt.dim() == 4 and not train and list(sample.get("frames", ())) != names_ahead(len(gt)):
        raise ValueError(
            f"{where}.type: expected a data set of sequences that names the {len(gt)} frames of gt in the entry "
            f"frames, got {sample.get('frames')}. Set it to vsr.utils.records.names_ahead({len(gt)})."
        )
    if gt.dim() == 3 and train and prediction.scheduled_sampling:
        raise ValueError(
            f"prediction.scheduled_sampling: expected 0 for one frame ahead, got "
            f"{prediction.scheduled_sampling}. Remove it, or raise {where}.frames_ahead."
        )


def _check_size(shape: tuple[int, ...], where: str, network: Any, name: str) -> None:
    length, _, height, width = shape
    if length != network.num_frame:
        raise ValueError(
            f"{where}.input_size: expected {network.num_frame}, the sequence of network_g ({name}), "
            f"got {length}. Make them equal."
        )
    multiple = spec_of(network).size_multiple
    if width % multiple or height % multiple:
        raise ValueError(f"{where}.W and H: expected multiples of {multiple} for {name}, got {width} and {height}.")
    size = getattr(network, "fixed_size", (0, 0))  # not from ``spec_of``, which reads input_size (here: frames)
    if all(size) and (height, width) != size:
        raise ValueError(
            f"{where}.W and H: expected {size[1]} and {size[0]}, the arguments of {name}, got {width} and "
            f"{height}. Make them equal."
        )


def _check_colours(sample: Batch, where: str, network: Any, options: Options) -> None:
    channels = sample["lq"].shape[-3]
    is_built_in = options.network_g.type in NETWORKS.table
    if not is_built_in or channels == network.num_in_ch:
        return
    if channels == 1 and options.color == "rgb":
        raise ValueError(f"color: expected gray for {where}, whose frames have one channel, got rgb. Set it.")
    argument = "num_in_ch" if _returns_input_channels(options) else "channels[0]"
    raise ValueError(
        f"network_g.{argument}: expected {channels}, the channels of {where}, got {network.num_in_ch}. "
        f"Set it to {channels}."
    )


def _check_bands(sample: Batch, where: str, network: Any, options: Options, test_type: str) -> None:
    of_lq = sample["lq"].shape[-3]
    of_gt = sample["gt"].shape[-3]
    if of_lq != of_gt:
        raise ValueError(f"{where}: expected GT with the {of_lq} bands of the frames before, got {of_gt}.")
    if test_type != "opticalflow" and network.num_out_ch != of_gt:
        argument = "num_in_ch" if _returns_input_channels(options) else "num_out_ch"
        raise ValueError(
            f"network_g.{argument}: expected {of_gt}, the bands of {where}, got {network.num_out_ch}. "
            f"Set it to {of_gt}."
        )


def _returns_input_channels(options: Options) -> bool:
    """Return whether network_g has one argument for the channels of its input and its output."""
    arguments = options.network_g.args
    return "num_in_ch" in arguments and "num_out_ch" not in arguments
