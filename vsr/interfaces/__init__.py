"""Interfaces of networks, data sets, metrics, losses and model classes.

Inherit from a class, override the defaults that differ and register it: see docs/extending.md. Inheriting is optional,
also for a module or function given to ``vsr.restore``: the framework reads the attributes through ``spec_of`` and
``with_defaults``, which add missing ones. Only ``RecurrentNetwork`` and ``WindowNetwork`` must be inherited.

Attributes without a default are required unless their comment says otherwise.

Read ``Network`` first; ``propagation.py`` has the loop of recurrent networks. The package may import only ``utils``.
"""

import copy
import functools
import inspect
import itertools
import logging
import pkgutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol, Self, TypeVar, cast

import numpy.typing as npt
from torch import Tensor, nn
from torch.utils.data import Dataset

from vsr.interfaces import propagation
from vsr.interfaces.network_io import Extras, check_taken, extras_for
from vsr.interfaces.network_io import example_extras as example_extras
from vsr.interfaces.network_io import has_frames as has_frames
from vsr.interfaces.network_io import outputs_of as outputs_of
from vsr.interfaces.network_io import size_factor as size_factor
from vsr.interfaces.network_spec import FLOW
from vsr.interfaces.network_spec import NetworkSpec as NetworkSpec
from vsr.interfaces.network_spec import Temporal as Temporal
from vsr.interfaces.network_spec import spec_of as spec_of
from vsr.interfaces.propagation import Chunk as Chunk
from vsr.interfaces.propagation import Features as Features
from vsr.utils import torch_private

log = logging.getLogger(__name__)

T = TypeVar("T")

Forward = TypeVar("Forward", bound=Callable[..., Tensor])
Array = npt.NDArray[Any]

# The methods that get the extra inputs which they name, each with the number of its usual arguments
WINDOW_STEPS = {"extract": 1, "reconstruct": 2}
RECURRENT_STEPS = {"encode": 1, "encode_clip": 3, "update": 4, "decode": 1}
ARGUMENTS = "_built_with"  # the attribute in which a network of vsr keeps the arguments of its constructor


class Network(nn.Module):
    """Maps an image (b, c, h, w), or frames (b, t, c, h, w), to the same at ``scale`` times the size.

    ``forward`` returns the picture, a dict with 'restored' and further outputs, or a list that ends with the picture.
    """

    # The task: 'restoration', 'stereo' (two views on channels), 'prediction', 'flow' or 'discriminator'.
    kind: str = "restoration"
    # The only model class that can train the network; None: any model class for its kind.
    model_type: str | None = None
    # The input: 'image'; 'window', frames for their centre frame; or 'clip', frames for the same number of frames.
    temporal: Temporal = "image"
    scale: int  # Output size / input size. It is optional; the default is the scale of the option file.
    size_multiple: int = 1  # The number of which the sides of an input must be multiples.
    min_size: int = 1  # The smallest side of an input, in pixels.
    channels_last: bool = False  # Whether the network is faster in this memory format on CPUs.
    checkpointed: tuple[type[nn.Module], ...] = ()  # The modules that train.checkpoint_activations recomputes.
    extra_inputs: tuple[str, ...] = ()  # The entries of the sample that ``forward`` gets as keyword arguments.
    # The entries with the channels dx, dy, which turn with the frames, as 'flow' does.
    flow_inputs: tuple[str, ...] = ()

    # Window networks
    num_frame: int  # The length of the window; required.
    center_frame_idx: int  # The index of the restored frame. It is optional; the default is the middle one.
    # Whether the network was trained on still pictures too, so that the pictures of a folder are photos.
    takes_photos: bool = False

    # Optional
    num_in_ch: int  # The channels of an image, for error messages and costs.
    in_chans: int  # An alias of ``num_in_ch``.
    img_channel: int  # An alias of ``num_in_ch``.
    input_size: int  # The only allowed height and width of an input.
    fixed_size: tuple[int, int]  # The height and width that the network was built for; (0, 0): any size.
    # Returns the shapes of all inputs, for a height and width.
    input_shapes: Callable[[tuple[int, int]], tuple[tuple[int, ...], ...]]
    # Returns extra inputs for a batch x; the default is one channel like x.
    example_inputs: Callable[[Tensor], Mapping[str, Any]]
    frames_first: Callable[[], Any]  # Returns a function of (b, t, c, h, w), if ``forward`` has another layout.

    def __init_subclass__(cls, **keywords: Any) -> None:
        super().__init_subclass__(**keywords)
        # `vsr restore` knows vsr's own networks by their arguments, so that anyone may tidy their code.
        if cls.__module__.startswith("vsr.archs.") and "__init__" in vars(cls):
            cls.__init__ = _keeping_arguments(cls.__init__)  # type: ignore[method-assign]


