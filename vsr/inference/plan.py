"""Plan for the memory at hand: the chunks, the tiles and what waits in CPU memory, by the least work that fits.

A CPU raises no error when memory runs out: the machine swaps, or kills the process. So the need is measured first.
"""

import dataclasses
import itertools
import logging
import math
from collections.abc import Callable, Iterator, Sequence

import torch
from torch import Tensor

from vsr.inference.estimate import MemoryEstimate, MemoryNeed, Plan, Trial, Workload
from vsr.inference.extras import Inputs
from vsr.inference.settings import Settings, Tiling
from vsr.inference.tiles import Mosaic, Partition, covering, rounded_overlap
from vsr.interfaces import NetworkSpec
from vsr.utils.memory import empty_cache, free_memory, has_own_memory, out_of_memory
from vsr.utils.precision import half_precision

log = logging.getLogger(__name__)

CPU = torch.device("cpu")
SHARE = 0.7  # usable share of a CPU's free memory: operators also need scratch memory, which is not measured
GPU_SHARE = 0.85  # there it is measured, and running out is no disaster
MOST_PER_PIXEL = 50_000  # bytes, above the need of known networks: with that much room nothing is measured
MOST_PER_FURTHER_FRAME = 2_000  # bytes per pixel
LEAST = 64  # pixels: a smaller tile would be mostly overlap. Also the side of the frames that are measured first
TILE_COUNTS = (*range(1, 9), 12, 16, 24, 32, 48, 64, 96, 128)  # along a side
MARGIN = 64  # pixels that count as work around each tile, so that fewer tiles win
OFFLOAD = 1.1  # work with features that wait in CPU memory, relative to that without
BORDER = 20  # frames of work that a border between chunks counts as if there are no context frames

_ADVICE = {
    "tile": "Use a smaller chunk, precision='{half}', no self_ensemble, or a device with more memory.",
    "val.tile": "Use a smaller val.chunk, val.precision: {half}, no val.self_ensemble, or a device with more memory.",
    "--tile": "Use --precision {half}, no --self-ensemble, or --device cpu.",
}


@dataclasses.dataclass(frozen=True)
class _Decision:
    """The length of chunks for frames of one shape, and the estimate that led to it."""

    asked: int  # frames of a chunk
    granted: int
    estimate: MemoryEstimate | None  # None: there was room for any network


class Planner:
    """Chooses and holds the plan for one network.

    Args:
        free_graphs: Gives up the network's CUDA graphs, and returns whether that has freed memory.

    Attributes:
        tiling: The tiling of the settings; the planner makes its tiles smaller if it allows that.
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
        """Whether the states between chunks wait in CPU memory. Those of whole frames are needed again at once."""
        return self.offload and not self.is_whole

    def partition(self, x: Tensor, tile: int | None = None) -> Partition:
        """Return the parts of frames x: by the present plan, or with tiles of another side."""
        tiling = self.tiling
        if tile is not None and tile != tiling.tile:
            tiling = dataclasses.replace(tiling, tile=tile, even=True)
        return Partition(x.shape[-2:], self._spec, tiling, self._settings.self_ensemble)

    def mosaic(self, partition: Partition, x: Tensor, *, streaming: bool = False) -> Mosaic:
        """Return an empty result for frames x. With ``streaming`` it is handed on at once, and never offloaded."""
        has_autocast = self._settings.precision != "float32" or (self._settings.half and x.is_cuda)
        dtype = x.dtype if has_autocast else None
        device = CPU if self.offload and not streaming else None
        return Mosaic(partition, self._settings.output, dtype, device)

    # ---------------------------------------------------------------- before restoring

    def fit(
        self, inputs: Inputs, lengths: Sequence[int], context: int = 0, *, loops: bool = False, exact: bool = False
    ) -> int:
        """Plan for frames like these, unless that is done; return the length of chunks.

        Args:
            lengths: The possible frames of a chunk, the longest first.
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

        workload = Workload(inputs.without_memory(), context, loops, exact)  # it outlives these frames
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
        """Return the first plan that fits; else the first that needs the least memory, within a tenth."""
        x = estimate.workload.inputs.lq
        # A device reports when it is full, but the system kills a process that takes too much CPU memory.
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

    def retrying(self, attempt: Callable[[int], Iterator[Tensor]], x: Tensor) -> Iterator[Tensor]:
        """Yield the frames of a loop; if memory runs out, those of another attempt.

        Args:
            attempt: Gets the number of frames that are done, and yields the others.
        """
        done = 0
        while True:
            try:
                for frame in attempt(done):
                    done += 1
                    yield frame
                return
            except (RuntimeError, MemoryError) as error:
                self.shrink_after_oom(error, x, loops=True)
            empty_cache()  # outside the handler, because the error keeps the tensors of the failed attempt in memory

    def shrink_after_oom(self, error: BaseException, x: Tensor, *, loops: bool = False) -> None:
        """Choose a plan that needs less after ``error``: no graphs, then offloading for a loop, then smaller tiles.

        Raises:
            The error, if it is not about memory or nothing may shrink; RuntimeError if nothing smaller is left.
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
        """Keep as many features on the device as offloading with these tiles requires; return whether the rest fits."""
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
