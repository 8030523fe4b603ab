"""Run recurrent networks on long clips, in which errors can grow from frame to frame until they fill the picture.

``LoopRunner`` restores one chunk after another. ``stabilized`` lets the network's features fade, so that errors do not
grow. ``RunawayWatch`` detects a result that runs away from its input all the same.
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

STRONGER_FADES = (0.4, 0.7, 1.0)  # with the last one no feature reaches the next frame

SMALLEST_SIDE = 8  # fewer pixels are no picture, and their mean proves nothing
ROW_STEP = 5  # only every fifth row of the input is compared
CELL = 16 * ROW_STEP  # side of the part that is restored again, in pixels of the input: it needs little memory
# Distances are root mean squares of values in [0, 1]. A BasicVSR that works well is 0.45 to 0.65 times as far
# from its input as neighbouring pixels are from each other, and up to 1.06 times as far as its result of 3 frames.
SHARE_OF_DETAIL = 0.65
FARTHER = 1.3
MARGIN = 0.01
TRUSTED = 1.2  # times the distance of a frame that proved right: up to there, no other one is restored again
NEIGHBOURS = (-1, 0, 1)
AFRESH = len(NEIGHBOURS)  # in so few frames, errors have no time to grow

FADE_IT = "Let its features fade: use `vsr restore` without --exact, or `network.stabilized()` in Python"
CUT_IT = "Restore fewer frames at a time (chunk, val.chunk)"


class LoopRunner:
    """Restores chunks with the loop of a recurrent network, in the parts and with the offloading of a plan."""

    def __init__(self, network: PreparedNetwork, planner: Planner) -> None:
        assert isinstance(network.twin, RecurrentNetwork)
        self.loop = network.twin
        self.planner = planner
        self._network = network

    def restore(self, inputs: Inputs, chunk: Chunk, store: StateStore, progress: ChunkProgress) -> Iterator[Tensor]:
        """Yield the kept frames (c, s*h, s*w) of a chunk (1, n, c, h, w); whole frames as soon as each exists."""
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
        """Run the loop on frames of a valid size. Its modes and precision do not apply to the caller between frames."""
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
                self.planner.shrink_after_oom(error, x, loops=True)
            empty_cache()  # outside the handler, because the error keeps the tensors of the failed attempt in memory


def stabilized(network: AnyNetwork, fade: float | None = None) -> AnyNetwork:
    """Return the form of a clip network for videos that are much longer than its training clips.

    Args:
        fade: Replaces the network's own ``fade``, if that is weaker.
    """
    method = getattr(type(network), "stabilized", None)  # of the class: a wrapper would lose itself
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
    """Return the fades to try, in order, if the ``stabilized`` network runs away; none if it does not fade."""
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
    of_neighbours: float  # between neighbouring pixels of the input
    of_worst_cell: float
    top: float  # of that cell, in pixels of the input
    left: float


class _Measured(NamedTuple):
    """The ``_Distances`` of a frame, perhaps still on their way from a GPU."""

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
    """The warnings about one clip, all of whose segments share them: a film may have thousands of bad frames.

    Args:
        name, length: Those of the clip, if they are known.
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
    """Watches the restored frames of one clip or segment. It changes none of them.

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
        self._trusted = 0.0  # no frame up to this distance is suspicious; infinite: the watch has ended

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
            # A GPU stays one frame ahead. Its values then arrive while the caller downloads the frame before.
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
        """Return the distance of a cell's result from three frames; not finite if the network gives none."""

        def cell(image: Tensor, factor: int) -> Tensor:
            return image[..., factor * top : factor * (top + CELL), factor * left : factor * (left + CELL)]

        frames = chunk.map_images(cell).unbind()
        three = Inputs.stack([frames[min(max(index + step, 0), len(frames) - 1)] for step in NEIGHBOURS])
        gpus = [chunk.lq.device] if chunk.lq.is_cuda else []
        try:
            with torch.random.fork_rng(gpus):  # later frames get the same random numbers as without this call
                restored = self._afresh(three.as_batch())[0, 1]
        except Exception as error:  # such as a network for one length of clips, which is not recurrent
            log.debug("cannot check whether the result runs away: %s", error)
            return math.inf
        return _measure(restored, three.lq[1], index).read().of_frame


def _measure(restored: Tensor, lq: Tensor, index: int) -> _Measured:
    """Compare a result (c, s*h, s*w) with its input (c, h, w), whose pixels are repeated. Does not wait for a GPU.

    The device of the input compares them, also if the result waits in CPU memory.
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