def _keeping_arguments(constructor: Callable[..., None]) -> Callable[..., None]:
    @functools.wraps(constructor)
    def construct(network: Network, *positional: Any, **arguments: Any) -> None:
        constructor(network, *positional, **arguments)
        vars(network)[ARGUMENTS] = arguments  # last, to replace those of a base class

    return construct


def cacheable(forward: Forward) -> Forward:
    """Mark a ``forward`` that passes all frames to ``extract``, so that inference may reuse those of the last window.

    ``forward`` still runs for every window. vsr reuses nothing if, on small frames, it gives another result than
    ``extract`` and ``reconstruct`` alone.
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

    Both methods get the ``extra_inputs`` that they name as further arguments: ``extract`` with an entry for each of its
    frames, ``reconstruct`` as ``forward`` got them.
    """

    temporal = "window"
    flow_guided: bool = False  # Whether the network aligns by a flow, for which ``extract`` also returns the frames.

    def __init_subclass__(cls, **keywords: Any) -> None:
        super().__init_subclass__(**keywords)
        _refuse_skipped_forward(cls)

    def extract(self, frames: Tensor) -> list[Tensor]:
        """Map frames (n, c, h, w), each by itself, to their features: tensors of n entries each."""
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
    """Raise TypeError for a mixin whose ``forward`` never runs, as it follows a base that does not call it."""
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
    """Return an extra input of windows x (b, t, c, h, w) for the b*t frames."""
    if has_frames(entry, x, batched=True):
        return entry.flatten(0, 1)
    if isinstance(entry, Tensor) and entry.shape[:1] == x.shape[:1]:
        return entry.repeat_interleave(x.shape[1], 0)
    return entry


class RecurrentNetwork(Network):
    """Takes features from frame to frame, in one or more branches. Define ``update`` and ``decode``, not ``forward``.

    The loop over the frames is in ``vsr.interfaces.propagation``. It trains the network, and restores videos of any
    length in chunks. A network with its own ``forward`` gets overlapping chunks through that instead.

    ``encode``, ``update`` and ``decode`` get the ``extra_inputs`` that they name as further arguments: of those that
    have frames, the entry of their frame. ``decode`` may return further outputs, as ``forward`` of any network.
    With the extra input 'flow', ``update`` gets the data set's flows instead of those of ``flows``.
    """

    temporal = "clip"
    checkpointed: tuple[type[nn.Module], ...] = (propagation.Step,)
    # The names of the branches, in their order. Those that start with 'backward' start at the last frame.
    branches: Sequence[str] = ("forward",)
    coupled: bool = True  # Whether forward branches read what backward branches return. False saves work.
    context: int = 0  # The number of frames that ``encode_clip`` needs before and after a frame.
    # The clip length above which features and output stay in CPU memory; None: no limit.
    cpu_cache_length: int | None = None
    fade: float = propagation.FADE  # The share of its state that the ``stabilized`` network loses in each frame.
    fades: bool = False  # Whether the state fades; ``stabilized`` sets it.

    def __init__(self) -> None:
        super().__init__()
        self.run_step = propagation.Step()

    def flows(self, x: Tensor) -> tuple[Tensor | None, Tensor | None]:
        """Return the optical flows (b, t - 1, 2, h, w) of clips: from frame i + 1 to i, and from i to i + 1."""
        return None, None

    def encode(self, frame: Tensor) -> Features:
        """Return the features that a frame (b, c, h, w) has by itself."""
        return {}

    def update(self, branch: str, features: Features, state: Any, flow: Tensor | None) -> tuple[Features, Any]:
        """Return the features that a branch adds to a frame or replaces, and its state for the next frame.

        Args:
            branch: One of ``branches``.
            features: 'frame', and what ``encode`` and the earlier branches returned for it.
            state: Returned for the frame that the branch comes from; None at its first frame. The propagated features
                (b, c, h, w), or a tuple that starts with them.
            flow: Warps that frame onto this one; None without a state, or without ``flows``.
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

        ``state`` is None for the first piece. Backward branches and ``encode_clip`` take each piece for a whole clip.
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
            del steps["encode" if has_own_encode_clip else "encode_clip"]  # that one decides what ``encode`` gets
            taken_by_loop = {FLOW} if propagation.uses_given_flow(self, x, chunk.extras) else set()
            check_taken(self, {name: chunk.extras[name] for name in chunk.extras.keys() - taken_by_loop}, steps)
        return propagation.propagate(self, x, chunk)

    def encode_clip(self, x: Tensor, frames: range, start: int) -> Iterator[Features]:
        """Yield ``encode`` of these frames of x. Override it if that needs their neighbours or numbers.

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


