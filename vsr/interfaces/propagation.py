"""The loop over the frames of a clip, for every ``RecurrentNetwork``.

Training, whole clips, chunks and ``exact`` differ only in the ``Chunk`` that the loop gets. Shapes: b batch, t frames.
"""

import dataclasses
import functools
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Protocol

import torch
from torch import Tensor, nn

from vsr.interfaces.network_io import Extras, extras_for, has_frames, is_clip_flow
from vsr.interfaces.network_spec import FLOW
from vsr.utils.torch_private import tree_flatten, tree_map, tree_unflatten

Features = dict[str, Tensor]  # of one frame, by name; 'frame' is the frame itself
FADE = 0.2  # a stabilized network decays its state by this fraction per frame; see benchmarks/footage.py
BATCH_PIXELS = 2**18  # in GPU training, ``encode`` and ``decode`` take frames in batches of up to this many pixels


@dataclasses.dataclass
class Chunk:
    """A part of a clip, as indices into the frames x (b, t, c, h, w) that the loop gets.

    Attributes:
        frames: The frames over which the branches run. x has ``context`` more on each side, unless the clip ends.
        keep: The part of ``frames`` that is restored. Earlier frames only warm up the forward branches, later ones the
            backward branches.
        states: The initial state of each branch. A forward branch continues from the previous chunk, and a backward
            branch from the next chunk. A branch without an entry starts with no state. The loop does not change them.
        start: Number of the first frame of x in the clip.
        depth: Run only the first ``depth`` branches; None: all. Frames are restored only if all branches run.
        exact: Keep the full final states, without ``compact_state``, so that the chunks reproduce the whole clip.
        offload: Keep the features in CPU memory between the branches.
        report: Called after each update, with the branch, the index, and (frame, state); see ``updates``.
        left: See ``final_states``.
        resident: With ``offload``, the features of this many leading frames stay on the device.
        extras: The network's extra inputs, laid out like x.
        forward_only: Skip the backward branches, which is enough to warm up a network that is not ``coupled``.
    """

    frames: range
    keep: range
    states: Mapping[str, Any] = dataclasses.field(default_factory=dict)
    start: int = 0
    depth: int | None = None
    exact: bool = False
    offload: bool = False
    report: Callable[[str, int, Any], object] | None = None
    left: dict[str, Any] = dataclasses.field(default_factory=dict)
    resident: int = 0
    extras: Extras = dataclasses.field(default_factory=dict)
    forward_only: bool = False

    @classmethod
    def whole(cls, x: Tensor, extras: Extras | None = None) -> "Chunk":
        """Return the chunk that restores all frames of x."""
        frames = range(x.shape[1])
        return cls(frames, frames, extras=extras or {})

    @property
    def final_states(self) -> dict[str, Any]:
        """Filled by the loop: (frame, state) of each branch at the border to the next chunk in its direction.

        They are plain containers of tensors, which ``torch.save`` can store.
        """
        return self.left

    def border(self, branch: str) -> int:
        """Return the frame after which a branch has its final state."""
        return self.frames.start if is_backward(branch) else self.keep.stop - 1

    def routes(self, branches: Sequence[str]) -> dict[str, range]:
        """Return the frames that each branch visits, in its order."""
        running = list(branches[: self.depth])
        if self.forward_only:
            running = [branch for branch in running if not is_backward(branch)]
        routes = {}
        for number, branch in enumerate(running):
            if is_backward(branch):
                routes[branch] = range(self.frames.stop - 1, self.frames.start - 1, -1)
            elif any(is_backward(later) for later in running[number:]):
                routes[branch] = range(self.frames.start, self.frames.stop)
            else:  # no later branch reads the frames after the kept ones
                routes[branch] = range(self.frames.start, self.keep.stop)
        return routes

    def updates(self, branches: Sequence[str]) -> int:
        """Return how often the loop calls ``report``."""
        return sum(len(route) for route in self.routes(branches).values())


class Step(nn.Module):
    """Calls ``encode``, ``update`` or ``decode``. It is a module so that activation checkpointing can wrap it."""

    def forward(self, function: Callable[..., Any], *args: Any) -> Any:
        return function(*args)


class Recurrent(Protocol):
    """The members of ``vsr.interfaces.RecurrentNetwork`` that the loop uses."""

    branches: Sequence[str]
    cpu_cache_length: int | None
    fade: float
    fades: bool
    run_step: Step

    def flows(self, x: Tensor) -> tuple[Tensor | None, Tensor | None]: ...
    def encode(self, frame: Tensor) -> Features: ...
    def encode_clip(self, x: Tensor, frames: range, start: int) -> Iterator[Features]: ...
    def update(self, branch: str, features: Features, state: Any, flow: Tensor | None) -> tuple[Features, Any]: ...
    def decode(self, features: Features) -> Tensor: ...
    def compact_state(self, state: Any) -> Any: ...


