"""Check that the samples of a data set fit the network, so that an error names the option to change.

The sizes are checked for every model class, the frames and flows for a VideoModel, and the channels for a run with
`color: bands`.
"""

from collections.abc import Callable, Mapping
from typing import Any

from torch import Tensor, nn

from vsr.config import Component, Options
from vsr.config.channels import IN_ARGUMENTS, OUT_ARGUMENTS
from vsr.interfaces import spec_of
from vsr.interfaces.network_io import flows_among
from vsr.interfaces.network_spec import FLOW
from vsr.registry import NETWORKS
from vsr.utils.memory import out_of_memory
from vsr.utils.text import amount

Sample = Mapping[str, Any]


def check_sizes(
    sample: Mapping[str, Any], where: str, network: nn.Module, name: str, scale: int, *, train: bool
) -> None:
    """Check that the LQ size of a sample suits the network ``name``, and that GT is ``scale`` times as large."""
    height, width = sample["lq"].shape[-2:]
    spec = spec_of(network)
    multiple = spec.size_multiple
    smallest = spec.min_size
    if train and (height % multiple or width % multiple):
        raise ValueError(
            f"{where}.gt_size: expected LQ crops whose sides are multiples of {multiple} for {name}, "
            f"got {height}x{width}. Use a multiple of {multiple * scale}."
        )
    if train and min(height, width) < smallest:
        raise ValueError(
            f"{where}.gt_size: expected LQ crops of {smallest} pixels or more for {name}, got {height}x{width}. "
            f"Use {smallest * scale} or more."
        )
    if "gt" in sample and tuple(sample["gt"].shape[-2:]) != (height * scale, width * scale):
        raise ValueError(
            f"{where}: expected GT of {scale} times the LQ size {height}x{width} (scale), "
            f"got {'x'.join(map(str, sample['gt'].shape[-2:]))}. Check the roots and scale."
        )


def check_output(output: Tensor, target: Tensor, name: str) -> None:
    """Raise ValueError unless the restored images of the network ``name`` have the shape of ``target``."""
    if output.shape != target.shape:
        raise ValueError(
            f"network_g: expected an output of {name} with the shape of GT, {tuple(target.shape)}, got "
            f"{tuple(output.shape)}. Check the scale and the output channels of the network."
        )


# ---------------------------------------------------------------- videos


def check_is_video(sample: Sample, where: str) -> None:
    """Raise ValueError unless a sample of the data set ``where`` is a window or a clip."""
    shape = tuple(sample["lq"].shape)
    if len(shape) != 4:
        raise ValueError(
            f"{where}.type: expected a data set of windows or clips (t, 3, h, w) for model_type VideoModel, "
            f"got samples of {shape}. Use one of the Video... data sets, or model_type: ImageModel."
        )
    if "interval" in sample and "frames" in sample:
        raise ValueError(
            f"{where}.frames_ahead: expected 1 for model_type VideoModel, got {len(sample['frames'])}. Use "
            "model_type: PredictionModel."
        )


def check_fits_network(
    sample: Sample, where: str, network: nn.Module, options: Options, *, train: bool, picks_frames: bool = False
) -> None:
    """Raise ValueError unless the network takes the frames and the flows of a sample, with the options of val.

    With ``picks_frames``, the model class chooses the frames that the network gets, so a sample may have any number.
    """
    temporal = spec_of(network).temporal
    if not picks_frames:
        check_frames = _check_window if temporal == "window" else _check_clip
        check_frames(sample, where, network, options, train=train)
    if temporal != "clip":
        for key in ("flip_seq", "center_frame_only"):
            if getattr(options.val, key):
                name = options.network_g.type
                raise ValueError(f"val.{key}: expected false for {name}, which is not a clip network, got true.")
    _check_flows(sample, where, network, options, train=train)


