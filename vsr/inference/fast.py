"""`vsr restore --fast`: half precision if a trial shows that it is harmless, and CUDA graphs for replayable code.

Each segment runs its own trial, and an overflow affects only its segment. No decision is stored, so a segment's result
is the same in any process, and after a resume.
"""

import contextlib
import functools
import logging
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.inference.chunks import States
from vsr.inference.extra_inputs import Inputs
from vsr.inference.inputs import Download, one_behind
from vsr.inference.settings import AnyNetwork, Precision, Settings, Tiling, fast_precision
from vsr.inference.shortcuts import replacing
from vsr.inference.tiles import Partition
from vsr.interfaces import NetworkSpec, name_of
from vsr.interfaces.propagation import Step
from vsr.ops.graph_rules import obstacle_in
from vsr.utils.cuda_graphs import Graphs, kinds_of
from vsr.utils.levels import extremes_sum
from vsr.utils.precision import half_precision
from vsr.utils.torch_private import tree_leaves

log = logging.getLogger(__name__)

EAGER_CALLS = 8  # eager calls of one kind before it is captured as a graph; a capture costs several calls
MOST_COUNTED = 1000  # limit on the kinds of calls that are counted; every photo may have another size

SIDE = 128  # pixels; side of the crop on which the trial runs
FRAMES = 8  # frames of a clip in the trial, since the errors of a recurrent network add up
FLAT = 0.01  # a crop with a lower standard deviation, such as a black crop, is useless for a trial
LEVEL = 1 / 255
MEAN_ERROR = LEVEL / 8  # root mean square; it lowers a PSNR of 40 dB by 0.01 dB
LARGEST_ERROR = 2 * LEVEL
SMALL = 4 * SIDE**2  # a photo with fewer pixels is not worth a trial of its own

Trial = Callable[[Sequence[Inputs], Precision], Tensor]  # restores batches, and returns the result of the last one


class Replays:
    """Replays a runner's repeated calls as CUDA graphs: tiles, recurrent steps, or the steps of a window network."""

    def __init__(self, device: torch.device) -> None:
        self.graphs = Graphs(device, "--fast", is_alone=False)
        self._calls: Counter[Hashable] = Counter()
        self._is_inside = False

    @contextlib.contextmanager
    def of(self, twin: Any, *, by_windows: bool) -> Iterator[None]:
        """Replay the calls of a twin in this block.

        Args:
            by_windows: A ``FeatureCache`` runs the twin. It decides on the CPU which frames to extract.
        """
        steps = [module for module in twin.modules() if isinstance(module, Step)]
        with contextlib.ExitStack() as replaced:
            for step in steps:
                replaced.enter_context(replacing(step, "forward", functools.partial(self._step, step.forward)))
            names = [] if steps else ["forward"]
            if by_windows:
                names = ["extract", "reconstruct"]
            for name in names:
                replaced.enter_context(replacing(twin, name, self._replaying(getattr(twin, name), name)))
            yield

    def _replaying(self, method: Callable[..., Any], name: str) -> Callable[..., Any]:
        @functools.wraps(method, updated=())  # callers read the names of its arguments
        def replayed(*args: Any, **extras: Any) -> Any:
            return self._call(method, name, args, extras)

        return replayed

    def _step(self, forward: Callable[..., Any], method: Callable[..., Any], *args: Any) -> Any:
        """Call a ``Step``. The extra inputs of its frame are inputs of the graph."""
        extras: dict[str, Any] = {}
        if isinstance(method, functools.partial) and not method.args:
            extras, method = method.keywords, method.func

        def step(*args: Any, **extras: Any) -> Any:
            return forward(functools.partial(method, **extras) if extras else method, *args)

        return self._call(step, method, args, extras)

    def _call(self, function: Callable[..., Any], name: Hashable, args: tuple[Any, ...], extras: dict[str, Any]) -> Any:
        inputs = (args, extras)
        if self._is_inside or not self.graphs.is_on or not _is_plain(inputs):
            return function(*args, **extras)
        is_half, dtype = torch.is_autocast_enabled("cuda"), torch.get_autocast_dtype("cuda")
        key = (name, is_half and dtype)
        kind = (key, kinds_of(inputs))

        def without_cache(inputs: tuple[Any, Any]) -> Any:
            # The converted weights in autocast's cache are freed at the end of its block: a graph must not read them.
            with torch.autocast("cuda", dtype, enabled=is_half, cache_enabled=False):
                return function(*inputs[0], **inputs[1])

        self._is_inside = True
        try:
            if self._calls[kind] == EAGER_CALLS:
                return self.graphs.call(without_cache, inputs, key=key)
            outputs = function(*args, **extras)
        finally:
            self._is_inside = False
        if len(self._calls) > MOST_COUNTED:
            self._calls.clear()
        if tree_leaves(outputs):  # the ``encode`` of many networks computes nothing
            self._calls[kind] += 1
        if not _is_plain(outputs):
            self.graphs.give_up("the network returns other things than tensors on the GPU, in lists, tuples and dicts")
        return outputs