def is_backward(branch: str) -> bool:
    """Return whether a branch runs from the last frame to the first."""
    return branch.startswith("backward")


def propagate(network: Recurrent, x: Tensor, chunk: Chunk | None) -> Iterator[Tensor]:
    """Run the branches of a network over a chunk of x, or over all of x; yield the restored frames in order."""
    keeps_states = chunk is not None
    chunk = chunk or Chunk.whole(x)
    routes = chunk.routes(network.branches)
    last_branch_at = {i: branch for branch, route in routes.items() for i in route}
    visited = range(chunk.frames.start, chunk.frames.start + len(last_branch_at))
    to_restore = chunk.keep if len(routes) == len(network.branches) else range(0)

    flows = _Flows(network, x, chunk, visited)
    waiting = _WaitingFeatures(network, x, chunk, visited)
    update = _WithExtras(network.update, x, chunk, after=4)
    decoder = _Decoder(network, x, chunk)

    for branch, route in routes.items():
        _, state = chunk.states.get(branch, (None, None))
        for i in route:
            features = waiting.on_device(i)
            flow = None if state is None else flows.onto(i, branch)
            if network.fades:
                state = _fade(state, network.fade)
            new_features, state = network.run_step(update.at(i), branch, features, state, flow)

            if keeps_states and i == chunk.border(branch):
                final_state = state if chunk.exact else network.compact_state(state)
                chunk.final_states[branch] = (waiting.frames[i].clone(), final_state)  # a view would hold all of x
            if chunk.report is not None:
                chunk.report(branch, i, (waiting.frames[i], state))

            if branch != last_branch_at[i]:
                waiting.add(i, new_features)
            elif i not in to_restore:
                waiting.drop(i)
            elif is_backward(branch):  # the frames must come out in their order
                waiting.add(i, new_features)
            else:
                waiting.drop(i)
                decoder.add(i, features | new_features)
                if decoder.is_full or i == route[-1]:
                    yield from decoder.flush()

    for i in waiting.indices():  # the last branch ran backward
        decoder.add(i, waiting.on_device(i))
        waiting.drop(i)
        yield from decoder.flush()


def uses_given_flow(network: Recurrent, x: Tensor, extras: Extras) -> bool:
    """Return whether ``update`` gets the data set's 'flow'. It does not if ``encode_clip`` takes that input."""
    return is_clip_flow(extras.get(FLOW), x) and FLOW not in extras_for(network.encode_clip, extras, after=3)


class _Flows:
    """The optical flows between the visited frames, and across the borders to the neighbouring chunks."""

    def __init__(self, network: Recurrent, x: Tensor, chunk: Chunk, visited: range) -> None:
        if uses_given_flow(network, x, chunk.extras):
            forward, backward = chunk.extras[FLOW].unbind(1)
            self._to_previous = self._by_frame(backward, 1)
            self._to_next = self._by_frame(forward, 0)
            return
        before: list[Tensor] = []
        after: list[Tensor] = []
        for branch in chunk.routes(network.branches):
            if branch not in chunk.states:
                continue
            neighbour, _ = chunk.states[branch]
            if is_backward(branch):
                after = [neighbour[:, None]]
            else:
                before = [neighbour[:, None]]
        clip = x[:, visited.start : visited.stop]
        if before or after:
            clip = torch.cat([*before, clip, *after], 1)
        to_previous, to_next = network.flows(clip)
        first = visited.start - len(before)
        self._to_previous = self._by_frame(to_previous, first + 1)
        self._to_next = self._by_frame(to_next, first)

    @staticmethod
    def _by_frame(flows: Tensor | None, first: int) -> dict[int, Tensor]:
        return {} if flows is None else dict(enumerate(flows.unbind(1), first))

    def onto(self, i: int, branch: str) -> Tensor | None:
        """Return the flow that warps the branch's previous frame onto frame i."""
        flows = self._to_next if is_backward(branch) else self._to_previous
        return flows.get(i)


class _WaitingFeatures:
    """The features of each frame between the branches: on the device, or in CPU memory if they are offloaded."""

    def __init__(self, network: Recurrent, x: Tensor, chunk: Chunk, visited: range) -> None:
        self.frames = x.unbind(1)
        self._device = x.device
        self._offloaded = range(0)
        if chunk.offload or offloads(network, len(visited)):
            self._offloaded = visited[chunk.resident :]
        self._features: dict[int, Features] = {i: {} for i in visited}
        for i, features in zip(visited, _encode_chunk(network, x, chunk, visited), strict=True):
            self.add(i, features)
            self._features[i]["frame"] = self.frames[i]  # x is on the device anyway

    def add(self, i: int, features: Features) -> None:
        device = torch.device("cpu") if i in self._offloaded else self._device
        self._features[i] = self._features[i] | _to(features, device)

    def on_device(self, i: int) -> Features:
        return _to(self._features[i], self._device)

    def drop(self, i: int) -> None:
        del self._features[i]

    def indices(self) -> list[int]:
        return sorted(self._features)


