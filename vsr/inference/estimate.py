"""Estimate the memory that a plan needs, from what the network allocates in trials on small frames."""

import math
from collections.abc import Callable
from dataclasses import dataclass

from vsr.inference.complexity import allocated_by
from vsr.inference.extras import Inputs
from vsr.inference.inputs import trial_frames
from vsr.inference.tiles import Partition
from vsr.interfaces import NetworkSpec
from vsr.utils.memory import empty_cache, has_own_memory, out_of_memory

TRIAL_FRAMES = 2  # of the clip in a trial, unless it measures what further frames add
CPU_TRIAL = 192  # pixels: up to this side a CPU measures video networks, whose output layers run in tiles
SIMILAR = 1.25  # a trial with up to this many times the pixels of another one shows nothing new


@dataclass(frozen=True)
class Plan:
    tile: int  # side in pixels; 0: whole frames
    frames: int  # of a chunk, with the context frames; 1 unless the network takes clips
    offload: bool  # results, features and states wait in CPU memory


@dataclass(frozen=True)
class Workload:
    """The frames to restore, and the way in which the network runs.

    Attributes:
        inputs: (b, c, h, w) or (b, t, c, h, w), on the network's device.
        context: The frames of a chunk that are not restored.
        loops: The network runs by its ``propagate``.
        exact: Whether the network's states are stored on disk, so that tiles are the last resort.
    """

    inputs: Inputs
    context: int
    loops: bool
    exact: bool


@dataclass(frozen=True)
class TrialResult:
    """Bytes that a trial leaves behind."""

    output: int  # of one restored frame, as it is summed
    states: int = 0  # for the next chunk
    branches: int = 0


@dataclass(frozen=True)
class MemoryNeed:
    device: float  # bytes
    host: float
    resident: int = 0  # frames whose features stay on the device, because the CPU's memory is full


Trial = Callable[[Inputs, int, bool], TrialResult]  # runs the network: inputs, frames to keep, whether to offload


