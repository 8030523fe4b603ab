"""Run clip networks in chunks, passing their state from one chunk to the next."""

from collections.abc import Iterable, Iterator
from typing import Any, Protocol, runtime_checkable

import torch
from torch import Tensor

from vsr.inference.counting import trunks_of
from vsr.inference.passes import InPasses, runs_in_passes
from vsr.inference.tiles import Restorer, pad_frames
from vsr.interfaces import Network, with_defaults


@runtime_checkable
class CarryingNetwork(Protocol):
    """A clip network that can continue after the last frames; its forward is ``carry`` of the whole clip.

    If its state does not depend on later frames, it may also have ``stream(x, state, keep, skip=0)``, which yields the
    same frames (b, c, s*h, s*w) from number ``skip`` on, one by one, each with the state after it.
    """

    def __call__(self, x: Tensor) -> Tensor: ...

    def carry(self, x: Tensor, state: Any, keep: int) -> tuple[Tensor, Any]:
        """Restore the first ``keep`` frames of ``x`` (b, n, c, h, w); the frames after them only serve as context.

        Args:
            x: The next frames of the clip.
            state: Returned by the call for the previous frames; None for the first ones.
            keep: 1 to n.

        Returns:
            (b, keep, c, s*h, s*w), and the state for the next call.
        """


def carries(network: Restorer) -> bool:
    """Return whether the network can continue: it has ``carry``, or runs in passes."""
    return _has_carry(network) or runs_in_passes(network)


def _has_carry(network: object) -> bool:
    return issubclass(type(network), CarryingNetwork)  # the class: a compiled module forwards attributes


def _has_stream(network: object) -> bool:
    """Whether ``stream`` may replace ``carry``: a subclass may have changed only the latter."""
    return next(("stream" in vars(kind) for kind in type(network).__mro__ if "carry" in vars(kind)), False)


class Carried:
    """Calls a network with carried state for the consecutive chunks of one video.

    The tiles and self-ensemble views of each chunk come in the same order, and each has its own state.

    Args:
        network: One that ``carries``.
    """

    def __init__(self, network: Any) -> None:
        self.network = network
        self._carry = network.carry if _has_carry(network) else InPasses(network).carry
        self.streams = _has_stream(network)
        stated = with_defaults(network, Network)
        self.size_multiple, self.min_size, self.kind = stated.size_multiple, stated.min_size, stated.kind
        self._before: list[tuple[torch.Size, Any]] = []  # size and state of each call for the previous chunk
        self._now: list[tuple[torch.Size, Any]] = []
        self._keep = 0

    def start(self, keep: int) -> None:
        """Start the next chunk, of which the first ``keep`` frames are restored."""
        self._before, self._now, self._keep = self._now, [], keep

    def again(self) -> None:
        """Restart the current chunk after a failed attempt, perhaps with other tiles."""
        self._now = []

    def __call__(self, x: Tensor) -> Tensor:
        number, size, state = len(self._now), x.shape[-2:], None
        if number < len(self._before) and self._before[number][0] == size:  # otherwise the tiles have changed
            state = self._before[number][1]
        result, state = self._carry(x, state, self._keep)
        self._now.append((size, state))
        return result

    def stream(self, x: Tensor, keep: int, skip: int) -> Iterator[Tensor]:
        """Yield the frames ``skip`` to ``keep - 1`` of the next chunk (n, c, h, w), without tiles; needs ``streams``.

        The carried state changes only at the end, so a failed chunk can be repeated.
        """
        height, width = x.shape[-2:]
        x = pad_frames(x[None], multiple=self.size_multiple, smallest=self.min_size)
        size = x.shape[-2:]
        state = self._now[0][1] if self._now and self._now[0][0] == size else None
        for frame, after in self.network.stream(x, state, keep, skip=min(skip, keep - 1)):
            state, scale = after, frame.shape[-1] // size[1]
            if skip < keep:
                yield frame[0, :, : height * scale, : width * scale]
        self._now = [(size, state)]

    def steps(self, frames: int, keep: int) -> int:
        """Return how often the network calls its ``trunks`` for a chunk of so many frames."""
        backward = [name.startswith("backward") for name in trunks_of(self.network)]
        if _has_carry(self.network):
            return sum(frames if back else keep for back in backward)
        # InPasses repeats the earlier passes for each pass
        return sum(number * (frames - keep if back else keep) for number, back in enumerate(backward, 1))


def steps(frames: Iterable[Tensor], chunk: int, ahead: int) -> Iterator[tuple[Tensor, int]]:
    """Split a clip into parts (n, 3, h, w), and yield each with ``keep``, the number of frames to restore in it.

    Args:
        frames: (3, h, w) each.
        chunk: Maximum of n.
        ahead: How many of these are only context, except at the clip's end.
    """
    held, keep, whole = list[Tensor](), chunk - ahead, True
    for frame in frames:
        if len(held) == chunk:
            yield torch.stack(held), keep
            del held[:keep]
            whole = False
        held.append(frame)
    while len(held) > keep and not whole:  # so that the last part does not need more memory than the others
        yield torch.stack(held), keep
        del held[:keep]
    if held:
        yield torch.stack(held), len(held)
