"""Cut a stream of frames into the inputs of a network: chunks of a clip, or windows.

A recurrent network carries its hidden states from one chunk to the next in ``States``. That class and ``ChunkProgress``
are at the end of this file.
"""

import itertools
import logging
import math
import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Protocol, TypeVar

import torch
from torch import Tensor

from vsr.inference.descriptor import NetworkDescriptor
from vsr.inference.extra_inputs import Inputs
from vsr.inference.plan import Planner
from vsr.inference.settings import Settings
from vsr.interfaces.propagation import is_backward
from vsr.utils.frame_indices import generate_frame_indices, shortest_clip
from vsr.utils.torch_private import tree_leaves, tree_map_only

log = logging.getLogger(__name__)

CHUNK = 60  # default length of a chunk in frames, including its context frames
FEWEST = 2  # even the shortest chunk restores this many frames

T = TypeVar("T")
Frames = TypeVar("Frames", Tensor, Inputs)  # one frame, or several that are stacked
Cut = tuple[Frames, range, range]  # the frames (n, c, h, w) of a chunk, their numbers, and the numbers to restore

OnFrames = Callable[[int], object]  # called with the number of new frames


def cut_clip(
    frames: Iterable[Frames], borders: Iterable[int], *, ahead: int, behind: int, start: int = 0, ending: float = 0
) -> Iterator[Cut[Frames]]:
    """Cut a clip at the given frame numbers, and read no more of it than the next chunk needs.

    Args:
        frames: (c, h, w) each.
        borders: Rising; each chunk restores the frames from one border up to the next, or to the end of the clip.
        ahead, behind: The number of context frames after and before the restored frames, where the clip has them.
        start: Number of the first of ``frames``.
        ending: If the clip ends within a chunk's context, that chunk restores it too. This holds for this many chunks.
    """
    source = iter(frames)
    held: list[Frames] = []
    for number, (first, stop) in enumerate(itertools.pairwise(borders)):
        dropped = max(0, first - behind - start)
        del held[:dropped]
        start += dropped

        may_end = number < ending
        wanted_end = stop + ahead + may_end  # one more frame shows whether the clip ends
        held += itertools.islice(source, wanted_end - start - len(held))
        end = start + len(held)
        if end <= first:
            return

        seen = range(start, min(end, stop + ahead))
        stacked = _stack(held[: len(seen)])
        held[: len(seen)] = stacked.unbind()  # views: no frame is in memory twice
        if may_end and end <= stop + ahead:
            yield stacked, seen, range(first, end)
            return
        yield stacked, seen, range(first, min(stop, end))


def _stack(frames: list[Frames]) -> Frames:
    if isinstance(frames[0], Tensor):
        return torch.stack(frames)
    return Inputs.stack(frames)


