"""Run the chunk methods of networks that were written for earlier versions as a ``Loop``."""

from collections.abc import Iterator, Sequence
from typing import Any

from torch import Tensor

from vsr.interfaces import Chunk
from vsr.propagation import is_backward


class OldMethods:
    """The ``Loop`` of a network that is no ``RecurrentNetwork``, but has the methods that earlier versions called.

    ``carry(x, state, keep)`` returns the first ``keep`` frames of x restored, and the state for the next call. With
    ``look_back(x, after)``, whose result ``carry`` takes as a fourth argument, it can run exactly.

    ``between(x, states, first, stop, total)`` runs the first ``len(states)`` of the network's ``passes`` over the
    frames ``first`` to ``stop - 1``, around which x has ``context`` more. It returns the restored frames, or None if
    passes are missing, and the state that the last of them leaves.
    """

    def __init__(self, network: Any) -> None:
        names = set(dir(type(network)))
        self.network = network
        self._has_carry = "carry" in names
        self._has_between = "between" in names
        self._has_light = "light" in names
        self.runs_exactly = self._has_between or "look_back" in names
        passes = network.passes if self._has_between else ("backward", "forward")
        self.branches: Sequence[str] = [f"{direction}_{i}" for i, direction in enumerate(passes)]
        self.context: int = network.context if self._has_between else 0
        self.coupled = "stream" not in names
        self.total = 0  # frames of the clip, for exact chunks

    def propagate(self, x: Tensor, chunk: Chunk) -> Iterator[Tensor]:
        first = chunk.frames.start
        running = self.branches[: chunk.depth]
        states = [chunk.states.get(branch) for branch in running]
        if chunk.exact and self._has_between:
            total = max(self.total, chunk.start + x.shape[1])
            restored, state = self.network.between(
                x, states, chunk.start + first, chunk.start + chunk.frames.stop, total
            )
            chunk.final_states[running[-1]] = state
        elif chunk.exact and len(running) == 1:
            restored = None
            chunk.final_states[running[0]] = self.network.look_back(x, states[0])
        elif self._has_carry:
            after = states[:1] if chunk.exact else []
            restored, state = self.network.carry(x[:, first:], states[-1], chunk.keep.stop - first, *after)
            chunk.final_states[self.branches[-1]] = state
        else:
            restored = self._in_passes(x, chunk)
        if restored is not None:
            for i in range(chunk.keep.start - first, restored.shape[1]):
                yield restored[:, i].clone()  # a view would keep the whole chunk in memory

    def _in_passes(self, x: Tensor, chunk: Chunk) -> Tensor | None:
        """Each backward pass first runs through the frames after the kept ones; the clip seems to end with x."""
        length = x.shape[1]

        def run(states: Sequence[Any], first: int, stop: int) -> tuple[Tensor | None, Any]:
            seen = x[:, max(0, first - self.context) : stop + self.context]
            start = chunk.start
            restored, state = self.network.between(seen, states, start + first, start + stop, start + length)
            return restored, self.network.light(state) if self._has_light else state

        restored = None
        stop = chunk.keep.stop
        entering_kept: list[Any] = []  # the states with which the passes enter the kept frames
        entering_later: list[Any] = []  # and the frames after them
        for branch in self.branches:
            if is_backward(branch):
                entering_later.append(None)
                entering_kept.append(run(entering_later, stop, length)[1] if stop < length else None)
            else:
                entering_kept.append(chunk.states.get(branch))
                restored, chunk.final_states[branch] = run(entering_kept, chunk.frames.start, stop)
                entering_later.append(chunk.final_states[branch])
        return restored
