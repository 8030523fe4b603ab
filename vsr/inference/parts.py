"""Restore a part of a long video, independently of other parts, in any order and process."""

import itertools
import logging
import math
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol, cast, runtime_checkable

import torch
from torch import Tensor

from vsr.inference.budget import AT_MOST, SHARE, measured_need
from vsr.inference.calls import Calls, Precision
from vsr.inference.counting import Report
from vsr.inference.exact import Borders
from vsr.inference.fallback import Tiling
from vsr.inference.frames import Moved
from vsr.inference.streams import separately, windows
from vsr.inference.tiles import Restorer
from vsr.utils.frame_indices import shortest_clip
from vsr.utils.memory import free_memory

log = logging.getLogger(__name__)

# Measured with the published BasicVSR weights on the demo clip, seen by a moving camera: the PSNR of a frame changes by
# up to 0.06 dB with 10 frames after it, 0.02 dB with 15 and 0.013 dB with 20; with 20, that of the clip by 0.002 dB.
CHUNK = 60  # frames of a clip at a time; if the network carries its state, the features of 40 are in memory
AHEAD = 20  # context frames after a chunk for a recurrent network
BEHIND = 20  # context frames before a part for a recurrent network
FEWEST = 10  # minimum number of frames per chunk; if memory is still insufficient, tiles are used
SHORT = 15  # frames of BasicVSR's training clips; clips up to this length need no stabilisation


@runtime_checkable
class Stabilizable(Protocol):
    """A recurrent network with a form for videos that are much longer than its training clips."""

    def stabilized(self) -> Restorer: ...


class Clip(Protocol):
    """Random access to the frames of a long video."""

    def __len__(self) -> int: ...

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        """Yield the frames ``first`` to ``stop - 1``: (3, h, w), uint8, or floating point in [0, 1]."""


def restore_part(
    network: Restorer,
    clip: Clip,
    first: int,
    stop: int,
    *,
    padding: str = "reflection_circle",
    chunk: int = 0,
    ahead: int = AHEAD,
    behind: int = BEHIND,
    tiling: Tiling | None = None,
    self_ensemble: bool = False,
    device: torch.device | str | None = None,
    precision: Precision = "float32",
    exact: str | Path | None = None,
    report: Report | None = None,
) -> Iterator[Tensor]:
    """Restore the frames ``first`` to ``stop - 1`` of a clip.

    The result only depends on the arguments, so parts can be restored in any order, in any process, and repeatedly. For
    an image or window network they equal the frames of the whole clip, up to rounding: the neighbouring frames are
    read, too. A recurrent network starts ``behind`` frames before the part and gets ``ahead`` frames after each chunk.
    Without ``exact`` it runs in its ``stabilized`` form, if it has one.

    Args:
        network: The network, or any function with the same signature; see ``restore``.
        clip: The whole clip; only the frames needed for the part are read, once and in order.
        first, stop: The part; 0 <= first <= stop <= len(clip).
        padding: How to fill windows beyond the clip's ends, see ``generate_frame_indices``.
        chunk: Frames that a clip network gets at a time; 0: 60, or 80 if it carries no state to the next chunk (see
            ``carries``); fewer if memory is short. That usually changes a recurrent network's PSNR by under 0.01 dB.
        ahead: Context frames after each chunk for a clip network, which are not restored.
        behind: Context frames before each chunk; if the network carries its state, only before the part.
        tiling: Size of the tiles; None: whole frames, or tiles if memory is short.
        self_ensemble: See ``infer``.
        device: Device to compute on; a module is moved there. None: that of the network's parameters.
        precision: Precision of the computation; see ``restore``.
        exact: A folder for the states of a recurrent network at the chunks' borders, used only for this clip and these
            weights: the result equals that of the whole clip, up to rounding. The first part reads the whole clip.
        report: Called with the number of newly restored frames; within a chunk, in proportion to the work done.

    Yields:
        Frames (3, s*h, s*w), floating point, not clamped, on the frames' device.

    Raises:
        ValueError: As in ``restore``; or the part is not within the clip.
    """
    total = len(clip)
    if exact is not None:
        tiling, ahead, behind = tiling or Tiling(), 0, 0  # the states replace the context frames
    elif total > SHORT and issubclass(type(network), Stabilizable):  # the class: a compiled module would be unwrapped
        network = cast(Stabilizable, network).stabilized()
    if not 0 <= first <= stop <= total:
        raise ValueError(f"first, stop: expected a part of the {total} frames of the clip, got {first} and {stop}.")
    calls = Calls(
        network, tiling=tiling or Tiling(shrink=True), self_ensemble=self_ensemble, carry=True, precision=precision
    )
    shortest_clip(calls.num_frame, padding)  # checks both
    around = ahead + (0 if calls.carried else behind)
    if min(ahead, behind) < 0 or (chunk and chunk <= around) or chunk < 0:
        raise ValueError(
            f"chunk: expected more frames than the {around} context frames, got chunk {chunk}, "
            f"ahead {ahead} and behind {behind}. Use longer chunks, or fewer context frames."
        )

    def read(begin: int, end: int) -> Moved:
        return Moved(clip.read(begin, end), calls.network, device, one_size=calls.temporal != "image")

    if first == stop:
        return iter(())
    if exact is not None and calls.temporal == "clip":
        borders = Borders(calls, read, total, chunk or CHUNK - AHEAD, Path(exact))
        return borders.restore(first, stop, report)
    if calls.temporal == "image":
        moved = read(first, stop)
        found: Iterator[Tensor] = _reported((calls(frame) for frame in moved), report)
    elif calls.temporal == "window":
        half = calls.num_frame // 2
        begin = max(0, min(first - half, total - calls.num_frame))  # windows at the clip's ends need all frames there
        moved = read(begin, min(total, max(stop + half, calls.num_frame)))
        shown = windows(moved, calls.num_frame, padding, first=first, start=begin)
        found = _reported((calls(torch.stack(window)) for window in itertools.islice(shown, stop - first)), report)
    else:
        moved = read(max(0, first - behind), min(total, stop + ahead))
        found = _recurrent(calls, moved, first, stop, total, chunk, ahead, behind, report)
    return (frame.to(moved.home) for frame in found)