def overlapping(frames: Iterable[Frames], chunk: int, overlap: int) -> Iterator[Cut[Frames]]:
    """Cut a clip into overlapping chunks (0: one chunk). Each frame comes from the chunk where it is most central."""
    behind = overlap // 2
    ahead = overlap - behind
    later = itertools.count(chunk - ahead, chunk - overlap) if chunk else [sys.maxsize // 2]
    return cut_clip(frames, itertools.chain([0], later), ahead=ahead, behind=behind, ending=math.inf)


def even_borders(first: int, stop: int, longest: int) -> list[int]:
    """Split ``first`` to ``stop`` into the fewest near-equal ranges of at most ``longest``; return their borders."""
    count = math.ceil((stop - first) / longest)
    return [first, *(first + i * (stop - first) // count for i in range(1, count + 1))]


class SegmentCutter:
    """Cuts a segment of a long clip into chunks that are as long as the memory allows.

    Args:
        loop_context: The ``context`` of a network that runs by ``propagate``; None: ``forward`` gets each chunk.

    Raises:
        ValueError: The chunks of the settings leave no frame to restore.
    """

    def __init__(self, settings: Settings, planner: Planner, loop_context: int | None) -> None:
        self._settings = settings
        self._planner = planner
        self._loop_context = loop_context
        self._loops = loop_context is not None
        # The context frames of a chunk, which are not restored. A recurrent loop has states instead of earlier frames.
        self._context = settings.ahead if self._loops else settings.ahead + settings.behind
        if min(settings.ahead, settings.behind, settings.chunk) < 0 or 0 < settings.chunk <= self._context:
            raise ValueError(
                f"chunk: expected more frames than the {self._context} context frames, got chunk {settings.chunk}, "
                f"ahead {settings.ahead} and behind {settings.behind}. Use longer chunks, or fewer context frames."
            )

    def cuts(
        self, frames: Iterator[Inputs], segment: range, total: int, network: NetworkDescriptor
    ) -> Iterator[Cut[Inputs]]:
        """Yield the chunks of a segment of a clip with ``total`` frames; ``frames`` begin ``behind`` frames earlier."""
        settings = self._settings
        first, stop = segment.start, segment.stop
        start = max(0, first - settings.behind)
        first_frame = next(frames)
        frames = itertools.chain([first_frame], frames)
        length = self._restored_per_chunk(first_frame, stop - start, total)
        if self._loop_context is None:
            borders = even_borders(first, stop, length)
            yield from cut_clip(frames, borders, ahead=settings.ahead, behind=settings.behind, start=start)
            return
        if start < first and network.warms_up_forward_only:  # this warm-up needs no later frames
            warming = itertools.islice(frames, first - start)
            yield from cut_clip(warming, even_borders(start, first, length), ahead=0, behind=0, start=start)
            start = first
        borders = even_borders(start, stop, length)
        yield from cut_clip(frames, borders, ahead=settings.ahead, behind=self._loop_context, start=start)

    def _restored_per_chunk(self, frame: Inputs, to_run: int, total: int) -> int:
        """Plan for the memory; return how many of the ``to_run`` frames of a segment a chunk may restore."""
        settings = self._settings
        context = self._context
        limit = settings.chunk or max(CHUNK, 2 * context)
        longest = min(limit, total + context)
        shortest = longest if settings.chunk else min(longest, context + FEWEST)
        lengths = range(longest, shortest - 1, -1)
        fitting = self._planner.fit(frame.as_batch().as_batch(), lengths, context, loops=self._loops)
        has_several_chunks = to_run > limit - settings.ahead
        if self._loops and not settings.chunk and has_several_chunks:
            limit -= settings.ahead // 5  # context frames need memory that a clip in one chunk does not need
        return min(limit, fitting) - context


def windows(frames: Iterable[T], num_frame: int, padding: str, *, first: int = 0, start: int = 0) -> Iterator[list[T]]:
    """Yield the window around each frame from ``first`` on, holding at most ``num_frame`` frames.

    A window is yielded as soon as its last frame, or the end of the clip, has been read. Only the windows at the ends
    of the clip need its first or last ``num_frame`` frames.

    Args:
        frames: The frames, in order.
        num_frame, padding: See ``generate_frame_indices``.
        first: Position in the clip of the first frame to yield a window for.
        start: Position in the clip of the first frame in ``frames``.
    """
    source = iter(frames)
    held: dict[int, T] = {}
    read = start  # number of the next frame of the source
    ended = False
    for index in itertools.count(first):
        while not ended and read <= max(index + num_frame // 2, num_frame - 1):
            frame = next(source, None)
            if frame is None:
                ended = True
                break
            held.pop(read - num_frame, None)
            held[read] = frame
            read += 1
        if index == read:
            return
        if read < shortest_clip(num_frame, padding):  # the length is only known here
            log.info(
                "a clip of %d frame(s) is too short for padding '%s' of windows of %d: using 'replicate' instead, "
                "which repeats the end frames",
                read,
                padding,
                num_frame,
            )
            padding = "replicate"
        yield [held[i] for i in generate_frame_indices(index, read, num_frame, padding)]


def separately(frames: Tensor) -> Iterator[Tensor]:
    """Yield copies of frames (t, c, h, w), so that keeping one frame does not keep all in memory."""
    return (frames[i].clone() for i in range(len(frames)))


class StateStore(Protocol):
    """Keeps the hidden states of each part (a tile of a view, see ``tiles.py``) from one chunk to the next."""

    def load(self, part: int, x: Tensor) -> dict[str, Any]:
        """Return the initial states for the frames x of a part, on the device of x."""

    def save(self, part: int, x: Tensor, final_states: dict[str, Any]) -> None:
        """Store the states after the last frame of x."""


@dataclass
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
        """Start or retry the current chunk. With ``offload``, its states are stored in CPU memory."""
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
    """Reports progress in frames, in proportion to a chunk's recurrent steps. The first output may take minutes."""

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
