"""Fit inference into the free memory: choose the chunk length, the tile size, and whether to offload to the CPU.

A CPU raises no error when memory runs out: the machine swaps, or kills the process. So ``MemoryEstimate`` first
measures what the network allocates on small frames. ``Planner`` then chooses the plan with the least work that fits.
"""

import dataclasses
import itertools
import logging
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import torch
from torch import Tensor

from vsr.inference.complexity import allocated_by
from vsr.inference.extra_inputs import Inputs
from vsr.inference.inputs import trial_frames
from vsr.inference.settings import Settings, Tiling
from vsr.inference.tiles import Mosaic, Partition, covering, rounded_overlap
from vsr.interfaces import NetworkSpec
from vsr.utils.memory import empty_cache, free_memory, has_own_memory, out_of_memory
from vsr.utils.precision import half_precision

log = logging.getLogger(__name__)

TRIAL_FRAMES = 2  # frames in a trial run; twice as many are used to measure the memory per further frame
CPU_TRIAL = 192  # pixels; a CPU tries video networks up to this side, since their output layers run in tiles
SIMILAR = 1.25  # skip a trial whose number of pixels is within this factor of an earlier trial's

CPU = torch.device("cpu")
SHARE = 0.7  # usable share of a CPU's free memory: operators also need scratch memory, which is not measured
GPU_SHARE = 0.85  # usable share of free VRAM; higher, since scratch memory is measured and a failed attempt is retried
MOST_PER_PIXEL = 50_000  # bytes; more than any known network needs, so with this much room no trial runs
MOST_PER_FURTHER_FRAME = 2_000  # bytes per pixel
LEAST = 64  # pixels; the smallest tile, as a smaller tile would be mostly overlap. Also the side of the first trial
TILE_COUNTS = (*range(1, 9), 12, 16, 24, 32, 48, 64, 96, 128)  # along a side
MARGIN = 64  # pixels added to each tile's side when estimating the work, so that fewer tiles are preferred
OFFLOAD = 1.1  # cost factor of offloading features to CPU memory
BORDER = 20  # without context frames, each border between chunks is penalised like the work of this many frames

_ADVICE = {
    "tile": "Use a smaller chunk, precision='{half}', no self_ensemble, or a device with more memory.",
    "val.tile": "Use a smaller val.chunk, val.precision: {half}, no val.self_ensemble, or a device with more memory.",
    "--tile": "Use --precision {half}, no --self-ensemble, or --device cpu.",
}


@dataclass(frozen=True)
class Plan:
    tile: int  # side in pixels; 0: whole frames
    frames: int  # chunk length, including context frames; 1 unless the network takes clips
    offload: bool  # offload results, features and states to CPU memory


@dataclass(frozen=True)
class Workload:
    """The frames to restore, and the way in which the network runs.

    Attributes:
        inputs: (b, c, h, w) or (b, t, c, h, w), on the network's device.
        context: The number of context frames in a chunk, which are not restored.
        loops: The network runs by its ``propagate``.
        exact: Whether the network's states are stored on disk, so that tiles are the last resort.
    """

    inputs: Inputs
    context: int
    loops: bool
    exact: bool


@dataclass(frozen=True)
class TrialResult:
    """The sizes in bytes of a trial run's output and states, and the network's number of branches."""

    output: int  # one restored frame, in the dtype in which tiles are summed
    states: int = 0  # the states that are passed to the next chunk
    branches: int = 0


@dataclass(frozen=True)
class MemoryNeed:
    device: float  # bytes
    host: float
    resident: int = 0  # frames whose features stay on the device, because the CPU's memory is full


Trial = Callable[[Inputs, int, bool], TrialResult]  # runs the network: inputs, frames to keep, whether to offload