def _check_window(sample: Sample, where: str, network: nn.Module, options: Options, *, train: bool) -> None:
    """Check a sample for a window network: a window, a clip to train on, or a whole clip to restore."""
    spec = spec_of(network)
    name = options.network_g.type
    if spec.num_frame is None:
        raise ValueError(f"network_g: expected num_frame, the length of the window of {name}, got none. Set it.")
    length = len(sample["lq"])
    is_clip = _has_gt_for_each_frame(sample) if "gt" in sample else length > spec.num_frame
    trains_on_clip = train and is_clip
    if trains_on_clip and length < spec.num_frame:
        raise ValueError(
            f"{where}.num_frame: expected {spec.num_frame} or more, the window of network_g ({name}), got "
            f"{length}. Use longer clips, or VideoTrainDataset."
        )
    if "frames" in sample:  # a whole clip, which the runner cuts into windows
        return
    if not trains_on_clip and length != spec.num_frame:
        raise ValueError(
            f"{where}.num_frame: expected {spec.num_frame}, the window of network_g ({name}), got {length}. "
            "Make them equal (data sets for prediction call it input_size)."
        )
    middle = spec.num_frame // 2
    if spec.center_frame_idx not in (None, middle):
        raise ValueError(
            f"network_g.center_frame_idx: expected {middle}, a window's middle frame, which is the GT, "
            f"got {spec.center_frame_idx}. Remove it."
        )


def _check_clip(sample: Sample, where: str, network: nn.Module, options: Options, *, train: bool) -> None:
    """Check a sample for a network that restores every frame that it gets."""
    if "gt" not in sample or _has_gt_for_each_frame(sample):
        return
    can_measure_centre = spec_of(network).temporal == "clip" and not train
    if can_measure_centre and options.val.center_frame_only:
        return
    advice = "Use one of the VideoRecurrent... data sets"
    if can_measure_centre:
        advice += ", or val.center_frame_only"
    if not hasattr(network, "temporal"):
        advice += "; or, if the network takes windows, give it the attributes temporal = 'window' and num_frame"
    raise ValueError(
        f"{where}.type: expected clips with a GT frame for each LQ frame for {options.network_g.type}, "
        f"got windows. {advice}."
    )


def _check_flows(sample: Sample, where: str, network: nn.Module, options: Options, *, train: bool) -> None:
    """Check that a sample has the kind of flows that the network takes: window flows or clip flows."""
    spec = spec_of(network)
    name = options.network_g.type
    taken = {entry: sample[entry] for entry in spec.extra_inputs if entry in sample}
    for entry in flows_among(taken, spec.flow_inputs):
        flow = taken[entry]
        is_of_clip = entry == FLOW and flow.dim() == 5
        if is_of_clip and spec.temporal != "clip":
            raise ValueError(
                f"{where}.type: expected windows with the flows from their centre for {name}, which is not a clip "
                f"network, got the flows of a clip. Use {'VideoTrainDataset' if train else 'VideoTestDataset'}."
            )
        if is_of_clip or train or spec.temporal != "clip":
            continue
        is_window = "frames" not in sample
        if entry == FLOW and is_window and not flow[len(flow) // 2].any():  # the centre's flow to itself is zero
            raise ValueError(
                f"{where}.type: expected clips with the flows between their frames for {name}, got windows with "
                "the flows from their centre. Use VideoRecurrentTestDataset."
            )
        if options.val.flip_seq:
            raise ValueError(
                f"val.flip_seq: expected false with the flow '{entry}', got true: an entry for each frame does not "
                "say to which frame it leads, so it cannot be reversed. Set it to false, or use dataroot_flow."
            )


def _has_gt_for_each_frame(sample: Sample) -> bool:
    return "gt" in sample and sample["gt"].dim() == 4


# ---------------------------------------------------------------- color: bands


def check_network_g(
    network: Component, sample: Sample, where: str, trial: Callable[[], Tensor], *, outputs_images: bool
) -> None:
    """Raise ValueError, with the option to change, if network_g does not map the bands of LQ to those of GT.

    Args:
        sample, where: See ``check_sample`` of a model class.
        trial: Restores the sample. A user's network is checked by this call, since it may join or split channels.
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
        argument, stated = "channels[0]", levels[0]  # the channels of a frame come first, then those of each level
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
    """Run ``trial``. If it fails on the bands or returns a wrong number, raise ``problem`` or else a generic error."""
    try:
        restored_bands = trial().shape[-3]
    except (RuntimeError, ValueError) as error:
        if out_of_memory(error) or "channel" not in str(error):  # the run reports other errors when it meets them
            return
        general = f"network_g: expected a network for the {amount(lq_bands, 'band')} of LQ in {where}, got: {error}"
        raise ValueError(problem or general) from error
    if gt_bands not in (None, restored_bands):
        general = f"network_g: expected {gt_bands} output channels, the bands of GT in {where}, got {restored_bands}."
        raise ValueError(problem or f"{general} Change its last layer.")
