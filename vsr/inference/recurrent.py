"""Run recurrent networks chunk by chunk and part by part: their states between chunks, and the progress within one."""

import dataclasses
import itertools
import logging
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Protocol

import torch
from torch import Tensor, nn

from vsr.inference.extras import Inputs
from vsr.inference.plan import Planner
from vsr.inference.prepared import PreparedNetwork
from vsr.inference.settings import AnyNetwork
from vsr.inference.tiles import Mosaic
from vsr.interfaces import Chunk, RecurrentNetwork, name_of
from vsr.interfaces.propagation import is_backward
from vsr.utils.torch_private import tree_leaves, tree_map_only

log = logging.getLogger(__name__)

STRONGER_FADES = (0.4, 0.7, 1.0)  # with the last one no feature reaches the next frame

OnFrames = Callable[[int], object]  # called with the number of new frames


def stabilized(network: AnyNetwork, fade: float | None = None) -> AnyNetwork:
    """Return the form of a clip network for videos that are much longer than its training clips.

    Args:
        fade: Replaces the network's own ``fade``, if that is weaker.
    """
    method = getattr(type(network), "stabilized", None)  # of the class: a wrapper would lose itself
    stable = method(network) if method else network
    if fade is not None:
        for part in _fading_copies(stable, network):
            part.fade = max(part.fade, fade)
    return stable


def log_stabilizing(stable: AnyNetwork, network: AnyNetwork) -> None:
    """Log how the ``stabilized`` form of a network differs from the network, if it does."""
    fades = [part.fade for part in _fading_copies(stable, network)]
    if stable is network or (fades and not max(fades)):
        return
    how = f"its features fade by {max(fades):g} in each frame" if fades else "it runs in its form stabilized()"
    log.info(
        "%s: %s, so that errors cannot grow in a long video; --exact runs it as it was trained", name_of(network), how
    )


def stronger_fades(network: AnyNetwork) -> list[float]:
    """Return the fades to try, in order, if the ``stabilized`` network runs away; none if it does not fade."""
    weakest = min((part.fade for part in _fading_copies(stabilized(network), network)), default=1.0)
    return [fade for fade in STRONGER_FADES if fade > weakest]


def _fading_copies(stable: AnyNetwork, network: AnyNetwork) -> list[RecurrentNetwork]:
    """Return the parts of a stabilized network that fade, and that are not the user's own objects."""
    if not isinstance(stable, nn.Module) or not isinstance(network, nn.Module):
        return []
    own = set(network.modules())
    return [part for part in stable.modules() if isinstance(part, RecurrentNetwork) and part.fades and part not in own]


class StateStore(Protocol):
    """Keeps the states of each part of the frames from one chunk to the next."""

    def load(self, part: int, x: Tensor) -> dict[str, Any]:
        """Return the states with which the frames x of a part start, on their device."""

    def save(self, part: int, x: Tensor, final_states: dict[str, Any]) -> None:
        """Keep the states with which they end."""


class LoopRunner:
    """Restores chunks with the loop of a recurrent network, in the parts and with the offloading of a plan."""

    def __init__(self, network: PreparedNetwork, planner: Planner) -> None:
        assert isinstance(network.twin, RecurrentNetwork)
        self.loop = network.twin
        self.planner = planner
        self._network = network

    def restore(self, inputs: Inputs, chunk: Chunk, store: StateStore, progress: "ChunkProgress") -> Iterator[Tensor]:
        """Yield the kept frames (c, s*h, s*w) of a chunk (1, n, c, h, w); whole frames as soon as each exists."""
        partition = self.planner.partition(inputs.lq)
        progress.expect(len(partition) * chunk.updates(self.loop.branches))
        mosaics: deque[Mosaic] = deque()  # one for each frame
        for number, (part, own) in enumerate(partition.cut(inputs)):
            of_part = dataclasses.replace(
                chunk,
                states=store.load(number, own.lq),
                left={},
                extras=own.extras,
                offload=self.planner.offload,
                resident=self.planner.resident,
                report=progress.update,
            )
            for i, returned in enumerate(self.propagate(own.lq, of_part)):
                if number == 0:
                    mosaics.append(self.planner.mosaic(partition, inputs.lq, streaming=len(partition) == 1))
                if len(partition) == 1:
                    mosaics[0].add(part, returned)
                    yield mosaics.pop().result()[0]
                else:
                    mosaics[i].add(part, returned)
            store.save(number, own.lq, of_part.final_states)
        while mosaics:
            yield mosaics.popleft().result()[0]

    def propagate(self, x: Tensor, chunk: Chunk) -> Iterator[Any]:
        """Run the loop on frames of a valid size. Its modes and precision do not apply to the caller between frames."""
        with self._network.computing(x):
            frames = self.loop.propagate(x, chunk)
        while True:
            with self._network.computing(x):
                returned = next(frames, None)
            if returned is None:
                return
            yield returned

    def continued(self, inputs: Inputs, chunk: Chunk, states: "States", progress: "ChunkProgress") -> Iterator[Tensor]:
        """Like ``restore``, from the states of the chunk before, and with a smaller plan if memory runs out."""

        def attempt(done: int) -> Iterator[Tensor]:
            states.start_chunk(offload=self.planner.offloads_states)
            return itertools.islice(self.restore(inputs, chunk, states, progress), done, None)

        context = chunk.frames.stop - chunk.keep.stop
        self.planner.fit(inputs, [len(chunk.frames)], context, loops=True)
        return self.planner.retrying(attempt, inputs.lq)


