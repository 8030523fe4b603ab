"""Base classes of networks: ``Network``, ``WindowNetwork`` and ``RecurrentNetwork``. Read ``Network`` first."""

import copy
import functools
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Self, TypeVar

from torch import Tensor, nn

from vsr.interfaces import propagation
from vsr.interfaces.network_io import Extras, check_taken, extras_for, has_frames
from vsr.interfaces.network_spec import FLOW, Temporal
from vsr.interfaces.propagation import Chunk, Features
from vsr.utils import torch_private

Forward = TypeVar("Forward", bound=Callable[..., Tensor])

# The methods that can take extra inputs by name, each with its number of regular arguments.
WINDOW_STEPS = {"extract": 1, "reconstruct": 2}
RECURRENT_STEPS = {"encode": 1, "encode_clip": 3, "update": 4, "decode": 1}
ARGUMENTS = "_built_with"  # the attribute in which a network of vsr keeps the arguments of its constructor


class Network(nn.Module):
    """Maps an image (b, c, h, w), or frames (b, t, c, h, w), to an output of ``scale`` times the height and width.

    ``forward`` returns the picture, a dict with 'restored' and further outputs, or a list that ends with the picture.
    """

    # The task: 'restoration', 'stereo' (two views on channels), 'prediction', 'flow' or 'discriminator'.
    kind: str = "restoration"
    # The only model class that can train the network; None: any model class for its kind.
    model_type: str | None = None
    # 'image': one image in and out. 'window': several frames in, the centre frame out. 'clip': t frames in, t out.
    temporal: Temporal = "image"
    scale: int  # Output size / input size. It is optional; the default is the scale of the option file.
    size_multiple: int = 1  # The height and width of an input must be multiples of this.
    min_size: int = 1  # The smallest side of an input, in pixels.
    channels_last: bool = False  # Whether the network is faster in this memory format on CPUs.
    checkpointed: tuple[type[nn.Module], ...] = ()  # The modules that train.checkpoint_activations recomputes.
    extra_inputs: tuple[str, ...] = ()  # The entries of the sample that ``forward`` gets as keyword arguments.
    # The entries with the channels (dx, dy). Flips and rotations also transform their vectors, as for 'flow'.
    flow_inputs: tuple[str, ...] = ()

    # Window networks
    num_frame: int  # The length of the window; required.
    center_frame_idx: int  # The index of the restored frame. It is optional; the default is the middle one.
    # Whether the network was also trained on still images. If so, the images in a folder are restored as photos.
    takes_photos: bool = False

    # Optional
    num_in_ch: int  # The number of input channels, for error messages and for counting FLOPs.
    in_chans: int  # An alias of ``num_in_ch``.
    img_channel: int  # An alias of ``num_in_ch``.
    input_size: int  # The only allowed height and width of an input.
    fixed_size: tuple[int, int]  # The height and width that the network was built for; (0, 0): any size.
    # Returns the shapes of all inputs, for a height and width.
    input_shapes: Callable[[tuple[int, int]], tuple[tuple[int, ...], ...]]
    # Returns dummy extra inputs for a batch x. By default, each is one channel of x.
    example_inputs: Callable[[Tensor], Mapping[str, Any]]
    frames_first: Callable[[], Any]  # Returns a function of (b, t, c, h, w), if ``forward`` has another layout.

    def __init_subclass__(cls, **keywords: Any) -> None:
        super().__init_subclass__(**keywords)
        # `vsr restore` identifies built-in networks by their constructor arguments, so refactoring does not affect it.
        if cls.__module__.startswith("vsr.archs.") and "__init__" in vars(cls):
            cls.__init__ = _keeping_arguments(cls.__init__)  # type: ignore[method-assign]


def _keeping_arguments(constructor: Callable[..., None]) -> Callable[..., None]:
    @functools.wraps(constructor)
    def construct(network: Network, *positional: Any, **arguments: Any) -> None:
        constructor(network, *positional, **arguments)
        vars(network)[ARGUMENTS] = arguments  # last, to replace those of a base class

    return construct


def cacheable(forward: Forward) -> Forward:
    """Mark a ``forward`` that passes all frames to ``extract``, so that inference may cache each frame's features.

    ``forward`` still runs for every window. vsr first compares it with ``extract`` plus ``reconstruct`` on small
    frames, and disables the cache if the results differ.
    """
    vars(forward)["cacheable"] = forward  # not True, which ``functools.wraps`` would copy to a wrapper
    return forward


def is_cacheable(forward: Callable[..., Any]) -> bool:
    """Return whether a function has the mark of ``cacheable``."""
    return getattr(forward, "cacheable", None) is forward


