"""Describe a network without changing it: its attributes, its hashes, and the quickest way to run it."""

import enum
import functools
from collections.abc import Collection
from dataclasses import dataclass

from torch import nn

from vsr.inference import shortcuts
from vsr.inference.identity import NetworkIdentity, identity_of
from vsr.inference.inputs import arguments_of, frames_first
from vsr.inference.settings import AnyNetwork
from vsr.interfaces import RECURRENT_STEPS, WINDOW_STEPS, NetworkSpec, RecurrentNetwork, WindowNetwork, spec_of
from vsr.ops.replaceable import is_hooked

WRAPPERS = (nn.DataParallel, nn.parallel.DistributedDataParallel)


class RunMode(enum.StrEnum):
    CALLED = "called"  # each image, window or chunk goes through ``forward``
    CACHED_WINDOWS = "cached_windows"  # the features of each frame are extracted once; see ``FeatureCache``
    LOOP = "loop"  # ``propagate`` hands the states from chunk to chunk


@dataclass(frozen=True, eq=False)
class NetworkDescriptor:
    """A network and the properties that ``describe_network`` has detected. The network must not change afterwards.

    The properties take time, so each is computed when it is first read.

    Attributes:
        network: The user's own object, with PyTorch's wrappers for several GPUs removed.
        spec: The properties of the network, for inputs (b, [t,] c, h, w).
        required_extras: The extra inputs that have no default.
    """

    network: AnyNetwork
    spec: NetworkSpec
    required_extras: tuple[str, ...]

    @functools.cached_property
    def identity(self) -> NetworkIdentity:
        """Hashes of the classes and arguments, the code and the weights."""
        return identity_of(self.network)

    @functools.cached_property
    def mode(self) -> RunMode:
        """The quickest way to run the network that gives the result of its ``forward``."""
        network = frames_first(self.network)
        if self.spec.temporal == "window" and shortcuts.extracts_once(network):
            return RunMode.CACHED_WINDOWS
        if self.spec.temporal == "clip" and shortcuts.streams(network):
            return RunMode.LOOP
        return RunMode.CALLED

    @functools.cached_property
    def warms_up_forward_only(self) -> bool:
        """Whether the warm-up on the frames before a segment can skip the backward branches."""
        return self.mode is RunMode.LOOP and shortcuts.warms_up_forward_only(frames_first(self.network))

    def check_extras(self, extras: Collection[str], twin: AnyNetwork) -> None:
        """Raise ValueError for a missing extra input, and TypeError for an input that ``twin`` does not take."""
        name = type(self.network).__name__
        for required in self.required_extras:
            if required not in extras:
                raise ValueError(
                    f"{required}: expected this extra input for {name}, got none. Pass it in Python, as in "
                    f"vsr.restore(network, frames, {required}=...), or give the network's argument a default."
                )
        for given in extras:
            if given not in self.spec.extra_inputs and given not in arguments_of(twin):
                raise TypeError(
                    f"unexpected keyword argument '{given}': it is no option, and not among the extra_inputs of "
                    f"{name}, {self.spec.extra_inputs}."
                )


def describe_network(network: AnyNetwork | NetworkDescriptor) -> NetworkDescriptor:
    """Examine a network, or any function with its signature, without changing it. A descriptor is returned as it is.

    Raises:
        ValueError: ``temporal`` or ``num_frame`` is invalid.
    """
    if isinstance(network, NetworkDescriptor):
        return network
    if isinstance(network, nn.Module) and type(network) in WRAPPERS and not is_hooked(network):
        # Unwrap it: the inner module has the attributes, and a single sample cannot be split across GPUs.
        network = network.get_submodule("module")
    in_layout = frames_first(network)
    spec = spec_of(in_layout)
    if spec.temporal not in ("image", "window", "clip"):
        raise ValueError(f"network.temporal: expected 'image', 'window' or 'clip', got {spec.temporal!r}. Correct it.")
    if spec.temporal == "window" and not isinstance(spec.num_frame, int):
        raise ValueError(f"network.num_frame: expected the length of the window, got {spec.num_frame!r}. Set it.")
    optional = [name for name in spec.extra_inputs if has_default(in_layout, name) or has_default(network, name)]
    required = tuple(name for name in spec.extra_inputs if name not in optional)
    return NetworkDescriptor(network, spec, required)


def has_default(network: AnyNetwork, name: str) -> bool:
    """Return whether an extra input has a default: in ``forward``, or else in all the steps that take it."""
    inherited = (vars(kind)["forward"] for kind in type(network).__mro__ if "forward" in vars(kind))
    for forward in (network, *inherited):  # a subclass may pass the argument on to its base's forward
        arguments = arguments_of(forward)
        if name in arguments:
            return arguments[name]
    steps = {}
    if isinstance(network, WindowNetwork):
        steps = WINDOW_STEPS
    elif isinstance(network, RecurrentNetwork):
        steps = RECURRENT_STEPS
    of_steps = [arguments_of(getattr(network, step)) for step in steps]
    defaults = [arguments[name] for arguments in of_steps if name in arguments]
    return bool(defaults) and all(defaults)
