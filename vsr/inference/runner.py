"""``Runner`` passes frames through a network. Validation, ``vsr.restore`` and ``vsr restore`` all use it."""

import contextlib
import itertools
import logging
import sys
import weakref
from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Sequence, Sized
from functools import partial
from pathlib import Path
from typing import Any, Protocol, cast

import torch
from torch import Tensor

from vsr.inference import exact
from vsr.inference.chunks import (
    ChunkProgress,
    Cut,
    OnFrames,
    SegmentCutter,
    States,
    bytes_of,
    cut_clip,
    even_borders,
    forward_states,
    overlapping,
    separately,
    windows,
)
from vsr.inference.descriptor import NetworkDescriptor, RunMode, describe_network
from vsr.inference.extra_inputs import Inputs, extras_between, with_extras
from vsr.inference.fast import Fast
from vsr.inference.inputs import Moved, check_restores, delivered, delivered_aside, device_of
from vsr.inference.plan import Planner, TrialResult
from vsr.inference.prepared import PreparedNetwork, on_device, work_per_pixel
from vsr.inference.recurrent import (
    AFRESH,
    LoopRunner,
    RunawayError,
    RunawayWatch,
    Warned,
    log_stabilizing,
    stabilized,
    stronger_fades,
)
from vsr.inference.settings import AnyNetwork, Precision, Settings
from vsr.inference.shortcuts import FeatureCache
from vsr.inference.tiles import select_output
from vsr.interfaces import Chunk, WindowNetwork
from vsr.interfaces.network_io import Extras
from vsr.interfaces.network_spec import FLOW
from vsr.ops import library
from vsr.utils.frame_indices import shortest_clip
from vsr.utils.memory import empty_cache

SHORT = 15  # frames of BasicVSR's training clips; clips up to this length need no stabilisation

Batch = tuple[Inputs, Sequence[Hashable] | None]  # with the keys of a ``FeatureCache``


class FrameSource(Protocol):
    """Random access to the frames of a long video."""

    def __len__(self) -> int: ...

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        """Yield the frames ``first`` to ``stop - 1``: (3, h, w), uint8, or floating point in [0, 1]."""