class WindowNetwork(Network):
    """Restores a frame from the window around it. Define ``extract`` and ``reconstruct``, not ``forward``.

    Neighbouring windows share frames, so inference extracts each frame only once. A network with hooks, or with its
    own ``forward`` that is not ``cacheable``, gets every window through ``forward`` instead.

    Both methods may name ``extra_inputs`` as further arguments. ``extract`` gets one entry per frame, and
    ``reconstruct`` gets the inputs as they were passed to ``forward``.
    """

    temporal = "window"
    flow_guided: bool = False  # Whether the network aligns by optical flow. ``extract`` then also returns the frames.

    def __init_subclass__(cls, **keywords: Any) -> None:
        super().__init_subclass__(**keywords)
        _refuse_skipped_forward(cls)

    def extract(self, frames: Tensor) -> list[Tensor]:
        """Map frames (n, c, h, w) independently to their features, a list of tensors (n, ...)."""
        raise NotImplementedError

    def reconstruct(self, pyramid: Sequence[Tensor], center: Tensor) -> Tensor:
        """Map the features of windows, tensors (b, t, ...), and their centre frames (b, c, h, w) to the output."""
        raise NotImplementedError

    @cacheable
    def forward(self, x: Tensor, **extras: Any) -> Tensor:
        """Map windows (b, num_frame, c, h, w) to one frame each, (b, c, s*h, s*w)."""
        check_windows(self, x)
        for_extract, for_reconstruct = split_extras(self, x, extras)
        features = self.extract(x.flatten(0, 1), **for_extract)
        pyramid = [level.unflatten(0, x.shape[:2]) for level in features]
        center = x[:, getattr(self, "center_frame_idx", self.num_frame // 2)]
        return self.reconstruct(pyramid, center, **for_reconstruct)


def _refuse_skipped_forward(kind: type) -> None:
    """Raise TypeError if a mixin's ``forward`` never runs, because an earlier base class does not call it."""
    bases = kind.__mro__[: kind.__mro__.index(WindowNetwork)]
    owners = [base for base in bases if "forward" in vars(base)]
    for first, skipped in itertools.pairwise(owners):
        if is_cacheable(vars(first)["forward"]) and not issubclass(first, skipped):
            raise TypeError(
                f"{kind.__name__}: {skipped.__name__}.forward never runs, because {first.__name__}.forward comes "
                f"first. List {skipped.__name__} first among the base classes."
            )


def check_windows(network: WindowNetwork, x: Tensor) -> None:
    """Raise ValueError unless x is (b, num_frame, c, h, w), with the channels that the network states."""
    channels = getattr(network, "num_in_ch", None)
    if x.dim() != 5 or x.shape[1] != network.num_frame or channels not in (None, x.shape[2]):
        expected = f"(b, {network.num_frame}, {channels or 'c'}, h, w)"
        raise ValueError(f"x: expected {expected}, got {tuple(x.shape)}.")


def split_extras(network: WindowNetwork, x: Tensor, extras: Extras) -> tuple[Extras, Extras]:
    """Return the extra inputs that ``extract`` names, for the b*t frames of x, and those that ``reconstruct`` names."""
    if extras:
        check_taken(network, extras, WINDOW_STEPS)
    of_windows = extras_for(network.extract, extras, after=1)
    of_frames = {name: _for_each_frame(entry, x) for name, entry in of_windows.items()}
    return of_frames, extras_for(network.reconstruct, extras, after=2)


class AdjustableLevels:
    """A window network whose subclasses can change each level of a frame's features, without overriding ``extract``."""

    def adjust_level(self, level: Tensor, index: int) -> Tensor:
        """Return the features (n, c, h, w) of one level of the pyramid, in the same shape; level 0 is the finest."""
        return level


def _for_each_frame(entry: Any, x: Tensor) -> Any:
    """Reshape or repeat an extra input of windows x (b, t, c, h, w), so that it has an entry for each of b*t frames."""
    if has_frames(entry, x, batched=True):
        return entry.flatten(0, 1)
    if isinstance(entry, Tensor) and entry.shape[:1] == x.shape[:1]:
        return entry.repeat_interleave(x.shape[1], 0)
    return entry


class RecurrentNetwork(Network):
    """Propagates features between frames, in one or more branches. Define ``update`` and ``decode``, not ``forward``.

    The loop over the frames is in ``vsr.interfaces.propagation``. It serves both training and the chunked inference of
    long videos. If a network overrides ``forward``, inference passes overlapping chunks to ``forward`` instead.

    ``encode``, ``update`` and ``decode`` may name ``extra_inputs`` as further arguments. If an input has a frame axis,
    they get the slice for the current frame. Like any ``forward``, ``decode`` may return further outputs.
    With the extra input 'flow', ``update`` gets the data set's flows instead of the result of ``flows``.
    """

    temporal = "clip"
    checkpointed: tuple[type[nn.Module], ...] = (propagation.Step,)
    # The names of the branches, in their order. Those that start with 'backward' start at the last frame.
    branches: Sequence[str] = ("forward",)
    coupled: bool = True  # Whether forward branches read what backward branches return. False saves work.
    context: int = 0  # The number of frames that ``encode_clip`` needs before and after a frame.
    # The clip length above which features and output stay in CPU memory; None: no limit.
    cpu_cache_length: int | None = None
    fade: float = propagation.FADE  # The fraction by which a ``stabilized`` network decays its state per frame.
    fades: bool = False  # Whether the state fades; ``stabilized`` sets it.

    def __init__(self) -> None:
        super().__init__()
        self.run_step = propagation.Step()

    def flows(self, x: Tensor) -> tuple[Tensor | None, Tensor | None]:
        """Return the optical flows (b, t - 1, 2, h, w) of clips: from frame i + 1 to i, and from i to i + 1."""
        return None, None

    def encode(self, frame: Tensor) -> Features:
        """Return the features of a single frame (b, c, h, w), before any propagation."""
        return {}

    def update(self, branch: str, features: Features, state: Any, flow: Tensor | None) -> tuple[Features, Any]:
        """Return the features that a branch adds to a frame or replaces, and its state for the next frame.

        Args:
            branch: One of ``branches``.
            features: The frame as 'frame', and the features that ``encode`` and the earlier branches returned for it.
            state: The hidden state from the branch's previous frame, or None at its first frame. It is the propagated
                features (b, c, h, w), or a tuple that starts with them.
            flow: The flow that warps the branch's previous frame onto this one. None without a state or ``flows``.
        """
        raise NotImplementedError

    def decode(self, features: Features) -> Tensor:
        """Return the restored frame (b, c, s*h, s*w) from its features after the last branch."""
        raise NotImplementedError

    def forward(self, x: Tensor, **extras: Any) -> Tensor:
        """Map clips (b, t, c, h, w) to (b, t, c, s*h, s*w), on the CPU if t > cpu_cache_length."""
        frames = self.propagate(x, Chunk.whole(x, extras)) if extras else self.propagate(x)
        clips: Tensor = propagation.stacked(frames, on_cpu=propagation.offloads(self, x.shape[1]))
        return clips

    def continue_clip(self, x: Tensor, state: Any, **extras: Any) -> tuple[Tensor, Any]:
        """Restore the next piece (b, t, c, h, w) of clips; return its frames, and the state for the piece after it.

        ``state`` is None for the first piece. Backward branches and ``encode_clip`` treat each piece as a whole clip.
        """
        frames = range(x.shape[1])
        chunk = Chunk(frames, frames, states=state or {}, exact=True, extras=extras)
        clips = propagation.stacked(self.propagate(x, chunk), on_cpu=False)
        onward = {name: left for name, left in chunk.final_states.items() if not propagation.is_backward(name)}
        return clips, onward

    def propagate(self, x: Tensor, chunk: Chunk | None = None) -> Iterator[Tensor]:
        """Yield the restored frames (b, c, s*h, s*w) of clips x, or of a chunk of them, as soon as each exists."""
        if chunk is not None and chunk.extras:
            steps = dict(RECURRENT_STEPS)
            has_own_encode_clip = type(self).encode_clip is not RecurrentNetwork.encode_clip
            del steps["encode" if has_own_encode_clip else "encode_clip"]  # an override chooses what encode gets
            taken_by_loop = {FLOW} if propagation.uses_given_flow(self, x, chunk.extras) else set()
            check_taken(self, {name: chunk.extras[name] for name in chunk.extras.keys() - taken_by_loop}, steps)
        return propagation.propagate(self, x, chunk)

    def encode_clip(self, x: Tensor, frames: range, start: int) -> Iterator[Features]:
        """Yield ``encode`` of these frames of x. Override it if encoding needs neighbouring frames or frame indices.

        x begins with frame ``start`` of the clip, and has ``context`` frames around ``frames`` unless the clip ends.
        The extra inputs that an override names are laid out like x.
        """
        return propagation.encoded(self, x[:, frames.start : frames.stop])

    def compact_state(self, state: Any) -> Any:
        """Return the state to keep for the next chunk. Override it to drop caches that can be computed again."""
        return state

    def stabilized(self) -> Self:
        """Return a network with the same weights for videos that are much longer than its training clips.

        Errors in propagated features can grow from frame to frame until they fill the picture (Chiche et al., CVPR
        2022, arXiv:2112.08950). In the returned network the features fade, by ``fade`` in each frame.
        """
        network = copy.copy(self)
        network._modules = {
            name: part.stabilized() if isinstance(part, RecurrentNetwork) else part
            for name, part in self._modules.items()
        }
        network.fades = True
        return network


def is_called_plainly(module: nn.Module) -> bool:
    """Return whether calling a module runs the ``forward`` of its class and nothing else."""
    hooks = module._forward_hooks or module._forward_pre_hooks or torch_private.may_have_global_forward_hook()
    wrapped = "forward" in vars(module) or type(module).__call__ is not nn.Module.__call__
    return not (hooks or wrapped)