class DataSet(Dataset[Any]):
    """A data set whose samples are dicts, see ``vsr.data.sample.Sample``."""

    is_train: bool  # Whether this is a training set. It is optional; by default, its place in the option file decides.
    sample_bytes: int = 0  # The size of the largest sample, to limit shared memory; 0: unknown.
    clip_names: Sequence[str] = ()  # The names of the clips, for data sets of clips.
    gt_files: Sequence[str] = ()  # The absolute paths of GT, to detect overlap between training and validation data.
    parts: Mapping[str, Any] = {}  # The parts of a mix of data sets, by name.

    def __len__(self) -> int:
        raise NotImplementedError


class TrainingSet(DataSet):
    """A training set: random samples, drawn with ``numpy.random.default_rng((seed, draw, index))`` only."""

    is_train = True

    def __getitem__(self, item: tuple[int, int]) -> Any:
        """Return the sample for (index, draw): LQ and GT crops, of the same size for all samples."""
        raise NotImplementedError


class EvaluationSet(DataSet):
    """A validation or test set: whole frames in order."""

    is_train = False
    keys: Sequence[str]  # The name of each sample: 'image', 'clip/frame' or 'clip'.
    has_gt: bool = True  # Whether the samples have GT.
    has_disparity: bool = False  # Whether the samples have the true disparity.
    consecutive: bool = False  # Whether each sample is a frame, followed by the next frame of the clip.
    baseline_frame: int | None = None  # The index of the frame of lq that serves as the baseline of a prediction.
    protocol_note: str = ""  # The variant of a benchmark that the samples are. It ends the definition of each metric.

    def __getitem__(self, item: int) -> Any:
        """Return the sample with this index."""
        raise NotImplementedError


class ClipMeasure(Protocol):
    """Measures consecutive frames together; see ``Metric.start_clip``."""

    def add(self, restored: Array, target: Array) -> None:
        """Take the next frame and its GT, RGB uint8 (h, w, 3), or (h, w, 6) for a stereo pair."""

    def finish(self) -> list[float]:
        """Return the value of each frame."""


class Metric:
    """Measures a restored frame, with or without its ground truth (GT)."""

    definition: str = ""  # The text that is printed with the results; '': the name of the class.
    higher_is_better: bool = True  # Whether a higher value is a better one.
    needs_gt: bool = True  # Whether the metric needs GT. If not, ``target`` is None for frames without GT.
    follows: bool = False  # Whether the metric needs the previous frame. The first frame of a clip then has no value.
    min_size: int = 1  # The smallest side of a frame, in pixels.
    # Whether the metric measures a stereo pair (h, w, 6) as a whole. Others may average over its views.
    of_pairs: bool = False
    left_only: bool = False  # Whether the metric measures only the left view of a stereo pair.
    # Whether the metric also takes grey images (h, w, 1), and floats in [0, 255] for finer GT.
    any_picture: bool = False
    takes_unclamped: bool = False  # Whether predicted frames come as floats with white at 255, not clamped or rounded.
    thread_safe: bool = (
        False  # Whether ``measure`` may run in other threads, while the network restores further frames.
    )

    # For metrics of a whole data set, such as FID: returns the value for all frames since the last call, on all
    # processes, which must call it together; None if there were none. The results of ``measure`` are ignored then.
    total: Callable[[], float | None] | None = None

    # For metrics whose value for a frame depends on the previous and the next one, such as VMAF: validation calls it
    # for each clip, or part of one, and does not call ``measure``.
    start_clip: Callable[[], ClipMeasure] | None = None

    def measure(
        self,
        restored: Array,
        target: Array,
        *,
        before: tuple[Array, Array] | None = None,
        disparity: Array | None = None,
    ) -> float:
        """Return the value for one frame.

        Args:
            restored, target: RGB uint8 (h, w, 3), or (h, w, 6) for a stereo pair, left view first; with
                ``color: bands`` (h, w, bands). GT of 16 bits or floats is rounded to 8 unless ``any_picture`` is set.
            before: Restored and target image of the previous frame, if ``follows`` is set.
            disparity: True disparity of the left view, float32 (h, w), if ``of_pairs`` is set and it is known.
        """
        raise NotImplementedError


