"""Run recurrent networks on long clips, in which errors can grow from frame to frame until they fill the picture.

``LoopRunner`` restores one chunk after another. ``stabilized`` lets the network's features fade, so that errors do not
grow. ``RunawayWatch`` detects a result that still diverges from its input, or "runs away".
"""

import dataclasses
import itertools
import logging
import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.inference.chunks import ChunkProgress, States, StateStore
from vsr.inference.extra_inputs import Inputs
from vsr.inference.inputs import upload
from vsr.inference.plan import Planner
from vsr.inference.prepared import PreparedNetwork
from vsr.inference.settings import AnyNetwork
from vsr.inference.tiles import Mosaic
from vsr.interfaces import Chunk, RecurrentNetwork, name_of
from vsr.utils.memory import empty_cache

log = logging.getLogger(__name__)

STRONGER_FADES = (0.4, 0.7, 1.0)  # at 1.0, no feature reaches the next frame

SMALLEST_SIDE = 8  # smaller frames are not checked, since their mean error proves nothing
ROW_STEP = 5  # only every fifth row of the input is compared
CELL = 16 * ROW_STEP  # side in input pixels of the crop that is restored again; small, to save memory
# Distances are RMS differences of values in [0, 1]. For a stable BasicVSR, the distance from result to input is 0.45 to
# 0.65 times the distance between neighbouring pixels, and up to 1.06 times its distance when given only 3 frames.
SHARE_OF_DETAIL = 0.65
FARTHER = 1.3
MARGIN = 0.01
TRUSTED = 1.2  # after a frame proves stable, frames up to this multiple of its distance are not checked again
NEIGHBOURS = (-1, 0, 1)
AFRESH = len(NEIGHBOURS)  # with this few frames, errors have no time to grow

FADE_IT = "Let its features fade: use `vsr restore` without --exact, or `network.stabilized()` in Python"
CUT_IT = "Restore fewer frames at a time (chunk, val.chunk)"


class LoopRunner:
    """Restores chunks by a recurrent network's ``propagate``, with the tiles, views and offloading of the plan."""

    def __init__(self, network: PreparedNetwork, planner: Planner) -> None:
        assert isinstance(network.twin, RecurrentNetwork)
        self.loop = network.twin
        self.planner = planner
        self._network = network

    def restore(self, inputs: Inputs, chunk: Chunk, store: StateStore, progress: ChunkProgress) -> Iterator[Tensor]:
        """Yield the kept frames (c, s*h, s*w) of a chunk (1, n, c, h, w), each at once if there is only one part."""
        partition = self.planner.partition(inputs.lq)
        progress.expect(len(partition) * chunk.updates(self.loop.branches))
        mosaics: deque[Mosaic] = deque()  # one for each frame
        for number, (part, own) in enumerate(partition.cut(inputs)):
            of_part = dataclasses.replace(
                chunk,
                states=store.load(number, own.lq),
                left={},
                extras=own.extras,
                offload=self.planner.offload,
                resident=self.planner.resident,
                report=progress.update,
            )
            for i, returned in enumerate(self.propagate(own.lq, of_part)):
                if number == 0:
                    mosaics.append(self.planner.mosaic(partition, inputs.lq, streaming=len(partition) == 1))
                if len(partition) == 1:
                    mosaics[0].add(part, returned)
                    yield mosaics.pop().result()[0]
                else:
                    mosaics[i].add(part, returned)
            store.save(number, own.lq, of_part.final_states)
        while mosaics:
            yield mosaics.popleft().result()[0]

    def propagate(self, x: Tensor, chunk: Chunk) -> Iterator[Any]:
        """Run the loop on frames of a valid size. Its eval mode, no_grad and autocast do not leak to the caller."""
        with self._network.computing(x):
            frames = self.loop.propagate(x, chunk)
        while True:
            with self._network.computing(x):
                returned = next(frames, None)
            if returned is None:
                return
            yield returned

    def continued(self, inputs: Inputs, chunk: Chunk, states: States, progress: ChunkProgress) -> Iterator[Tensor]:
        """Like ``restore``, from the states of the chunk before, and with a smaller plan if memory runs out."""

        def attempt(done: int) -> Iterator[Tensor]:
            states.start_chunk(offload=self.planner.offloads_states)
            return itertools.islice(self.restore(inputs, chunk, states, progress), done, None)

        context = chunk.frames.stop - chunk.keep.stop
        self.planner.fit(inputs, [len(chunk.frames)], context, loops=True)
        return self.retrying(attempt, inputs.lq)

    def retrying(self, attempt: Callable[[int], Iterator[Tensor]], x: Tensor) -> Iterator[Tensor]:
        """Yield the frames of ``attempt``. If memory runs out, shrink the plan and retry for the remaining frames.

        Args:
            attempt: Gets the number of finished frames, and yields the remaining frames.
        """
        done = 0
        while True:
            try:
                for frame in attempt(done):
                    done += 1
                    yield frame
                return
            except (RuntimeError, MemoryError) as error:
                self.planner.shrink_after_oom(error, x, loops=True)
            empty_cache()  # outside the handler, because the error keeps the tensors of the failed attempt in memory


