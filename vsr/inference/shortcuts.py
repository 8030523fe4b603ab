"""The shortcuts that a network may take: cached features (``FeatureCache``), or its loop in place of ``forward``.

A shortcut is used only if the network has the required structure and no hooks, and if the shortcut gives the same
result as ``forward``. ``vsr.ops.comparison`` checks that once, on the CPU, with small frames and random weights.
"""

import contextlib
import functools
import logging
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any, TypeGuard

import torch
from torch import Tensor, nn

from vsr.inference.inputs import evaluating, trial_frames
from vsr.interfaces import (
    RECURRENT_STEPS,
    WINDOW_STEPS,
    Chunk,
    RecurrentNetwork,
    WindowNetwork,
    example_extras,
    has_frames,
    is_cacheable,
    is_called_plainly,
    outputs_of,
    spec_of,
)
from vsr.interfaces.network_io import Extras, check_taken, extras_for
from vsr.interfaces.propagation import is_backward, stacked
from vsr.ops.comparison import agree, code_of, fingerprint
from vsr.ops.replaceable import is_hooked
from vsr.ops.twins import with_weights

log = logging.getLogger(__name__)

SIDE = 16  # side in pixels of the frames that are compared
CLIP = 3  # frames of the clip that is compared

Way = Callable[[Any, Tensor, Extras], Any]  # restores frames with a network and extra inputs

_verdicts: dict[Hashable, bool | None] = {}


def extracts_once(network: object) -> TypeGuard[WindowNetwork]:
    """Return whether a ``FeatureCache`` gives the same result as calling the network, and would bypass no hook."""
    if not isinstance(network, WindowNetwork) or not is_cacheable(type(network).forward):
        return False
    if not is_called_plainly(network) or any(is_hooked(layer) for layer in network.modules()):
        return False
    return _compare(network, _by_forward, _by_cached_features, network.num_frame) is not False


def streams(network: object) -> TypeGuard[RecurrentNetwork]:
    """Return whether ``forward`` only stacks the frames of ``propagate``, so that ``propagate`` can run instead.

    It is False if ``forward`` is overridden, replaced, edited or wrapped, or if the network has hooks.
    """
    if not isinstance(network, RecurrentNetwork):
        return False
    for part in network.modules():
        if isinstance(part, RecurrentNetwork):
            owner_of_forward = next(kind for kind in type(part).__mro__ if "forward" in vars(kind))
            if "propagate" not in vars(owner_of_forward) or not is_called_plainly(part):
                return False
    return _compare(network, _by_forward, _by_loop, CLIP) is not False


def warms_up_forward_only(network: Any) -> bool:
    """Return whether the forward states are independent of the backward branches, by ``coupled`` and by a test."""
    if network.coupled:
        return False
    if not any(is_backward(branch) for branch in network.branches):
        return True  # then nothing is skipped
    return _compare(network, _after_full_warm_up, _after_forward_warm_up, CLIP) is True


def _by_forward(network: Any, x: Tensor, extras: Extras) -> Any:
    return network(x, **extras)


def _by_cached_features(network: Any, x: Tensor, extras: Extras) -> Any:
    """Run only ``extract`` and ``reconstruct``. If ``forward`` does more, features may depend on the whole window."""
    frames = range(network.num_frame)
    levels = FeatureCache(network).features(x, frames, extras_for(network.extract, extras, after=1))
    center = spec_of(network).center_frame_idx
    if center is None:
        center = network.num_frame // 2
    pyramid = [level[None] for level in levels]
    return network.reconstruct(pyramid, x[:, center], **extras_for(network.reconstruct, extras, after=2))


def _by_loop(network: Any, x: Tensor, extras: Extras) -> Any:
    return stacked(network.propagate(x, Chunk.whole(x, extras)), on_cpu=False)


def _after_warm_up(network: Any, x: Tensor, extras: Extras, *, forward_only: bool) -> Any:
    """Warm up on all frames but the last, and restore the last frame from the forward states."""
    last = x.shape[1] - 1
    warming = Chunk(range(last + 1), range(last, last), extras=extras, forward_only=forward_only)
    list(network.propagate(x, warming))
    states = {name: state for name, state in warming.final_states.items() if not is_backward(name)}
    frames = range(last, last + 1)
    return stacked(network.propagate(x, Chunk(frames, frames, states, extras=extras)), on_cpu=False)


_after_full_warm_up = functools.partial(_after_warm_up, forward_only=False)
_after_forward_warm_up = functools.partial(_after_warm_up, forward_only=True)


def _compare(network: nn.Module, written: Way, shortcut: Way, frames: int) -> bool | None:
    """Return whether two ways give the same outputs; None if the network cannot be copied or refuses small frames."""
    kind = type(network)
    spec = spec_of(network)
    steps = [code_of(getattr(kind, name, None), kind) for name in (*WINDOW_STEPS, *RECURRENT_STEPS)]
    key = (shortcut, frames, fingerprint(network), *steps)
    if key not in _verdicts:
        side = spec.valid_side(SIDE)
        height, width = spec.fixed_size or (side, side)
        on_cpu = torch.empty(0, dtype=torch.float32, device="cpu")
        # The values exceed [0, 1], so that a clamp in only one of the two ways is detected.
        x = trial_frames((1, frames, spec.input_channels, height, width), on_cpu)
        # A function that replaces a method still calls the original layers, so they need eval mode, too.
        with evaluating(network):
            _verdicts[key] = agree(network, _finite_outputs(written), _finite_outputs(shortcut), [(x,)])
        if _verdicts[key] is False:
            log.info("%s: a shortcut gives another result than the written code, so it is not used", kind.__name__)
    return _verdicts[key]