def _reported(frames: Iterator[Tensor], report: Report | None) -> Iterator[Tensor]:
    for frame in frames:
        if report:
            report(1)
        yield frame


def _recurrent(
    calls: Calls,
    moved: Moved,
    first: int,
    stop: int,
    total: int,
    chunk: int,
    ahead: int,
    behind: int,
    report: Report | None,
) -> Iterator[Tensor]:
    """Restore a part with a clip network, chunk by chunk; ``moved`` starts ``behind`` frames earlier."""
    begin, source = max(0, first - behind), iter(moved)
    held, read = {begin: next(source)}, begin + 1
    if not chunk:
        chunk = _fitting(calls, held[begin], ahead + (0 if calls.carried else behind))
        if calls.carried and stop - begin > chunk - ahead:
            chunk -= ahead // 5  # context frames need memory that a clip in one piece does not need
    spans: Iterator[tuple[range, range]]
    if calls.carried and calls.carried.streams:  # its state needs no later frames; this leaves shorter chunks
        before = pieces(begin, first, total, chunk - ahead, ahead=0, behind=0)
        spans = itertools.chain(before, pieces(first, stop, total, chunk, ahead=ahead, behind=0))
    elif calls.carried:
        spans = pieces(begin, stop, total, chunk, ahead=ahead, behind=0)
    else:
        spans = pieces(first, stop, total, chunk, ahead=ahead, behind=behind)
    for seen, kept in spans:
        held = {i: frame for i, frame in held.items() if i >= seen.start}
        while read < seen.stop:
            held[read] = next(source)
            read += 1
        x = torch.stack([held[i] for i in seen])
        held = dict(zip(seen, x, strict=True))  # views: no frame is in memory twice
        if calls.carried:
            yield from calls.continued(x, len(kept), skip=max(0, first - kept.start), report=report)
        else:
            restored = separately(calls(x)[kept.start - seen.start :][: len(kept)])
            if report:
                report(len(kept))
            yield from restored


def pieces(first: int, stop: int, total: int, chunk: int, *, ahead: int, behind: int) -> Iterator[tuple[range, range]]:
    """Cut a part into pieces of similar length; yield the input frames for each, and the piece itself."""
    count = math.ceil((stop - first) / (chunk - ahead - behind))
    for i in range(count):
        kept = range(first + i * (stop - first) // count, first + (i + 1) * (stop - first) // count)
        yield range(max(0, kept.start - behind), min(total, kept.stop + ahead)), kept


def _fitting(calls: Calls, frame: Tensor, around: int) -> int:
    """Return the chunk length that fits into the free memory, at most CHUNK, with ``around`` context frames included.

    If even the shortest chunk does not fit, tiles are used.
    """
    most, fewest, pixels = max(CHUNK, 2 * around), around + FEWEST, frame.shape[-2] * frame.shape[-1]
    free = int(SHARE * free_memory(frame.device))
    if calls.tiling.tile or AT_MOST.of(most, pixels) <= free:
        return most
    with calls.computing(frame.device):
        need = measured_need(calls.network, frame[None, None])
    if need.of(most, pixels) <= free:
        return most
    chunk = max(fewest, int((free / pixels - need.first) / max(need.further, 1)) + 1)
    log.info("%.1f GB of memory are free: restoring %d frames at a time", free / SHARE / 1e9, chunk)
    return chunk