def stabilized(network: AnyNetwork, fade: float | None = None) -> AnyNetwork:
    """Return the form of a clip network for videos that are much longer than its training clips.

    Args:
        fade: Replaces the network's own ``fade``, if that is weaker.
    """
    method = getattr(type(network), "stabilized", None)  # look it up on the class, or a wrapper would be bypassed
    stable = method(network) if method else network
    if fade is not None:
        for part in _fading_copies(stable, network):
            part.fade = max(part.fade, fade)
    return stable


def log_stabilizing(stable: AnyNetwork, network: AnyNetwork) -> None:
    """Log how the ``stabilized`` form of a network differs from the network, if it does."""
    fades = [part.fade for part in _fading_copies(stable, network)]
    if stable is network or (fades and not max(fades)):
        return
    how = f"its features fade by {max(fades):g} in each frame" if fades else "it runs in its form stabilized()"
    log.info(
        "%s: %s, so that errors cannot grow in a long video; --exact runs it as it was trained", name_of(network), how
    )


def stronger_fades(network: AnyNetwork) -> list[float]:
    """Return the fades to try, in order, if the ``stabilized`` network runs away; empty if it cannot fade."""
    weakest = min((part.fade for part in _fading_copies(stabilized(network), network)), default=1.0)
    return [fade for fade in STRONGER_FADES if fade > weakest]


def _fading_copies(stable: AnyNetwork, network: AnyNetwork) -> list[RecurrentNetwork]:
    """Return the parts of a stabilized network that fade, and that are not the user's own objects."""
    if not isinstance(stable, nn.Module) or not isinstance(network, nn.Module):
        return []
    own = set(network.modules())
    return [part for part in stable.modules() if isinstance(part, RecurrentNetwork) and part.fades and part not in own]


# ---------------------------------------------------------------- results that run away


class RunawayError(Exception):
    """The frame with this number has run away. The caller of ``RunawayWatch.frames`` tries again."""

    def __init__(self, number: int) -> None:
        super().__init__(number)
        self.number = number


class _Distances(NamedTuple):
    """How far a result is from its input."""

    of_frame: float
    of_neighbours: float  # RMS difference between neighbouring pixels of the input
    of_worst_cell: float
    top: float  # corner of the worst cell, in input pixels
    left: float


class _Measured(NamedTuple):
    """The ``_Distances`` of a frame. Their copy from the GPU may not have finished yet."""

    position: int  # in the chunk
    values: Tensor
    arrival: "torch.cuda.Event | None"

    def has_arrived(self) -> bool:
        return self.arrival is None or self.arrival.query()

    def read(self) -> _Distances:
        if self.arrival is not None and not self.has_arrived():
            self.arrival.synchronize()
        return _Distances(*self.values.tolist())


@dataclass
class Warned:
    """The warnings already logged for a clip, shared by its segments. A film may have thousands of bad frames.

    Args:
        name, length: The clip's name and number of frames, if they are known.
    """

    name: str = ""
    length: int = 0
    consequences: set[str] = field(default_factory=set)

    def warn(self, number: int, consequence: str, level: int = logging.WARNING) -> None:
        """Log a frame that has run away, once for each consequence."""
        if consequence in self.consequences:
            return
        self.consequences.add(consequence)
        log.log(
            level, "%sframe %d: the result runs away from its input. The network is unstable here and amplifies "
            "its own errors, %s", f"{self.name}: " if self.name else "", number + 1, consequence,
        )  # fmt: skip