def _finite_outputs(way: Way) -> Callable[[nn.Module, Tensor], dict[str, Any]]:
    def run(network: nn.Module, x: Tensor) -> dict[str, Any]:
        # Use a copy, so that attributes that ``forward`` stores for a loss are not compared.
        own = with_weights(network, lambda weight: weight)
        outputs = outputs_of(way(own, x, example_extras(own, x)))
        if not outputs["restored"].isfinite().all():
            raise ValueError("the random weights overflow, so nothing can be compared")
        return outputs

    return run


class FeatureCache:
    """Caches a window network's per-frame features from the previous window. Use it only with constant weights.

    The network's ``forward`` still runs for every window. The cache only replaces its call of ``extract``, and only if
    that call gets the window's frames unchanged. So an edit of ``forward`` takes effect at any input size.

    Features are always computed frame by frame, so that the result does not depend on earlier calls.
    """

    def __init__(self, network: WindowNetwork) -> None:
        self.network = network
        self._channels = spec_of(network).channels
        self.clear()

    def clear(self) -> None:
        self._features: dict[Hashable, list[Tensor]] = {}
        self._frames: list[tuple[Hashable, Tensor]] = []

    def __call__(self, x: Tensor, keys: Sequence[Hashable] | None = None, extras: Extras | None = None) -> Any:
        """Restore one window; see ``serving``."""
        extras = extras or {}
        with self.serving(x, keys, extras) as network:
            return network(x, **extras)

    @contextlib.contextmanager
    def serving(self, x: Tensor, keys: Sequence[Hashable] | None, extras: Extras) -> Iterator[Callable[..., Any]]:
        """Yield the function that restores the window x (1, t, c, h, w) with cached features. Call it once.

        Args:
            keys: Identify the frames with their extra inputs. None: the cache compares the pixels.
        """
        network = self.network
        if not self._is_one_window(x):  # several windows, or a shape that the network will reject
            yield network
            return
        if extras:
            check_taken(network, extras, WINDOW_STEPS)
        for_extract = extras_for(network.extract, extras, after=1)
        if keys is None and for_extract:  # equal pixels may come with other extra inputs
            yield network
            return

        frame_keys = self._recognise(x[0]) if keys is None else keys
        extract = network.extract
        unchanged = _state(x.flatten(0, 1))

        @functools.wraps(extract, updated=())  # ``forward`` reads the names of its arguments
        def cached_extract(frames: Tensor, *others: Any, **given: Any) -> list[Tensor]:
            replacement.close()  # all further code sees the network as it is
            if others or _state(frames) != unchanged:
                return extract(frames, *others, **given)
            return self.features(x, frame_keys, for_extract)

        with contextlib.ExitStack() as replacement:
            replacement.enter_context(replacing(network, "extract", cached_extract))
            yield network.forward

    def features(self, x: Tensor, keys: Sequence[Hashable], for_extract: Extras) -> list[Tensor]:
        """Return what ``extract`` gives for the frames of a window (1, t, c, h, w); it runs only for new keys."""
        self._features = {key: self._features[key] for key in keys if key in self._features}  # drops older frames
        for index, key in enumerate(keys):
            if key not in self._features:
                self._features[key] = self.network.extract(x[:, index], **_of_frame(for_extract, x, index))

        by_frame = [self._features[key] for key in keys]
        by_level = zip(*by_frame, strict=True)
        return [torch.cat(level) for level in by_level]  # keeps channels last

    def _is_one_window(self, x: Tensor) -> bool:
        if x.dim() != 5:
            return False
        windows, frames, channels = x.shape[:3]
        has_channels = not self._channels or channels == self._channels
        return windows == 1 and frames == self.network.num_frame and has_channels

    def _recognise(self, window: Tensor) -> list[Hashable]:
        """Return a key for each frame. A frame that equals an earlier frame of this or the last window gets its key."""
        known = [(key, frame) for key, frame in self._frames if frame.shape == window.shape[1:]]
        known += [(object(), frame) for frame in window]
        comparisons = [(window == frame).flatten(1).all(1) for _, frame in known]
        is_equal = torch.stack(comparisons, 1).tolist()  # [frame of the window][known frame]; one wait for the device

        keys: list[Hashable] = []
        for row in is_equal:
            if True in row:
                key, _ = known[row.index(True)]
            else:  # a frame with NaN does not even equal itself
                key = object()
            keys.append(key)
        self._frames = list(zip(keys, window.clone(), strict=True))
        return keys


@contextlib.contextmanager
def replacing(module: nn.Module, name: str, method: Callable[..., Any]) -> Iterator[None]:
    """Replace a method of a module in this block."""
    own = vars(module).get(name)
    vars(module)[name] = method
    try:
        yield
    finally:
        del vars(module)[name]
        if own is not None:
            vars(module)[name] = own


def _state(frames: Tensor) -> Hashable:
    """Return a value that identifies a tensor and changes with in-place edits. It does not synchronise the GPU."""
    writes = None if frames.is_inference() else frames._version
    return frames.data_ptr(), frames.shape, frames.stride(), writes


def _of_frame(extras: Extras, window: Tensor, index: int) -> dict[str, Any]:
    """Return the extra inputs of one frame of a window. Inputs without a time axis are passed whole."""
    of_frame = dict(extras)
    for name, entry in extras.items():
        if has_frames(entry, window, batched=True):
            of_frame[name] = entry[:, index]
    return of_frame
