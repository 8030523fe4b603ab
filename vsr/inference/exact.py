"""Restore long clips in chunks with recurrent networks, exactly as if the whole clip were processed at once.

Each branch's hidden state at every border between two chunks is stored on disk. With these states, a chunk needs no
other frames, but its features are recomputed for each branch. Each tile and each self-ensemble view has its own states.
Pass n runs the branches 0 to n over the whole clip, and stores the states of branch n.
"""

import logging
import math
import shutil
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from vsr.inference.chunks import ChunkProgress, OnFrames, bytes_of
from vsr.inference.extra_inputs import Inputs
from vsr.inference.inputs import trial_frames
from vsr.inference.recurrent import LoopRunner, RunawayWatch
from vsr.interfaces import Chunk
from vsr.interfaces.propagation import is_backward
from vsr.utils.files import atomic_write
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)

# possible chunk lengths; each divides a segment's 120 frames
LENGTHS = (40, 30, 24, 20, 15, 12, 10, 8, 6, 5, 4, 3, 2, 1)
SIDE = 32  # pixels; side of the dummy frames with which the size of a state is measured


def exact_runner(runner: LoopRunner | None, network: object) -> LoopRunner:
    """Return the runner of a network's loop; raise ValueError if it cannot run exactly."""
    if runner is None:
        raise ValueError(
            "exact: expected a recurrent network that can continue in both directions, such as BasicVSR, without "
            f"hooks or a custom forward, got {type(network).__name__}. Remove the option: chunks differ little "
            "from the whole clip."
        )
    return runner


def chunk_lengths(folder: Path) -> list[int]:
    """Return the possible chunk lengths, starting with the length for which the folder already has states."""
    stored = {int(file.name.split("_")[1]) for file in folder.glob("chunk_*_pass_*.pt")}
    return [length for length in LENGTHS if length <= min(stored, default=length)]


