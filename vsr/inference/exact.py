"""Restore long clips in chunks with recurrent networks, exactly as if the whole clip were processed at once.

A recurrent network takes features through the clip in one or more passes. For each pass the state at the border between
two chunks is stored on disk. With these states a chunk needs no other frames; its features are recomputed in each pass.
"""

import logging
import shutil
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Literal, Protocol, runtime_checkable

import torch
from torch import Tensor
from torch.utils._pytree import tree_leaves

from vsr.inference.calls import Calls
from vsr.inference.carried import CarryingNetwork
from vsr.inference.complexity import evaluating
from vsr.inference.counting import Report, counting
from vsr.inference.frames import Moved
from vsr.inference.passes import PassingNetwork as PassingNetwork
from vsr.inference.passes import runs_in_passes
from vsr.inference.streams import separately
from vsr.inference.tiles import pad_frames
from vsr.utils.files import atomic_write
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)

SIDE = 32  # pixels; side of the small frames that measure the size of a state


@runtime_checkable
class _LooksBack(CarryingNetwork, Protocol):
    def carry(self, x: Tensor, state: Any, keep: int, after: Any = None) -> tuple[Tensor, Any]:
        """Like ``carry`` of ``CarryingNetwork``; ``after`` was returned by ``look_back`` for the frames after ``x``."""

    def look_back(self, x: Tensor, after: Any) -> Any:
        """Return the state that the frames before ``x`` (b, n, c, h, w) need from it and from all frames after it."""


class _TwoPasses:
    """Adapts a network with ``look_back`` and ``carry`` to ``PassingNetwork``."""

    passes: Sequence[Literal["forward", "backward"]] = ("backward", "forward")
    context = 0

    def __init__(self, network: _LooksBack) -> None:
        self.network = network

    def between(self, x: Tensor, states: Sequence[Any], first: int, stop: int, total: int) -> tuple[Tensor | None, Any]:
        if len(states) == 1:
            return None, self.network.look_back(x, states[0])
        return self.network.carry(x, states[1], x.shape[1], states[0])


def _passing(network: Any) -> PassingNetwork:
    if runs_in_passes(network):
        return network
    if issubclass(type(network), _LooksBack):
        return _TwoPasses(network)
    raise ValueError(
        f"exact: expected a recurrent network that can continue in both directions, such as BasicVSR, got "
        f"{type(network).__name__}. Remove the option: chunks differ little from the whole clip."
    )