def _is_plain(tree: Any) -> bool:
    """Return whether all leaves are CUDA tensors or constants. A graph cannot copy tensors within other objects."""
    return all(
        leaf.is_cuda if isinstance(leaf, Tensor) else leaf is None or isinstance(leaf, int | float | str)
        for leaf in tree_leaves(tree)
    )


class Fast:
    """Chooses the half precision and the graphs of one runner on a GPU.

    Attributes:
        half: The half precision in use now; None: the precision of the settings.
        replays: The graphs that it uses now, if any.
        result_bits: The bit depth at which the caller saves the results. Half precision is too coarse for more than 8.
    """

    def __init__(self, network: AnyNetwork, spec: NetworkSpec, settings: Settings) -> None:
        self.half: Precision | None = None
        self.replays: Replays | None = None
        self.result_bits = 8
        self._network = network
        self._spec = spec
        self._settings = settings
        self._usual: Precision | None = None  # the precision without half; set at the first frame
        self._no_graph: str | None = None
        self._is_due = True
        self._has_tried = False
        self._frames: int | None = None
        self._logged: set[str] = set()

    def begin(self, frames: int | None = None) -> None:
        """Begin a segment, or a stream with this number of frames. The next batch gets a new trial."""
        self._is_due = True
        self._frames = frames

    def choose(self, inputs: Inputs, trial: Trial) -> None:
        """Choose the precision for this and later batches, once after each ``begin``, and log any new choice."""
        if not self._is_due:
            return
        x = inputs.lq
        self._is_due = False
        if not x.is_cuda:
            self._log(f"takes nothing, because the device is {x.device.type}")
            return
        if self._usual is None:
            self._start(x.device)
        no_half = self._obstacle_to_half(x)
        is_small = self._frames is not None and self._frames * x.shape[-2] * x.shape[-1] < SMALL
        if no_half or not self._settings.half:
            self.half = None
        elif is_small and self._has_tried:
            return
        else:
            no_half = self._try(inputs, trial)
        text = f"takes {self.half or self._usual}" + (", and CUDA graphs for calls that repeat" if self.replays else "")
        for what, reason in (("half precision", no_half), ("CUDA graph", self._no_graph)):
            if reason:
                text += f"; no {what}, because {reason}"
        self._log(text)

    def _start(self, device: torch.device) -> None:
        network, precision = self._network, self._settings.precision
        self._usual = fast_precision(network, device) if precision == "auto" else precision
        self._no_graph = _obstacle_to_graphs(network)
        if self._no_graph is None:
            self.replays = Replays(device)

    def _obstacle_to_half(self, x: Tensor) -> str | None:
        if not self._settings.half:
            return None
        if self._settings.exact:
            return "--exact asks for the network's own result"
        if self.result_bits > 8 or self._settings.unbounded:
            return "the result has more than 8 bits"
        if x.dtype != torch.float32:
            return f"the network is in {x.dtype}"
        if torch.cuda.get_device_capability(x.device) < (7, 0):
            return "this GPU is not faster in it"
        return None

    def _try(self, inputs: Inputs, trial: Trial) -> str | None:
        """Use the first half precision whose result agrees with float32. If none does, return the reason."""
        self.half = None
        part = _richest_part(inputs, self._spec)
        if part is None:
            self._is_due = True
            return "the frames are too flat for a trial so far"
        self._has_tried = True
        # float16 rounds eight times finer, and bfloat16 does not overflow.
        candidates: list[Precision] = ["float16"]
        if half_precision(part.lq.device) == "bfloat16":
            candidates.append("bfloat16")
        reference = _tried(trial, [part], "float32")
        if reference is None:
            return "the network fails on a part of the frames"
        if self._no_graph:  # unknown code may keep a state, which an overflow would corrupt permanently
            other = part.map_images(lambda image, _: image.flip(-1))
            if not _agree(_tried(trial, [other, part], "float32"), reference):
                return "its result depends on earlier calls"
        for precision in candidates:
            if _agree(_tried(trial, [part], precision), reference):
                self.half = precision
                return None
        return "it fails or changes the result in a trial"

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Compute eagerly, and in the precision of the settings, in this block."""
        taken = self.half, self.replays
        self.half = self.replays = None
        try:
            yield
        finally:
            self.half, self.replays = taken

    def free_graphs(self) -> bool:
        """Free the graphs because memory has run out; return whether they held any memory."""
        if self.replays is None or not self.replays.graphs.holds_memory:
            return False
        self.replays.graphs.give_up("the memory does not suffice for one")
        return True

    def without_overflow(
        self, attempt: Callable[[int], Iterator[Tensor]], states: States | None = None
    ) -> Iterator[Tensor]:
        """Yield restored frames. After an overflow, restore the remaining ones without half precision.

        Args:
            attempt: Gets the number of finished frames, and yields the remaining frames.
            states: The hidden states of the attempt. They are checked too, as an overflow would corrupt the next chunk.
        """
        done = 0
        # A frame waits for its check while the next one is computed.
        for frame, extremes in one_behind((frame, self._extremes(frame)) for frame in attempt(0)):
            if _has_overflowed(extremes):
                break
            done += 1
            yield frame
        else:
            of_states = [self._extremes(state) for state in states.of_this_chunk()] if states else []
            if not any(map(_has_overflowed, of_states)):
                return
        self._log(f"has overflowed in {self.half}, so it restores that frame and the next ones in {self._usual}")
        self.half = None
        if states:
            states.widen()
        yield from attempt(done)

    def _extremes(self, tensor: Tensor) -> Download | None:
        is_at_risk = self.half is not None and tensor.is_floating_point() and tensor.numel() > 0
        return Download(extremes_sum(tensor)) if is_at_risk else None

    def _log(self, text: str) -> None:
        if text not in self._logged:
            self._logged.add(text)
            log.info("--fast: %s %s", name_of(self._network), text)


def _obstacle_to_graphs(network: AnyNetwork) -> str | None:
    if not isinstance(network, nn.Module):
        return "it is no nn.Module"
    if type(network).__module__.startswith("vsr.models."):  # a wrapper, which the user cannot mark as replayable
        return "a replay would skip the code of its model class"
    return obstacle_in(network)


def _has_overflowed(extremes: Download | None) -> bool:
    return extremes is not None and not extremes.result().isfinite()


def _richest_part(inputs: Inputs, spec: NetworkSpec) -> Inputs | None:
    """Return the part of a batch with the most contrast, in a size that the network takes; None if all is flat."""
    x = inputs.lq
    cell = [min(side, size) for side, size in zip(spec.fixed_size or (SIDE, SIDE), x.shape[-2:], strict=True)]
    brightness = x.mean(-3).flatten(0, -3)
    variances = (F.avg_pool2d(brightness.square(), cell) - F.avg_pool2d(brightness, cell).square()).cpu()
    if not variances.max() >= FLAT**2:  # also if NaN
        return None
    frame, row, column = map(int, torch.unravel_index(variances.argmax(), variances.shape))

    def cropped(image: Tensor, factor: int) -> Tensor:
        height, width = (factor * side for side in cell)
        return image[..., row * height : (row + 1) * height, column * width : (column + 1) * width].contiguous()

    part = inputs.map_images(cropped)
    if spec.temporal == "clip" and len(x) == 1:
        first = max(0, min(frame, x.shape[1] - FRAMES))
        part = Inputs.stack(part.sample(0).unbind()[first : first + FRAMES]).as_batch()
    [(_, padded)] = Partition(tuple(cell), spec, Tiling(), self_ensemble=False).cut(part)
    return padded


def _tried(trial: Trial, batches: Sequence[Inputs], precision: Precision) -> Tensor | None:
    try:
        with torch.random.fork_rng([batches[0].lq.device]):  # each precision, and the job, get the same random numbers
            return trial(batches, precision).float()
    # For example, an operator lacks half precision. The real run raises any other error again.
    except Exception as error:
        log.debug("--fast: the trial in %s has failed: %s", precision, error)
        return None


def _agree(result: Tensor | None, reference: Tensor) -> bool:
    if result is None:
        return False
    errors = (result - reference).abs()
    return bool((errors.square().mean() <= MEAN_ERROR**2) & (errors.max() <= LARGEST_ERROR))