class RunawayWatch:
    """Detects divergence in the restored frames of one clip or segment. It does not change them.

    A frame is suspicious if it is far from its input. That alone proves nothing: a network may brighten or colourise.
    So the worst part of the frame is restored again with only two neighbours, which leaves errors no time to grow. The
    frame has run away if that result is much closer to the input.

    Args:
        afresh: Restores a batch of one clip without earlier states.
        network: The network that ``afresh`` runs, for the advice.
        warned: Logs the warnings.
    """

    def __init__(self, afresh: Callable[[Inputs], Tensor], network: object, warned: Warned) -> None:
        self._afresh = afresh
        self._remedy = FADE_IT if hasattr(type(network), "stabilized") else CUT_IT
        self._warned = warned
        self._trusted = 0.0  # frames up to this distance are not checked; infinite: checking has stopped

    def frames(
        self, restored: Iterable[Tensor], chunk: Inputs, first: int, start: int, *, raises: bool = False
    ) -> Iterator[Tensor]:
        """Yield restored frames, and warn of the first one that has run away.

        Args:
            restored: (c, s*h, s*w) each, for the frames of the chunk from index ``first`` on.
            chunk: The inputs of the chunk, (n, c, h, w).
            start: The number of the chunk's first frame in the clip.
            raises: Raise RunawayError instead, before that frame is yielded.
        """
        if min(chunk.lq.shape[-2:]) < SMALLEST_SIDE:
            yield from restored
            return
        coming: deque[_Measured] = deque()

        def judge(due: int) -> None:
            """Judge the frames whose values have arrived, and in any case those up to index ``due``."""
            while coming and (coming[0].position <= due or coming[0].has_arrived()):
                measured = coming.popleft()
                if not self._has_run_away(measured, chunk):
                    continue
                if raises:
                    raise RunawayError(start + measured.position)
                remedy = f"{self._remedy}. Or train it on longer clips"
                self._warned.warn(start + measured.position, f"so look at this frame and the next ones. {remedy}")
                self._trusted = math.inf

        held: deque[Tensor] = deque()
        for index, frame in enumerate(restored, first):
            coming.append(_measure(frame, chunk.lq[index], index))
            held.append(frame)
            # Stay one frame ahead on a GPU, so that the distances arrive while the caller downloads the previous frame.
            if raises and frame.is_cuda and len(held) == 1:
                continue
            judge(due=index - len(held) + 1 if raises else -1)
            yield held.popleft()
        judge(due=len(chunk.lq))
        yield from held

    def clips(self, restored: Tensor, batch: Inputs) -> None:
        """Warn if a frame in a batch of whole clips (b, t, c, s*h, s*w) has run away."""
        if restored.dim() == batch.lq.dim() == 5 and restored.shape[:2] == batch.lq.shape[:2]:
            for index, clip in enumerate(restored):
                deque(self.frames(clip, batch.sample(index), 0, 0), 0)

    def _has_run_away(self, measured: _Measured, chunk: Inputs) -> bool:
        found = measured.read()
        is_close = found.of_frame <= max(SHARE_OF_DETAIL * found.of_neighbours + MARGIN, self._trusted)  # not if NaN
        if is_close or self._trusted == math.inf:
            return False
        afresh = self._distance_afresh(chunk, measured.position, int(found.top), int(found.left))
        if not math.isfinite(afresh):
            self._trusted = math.inf
            return False
        if found.of_worst_cell <= FARTHER * afresh + MARGIN:
            self._trusted = TRUSTED * found.of_frame
            return False
        return True

    def _distance_afresh(self, chunk: Inputs, index: int, top: int, left: int) -> float:
        """Restore a cell from three frames alone, and return its distance from the input; not finite on failure."""

        def cell(image: Tensor, factor: int) -> Tensor:
            return image[..., factor * top : factor * (top + CELL), factor * left : factor * (left + CELL)]

        frames = chunk.map_images(cell).unbind()
        three = Inputs.stack([frames[min(max(index + step, 0), len(frames) - 1)] for step in NEIGHBOURS])
        gpus = [chunk.lq.device] if chunk.lq.is_cuda else []
        try:
            with torch.random.fork_rng(gpus):  # later frames get the same random numbers as without this call
                restored = self._afresh(three.as_batch())[0, 1]
        except Exception as error:  # for example, a non-recurrent network with a fixed clip length
            log.debug("cannot check whether the result runs away: %s", error)
            return math.inf
        return _measure(restored, three.lq[1], index).read().of_frame


def _measure(restored: Tensor, lq: Tensor, index: int) -> _Measured:
    """Compare a result (c, s*h, s*w) with its nearest-neighbour upscaled input (c, h, w), without waiting for a GPU.

    The comparison runs on the input's device, even if the result was offloaded to CPU memory.
    """
    height, width = lq.shape[-2:]
    blocks = restored.detach().unflatten(2, (width, -1)).unflatten(1, (height, -1))[:, ::ROW_STEP]
    blocks = upload(blocks, lq.device).float()
    rows = lq.detach()[:, ::ROW_STEP].float()
    if len(rows) != len(blocks):  # other channels: compare the brightness
        rows = rows.mean(0, keepdim=True)
        blocks = blocks.mean(0, keepdim=True)
    errors = (blocks - rows[:, :, None, :, None]).square_().mean((0, 2)).mean(2)  # (h / ROW_STEP, w)
    cells = F.avg_pool2d(errors[None], (min(CELL // ROW_STEP, len(errors)), min(CELL, width)))[0]
    worst, place = cells.flatten().max(0)
    distances = torch.stack((errors.mean(), (rows - rows.roll(1, 2)).square().mean(), worst)).sqrt()
    corner = CELL * torch.stack((place // cells.shape[1], place % cells.shape[1]))
    values = torch.cat((distances, corner.float()))
    if not values.is_cuda:
        return _Measured(index, values, None)
    on_host = torch.empty(len(values), pin_memory=True, device="cpu").copy_(values, non_blocking=True)
    arrival = torch.cuda.Event()
    arrival.record(torch.cuda.current_stream(values.device))
    return _Measured(index, on_host, arrival)