class MemoryEstimate:
    """Estimates the memory that any plan needs for one workload, from trial runs on small frames.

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
        # This first run is not measured, because it fills or frees caches.
        sizes = trial(self._trial_inputs(size, TRIAL_FRAMES), TRIAL_FRAMES, False)
        self._peaks: dict[tuple[int, int], float] = {size: self._measure(size)}  # bytes, by the size of the trial

        # Bytes per pixel of the input
        self._output = sizes.output / side**2
        self._states = 0.0 if workload.exact else sizes.states / side**2
        self._kept_frame = 0.0  # the features of each further frame that is restored
        self._context_frame = 0.0  # the features of each further context frame
        self._never_offloaded = 0.0  # the features of a frame that always stay on the device, such as flows
        if self._takes_clips:
            self._kept_frame = self._growth(size, keep=2 * TRIAL_FRAMES)
            self._context_frame = self._never_offloaded = self._kept_frame
        if workload.loops and workload.context:
            # With more than two branches, context frames hold features between the branches, but free them before the
            # output layers reach their peak. So measure without the output layers (keep=0).
            self._context_frame = self._growth(size, keep=0 if sizes.branches > 2 else TRIAL_FRAMES)
        if workload.loops and has_own_memory(self._x.device):
            self._never_offloaded = self._growth(size, keep=2 * TRIAL_FRAMES, offload=True)

    def of(self, plan: Plan, partition: Partition) -> MemoryNeed:
        """Return the memory that a plan needs at most."""
        return self._need(plan, partition, self._working_at_most(partition.grid.tile_size))

    def fits(self, plan: Plan, partition: Partition, room: float) -> bool:
        """Return whether a plan fits the device. Run larger trials while the upper bound is too loose to decide."""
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
        """Add the memory of all stored tensors to ``working``, the bytes that the network needs for one tile."""
        context = self.workload.context
        kept = plan.frames - context
        tile_pixels = math.prod(partition.grid.tile_size)
        frame_pixels = math.prod(partition.size)
        is_joined = len(partition) > 1

        inputs = 2 * plan.frames * self._input_frame_bytes()  # the chunk, and its padded or flipped copy
        features = tile_pixels * (self._kept_frame * max(0, kept - TRIAL_FRAMES) + self._context_frame * context)
        # The previous chunk's states are kept for a retry. ``working`` already includes the states of one part.
        states = tile_pixels * self._states * (2 * len(partition) - 1)
        results = kept * frame_pixels * self._output if is_joined else 0
        delivered = frame_pixels * self._output if self.workload.loops else 0  # a frame that the caller still holds
        of_one_part = tile_pixels * self._output * (1 if self.workload.loops else kept)
        if is_joined and working:
            working = max(working, 3 * of_one_part)  # a part's result is weighted and flipped before it is added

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
        on_host += TRIAL_FRAMES * movable_frame  # ``features`` excludes the frames counted in ``working``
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
        """Return an upper limit, which assumes that all memory of a trial grows with the number of pixels."""
        pixels = math.prod(size)
        return min(peak * max(1, pixels / math.prod(measured)) for measured, peak in self._peaks.items())

    def _working_likely(self, size: tuple[int, int]) -> float:
        """Extrapolate linearly from the two largest trials, which separates fixed memory from memory per pixel."""
        smaller, larger = sorted(self._peaks, key=math.prod)[-2:]
        if math.isinf(self._peaks[larger]):
            return math.inf
        per_pixel = (self._peaks[larger] - self._peaks[smaller]) / (math.prod(larger) - math.prod(smaller))
        return self._peaks[larger] + per_pixel * (math.prod(size) - math.prod(larger))

    def _next_trial(self, plan: Plan, partition: Partition, room: float) -> tuple[int, int] | None:
        """Return the size of a trial that may show that a plan fits after all; None if there is none.

        The upper bound is too high if some memory is constant, such as autocast's copy of the weights. It is also too
        high if the output layers of a video network run in tiles.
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
        # only a GPU recovers from running out of memory
        is_safe = self._x.is_cuda or self._working_at_most(size) <= room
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


@dataclasses.dataclass(frozen=True)
class _Decision:
    """The length of chunks for frames of one shape, and the estimate that led to it."""

    asked: int  # the chunk length that was asked for
    granted: int
    estimate: MemoryEstimate | None  # None: there was so much memory that no trial ran