class _WithExtras:
    """A method of the network, with the extra inputs that it names."""

    def __init__(self, method: Callable[..., Any], x: Tensor, chunk: Chunk, *, after: int) -> None:
        self.extras = extras_for(method, chunk.extras, after=after)
        self._method = method
        self._x = x

    def at(self, i: int) -> Callable[..., Any]:
        """Return the method for frame i."""
        if not self.extras:
            return self._method
        of_frame = dict(self.extras)
        for name, entry in self.extras.items():
            if has_frames(entry, self._x, batched=True):
                of_frame[name] = entry[:, i]
        return functools.partial(self._method, **of_frame)


class _Decoder:
    """Collects the features of finished frames, and decodes them in groups; see ``frames_at_once``."""

    def __init__(self, network: Recurrent, x: Tensor, chunk: Chunk) -> None:
        self._run_step = network.run_step
        self._decode = _WithExtras(network.decode, x, chunk, after=1)
        self._group_size = 1 if self._decode.extras else frames_at_once(x)
        self._group: dict[int, Features] = {}

    def add(self, i: int, features: Features) -> None:
        self._group[i] = features

    @property
    def is_full(self) -> bool:
        return len(self._group) == self._group_size

    def flush(self) -> Sequence[Tensor]:
        """Return the result of ``decode`` for each collected frame."""
        group = self._group
        self._group = {}
        first = min(group)
        have_same_names = all(features.keys() == group[first].keys() for features in group.values())
        if len(group) == 1 or not have_same_names:
            return [self._run_step(self._decode.at(i), features) for i, features in group.items()]
        batch = {name: torch.cat([features[name] for features in group.values()]) for name in group[first]}
        return _split(self._run_step(self._decode.at(first), batch), len(group))


def _encode_chunk(network: Recurrent, x: Tensor, chunk: Chunk, visited: range) -> Iterator[Features]:
    """Yield the features that each visited frame has before the first branch."""
    for_clip = extras_for(network.encode_clip, chunk.extras, after=3)
    encode = _WithExtras(network.encode, x, chunk, after=1)
    if encode.extras and not for_clip:
        return (network.run_step(encode.at(i), x[:, i]) for i in visited)
    return network.encode_clip(x, visited, chunk.start, **for_clip)


def encoded(network: Recurrent, x: Tensor) -> Iterator[Features]:
    """Yield the result of ``encode`` for each frame of clips x."""
    for group in x.split(frames_at_once(x), 1):
        batch = group.transpose(0, 1).flatten(0, 1)  # frame by frame, so that each frame's part is contiguous
        yield from _split(network.run_step(network.encode, batch), group.shape[1])


def stacked(frames: Iterator[Any], *, on_cpu: bool) -> Any:
    """Stack frames (b, c, h, w) into contiguous clips (b, t, c, h, w). Dicts and lists are stacked entry by entry."""

    def collect(frame: Tensor) -> Tensor:
        return (frame.cpu() if on_cpu else frame).contiguous()

    collected = [tree_map(collect, outputs) for outputs in frames]
    return tree_map(lambda *of_output: torch.stack(of_output, 1), *collected)


def offloads(network: Recurrent, frames: int) -> bool:
    """Return whether a clip is long enough for its features and output to wait in CPU memory."""
    if network.cpu_cache_length is None or torch.is_grad_enabled():  # the backward pass keeps them on the device
        return False
    return frames > network.cpu_cache_length


def frames_at_once(x: Tensor) -> int:
    """Return how many frames of x to batch in one call of ``encode`` or ``decode``, to save GPU kernel launches."""
    if x.device.type == "cpu" or not torch.is_grad_enabled():
        return 1
    batch, _, _, height, width = x.shape
    return max(1, BATCH_PIXELS // (batch * height * width))


def _split(batch: Any, frames: int) -> list[Any]:
    """Split the result for a group of frames, a tensor or a container of tensors, into one for each frame."""
    if frames == 1:
        return [batch]
    leaves, layout = tree_flatten(batch)
    parts = [leaf.chunk(frames) for leaf in leaves]
    return [tree_unflatten([of_leaf[i] for of_leaf in parts], layout) for i in range(frames)]


def _fade(state: Any, share: float) -> Any:
    """Return the state with its first tensor, the propagated features, multiplied by 1 - share."""
    leaves, layout = tree_flatten(state)
    if not leaves or not isinstance(leaves[0], Tensor):
        return state
    return tree_unflatten([leaves[0] * (1 - share), *leaves[1:]], layout)


def _to(features: Features, device: torch.device) -> Features:
    return {name: value.to(device) for name, value in features.items()}
