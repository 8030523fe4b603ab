"""Read the attributes that a network declares, such as ``scale`` and ``num_frame``, into a frozen dataclass."""

import math
from dataclasses import dataclass
from numbers import Real
from typing import Any, Literal

Temporal = Literal["image", "window", "clip"]
FLOW = "flow"  # the entry of samples with the optical flow between their frames; see ``vsr.data.sample.Sample``
CHANNEL_ATTRIBUTES = ("num_in_ch", "in_chans", "img_channel")  # as BasicSR, SwinIR and NAFNet call it


@dataclass(frozen=True, kw_only=True)
class NetworkSpec:
    """The attributes of ``vsr.interfaces.Network``, which explains them. None: the network does not state it.

    Attributes:
        channels: Channels of the input; of both views together for a stereo network.
        channels_attribute: The attribute that declares the channels, such as 'num_in_ch', for error messages.
        fixed_size: The only height and width that the network takes, from ``input_size`` or ``fixed_size``.
    """

    kind: str = "restoration"
    model_type: str | None = None
    temporal: Temporal = "image"
    scale: int | None = None
    size_multiple: int = 1
    min_size: int = 1
    fixed_size: tuple[int, int] | None = None
    channels: int | None = None
    channels_attribute: str = ""
    extra_inputs: tuple[str, ...] = ()
    flow_inputs: tuple[str, ...] = ()
    num_frame: int | None = None
    center_frame_idx: int | None = None
    takes_photos: bool = False
    channels_last: bool = False
    checkpointed: tuple[type, ...] = ()

    @property
    def is_stereo(self) -> bool:
        return self.kind == "stereo"

    @property
    def input_channels(self) -> int:
        """The channels of an input: as stated, or RGB for each view."""
        views = 2 if self.is_stereo else 1
        return self.channels or 3 * views

    def valid_side(self, side: int) -> int:
        """Return the smallest height or width that the network accepts and that is at least ``side``."""
        return math.ceil(max(side, self.min_size) / self.size_multiple) * self.size_multiple


def spec_of(network: object) -> NetworkSpec:
    """Read the attributes of a network, of its class, or of any function. It runs nothing and changes nothing."""
    kind = getattr(network, "kind", NetworkSpec.kind)
    channels_attribute, channels = _stated_channels(network)
    if channels and kind == "stereo":
        channels *= 2
    num_frame = getattr(network, "num_frame", None)
    usual_temporal: Temporal = "image" if num_frame is None else "window"
    return NetworkSpec(
        kind=kind,
        model_type=getattr(network, "model_type", None),
        temporal=getattr(network, "temporal", usual_temporal),
        scale=_positive_integer(getattr(network, "scale", None)),
        size_multiple=getattr(network, "size_multiple", 1),
        min_size=getattr(network, "min_size", 1),
        fixed_size=_fixed_size(network),
        channels=channels,
        channels_attribute=channels_attribute,
        extra_inputs=extra_inputs_of(network),
        flow_inputs=flow_inputs_of(network),
        num_frame=num_frame,
        center_frame_idx=getattr(network, "center_frame_idx", None),
        takes_photos=getattr(network, "takes_photos", False),
        channels_last=getattr(network, "channels_last", False),
        checkpointed=getattr(network, "checkpointed", ()),
    )


def extra_inputs_of(network: object) -> tuple[str, ...]:
    """Return the names of the extra inputs that a network states."""
    return _names(getattr(network, "extra_inputs", ()))


def flow_inputs_of(network: object) -> tuple[str, ...]:
    """Return the names of the entries that a network, or its class, declares as flows."""
    return _names(getattr(network, "flow_inputs", ()))


def _names(names: Any) -> tuple[str, ...]:
    if isinstance(names, str):  # ("mask") without its comma
        return (names,)
    if isinstance(names, tuple | list):
        return tuple(names)
    return ()


def _stated_channels(network: object) -> tuple[str, int | None]:
    for attribute in CHANNEL_ATTRIBUTES:
        if channels := _positive_integer(getattr(network, attribute, None)):
            return attribute, channels
    return "", None


def _fixed_size(network: object) -> tuple[int, int] | None:
    for attribute in ("input_size", "fixed_size"):
        size = getattr(network, attribute, None)
        if side := _positive_integer(size):
            return side, side
        if isinstance(size, tuple | list) and len(size) == 2 and all(size):
            return size[0], size[1]
    return None


def _positive_integer(value: Any) -> int | None:
    """Return a positive whole number as int, else None. In third-party networks, ``scale`` may be a layer or 0.1."""
    if isinstance(value, Real) and float(value) >= 1 and float(value).is_integer():
        return int(float(value))
    return None


def name_of(thing: Any) -> str:
    """Return the name of a function or ``functools.partial``, or the class name of any other object."""
    function = getattr(thing, "func", thing)  # of functools.partial
    return getattr(function, "__name__", type(thing).__name__)