class Planner:
    """Chooses and holds the plan for one network.

    Args:
        free_graphs: Gives up the network's CUDA graphs, and returns whether that has freed memory.

    Attributes:
        tiling: The settings' tiling. The planner makes the tiles smaller if ``tiling.shrink`` allows it.
        offload, resident: See ``Chunk``.
        verbose: Also log a plan that changes nothing.
    """

    def __init__(
        self, spec: NetworkSpec, settings: Settings, trial: Trial, free_graphs: Callable[[], bool] = bool
    ) -> None:
        self.tiling = settings.tiling or Tiling()
        self.offload = False
        self.resident = 0
        self.verbose = False
        self._spec = spec
        self._settings = settings
        self._trial = trial
        self._free_graphs = free_graphs
        self._decisions: dict[tuple[int, ...], _Decision] = {}

    # ---------------------------------------------------------------- the present plan

    @property
    def is_whole(self) -> bool:
        """Whether the network gets each frame once, without tiles or self-ensemble."""
        return not (self.tiling.tile or self._settings.self_ensemble)

    @property
    def offloads_states(self) -> bool:
        """Whether to offload the states between chunks. Without tiles or views, the next chunk needs them at once."""
        return self.offload and not self.is_whole

    def partition(self, x: Tensor, tile: int | None = None) -> Partition:
        """Return the partition of frames x into tiles and views, by the current plan or with the side ``tile``."""
        tiling = self.tiling
        if tile is not None and tile != tiling.tile:
            tiling = dataclasses.replace(tiling, tile=tile, even=True)
        return Partition(x.shape[-2:], self._spec, tiling, self._settings.self_ensemble)

    def mosaic(self, partition: Partition, x: Tensor, *, streaming: bool = False) -> Mosaic:
        """Return an empty ``Mosaic`` for frames x. A ``streaming`` result is yielded at once, so never offloaded."""
        has_autocast = self._settings.precision != "float32" or (self._settings.half and x.is_cuda)
        dtype = x.dtype if has_autocast else None
        device = CPU if self.offload and not streaming else None
        return Mosaic(partition, self._settings.output, dtype, device)

    # ---------------------------------------------------------------- before restoring

    def fit(
        self, inputs: Inputs, lengths: Sequence[int], context: int = 0, *, loops: bool = False, exact: bool = False
    ) -> int:
        """Make a plan for frames of this shape, unless there is one already; return the chunk length.

        Args:
            lengths: The allowed chunk lengths in frames, the longest first.
            inputs, context, loops, exact: See ``Workload``.
        """
        x = inputs.lq
        longest = lengths[0]
        if known := self._decisions.get(_frame_shape(x)):
            was_shortened = known.granted < known.asked and known.granted in lengths
            if longest <= known.granted or was_shortened:
                return min(known.granted, longest)

        asked = Plan(self.tiling.tile, longest, self.offload)
        has_choice = self._may_cut or len(lengths) > 1
        free = free_memory(x.device) if has_choice else math.inf
        room = free * (GPU_SHARE if x.is_cuda else SHARE)
        pixels = len(x) * x.shape[-2] * x.shape[-1]
        if pixels * (MOST_PER_PIXEL + MOST_PER_FURTHER_FRAME * (longest - 1)) <= room:
            self._decisions[_frame_shape(x)] = _Decision(longest, longest, None)
            self._log_plan(x, asked, asked, context, "")
            return longest

        workload = Workload(inputs.without_memory(), context, loops, exact)  # the workload outlives these frames
        side = self._spec.valid_side(LEAST)
        estimate = MemoryEstimate(workload, self._spec, self._trial, side, SHARE * free_memory(CPU))
        plan = self._choose(self._ranked_plans(workload, lengths), estimate, room)
        need = self._need(plan, estimate)
        self.tiling.even |= plan.tile != asked.tile
        self.tiling.tile = plan.tile
        self.offload = plan.offload
        self.resident = need.resident
        self._decisions[_frame_shape(x)] = _Decision(longest, plan.frames, estimate)
        self._log_plan(x, plan, asked, context, f": about {need.device / 1e9:.1f} GB of {free / 1e9:.1f} GB free")
        return plan.frames

    @property
    def _may_cut(self) -> bool:
        return self.tiling.shrink and self._spec.fixed_size is None

    @property
    def _least_tile(self) -> int:
        return max(LEAST, 4 * rounded_overlap(self.tiling, self._spec))

    def _ranked_plans(self, workload: Workload, lengths: Sequence[int]) -> list[Plan]:
        """Return all plans that are allowed, the one with the least work first."""
        x = workload.inputs.lq
        tiles = [self.tiling.tile]
        if self._may_cut:
            tiles += self._smaller_tiles(x)
        offloads = [self.offload]
        if has_own_memory(x.device) and not self.offload:
            offloads.append(True)
        plans = [Plan(*choice) for choice in itertools.product(tiles, lengths, offloads)]

        def rank(plan: Plan) -> tuple[bool, float]:
            is_last_resort = workload.exact and plan.tile != self.tiling.tile
            return is_last_resort, self._work(plan, workload)

        return sorted(plans, key=rank)

    def _smaller_tiles(self, x: Tensor) -> list[int]:
        """Return the sides with which tiles cover the height or the width with the least overlap."""
        overlap = rounded_overlap(self.tiling, self._spec)
        sides = {covering(side, count, overlap, self._spec) for side in x.shape[-2:] for count in TILE_COUNTS}
        return sorted((side for side in sides if self._least_tile <= side < self._present_side(x)), reverse=True)

    def _present_side(self, x: Tensor) -> int:
        longer_side = max(x.shape[-2:])
        return min(self.tiling.tile or longer_side, longer_side)

    def _work(self, plan: Plan, workload: Workload) -> float:
        """Return a number in proportion to the time per restored frame."""
        grid = self.partition(workload.inputs.lq, plan.tile).grid
        pixels = math.prod(len(axis.starts) * (axis.length + MARGIN) for axis in grid)
        wasted_frames: float = workload.context or BORDER
        if workload.loops:
            wasted_frames /= 2  # only the backward branches visit context frames
        work = pixels * (1 + wasted_frames / (plan.frames - workload.context))
        return work * OFFLOAD if plan.offload else work

    def _choose(self, plans: list[Plan], estimate: MemoryEstimate, room: float) -> Plan:
        """Return the first plan that fits. If none fits, return the first within 10 % of the lowest memory need."""
        x = estimate.workload.inputs.lq
        # A full GPU raises an error, but the system kills a process that takes too much CPU memory.
        host_room = max(estimate.host_room, min(self._need(plan, estimate).host for plan in plans))
        plans = [plan for plan in plans if self._need(plan, estimate).host <= host_room]
        for plan in plans:
            if estimate.fits(plan, self.partition(x, plan.tile), room):
                return plan
        least = min(self._need(plan, estimate).device for plan in plans)
        return next(plan for plan in plans if self._need(plan, estimate).device <= 1.1 * least)

    def _need(self, plan: Plan, estimate: MemoryEstimate) -> MemoryNeed:
        return estimate.of(plan, self.partition(estimate.workload.inputs.lq, plan.tile))

    def _log_plan(self, x: Tensor, plan: Plan, asked: Plan, context: int, memory: str) -> None:
        if plan == asked and not self.verbose:
            return
        grid = self.partition(x).grid
        way = "whole"
        if grid.tiles > 1:
            way = f"in tiles of {grid.columns.length}x{grid.rows.length} pixels"
        if self._spec.temporal == "clip":
            way += f", up to {plan.frames} at a time"
        if context:
            way += f", {context} of them as context"
        if plan.offload and has_own_memory(x.device):
            waiting = "results and some features wait" if self.resident else "what is not in use waits"
            way += f"; {waiting} in CPU memory"
        text = f"frames of {x.shape[-1]}x{x.shape[-2]}: restoring them {way}{memory}"
        if plan.tile == asked.tile:
            log.info("%s", text)
        else:
            log.info("%s. Set %s to choose the tiles", text, self.tiling.option)

    # ---------------------------------------------------------------- when memory has run out

    def shrink_after_oom(self, error: BaseException, x: Tensor, *, loops: bool = False) -> None:
        """After an out-of-memory error, drop the CUDA graphs, else offload a loop's features, else halve the tiles.

        Raises:
            The same error, if it is not about memory or shrinking is off. RuntimeError if no smaller plan is left.
        """
        if out_of_memory(error) and self._free_graphs():
            return
        tiling = self.tiling
        if not (tiling.shrink and out_of_memory(error)):
            raise error
        reason = str(error).strip().partition("\n")[0]
        shape = tuple(x.shape)
        if loops and not self.offload and self._make_room_on_host(x, tiling.tile):
            self.offload = True
            action = "features now wait in CPU memory" if has_own_memory(x.device) else "trying again"
            log.info("not enough memory for frames of %s; %s (%s)", shape, action, reason)
            return

        side = self._present_side(x)
        half = math.ceil(side / 2 / self._spec.size_multiple) * self._spec.size_multiple
        size = f"tiles of {tiling.tile} pixels" if tiling.tile else "the whole"
        can_halve = self._least_tile <= half < side
        if not can_halve or (self.offload and not self._make_room_on_host(x, half)):
            advice = _ADVICE.get(tiling.option, _ADVICE["tile"]).format(half=half_precision(x.device))
            raise RuntimeError(
                f"{tiling.option}: expected memory for {size} of {shape} frames, the least that is useful, "
                f"but it ran out. {advice} ({reason})"
            ) from error
        setting = f"{tiling.option} {half}" if tiling.option.startswith("--") else f"{tiling.option}: {half}"
        log.info(
            "not enough memory for %s of frames of %s; continuing with tiles of %d pixels. Set %s to start with "
            "them (%s)", size, shape, half, setting, reason,
        )  # fmt: skip
        tiling.tile = half

    def _make_room_on_host(self, x: Tensor, tile: int) -> bool:
        """Set how many frames stay on the device when offloading with these tiles; return whether the rest fits RAM."""
        decision = self._decisions.get(_frame_shape(x))
        if decision is None or decision.estimate is None:
            return True
        need = self._need(Plan(tile, decision.granted, offload=True), decision.estimate)
        if need.host > decision.estimate.host_room:
            return False
        self.resident = need.resident
        return True


def _frame_shape(x: Tensor) -> tuple[int, ...]:
    """Return the shape of frames without their number."""
    return len(x), *x.shape[-3:]