class OwnMetric(Metric):
    """Describes a validation value that a model class computes itself, in ``own_values``. It needs no GT.

    Args:
        definition: The text that is printed with the results. Change it when you change the computation.
        higher_is_better: Whether a higher value is a better one.
        of_baselines: Whether baselines, such as the input, get a value too. That is right only if ``own_values``
            judges the frames that it gets, and does not call the network.
    """

    needs_gt = False
    any_picture = True

    def __init__(self, definition: str, *, higher_is_better: bool, of_baselines: bool = False) -> None:
        self.definition = definition
        self.higher_is_better = higher_is_better
        self.of_baselines = of_baselines


class Loss(nn.Module):
    """Maps (restored, target), of the same shape and in [0, 1], to a scalar, or to a dict of scalar terms."""

    loss_weight: float  # The weight that the result includes. It is optional, and lets vsr log the value without it.
    reduction: str = "mean"  # The reduction over the values. With 'sum', the mean is logged, too.
    decibels: bool = False  # Whether the unweighted value is the negative PSNR.
    adversarial: bool = False  # Whether the loss is called with the outputs of a discriminator, like GANLoss.
    parts: Callable[[Tensor, Tensor], Mapping[str, Tensor]]  # Returns the terms by name, to log each of them; optional.
    part_weights: Mapping[str, float | None]  # The weights of the named terms, to log them without; optional.

    # Optional, for losses of more than two tensors: called instead of the loss itself, with all outputs of the model
    # class's ``forward`` ('restored' and others), the batch, and network_g.
    of_step: Callable[[Mapping[str, Tensor], Mapping[str, Any], nn.Module], Tensor | Mapping[str, Tensor]]


class Model:
    """Trains and restores. Inherit from ``vsr.models.restoration.RestorationModel``, which implements all of it."""

    of_pairs: bool = False  # Whether the class restores stereo pairs, which allows metrics of pairs.
    option_sections: tuple[str, ...] = ()  # The optional sections of option files that this class reads.
    outputs_images: bool = True  # Whether network_g returns images, so that its output channels are checked.
    # Whether the class can train without GT and without train.losses. See ``has_own_objective`` for the default.
    own_objective: bool = False
    own_metrics: Mapping[str, OwnMetric] = {}  # The validation values that ``own_values`` returns, by name.
    network_g: nn.Module  # The network.
    metrics: Mapping[str, Metric]  # The metrics, by their names in val.metrics.

    @staticmethod
    def check_options(facts: Any, checker: Any) -> None:
        """Report errors in the options of this class: ``checker.add(facts.where(*path), text)``."""

    def check_sample(self, sample: Mapping[str, Any], where: str, *, train: bool) -> None:
        """Raise ValueError if the network cannot process this sample of the data set ``where``."""
        raise NotImplementedError

    def train_step(self, batches: list[Mapping[str, Any]], step: int) -> dict[str, Tensor]:
        """Run one training step on all micro-batches; return the loss terms."""
        raise NotImplementedError

    def restore(self, batch: Mapping[str, Any]) -> Tensor:
        """Return the restored images of a validation batch."""
        raise NotImplementedError

    def state_dict(self) -> dict[str, Any]:
        """Return everything that an exact resume needs, as tensors and plain values."""
        raise NotImplementedError

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        """Restore a ``state_dict``; ``source`` is its file, for error messages."""
        raise NotImplementedError


def has_own_objective(kind: type) -> bool:
    """Return whether a model class decides itself what it learns from: it says so, or a user's class may do so."""
    users = [each for each in kind.__mro__ if each.__module__.partition(".")[0] != "vsr"]
    methods = ("losses", "train_step", "accumulate", "arranged", "prepare")  # the last two may supply GT
    return getattr(kind, "own_objective", False) or any(name in vars(each) for each in users for name in methods)