class Borders:
    """Stores the states of a network at the borders between a clip's chunks.

    Args:
        calls: The network; without tiles and self-ensemble.
        read: Returns the frames from one number to another, on the network's device.
        total: Number of frames in the clip.
        chunk: Number of frames between borders.
        folder: Created if necessary; existing states in it are used.

    Raises:
        ValueError: The network, tiles or self-ensemble do not support this.
    """

    def __init__(self, calls: Calls, read: Callable[[int, int], Moved], total: int, chunk: int, folder: Path) -> None:
        self.passing = _passing(calls.network)
        if calls.tiling.tile or calls.self_ensemble:
            raise ValueError("exact: expected whole frames without self_ensemble. Remove one of these options.")
        self.calls, self.read, self.total, self.chunk, self.folder = calls, read, total, chunk, folder
        self.count = -(-total // chunk)
        self.last = len(self.passing.passes) - 1  # the pass that restores

    def restore(self, first: int, stop: int, report: Report | None) -> Iterator[Tensor]:
        """Yield the restored frames ``first`` to ``stop - 1``; see ``restore_part``."""
        self._check_space()
        for number in range(self.last):
            self._prepare(number)
        known = (i for i in range(first // self.chunk, 0, -1) if self._file(self.last, i).is_file())
        for chunk in range(next(known, 0), -(-stop // self.chunk)):
            start = chunk * self.chunk
            wanted = min(stop, start + self.chunk) - max(first, start)  # earlier chunks only compute the state
            frames, state = self._run(self.last, chunk, wanted, report)
            if chunk + 1 < self.count:
                self._save(self.last, chunk + 1, state)
            frames = frames[max(0, first - start) : max(0, stop - start)]
            yield from separately(frames)
            del frames  # or they would be in memory beside those of the next chunk

    def _prepare(self, number: int) -> None:
        """Compute the missing states of a pass that is not the last one."""
        forward = self.passing.passes[number] == "forward"
        progress = Progress(f"exact: pass {number + 1} of {self.last + 1}", self.total, unit="frames")
        for i in range(self.count - 1):
            progress.others(i * self.chunk)
            chunk, following = (i, i + 1) if forward else (self.count - 1 - i, self.count - 2 - i)
            if not self._file(number, following).is_file():
                self._save(number, following, self._run(number, chunk, self.chunk, progress.step)[1])

    def _run(self, number: int, chunk: int, counted: int, report: Report | None) -> tuple[Tensor, Any]:
        """Run the passes up to ``number`` on a chunk, and report ``counted`` frames meanwhile.

        Returns:
            The restored frames (n, c, s*h, s*w), none before the last pass; and the state for the next chunk.
        """
        first, stop = chunk * self.chunk, min(self.total, (chunk + 1) * self.chunk)
        moved = self.read(max(0, first - self.passing.context), min(self.total, stop + self.passing.context))
        x = torch.stack(list(moved))[None]
        states = [self._load(i, chunk, x.device) for i in range(number + 1)]
        with counting(self.calls.network, lambda: (number + 1) * (stop - first), counted, report):
            frames, state = self._call(x, states, first, stop, self.total)
        if frames is None:
            return x[0, :0], state
        height, width = (side * self.calls.stated.scale for side in x.shape[-2:])
        return frames[0, ..., :height, :width].to(moved.home, x.dtype), state

    def _call(self, x: Tensor, states: Sequence[Any], first: int, stop: int, total: int) -> tuple[Tensor | None, Any]:
        stated = self.calls.stated
        x = pad_frames(x, multiple=stated.size_multiple, smallest=stated.min_size)
        with torch.no_grad(), evaluating(self.calls.network), self.calls.computing(x.device):
            return self.passing.between(x, states, first, stop, total)

    def _check_space(self) -> None:
        """Log the size of the missing states, estimated with small frames; raise OSError if the disk has no room."""
        missing = [
            sum(not self._file(number, chunk).is_file() for chunk in self._entered(number))
            for number in range(self.last + 1)
        ]
        if not any(missing):
            return
        [frame] = self.read(0, 1)
        small = frame.new_zeros(1, 3, len(frame), SIDE, SIDE)
        needed = 0
        for number, count in enumerate(missing):
            state = self._call(small, [None] * (number + 1), 0, 3, 3)[1]
            size = sum(leaf.numel() * leaf.element_size() for leaf in tree_leaves(state) if isinstance(leaf, Tensor))
            needed += count * size * frame.shape[-2] * frame.shape[-1] // SIDE**2
        self.folder.mkdir(parents=True, exist_ok=True)
        free = shutil.disk_usage(self.folder).free
        log.info("exact: features need %.2f GB in %s; %.2f GB are free", needed / 1e9, self.folder, free / 1e9)
        if needed > free:
            raise OSError(
                f"exact: expected {needed / 1e9:.2f} GB for features in {self.folder}, but {free / 1e9:.2f} GB are "
                "free. Free some space, use longer chunks, or remove the option: that usually changes little."
            )

    def _entered(self, number: int) -> range:
        """Return the chunks that a pass enters with a state: all except its first one."""
        return range(1, self.count) if self.passing.passes[number] == "forward" else range(self.count - 1)

    def _file(self, number: int, chunk: int) -> Path:
        """Return the file of the state with which a pass enters a chunk."""
        return self.folder / f"pass_{number + 1}_{chunk * self.chunk:08d}.pt"

    def _save(self, number: int, chunk: int, state: Any) -> None:
        with atomic_write(self._file(number, chunk)) as file:
            torch.save(state, file)

    def _load(self, number: int, chunk: int, device: torch.device) -> Any:
        if chunk not in self._entered(number):
            return None
        return torch.load(self._file(number, chunk), map_location=device, weights_only=True)
