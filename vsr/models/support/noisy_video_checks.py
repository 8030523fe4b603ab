"""Check before the first step that the network and the samples suit NoisyVideoModel."""

from vsr.config import Options
from vsr.interfaces import NetworkSpec
from vsr.models.support.inference_parts import Batch

_FOR = "for model_type NoisyVideoModel"


def check_noisy_sample(sample: Batch, where: str, spec: NetworkSpec, options: Options) -> None:
    """Raise ValueError unless a sample of the data set ``where`` holds the network's window, and targets within it."""
    _check_network(spec, options)
    if "frames" in sample:
        raise ValueError(f"{where}.type: expected windows {_FOR}, got whole clips. Use VideoTestDataset.")
    if extra := [name for name in spec.extra_inputs if name in sample]:
        raise ValueError(
            f"{where}: expected only frames as the input of network_g {_FOR}, got also {', '.join(extra)}. Remove "
            "that from the data set, or use a network that takes only frames."
        )
    window = spec.num_frame or 1
    length = len(sample["lq"])
    if length <= window or length % 2 == 0:
        raise ValueError(
            f"{where}.num_frame: expected an odd number above {window} {_FOR}, got {length}. The network takes "
            f"{window}, and the others are its targets. Set it to {window + 4}."
        )


def _check_network(spec: NetworkSpec, options: Options) -> None:
    name = options.network_g.type
    if spec.temporal == "clip":
        raise ValueError(
            f"network_g.type: expected a network for windows or single images {_FOR}, got {name}, which would see its "
            "targets. Use LKVSR or EDVR."
        )
    if options.scale != 1:
        raise ValueError(
            f"scale: expected 1 {_FOR}, whose targets are as large as its input, got {options.scale}. Take a network "
            "of scale 1, such as LKVSR with scale: 1, or EDVR with hr_in: true and with_predeblur: true."
        )
    window = spec.num_frame or 1
    if window % 2 == 0 or spec.center_frame_idx not in (None, window // 2):
        raise ValueError(
            f"network_g: expected a network that restores the middle frame of an odd window {_FOR}, got {name} with "
            "another one. Make num_frame odd, and remove center_frame_idx."
        )