class MemoryEstimate:
    """The memory of any plan for one workload.

    Args:
        trial: See ``Trial``.
        side: The side of the frames that are measured first.
        host_room: Bytes of CPU memory that may be used.
    """

    def __init__(self, workload: Workload, spec: NetworkSpec, trial: Trial, side: int, host_room: float) -> None:
        self.workload = workload
        self.host_room = host_room
        self._spec = spec
        self._trial = trial
        self._x = workload.inputs.lq
        self._takes_clips = spec.temporal == "clip" and self._x.dim() == 5

        size = (side, side)
        sizes = trial(self._trial_inputs(size, TRIAL_FRAMES), TRIAL_FRAMES, False)  # a first run fills or frees caches
        self._peaks: dict[tuple[int, int], float] = {size: self._measure(size)}  # bytes, by the size of the trial

        # Bytes per pixel of the input
        self._output = sizes.output / side**2
        self._states = 0.0 if workload.exact else sizes.states / side**2
        self._kept_frame = 0.0  # the features of each further frame that is restored
        self._context_frame = 0.0  # of each one that is not
        self._never_offloaded = 0.0  # the part of them that stays on the device, such as flows
        if self._takes_clips:
            self._kept_frame = self._growth(size, keep=2 * TRIAL_FRAMES)
            self._context_frame = self._never_offloaded = self._kept_frame
        if workload.loops and workload.context:
            # With further branches, context frames have features between them, but no longer when the output layers
            # make the peak: so these must not run.
            self._context_frame = self._growth(size, keep=0 if sizes.branches > 2 else TRIAL_FRAMES)
        if workload.loops and has_own_memory(self._x.device):
            self._never_offloaded = self._growth(size, keep=2 * TRIAL_FRAMES, offload=True)

    def of(self, plan: Plan, partition: Partition) -> MemoryNeed:
        """Return the memory that a plan needs at most."""
        return self._need(plan, partition, self._working_at_most(partition.grid.tile_size))

    def fits(self, plan: Plan, partition: Partition, room: float) -> bool:
        """Return whether a plan fits the device. While the trials so far leave that open, measure larger frames."""
        if self._need(plan, partition, working=0).device > room:
            return False
        while self.of(plan, partition).device > room:
            size = self._next_trial(plan, partition, room)
            if size is None:
                return False
            try:
                self._peaks[size] = self._measure(size)
            except (RuntimeError, MemoryError) as error:
                if not out_of_memory(error):
                    raise
                self._peaks[size] = math.inf
            empty_cache()
        return True

    def _need(self, plan: Plan, partition: Partition, working: float) -> MemoryNeed:
        """Add up the tensors that wait and ``working``, the bytes that the network needs for one tile."""
        context = self.workload.context
        kept = plan.frames - context
        tile_pixels = math.prod(partition.grid.tile_size)
        frame_pixels = math.prod(partition.size)
        is_joined = len(partition) > 1

        inputs = 2 * plan.frames * self._input_frame_bytes()  # the chunk, and its padded or flipped copy
        features = tile_pixels * (self._kept_frame * max(0, kept - TRIAL_FRAMES) + self._context_frame * context)
        # The states of the chunk before are kept for another attempt. ``working`` has those of one part.
        states = tile_pixels * self._states * (2 * len(partition) - 1)
        results = kept * frame_pixels * self._output if is_joined else 0
        delivered = frame_pixels * self._output if self.workload.loops else 0  # a frame that the caller still holds
        of_one_part = tile_pixels * self._output * (1 if self.workload.loops else kept)
        if is_joined and working:
            working = max(working, 3 * of_one_part)  # it is weighted and flipped before it is added

        on_device = inputs + delivered + working
        if not plan.offload or not has_own_memory(self._x.device):
            return MemoryNeed(on_device + features + states + results, host=0)

        if is_joined:
            on_host = results + of_one_part + states
            on_device += tile_pixels * self._states
        else:
            on_host = 0
            on_device += states
        movable_frame = tile_pixels * (self._kept_frame - self._never_offloaded)
        on_host += TRIAL_FRAMES * movable_frame  # ``features`` lacks the frames that ``working`` has
        movable = max(0, features - tile_pixels * self._never_offloaded * plan.frames)
        moved = min(movable, max(0, self.host_room - on_host))
        resident = math.ceil((movable - moved) / max(tile_pixels, movable_frame))
        return MemoryNeed(on_device + features - moved, on_host + moved, resident)

    def _input_frame_bytes(self) -> float:
        inputs = self.workload.inputs
        tensors = [inputs.lq, *(inputs.extras[name] for name in inputs.per_frame)]
        frames = self._x.shape[1] if self._x.dim() == 5 else 1
        return sum(tensor.numel() * tensor.element_size() for tensor in tensors) / frames

    def _working_at_most(self, size: tuple[int, int]) -> float:
        """Each trial gives an upper limit, as if all that it took grew with the pixels."""
        pixels = math.prod(size)
        return min(peak * max(1, pixels / math.prod(measured)) for measured, peak in self._peaks.items())

    def _working_likely(self, size: tuple[int, int]) -> float:
        """Extend the line through the two largest trials, which separates fixed memory from memory per pixel."""
        smaller, larger = sorted(self._peaks, key=math.prod)[-2:]
        if math.isinf(self._peaks[larger]):
            return math.inf
        per_pixel = (self._peaks[larger] - self._peaks[smaller]) / (math.prod(larger) - math.prod(smaller))
        return self._peaks[larger] + per_pixel * (math.prod(size) - math.prod(larger))

    def _next_trial(self, plan: Plan, partition: Partition, room: float) -> tuple[int, int] | None:
        """Return the size of a trial that may show that a plan fits after all; None if there is none.

        The upper limit is too high if memory is fixed, such as autocast's copy of the weights, or if the output layers
        of a video network run in tiles.
        """
        tile = partition.grid.tile_size
        is_video = self._spec.temporal != "image"
        largest_side = max(max(size) for size in self._peaks)
        if is_video and self._x.is_cuda:
            longest = max(tile)
        elif is_video and largest_side < CPU_TRIAL:
            longest = CPU_TRIAL
        elif len(self._peaks) == 1:
            longest = 2 * largest_side
        else:
            likely = self._working_likely(tile)
            is_promising = likely < 0.9 * self._working_at_most(tile)
            if not is_promising or self._need(plan, partition, likely).device > room:
                return None
            longest = max(tile) if self._x.is_cuda else 2 * largest_side

        longest = self._spec.valid_side(longest)
        size = (min(tile[0], longest), min(tile[1], longest))
        if any(1 / SIMILAR < math.prod(size) / math.prod(measured) < SIMILAR for measured in self._peaks):
            return None
        is_safe = self._x.is_cuda or self._working_at_most(size) <= room  # only a GPU survives a lack of memory
        return size if is_safe else None

    def _growth(self, size: tuple[int, int], *, keep: int, offload: bool = False) -> float:
        """Return the bytes per pixel that each further frame adds, if ``keep`` frames of a longer clip are restored."""
        if offload or keep < TRIAL_FRAMES:
            short = self._measure(size, keep=min(keep, TRIAL_FRAMES), offload=offload)
        else:
            short = self._peaks[size]
        long = self._measure(size, frames=2 * TRIAL_FRAMES, keep=keep, offload=offload)
        return max(0, long - short) / (TRIAL_FRAMES * math.prod(size))

    def _measure(
        self, size: tuple[int, int], *, frames: int = TRIAL_FRAMES, keep: int = TRIAL_FRAMES, offload: bool = False
    ) -> float:
        inputs = self._trial_inputs(size, frames)
        allocated = allocated_by(lambda: self._trial(inputs, keep, offload), self._x.device)
        return allocated + inputs.lq.numel() * inputs.lq.element_size()

    def _trial_inputs(self, size: tuple[int, int], frames: int) -> Inputs:
        leading = list(self._x.shape[:-2])
        if self._takes_clips:
            leading[1] = frames
        return self.workload.inputs.fitted_to(trial_frames((*leading, *size), self._x))