class Runner:
    """Restores batches, streams and segments with one network, whose weights must not change meanwhile.

    The runner calls a twin, a copy of the network that shares its weights, in eval mode and on ``settings.device``. The
    network itself is not changed. The memory plan is kept from call to call.

    Attributes:
        descriptor, spec: The descriptor and the properties of the network.
        device: The device on which the network computes; None: where the frames are.
        num_frame: Length of a window; 1 for other networks.
    """

    def __init__(self, network: AnyNetwork | NetworkDescriptor, settings: Settings) -> None:
        self.descriptor = describe_network(network)
        self.spec = self.descriptor.spec
        self.settings = settings
        self.temporal = self.spec.temporal
        self.num_frame = cast(int, self.spec.num_frame) if self.temporal == "window" else 1

        self._on_device = on_device(self.descriptor.network, settings.device)
        self.device = device_of(self._on_device, settings.device)
        self._fast = Fast(self._on_device, self.spec, settings) if settings.fast else None
        self._prepared = PreparedNetwork(self._on_device, settings, self._fast)
        self._forms: dict[tuple[bool, float | None], PreparedNetwork] = {(False, None): self._prepared}  # see _use
        self._warned = Warned()
        runner = weakref.proxy(self)  # a reference cycle would keep the memory of the twin and of the cache
        free_graphs = self._fast.free_graphs if self._fast else bool
        self._planner = Planner(self.spec, settings, lambda *trial: runner._trial(*trial), free_graphs)
        self.tiling = self._planner.tiling
        self._loop: LoopRunner | None = None
        self._cache: FeatureCache | None = None
        if self.temporal == "window" and self.descriptor.mode is RunMode.CACHED_WINDOWS:
            self._cache = FeatureCache(cast(WindowNetwork, self.network))
        self._cached_half: Precision | None = None  # the half precision in which the cached features were computed

    @property
    def network(self) -> AnyNetwork:
        """The twin that runs."""
        return self._prepared.twin

    def keep_bits(self, bits: int) -> None:
        """Set the bit depth at which the caller saves the next results. ``settings.half`` applies only to 8 bits."""
        if self._fast:
            self._fast.result_bits = bits

    def run(
        self, x: Tensor, keys: Sequence[Hashable] | None = None, extras: Extras | None = None, *, watched: bool = True
    ) -> Tensor:
        """Restore a batch of images, windows or whole clips on the device.

        Args:
            keys: See ``FeatureCache``.
            extras: The network's extra inputs, batched like x and on its device.
            watched: Warn if a clip's result diverges. The check synchronises the GPU, which training must avoid.
        """
        extras = extras or {}
        self.descriptor.check_extras(extras, self.network)
        inputs = Inputs.of_batch(x, extras, self.spec.scale)
        self._announce(inputs, frames=len(x) * (x.shape[1] if self.temporal == "clip" else 1))
        if self._fast:
            self._fast.begin(len(x))
        [restored] = self._run_each([(inputs, keys)])
        watch = self._new_watch(Warned()) if watched else None
        if watch:
            watch.clips(restored, inputs)
        return restored

    def stream(
        self, frames: Iterable[Tensor], extras: Extras | None = None, *, count: int | None = None, name: str = ""
    ) -> Iterator[Tensor]:
        """Restore frames (c, h, w) lazily and in order.

        Args:
            extras: The network's extra inputs; see ``restore``.
            count: The number of frames, if it is known although ``frames`` has no ``len``.
            name: The name of the clip, for warnings.
        """
        extras = extras or {}
        chunk = self.settings.chunk
        overlap = self.settings.chunk_overlap
        if chunk < 0 or overlap < 0 or (chunk and overlap >= chunk):
            raise ValueError(
                f"chunk: expected 0 for whole clips, or a number of frames above chunk_overlap, got chunk {chunk} and "
                f"chunk_overlap {overlap}. Use longer chunks or a smaller overlap."
            )
        self._start(extras, stabilize=False)
        moved = self._moved(frames)
        if isinstance(frames, Sized):
            count = len(frames)
        if self._fast:
            self._fast.begin(count)
        deliver = delivered_aside if self._fast and count != 1 else delivered
        inputs = map(partial(self._announce, times=count or 1), with_extras(moved, extras, self.spec, count))
        if self.temporal != "clip":
            return deliver(self._restore_each(inputs), moved)
        # ending=1: only a clip that fits one chunk restores its context frames with it. That needs more memory.
        if self._loop and chunk:
            borders = itertools.count(0, chunk - overlap)
            behind = self._loop.loop.context
            if FLOW in extras:  # the first frame's flow refers to the frame before the chunk
                behind = max(behind, 1)
            cuts = cut_clip(inputs, borders, ahead=overlap, behind=behind, ending=1)
        else:
            cuts = overlapping(inputs, chunk, overlap)
        watch = self._new_watch(Warned(name=name))
        return deliver(self._restore_chunks(cuts, watch), moved)

    def segment(
        self,
        clip: FrameSource,
        first: int,
        stop: int,
        *,
        states: str | Path | None = None,
        report: OnFrames | None = None,
        extras: Extras | None = None,
    ) -> Iterator[Tensor]:
        """Restore frames of a clip as ``restore_segment`` does.

        Args:
            states: The folder for ``settings.exact``.
            extras: The network's extra inputs. An input with ``read`` is read like the clip; any other is constant.
        """
        extras = extras or {}
        total = len(clip)
        settings = self.settings
        if not 0 <= first <= stop <= total:
            raise ValueError(f"first, stop: expected a segment of the clip's {total} frames, got {first} and {stop}.")
        self._planner.verbose = True
        takes_clips = self.temporal == "clip"
        self._start(extras, stabilize=takes_clips and total > SHORT and not settings.exact)
        if self._fast:
            self._fast.begin()
        if first == 0 or total != self._warned.length:  # another clip
            self._warned = Warned(length=total)
        watch = self._new_watch(self._warned)
        if takes_clips and settings.exact:
            assert states is not None, "exact needs a folder"
            return self._restore_exactly(clip, extras, range(first, stop), Path(states), watch, report)
        loop_context = self._loop.loop.context if self._loop else None
        cutter = SegmentCutter(settings, self._planner, loop_context)
        if first == stop:
            return iter(())

        if takes_clips:
            moved, inputs = self._read(clip, extras, max(0, first - settings.behind), min(total, stop + settings.ahead))
            cuts = cutter.cuts(inputs, range(first, stop), total, self.descriptor)
            fades = stronger_fades(self._on_device)
            if watch and not fades and self._loop is None:
                return delivered(self._restore_shortening(cuts, watch, report), moved)
            return delivered(self._restore_chunks(cuts, watch, first, report, fades), moved)

        half = self.num_frame // 2
        start = max(0, min(first - half, total - self.num_frame))  # windows at the clip's ends need all frames there
        end = min(total, max(stop + half, self.num_frame))
        moved, inputs = self._read(clip, extras, start, end)
        return delivered(self._restore_each(inputs, first, start, stop - first), moved, report)

    # ---------------------------------------------------------------- calls of the network

    def _run(self, inputs: Inputs, keys: Sequence[Hashable] | None = None) -> Tensor:
        """Restore a batch; if memory runs out, again with a smaller plan."""
        x = inputs.lq
        frames = x.shape[1] if self.temporal == "clip" else 1
        self._planner.fit(inputs, [frames])
        if self._fast and self._cache and self._fast.half != self._cached_half:
            self._cached_half = self._fast.half
            self._cache.clear()
        while True:
            # tiles mean that memory is short, so skip the cache
            cache = self._cache if self._planner.is_whole else None
            try:
                return self._run_parts(inputs, keys, cache)
            except (RuntimeError, MemoryError) as error:
                self._planner.shrink_after_oom(error, x)
            if self._cache:
                self._cache.clear()
            empty_cache()  # outside the handler, because the error keeps the tensors of the failed attempt in memory

    def _run_parts(self, inputs: Inputs, keys: Sequence[Hashable] | None, cache: FeatureCache | None) -> Tensor:
        """Call the network on each tile and each view of the self-ensemble, or on whole frames; join the results."""
        partition = self._planner.partition(inputs.lq)
        mosaic = self._planner.mosaic(partition, inputs.lq)
        with self._prepared.computing(inputs.lq, by_windows=cache is not None):
            for part, own in partition.cut(inputs):
                calling = cache.serving(own.lq, keys, own.extras) if cache else contextlib.nullcontext(self.network)
                with calling as network:
                    mosaic.add(part, network(own.lq, **own.extras))
            return mosaic.result()

    def _run_each(self, batches: Iterable[Batch]) -> Iterator[Tensor]:
        """Restore batches lazily. A batch whose result overflows in half precision is restored again."""
        fast = self._fast
        if fast is None:
            return itertools.starmap(self._run, batches)
        remaining = iter(batches)
        recent: deque[tuple[int, Batch]] = deque(maxlen=2)  # a result is checked while the next one is computed

        def attempt(done: int) -> Iterator[Tensor]:
            again = [batch for number, batch in recent if number >= done]
            for number, (inputs, keys) in enumerate(itertools.chain(again, remaining), done):
                recent.append((number, (inputs, keys)))
                fast.choose(inputs, self._try_out)
                yield self._run(inputs, keys)

        return fast.without_overflow(attempt)

    def _restore_each(
        self, frames: Iterable[Inputs], first: int = 0, start: int = 0, count: int | None = None
    ) -> Iterator[Tensor]:
        """Restore each frame, alone or from its window, from ``first`` on. ``frames`` begins at frame ``start``."""
        with_keys = ((object(), frame) for frame in frames)  # the cache finds a frame's features by this key

        def batches() -> Iterator[Batch]:
            for window in windows(with_keys, self.num_frame, self.settings.padding, first=first, start=start):
                keys, members = zip(*window, strict=True)
                sample = members[0] if self.temporal == "image" else Inputs.stack(members)
                yield sample.as_batch(), keys

        restored = self._run_each(itertools.islice(batches(), count))
        yield from map(self._only_sample, restored)  # a loop variable would keep the last result in memory

    def _only_sample(self, result: Tensor, frames: int = 1) -> Tensor:
        """Return the result of a batch of one without that axis; raise ValueError if it has another form."""
        if self.temporal == "clip":
            form = "all frames (1, t, 3, h, w)"
            has_form = result.dim() == 5 and result.shape[1] == frames
        else:
            form = "one frame (1, 3, h, w)"
            has_form = result.dim() == 4
        if has_form:
            return result[0]
        if self.settings.output != "restored":
            form = form.replace("3", "c")
            raise ValueError(f"output '{self.settings.output}': expected {form}, got {tuple(result.shape)}.")
        raise ValueError(
            f"network.temporal: expected {form} from a network that is '{self.temporal}', got {tuple(result.shape)}. "
            "Correct the attribute."
        )

    # ---------------------------------------------------------------- clips

    def _restore_chunks(
        self,
        cuts: Iterable[Cut[Inputs]],
        watch: RunawayWatch | None,
        first: int = 0,
        report: OnFrames | None = None,
        spare_fades: Sequence[float] = (),
    ) -> Iterator[Tensor]:
        """Restore consecutive chunks; frames before ``first`` only warm up the states.

        If a frame runs away, the states are reset, and the rest is restored with the next of ``spare_fades``.
        """
        states = States()
        origin = sys.maxsize  # the frame at which the states were last empty; the network counts frames from there
        for cut in cuts:
            frames, seen, kept = cut
            origin = min(origin, seen.start)
            number = min(max(first, kept.start), kept.stop)  # the number of the next frame to yield
            progress = ChunkProgress(kept.stop - number, report)
            while True:
                restored = self._restore_chunk(cut, number, origin, states, progress)
                if watch:
                    restored = watch.frames(restored, frames, number - seen.start, seen.start, raises=bool(spare_fades))
                try:
                    for frame in restored:
                        number += 1
                        yield frame
                    break
                except RunawayError as error:
                    consequence = "so its features fade more quickly wherever that happens"
                    self._warned.warn(error.number, consequence, logging.INFO)
                fade, *spare_fades = spare_fades
                self._use(stabilize=True, fade=fade)
                states = States()
                origin = seen.start
            progress.end()

    def _restore_shortening(
        self, cuts: Iterable[Cut[Inputs]], watch: RunawayWatch, report: OnFrames | None = None
    ) -> Iterator[Tensor]:
        """Restore chunks with a network that cannot fade. If a frame runs away, redo the rest in half-length chunks."""
        for cut in cuts:
            frames, seen, kept = cut
            number = kept.start  # the number of the next frame to yield
            restored = self._restore_chunk(cut, number, seen.start, States(), ChunkProgress(0, None))
            try:
                for frame in watch.frames(restored, frames, number - seen.start, seen.start, raises=len(seen) > AFRESH):
                    number += 1
                    yield frame
            except RunawayError as error:
                self._warned.warn(error.number, "so it gets fewer frames at a time wherever that happens", logging.INFO)
            if number < kept.stop:
                context = max(len(seen) // 8, 1)
                borders = even_borders(number, kept.stop, max(len(seen) // 2 - 2 * context, 1))
                start = max(seen.start, number - context)
                rest = frames.unbind()[start - seen.start :]
                shorter = cut_clip(rest, borders, ahead=context, behind=context, start=start)
                yield from self._restore_shortening(shorter, watch)
            if report:
                report(len(kept))

    def _restore_chunk(
        self, cut: Cut[Inputs], first: int, origin: int, states: States, progress: ChunkProgress
    ) -> Iterator[Tensor]:
        """Restore the frames of a chunk from number ``first`` on."""
        frames, seen, kept = cut
        keep = range(first - seen.start, kept.stop - seen.start)
        inputs = frames.as_batch()
        if self._loop is None:
            [restored] = self._run_each([(inputs, None)])
            yield from separately(self._only_sample(restored, len(frames.lq))[keep.start : keep.stop])
            return
        chunk = Chunk(range(kept.start - seen.start, len(seen)), keep, start=seen.start - origin)
        chunk.forward_only = not keep and self.descriptor.warms_up_forward_only
        loop = self._loop

        def attempt(done: int) -> Iterator[Tensor]:
            return itertools.islice(loop.continued(inputs, chunk, states, progress), done, None)

        if self._fast:
            self._fast.choose(inputs, self._try_out)
        yield from self._fast.without_overflow(attempt, states) if self._fast else attempt(0)
        states.end_chunk()

    def _restore_exactly(
        self,
        clip: FrameSource,
        extras: Extras,
        segment: range,
        folder: Path,
        watch: RunawayWatch | None,
        report: OnFrames | None,
    ) -> Iterator[Tensor]:
        runner = exact.exact_runner(self._loop, self.network)
        if self.settings.chunk < 0:
            raise ValueError(f"chunk: expected a number of frames, or 0, got {self.settings.chunk}.")
        if not segment:
            return iter(())
        moved, [frame] = self._read(clip, extras, 0, 1)
        as_clip = frame.as_batch().as_batch()
        if self._fast:
            self._fast.choose(as_clip, self._try_out)
        lengths = [self.settings.chunk] if self.settings.chunk else exact.chunk_lengths(folder)
        length = self._planner.fit(as_clip, lengths, loops=True, exact=True)

        def read(start: int, end: int) -> Iterable[Inputs]:
            return self._read(clip, extras, start, end)[1]

        def attempt(done: int) -> Iterator[Tensor]:
            borders = exact.Borders(runner, read, frame, len(clip), length, folder, watch)
            return borders.restore(segment.start + done, segment.stop, report)

        return delivered(runner.retrying(attempt, as_clip.lq), moved)

    # ---------------------------------------------------------------- shared

    def _start(self, extras: Extras, *, stabilize: bool) -> None:
        """Check the network and the settings for a stream or a segment, and choose the form that runs."""
        check_restores(self.network, extras)
        self.descriptor.check_extras(extras, self.network)
        shortest_clip(self.num_frame, self.settings.padding)  # raises ValueError if either is invalid
        self._use(stabilize=stabilize)

    def _use(self, *, stabilize: bool, fade: float | None = None) -> None:
        """Choose the form of the network that runs: as it is, or ``stabilized`` with its own fade or another one."""
        if (stabilize, fade) not in self._forms:
            stable = stabilized(self._on_device, fade)
            if fade is None:  # a stronger fade is logged where the result runs away
                log_stabilizing(stable, self._on_device)
            self._forms[stabilize, fade] = PreparedNetwork(stable, self.settings, self._fast)
        if self._fast and self._fast.replays and self._prepared is not self._forms[stabilize, fade]:
            self._fast.replays.graphs.forget()
        self._prepared = self._forms[stabilize, fade]
        if self.temporal == "clip" and self.descriptor.mode is RunMode.LOOP:
            self._loop = LoopRunner(self._prepared, self._planner)

    def _new_watch(self, warned: Warned) -> RunawayWatch | None:
        """Return a watch for a clip or a segment; None if there is nothing that could run away."""
        if self.temporal != "clip" or self.spec.kind != "restoration" or self.settings.output != "restored":
            return None
        return RunawayWatch(self._afresh, self._on_device, warned)

    def _afresh(self, inputs: Inputs) -> Tensor:
        """Restore a short clip for ``RunawayWatch``, without changing the plan or triggering a compilation."""
        with self._eagerly():
            return self._run_parts(inputs, keys=None, cache=None)

    def _try_out(self, batches: Sequence[Inputs], precision: Precision) -> Tensor:
        with self._uncompiled():
            return select_output(self._prepared.try_out(batches, precision)[-1], self.settings.output)

    @contextlib.contextmanager
    def _eagerly(self) -> Iterator[None]:
        """Disable compiling, CUDA graphs and half precision. A memory plan must also hold after an overflow."""
        with self._uncompiled(), self._fast.paused() if self._fast else contextlib.nullcontext():
            yield

    def _uncompiled(self) -> contextlib.AbstractContextManager[Any]:
        return torch.compiler.set_stance("force_eager") if self.settings.compile else contextlib.nullcontext()

    def _read(self, clip: FrameSource, extras: Extras, first: int, stop: int) -> tuple[Moved, Iterator[Inputs]]:
        """Return a clip's frames as ``Moved`` and as ``Inputs``. Both share one iterator, so iterate only one."""
        moved = self._moved(clip.read(first, stop))
        inputs = with_extras(moved, extras_between(extras, first, stop), self.spec, None)
        return moved, map(partial(self._announce, times=len(clip)), inputs)

    def _announce(self, inputs: Inputs, *, frames: int = 1, times: int = 1) -> Inputs:
        """Report the expected work to ``library``, which compiles CPU kernels only for long jobs; return ``inputs``."""
        if library.is_undecided(inputs.lq.device):
            height, width = inputs.lq.shape[-2:]
            passes = frames * (8 if self.settings.self_ensemble else 1)
            library.announce(passes * height * width * work_per_pixel(self._on_device), times=times)
        return inputs

    def _moved(self, frames: Iterable[Tensor]) -> Moved:
        trained_with = getattr(self.descriptor.network, "array_settings", None)  # see ``vsr.load_network``
        unbounded = self.settings.unbounded or getattr(trained_with, "unbounded", False)
        return Moved(frames, self.network, self.device, one_size=self.temporal != "image", unbounded=unbounded)

    def _trial(self, inputs: Inputs, keep: int, offload: bool) -> TrialResult:
        """Run the network on dummy inputs for the planner, in eager mode, so that these sizes are not compiled."""
        x = inputs.lq
        with self._eagerly(), self._prepared.computing(x):
            if self._loop:
                chunk = Chunk(range(x.shape[1]), range(keep), offload=offload, extras=inputs.extras)
                output = max(map(self._output_bytes, self._loop.loop.propagate(x, chunk)), default=0)
                states = bytes_of(forward_states(chunk.final_states))
                return TrialResult(output, states, len(self._loop.loop.branches))
            if self._cache:
                keys = range(self.num_frame)
                return TrialResult(self._output_bytes(FeatureCache(self._cache.network)(x, keys, inputs.extras)))
            frames = x.shape[1] if self.temporal == "clip" else 1
            return TrialResult(self._output_bytes(self.network(x, **inputs.extras)) // frames)

    def _output_bytes(self, returned: Any) -> int:
        output = select_output(returned, self.settings.output)
        return output.numel() * max(4, output.element_size())  # parts are summed in float32 at least
