"""Check before the first step that the samples of a data set fit the network of a VideoModel."""

from torch import nn

from vsr.config import Options
from vsr.interfaces import spec_of
from vsr.interfaces.network_io import flows_among
from vsr.interfaces.network_spec import FLOW
from vsr.models.support.inference_parts import Batch


def check_is_video(sample: Batch, where: str) -> None:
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
    sample: Batch, where: str, network: nn.Module, options: Options, *, train: bool, picks_frames: bool = False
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


def _check_window(sample: Batch, where: str, network: nn.Module, options: Options, *, train: bool) -> None:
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


def _check_clip(sample: Batch, where: str, network: nn.Module, options: Options, *, train: bool) -> None:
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


def _check_flows(sample: Batch, where: str, network: nn.Module, options: Options, *, train: bool) -> None:
    """Check that the flows of a sample mean what the network takes: those of a window, or those of a clip."""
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


def _has_gt_for_each_frame(sample: Batch) -> bool:
    return "gt" in sample and sample["gt"].dim() == 4