def with_defaults(thing: object, interface: type[T], **defaults: Any) -> T:
    """Return a view of ``thing`` with all attributes of ``interface``, which supplies the missing ones.

    Args:
        thing: Any object; it is not changed.
        interface: One of the classes above.
        defaults: Defaults that replace those of the interface.
    """
    return cast(T, _View(thing, interface, defaults))


def viewed(view: object) -> object:
    """Return the object behind the result of ``with_defaults``; any other object itself."""
    while isinstance(view, _View):
        view = view._thing
    return view


def streams(network: object) -> bool:
    """Return whether calling ``network`` only stacks the frames of ``propagate``, so that this may run in its place."""
    # By name, because the comparison with ``forward`` lies in a higher layer.
    return bool(pkgutil.resolve_name("vsr.inference.shortcuts:streams")(network))


def is_called_plainly(module: nn.Module) -> bool:
    """Return whether calling a module runs the ``forward`` of its class and nothing else."""
    hooks = module._forward_hooks or module._forward_pre_hooks or torch_private.may_have_global_forward_hook()
    wrapped = "forward" in vars(module) or type(module).__call__ is not nn.Module.__call__
    return not (hooks or wrapped)


def as_metric(thing: Any) -> Metric:
    """Return ``thing`` with the call signature of ``Metric.measure``.

    Without a ``measure``, it is called itself: a function of two images is a metric. If ``measure`` has no parameter
    ``before`` or ``disparity``, these are omitted. If it has neither although ``follows`` or ``of_pairs`` is set, the
    previous frame or the disparity is passed as the third argument.

    Raises:
        ValueError: ``thing`` has no ``measure`` and cannot be called.
    """
    metric = thing if isinstance(thing, Metric) else with_defaults(thing, Metric)
    metric.definition = metric.definition or name_of(thing)
    if not hasattr(thing, "measure"):
        if not callable(thing):
            raise ValueError(f"{name_of(thing)}: expected a metric with measure(restored, target), got none. Add it.")
        metric.measure = thing  # type: ignore[method-assign]
    taken = inspect.signature(metric.measure).parameters
    named = {"before", "disparity"} & taken.keys()
    if len(named) == 2 or any(parameter.kind is parameter.VAR_KEYWORD for parameter in taken.values()):
        return metric

    measure_of: Callable[..., Any] = metric.measure

    def measure(restored: Array, target: Array, *third: Any, **optional: Any) -> float:
        if not third and not named and (metric.follows or metric.of_pairs):
            third = (optional.get("before" if metric.follows else "disparity"),)
        given = {name: optional[name] for name in named & optional.keys()}
        return float(measure_of(restored, target, *third, **given))

    adapted = with_defaults(metric, Metric)
    adapted.measure = measure  # type: ignore[method-assign]
    return adapted


def as_loss(thing: Any) -> nn.Module:
    """Return ``thing`` as a module; one that is not may be any function of (restored, target).

    Raises:
        ValueError: ``thing`` cannot be called.
    """
    if isinstance(thing, nn.Module):
        return thing
    if not callable(thing):
        raise ValueError(f"{name_of(thing)}: expected a loss with forward(restored, target), got none. Add it.")
    return _CalledLoss(thing)


def name_of(thing: Any) -> str:
    """Return the name of a function, also of one whose options are set, or of the class of an object."""
    function = getattr(thing, "func", thing)  # of functools.partial
    return getattr(function, "__name__", type(thing).__name__)


class _CalledLoss(nn.Module):
    def __init__(self, thing: Callable[..., Tensor]) -> None:
        super().__init__()
        self.thing = thing

    def forward(self, restored: Tensor, target: Tensor) -> Tensor:
        return self.thing(restored, target)

    def __getattr__(self, name: str) -> Any:  # the attributes of ``Loss`` are those of the thing
        try:
            return super().__getattr__(name)
        except AttributeError:
            if name.startswith("_") or "thing" not in self.__dict__:
                raise
            return getattr(self.thing, name)


class _View:
    def __init__(self, thing: object, interface: type, defaults: Mapping[str, Any]) -> None:
        self._thing, self._interface, self._defaults = thing, interface, defaults

    def __getattr__(self, name: str) -> Any:  # called for attributes that the view itself does not have
        if name.startswith("_"):  # during copying self._thing does not exist yet
            raise AttributeError(name)
        try:
            return getattr(self._thing, name)
        except AttributeError:
            return self._defaults[name] if name in self._defaults else getattr(self._interface, name)