@dataclasses.dataclass
class _PartStates:
    size: torch.Size
    of_branches: dict[str, Any]


class States:
    """The ``StateStore`` in memory, for the forward states between consecutive chunks."""

    def __init__(self) -> None:
        self._before: dict[int, _PartStates] = {}
        self._now: dict[int, _PartStates] = {}
        self._offload = False

    def start_chunk(self, *, offload: bool) -> None:
        """Start the current chunk, also after a failed attempt. With ``offload`` its states wait in CPU memory."""
        self._now = {}
        self._offload = offload

    def end_chunk(self) -> None:
        self._before = self._now
        self._now = {}

    def of_this_chunk(self) -> list[Tensor]:
        """Return the tensors that the current chunk has saved."""
        leaves = tree_leaves([part.of_branches for part in self._now.values()])
        return [leaf for leaf in leaves if isinstance(leaf, Tensor)]

    def widen(self) -> None:
        """Convert the states of the chunk before from half precision to float32."""

        def widened(tensor: Tensor) -> Tensor:
            return tensor.float() if tensor.dtype in (torch.float16, torch.bfloat16) else tensor

        for part in self._before.values():
            part.of_branches = tree_map_only(Tensor, widened, part.of_branches)

    def load(self, part: int, x: Tensor) -> dict[str, Any]:
        known = self._before.get(part)
        if known is None or known.size != x.shape[-2:]:  # the first chunk, or the tiles have changed
            return {}
        return _to(known.of_branches, x.device)

    def save(self, part: int, x: Tensor, final_states: dict[str, Any]) -> None:
        device = torch.device("cpu") if self._offload else x.device
        self._now[part] = _PartStates(x.shape[-2:], _to(forward_states(final_states), device))


def forward_states(states: dict[str, Any]) -> dict[str, Any]:
    """Return the states that the next chunk continues from."""
    return {name: state for name, state in states.items() if not is_backward(name)}


def bytes_of(state: Any) -> int:
    """Return the size of all tensors in a state."""
    return sum(leaf.numel() * leaf.element_size() for leaf in tree_leaves(state) if isinstance(leaf, Tensor))


def _to(states: dict[str, Any], device: torch.device) -> dict[str, Any]:
    return tree_map_only(Tensor, lambda tensor: tensor.to(device), states)  # type: ignore[no-any-return]


class ChunkProgress:
    """Reports ``frames`` in proportion to the updates of a chunk: on a CPU its first frame comes after minutes."""

    def __init__(self, frames: int, report: OnFrames | None) -> None:
        self._frames = frames
        self._report = report
        self._reported = 0
        self.expect(1)

    def expect(self, updates: int) -> None:
        self._expected = updates
        self._done = 0

    def update(self, *_: object) -> None:
        self._done += 1
        in_proportion = self._frames * self._done // self._expected
        self._advance(min(in_proportion, self._frames - 1))  # the last one is reported by ``end``

    def end(self) -> None:
        self._advance(self._frames)

    def _advance(self, to: int) -> None:
        if self._report and to > self._reported:
            self._report(to - self._reported)
            self._reported = to