@dataclass
class Borders:
    """Stores the states of a network at the borders between a clip's chunks. Passes and chunks count from 0."""

    runner: LoopRunner
    # ``read(first, stop)`` yields these frames on the network's device.
    read: Callable[[int, int], Iterable[Inputs]]
    like: Inputs  # any one frame, for its shape and device
    total: int  # frames of the clip
    length: int  # frames between borders
    folder: Path  # created if necessary; existing states in it are used
    watch: RunawayWatch | None = None

    def __post_init__(self) -> None:
        self.branches = self.runner.loop.branches
        self.chunks = math.ceil(self.total / self.length)
        self.last_pass = len(self.branches) - 1  # only the last pass restores frames
        self.partition = self.runner.planner.partition(self.like.lq)

    def restore(self, first: int, stop: int, report: OnFrames | None) -> Iterator[Tensor]:
        """Yield the restored frames ``first`` to ``stop - 1``."""
        self._check_space()
        for number in range(self.last_pass):
            self._prepare(number)
        first_chunk = first // self.length
        if is_backward(self.branches[self.last_pass]):
            self._prepare(self.last_pass)
        else:  # go back to the nearest stored state; chunks before ``first`` only compute states
            while first_chunk > 0 and not self.file(self.last_pass, first_chunk).is_file():
                first_chunk -= 1

        for index in range(first_chunk, math.ceil(stop / self.length)):
            wanted = range(max(first, index * self.length), min(stop, (index + 1) * self.length))
            frames = self._run(self.last_pass, index, first, ChunkProgress(len(wanted), report))
            for i, frame in enumerate(frames):  # exhaust the generator, which then stores the state
                if i < len(wanted):
                    yield frame

    def _prepare(self, number: int) -> None:
        """Compute the missing states of a pass."""
        progress = Progress(f"exact: pass {number + 1} of {self.last_pass + 1}", self.total, unit="frames")
        order = list(range(self.chunks))
        if is_backward(self.branches[number]):
            order.reverse()
        for done, index in enumerate(order[:-1]):  # the last chunk's final state is never needed
            progress.others(done * self.length)
            if not self.file(number, self.following(number, index)).is_file():
                deque(self._run(number, index, self.total, ChunkProgress(self.length, progress.step)), 0)

    def _run(self, number: int, index: int, wanted: int, progress: ChunkProgress) -> Iterator[Tensor]:
        """Run a pass on a chunk, yield its frames from ``wanted`` on, and store the state."""
        context = self.runner.loop.context
        first = index * self.length
        stop = min(self.total, first + self.length)
        start = max(0, first - context)
        inputs = Inputs.stack(list(self.read(start, min(self.total, stop + context))))
        frames = range(first - start, stop - start)
        # Earlier passes restore nothing but keep all frames, since a branch that affects no kept frame may be skipped.
        skipped = max(0, wanted - first) if number == self.last_pass else 0
        keep = range(min(frames.start + skipped, frames.stop), frames.stop)
        chunk = Chunk(frames, keep, start=start, depth=number + 1, exact=True)
        restored = self.runner.restore(inputs.as_batch(), chunk, _StoredStates(self, number, index), progress)
        if self.watch and number == self.last_pass:
            restored = self.watch.frames(restored, inputs, keep.start, start)
        yield from restored
        progress.end()

    def _check_space(self) -> None:
        """Log the size of the missing states, estimated with small frames; raise OSError if the disk has no room."""
        missing = [
            sum(not self.file(number, index).is_file() for index in self.entered(number))
            for number in range(self.last_pass + 1)
        ]
        if not any(missing):
            return
        side = self.partition.spec.valid_side(SIDE)
        small = trial_frames((1, 3, len(self.like.lq), side, side), self.like.lq)
        extras = self.like.as_batch().as_batch().fitted_to(small).extras
        pixels = len(self.partition) * math.prod(self.partition.grid.tile_size)
        needed = 0
        for number, count in enumerate(missing):
            chunk = Chunk(range(3), range(3), depth=number + 1, exact=True, extras=extras)
            deque(self.runner.propagate(small, chunk), 0)
            needed += count * bytes_of(chunk.final_states[self.branches[number]]) * pixels // side**2
        self.folder.mkdir(parents=True, exist_ok=True)
        free = shutil.disk_usage(self.folder).free
        log.info("exact: features need %.2f GB in %s; %.2f GB are free", needed / 1e9, self.folder, free / 1e9)
        if needed > free:
            raise OSError(
                f"exact: expected {needed / 1e9:.2f} GB for features in {self.folder}, but {free / 1e9:.2f} GB are "
                "free. Free some space, use longer chunks, or remove the option: that usually changes little."
            )

    def entered(self, number: int) -> range:
        """Return the chunks that start from a stored state in a pass: all except the first chunk that it visits."""
        return range(self.chunks - 1) if is_backward(self.branches[number]) else range(1, self.chunks)

    def following(self, number: int, index: int) -> int:
        """Return the chunk that a pass visits after this one."""
        return index - 1 if is_backward(self.branches[number]) else index + 1

    def file(self, number: int, index: int, part: int | None = None) -> Path:
        """Return the file of a chunk's initial state in a pass. ``part`` defaults to the last tile of the last view."""
        name = f"chunk_{self.length}_pass_{number + 1}_{index * self.length:08d}"
        parts = len(self.partition)
        if parts > 1:
            height, width = self.partition.grid.tile_size
            name += f"_{width}x{height}_{parts if part is None else part + 1}_of_{parts}"
        return self.folder / f"{name}.pt"


@dataclass
class _StoredStates:
    """The ``StateStore`` on disk, for one pass over one chunk."""

    borders: Borders
    number: int  # index of the pass
    index: int  # index of the chunk

    def load(self, part: int, x: Tensor) -> dict[str, Any]:
        states = {}
        for number, branch in enumerate(self.borders.branches[: self.number + 1]):
            if self.index in self.borders.entered(number):
                file = self.borders.file(number, self.index, part)
                states[branch] = torch.load(file, map_location=x.device, weights_only=True)
        return states

    def save(self, part: int, x: Tensor, final_states: dict[str, Any]) -> None:
        following = self.borders.following(self.number, self.index)
        if following in self.borders.entered(self.number):
            with atomic_write(self.borders.file(self.number, following, part)) as file:
                torch.save(final_states[self.borders.branches[self.number]], file)
