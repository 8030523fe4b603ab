"""The methods with which programs run recurrent networks in chunks, on top of ``propagate``."""

from collections.abc import Iterator, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from vsr.interfaces import Chunk, RecurrentNetwork
from vsr.propagation import is_backward

State = dict[str, Any]  # programs only pass it on
TRUNKS = ("{}_trunk", "basicvsr.{}_resblocks", "{}_resblocks", "backbone.{}", "swin_backbone.{}", "patch_align.{}")


class WithChunkMethods(RecurrentNetwork):
    """A subclass that overrides ``carry``, ``stream`` or ``between`` gets a ``forward`` that calls it."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        nearest = next(kind for kind in cls.__mro__ if "forward" in vars(kind))
        if "propagate" in vars(nearest) and vars(cls).keys() & {"carry", "stream", "between"}:
            cls.forward = _by_between if "between" in vars(cls) else _by_carry  # type: ignore[method-assign, assignment]

    @property
    def passes(self) -> tuple[str, ...]:
        """The direction of each branch."""
        return tuple("backward" if is_backward(branch) else "forward" for branch in self.branches)

    def trunks(self) -> dict[str, nn.Module]:
        """Return the module that each branch calls once per frame."""
        modules = dict(self.named_modules())
        names = {branch: [name.format(branch) for name in (*TRUNKS, "refinement")] for branch in self.branches}
        return {branch: modules[name] for branch in self.branches for name in names[branch] if name in modules}

    def carry(self, x: Tensor, state: State | None, keep: int, after: State | None = None) -> tuple[Tensor, State]:
        """Continue a clip: restore the first ``keep`` frames of x (b, n, 3, h, w); the others are looked ahead at.

        Args:
            state: Returned by the call for the previous frames; None for the first ones.
            after: Returned by ``look_back`` for the frames after x; None: unknown.
        """
        return collected(self.stream(x, state, keep) if after is None else self.stream(x, state, keep, after=after))

    def stream(
        self, x: Tensor, state: State | None, keep: int, *, skip: int = 0, after: State | None = None
    ) -> Iterator[tuple[Tensor, State]]:
        """Yield the frames of ``carry`` from number ``skip`` on, one by one, each with the state after it."""
        if x.dim() == 5 and not 1 <= keep <= x.shape[1]:
            raise ValueError(f"keep: expected 1 to {x.shape[1]}, the frames of x, got {keep}.")
        before, start = state["context"] if state else (x[:, :0], 0)
        first, x = before.shape[1], torch.cat((before, x), 1)
        reached: dict[int, State] = {i: {} for i in range(first + skip, first + keep)}

        def note(branch: str, i: int, found: tuple[Tensor, Any]) -> None:
            if i in reached and not is_backward(branch):
                reached[i][branch] = (found[0].clone(), self.compact_state(found[1]))

        states = {**(state or {}), **(after or {})}
        chunk = Chunk(range(first, x.shape[1]), range(first + skip, first + keep), states, start, report=note)
        for i, frame in enumerate(self.propagate(x, chunk), first + skip):
            shared = {name: value for name, value in chunk.final_states.items() if name not in self.branches}
            oldest = max(0, i + 1 - self.context)
            yield frame, {**shared, **reached.pop(i), "context": (x[:, oldest : i + 1].clone(), start + oldest)}

    def look_back(self, x: Tensor, after: State | None) -> State:
        """Run the first branch through frames (b, n, 3, h, w), from the result for the frames after them."""
        chunk = Chunk(range(x.shape[1]), range(0), after or {}, depth=1, exact=True)
        list(self.propagate(x, chunk))
        return {self.branches[0]: chunk.final_states[self.branches[0]]}

    def between(self, x: Tensor, states: Sequence[Any], first: int, stop: int, total: int) -> tuple[Tensor | None, Any]:
        """Run the first ``len(states)`` branches on the frames ``first`` to ``stop - 1`` of a clip of ``total``.

        Args:
            x: These frames, with ``context`` more before and after, or as many as the clip has.
            states: For each branch what this method returned for the part that it comes from, or None.

        Returns:
            The restored frames, or None if branches are missing; and the state of the last branch that ran.
        """
        lead = min(first, self.context)
        frames = range(lead, lead + stop - first)
        entered = {branch: state for branch, state in zip(self.branches, states, strict=False) if state is not None}
        chunk = Chunk(frames, frames, entered, first - lead, depth=len(states), exact=True)
        restored = list(self.propagate(x, chunk))
        return torch.stack(restored, 1) if restored else None, chunk.final_states[self.branches[len(states) - 1]]


def collected(stream: Iterator[tuple[Tensor, State]]) -> tuple[Tensor, State]:
    """Return the frames (b, 3, h, w) of a stream as clips (b, t, 3, h, w), and its last state."""
    frames = []
    for frame, state in stream:  # noqa: B007  (the last state is returned)
        frames.append(frame)
    return torch.stack(frames, 1), state


def _by_carry(self: WithChunkMethods, x: Tensor) -> Tensor:
    return self.carry(x, None, x.shape[1])[0]


def _by_between(self: WithChunkMethods, x: Tensor) -> Tensor | None:
    return self.between(x, [None] * len(self.branches), 0, x.shape[1], x.shape[1])[0]
