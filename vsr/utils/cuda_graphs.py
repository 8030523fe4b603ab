"""Replay a function of tensors as a CUDA graph: one launch instead of thousands, and no Python.

A graph repeats the recorded operators, with the recorded scalars, on the recorded memory. So every value that changes
must be a tensor or part of the key. The function must update its state in place, and never synchronise with the GPU.
"""

import contextlib
import functools
import gc
import logging
import random
import warnings
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, NoReturn, TypeVar

import numpy as np
import torch
from torch import Tensor

from vsr.utils.breakpoints import replacing_breakpoints
from vsr.utils.torch_private import foreach_copy_, tree_flatten, tree_leaves, tree_unflatten

log = logging.getLogger(__name__)

Inputs = TypeVar("Inputs")
Outputs = TypeVar("Outputs")
Constants = dict[Hashable, Any]

MOST_KEYS = 64  # with more distinct keys and input shapes, captures would take most of the time
MARGIN = 10  # a replay's error may be this many times the difference between two eager calls
ROUNDING = 1e-5  # extra tolerance, relative to a tensor's norm, because two eager calls may agree exactly by chance

_constants: ContextVar[Constants | None] = ContextVar("constants", default=None)


def cached_constants(size: int) -> Callable[[Callable[..., Outputs]], Callable[..., Outputs]]:
    """Like ``lru_cache``, for functions that build tensors. A graph keeps the tensors it reads, even after eviction."""

    def decorate(make: Callable[..., Outputs]) -> Callable[..., Outputs]:
        cached = functools.lru_cache(size)(make)

        @functools.wraps(cached, assigned=(*functools.WRAPPER_ASSIGNMENTS, "cache_clear"))
        def constant(*arguments: Hashable) -> Any:
            kept = _constants.get()
            if kept is None:
                return cached(*arguments)
            if (make, arguments) not in kept:
                kept[make, arguments] = cached(*arguments)
            return kept[make, arguments]

        return constant

    return decorate


def is_capturing() -> bool:
    """Return whether a CUDA graph is being captured, so that operators are recorded but not run."""
    return torch.cuda.is_available() and torch.cuda.is_current_stream_capturing()


@dataclass(frozen=True)
class _Recording:
    """A graph, with the tensors that it reads and those that it returns."""

    graph: torch.cuda.CUDAGraph
    inputs: list[Tensor]
    outputs: Any

    def replay(self, inputs: Any) -> Any:
        if self.inputs:
            foreach_copy_(self.inputs, _tensors_in(inputs))
        self.graph.replay()
        return _copy(self.outputs)  # the next replay of any graph in the pool may overwrite them


@dataclass
class _Way:
    """One way of calling a function: a key, and the shapes of the inputs."""

    constants: Constants = field(default_factory=dict)
    is_compared: bool = False
    recording: _Recording | None = None


class Graphs:
    """Runs functions eagerly at first, then as one CUDA graph per key and input shapes. All graphs share a memory pool.

    The first call lets PyTorch choose its algorithms and create its state. The second captures a graph, and compares
    its replay with two eager calls. If anything fails, all later calls are eager, and a warning gives the reason.

    Args:
        option: Name of the option that enabled graphs, for that warning.
        is_alone: No other thread synchronises with the GPU. Only then can PyTorch's sync debug mode, which affects the
            whole process, detect a synchronisation before it breaks a capture.
    """

    def __init__(self, device: torch.device, option: str, *, is_alone: bool = True) -> None:
        self.is_on = True
        self._device = device
        self._option = option
        self._without_waiting = _without_waiting if is_alone else contextlib.nullcontext
        self._stream = torch.cuda.Stream(device)  # type: ignore[no-untyped-call]
        self._pool = torch.cuda.graph_pool_handle()
        self._ways: dict[Hashable, _Way] = {}

    def call(
        self,
        function: Callable[[Inputs], Outputs],
        inputs: Inputs,
        *,
        key: Hashable = (),
        state: Callable[[], Sequence[Tensor]] = tuple,
    ) -> Outputs:
        """Return ``function(inputs)``.

        Args:
            inputs: Tensors on the device and hashable values, nested in lists, tuples and dicts. Outputs likewise.
            key: Any other value that decides which operators the function calls.
            state: Returns the tensors that the function changes in place.
        """
        if not self.is_on:
            return function(inputs)
        key = (key, kinds_of(inputs))
        way = self._ways.get(key)
        if way is None:
            return self._first_call(function, inputs, key)
        if not way.is_compared:
            return self._compared_call(function, inputs, way, state())
        if way.recording is None:
            try:
                way.recording = self._capture(function, inputs, way)
            except RuntimeError as error:  # a capture has changed nothing
                self.give_up(_cause_of(error))
        return function(inputs) if way.recording is None else way.recording.replay(inputs)

    @property
    def holds_memory(self) -> bool:
        """Whether a captured graph holds VRAM, which eager code cannot use."""
        return any(way.recording for way in self._ways.values())

    def free(self) -> None:
        """Release the VRAM of the graphs for eager code. Each graph is captured again at its next call."""
        if not self.holds_memory:
            return
        for way in self._ways.values():
            way.recording = None
        self._pool = torch.cuda.graph_pool_handle()  # a pool ends with its last graph
        torch.cuda.empty_cache()

    def forget(self) -> None:
        """Discard all graphs and start over. Call this when the functions will use other tensors than before."""
        self.free()
        self._ways.clear()

    def give_up(self, cause: str) -> None:
        """Call all functions eagerly from now on."""
        if self.is_on:
            log.warning("%s: continues without a CUDA graph, because %s", self._option, cause)
        self.is_on = False
        self.forget()

    def _first_call(self, function: Callable[[Inputs], Outputs], inputs: Inputs, key: Hashable) -> Outputs:
        if len(self._ways) == MOST_KEYS:
            self.give_up(f"it would need more than {MOST_KEYS}: do the sizes change all the time?")
            return function(inputs)
        self.free()
        way = _Way()
        with self._aside(way):
            outputs = function(inputs)
        self._ways[key] = way
        return outputs

    def _compared_call(
        self, function: Callable[[Inputs], Outputs], inputs: Inputs, way: _Way, state: Sequence[Tensor]
    ) -> Outputs:
        """Capture a graph, and keep it if its replay agrees with eager calls; the function takes effect only once."""
        self.free()
        before: _Snapshot | None = None
        try:
            before = _Snapshot(state, self._device)
            with replacing_breakpoints(_refuse_breakpoint):
                return self._try(function, inputs, way, before)
        except Exception as error:  # the eager call below raises the function's own errors again
            cause = _cause_of(error)
        self.give_up(cause)
        if before is not None:
            before.restore()
        return function(inputs)

    def _try(self, function: Callable[[Inputs], Outputs], inputs: Inputs, way: _Way, before: "_Snapshot") -> Outputs:
        """Raise RuntimeError unless a replay does what an eager call does."""
        with self._aside(way), self._without_waiting():
            outputs = function(_copy(inputs))
        if _random_state_of_host() != before.of_host:
            raise _UnfitError("its code draws random numbers on the host, which a replay would repeat")
        eager = _copy([*_tensors_in(outputs), *before.state])
        if not _are_finite(eager):  # nothing can be compared with an overflow; the next call tries again
            return outputs
        drawn = torch.cuda.get_rng_state(self._device)

        before.restore()
        with self._aside(way):
            again = function(_copy(inputs))
        spread = _distances([*_tensors_in(again), *before.state], eager)

        before.restore()
        recording = self._capture(function, inputs, way)
        replayed: Outputs = recording.replay(inputs)
        distances = _distances([*_tensors_in(replayed), *before.state], eager)
        allowed = MARGIN * spread.clamp(min=spread.quantile(0.9)) + ROUNDING
        if not torch.equal(torch.cuda.get_rng_state(self._device), drawn):
            raise _UnfitError("a replay draws other random numbers, as it does for dropout in a recomputed block")
        if not (distances <= allowed).all():
            raise _UnfitError(f"a replay differs from the eager result, by {distances.max():.2g} of a tensor's norm")
        way.is_compared = True
        way.recording = recording
        return replayed

    def _capture(self, function: Callable[[Any], Any], inputs: Any, way: _Way) -> _Recording:
        fixed_inputs = _copy(inputs)
        given = _tensors_in(fixed_inputs)
        graph = torch.cuda.CUDAGraph()
        gc.collect()  # a graph that is destroyed during a capture would spoil it
        with self._aside(way):
            try:
                with self._capturing(graph, self._pool), self._without_waiting():
                    outputs = function(fixed_inputs)
            except Exception:
                self._recover()
                raise
        return _Recording(graph, given, outputs)

    def _capturing(self, graph: torch.cuda.CUDAGraph, pool: Any) -> contextlib.AbstractContextManager[None]:
        # Other threads, such as the one that pins a loader's batches, go on calling CUDA.
        return torch.cuda.graph(graph, pool=pool, stream=self._stream, capture_error_mode="thread_local")

    def _recover(self) -> None:
        """After a failed capture, clear CUDA's pending error and take the random generator out of capture mode."""
        with contextlib.suppress(RuntimeError):
            torch.zeros((), device=self._device)
        with contextlib.suppress(RuntimeError), self._capturing(torch.cuda.CUDAGraph(), None):
            torch.zeros((), device=self._device)

    @contextlib.contextmanager
    def _aside(self, way: _Way) -> Iterator[None]:
        """Run the block on the capture stream. A capture needs workspaces and autograd nodes created on that stream."""
        usual = torch.cuda.current_stream(self._device)
        self._stream.wait_stream(usual)
        token = _constants.set(way.constants)
        try:
            with torch.cuda.stream(self._stream):
                yield
        finally:
            _constants.reset(token)
            usual.wait_stream(self._stream)


class _UnfitError(RuntimeError):
    """A function runs, but its replay would not do the same."""


def _refuse_breakpoint() -> NoReturn:
    raise _UnfitError("its code has a breakpoint, at which a replay would not stop")


def _cause_of(error: BaseException) -> str:
    if isinstance(error, _UnfitError):
        return str(error)
    while error.__context__ is not None:  # ending a broken capture raises a second error; find the first
        error = error.__context__
    if isinstance(error, torch.OutOfMemoryError):
        return "the memory does not suffice for one"
    first_line = str(error).partition("\n")[0]
    if "synchroniz" in first_line:
        return "its code waits for the GPU, as item(), cpu() and an upload do"
    return f"its capture has failed: {first_line}"


@contextlib.contextmanager
def _without_waiting() -> Iterator[None]:
    """Make PyTorch raise an error at any synchronisation with the GPU, before it can break a capture."""
    before = torch.cuda.get_sync_debug_mode()
    with warnings.catch_warnings(action="ignore"):  # PyTorch warns that this mode is a prototype
        torch.cuda.set_sync_debug_mode("error")
    try:
        yield
    finally:
        torch.cuda.set_sync_debug_mode(before)


class _Snapshot:
    """The values of some tensors and the states of the generators, at one moment."""

    def __init__(self, state: Sequence[Tensor], device: torch.device) -> None:
        self.state = [tensor.detach() for tensor in state]
        self.of_host = _random_state_of_host()
        self._values = _copy(self.state)
        self._device = device
        self._of_device = torch.cuda.get_rng_state(device)
        self._generators = random.getstate(), np.random.get_state(), torch.get_rng_state()  # noqa: NPY002

    def restore(self) -> None:
        if self.state:
            foreach_copy_(self.state, self._values)
        torch.cuda.set_rng_state(self._of_device, self._device)
        of_python, of_numpy, of_torch = self._generators
        random.setstate(of_python)
        np.random.set_state(of_numpy)  # noqa: NPY002
        torch.set_rng_state(of_torch)


def _random_state_of_host() -> Hashable:
    _, keys, *position = np.random.get_state()  # noqa: NPY002
    return random.getstate(), np.asarray(keys).tobytes(), *position, torch.get_rng_state().numpy().tobytes()


def kinds_of(inputs: Any) -> Hashable:
    """Return the signature that inputs must have in common to share a graph: everything but their tensors' values."""
    leaves, layout = tree_flatten(inputs)
    return repr(layout), *map(_kind_of, leaves)


def _kind_of(leaf: Any) -> Hashable:
    if not isinstance(leaf, Tensor):
        return leaf
    # Ignore the strides of axes of size 1. They have no effect, but vary with the length of a frame's clip.
    strides = tuple(stride for size, stride in zip(leaf.shape, leaf.stride(), strict=True) if size > 1)
    return leaf.shape, strides, leaf.dtype


def _tensors_in(tree: Any) -> list[Tensor]:
    return [leaf for leaf in tree_leaves(tree) if isinstance(leaf, Tensor)]


def _copy(tree: Any) -> Any:
    """Copy nested lists, tuples and dicts with their tensors. One ``foreach`` call copies all tensors."""
    leaves, layout = tree_flatten(tree)
    copies = [torch.empty_like(leaf) if isinstance(leaf, Tensor) else leaf for leaf in leaves]
    if tensors := _tensors_in(leaves):
        foreach_copy_(_tensors_in(copies), tensors)
    return tree_unflatten(copies, layout)


def _are_finite(tensors: Sequence[Tensor]) -> bool:
    """Return whether no value is NaN or +inf. -inf is allowed, because attention masks contain it."""
    largest = [tensor.max().float() for tensor in tensors if tensor.is_floating_point() and tensor.numel()]
    return not largest or bool(torch.stack(largest).max() < torch.inf)


def _distances(tensors: Sequence[Tensor], references: Sequence[Tensor]) -> Tensor:
    """Return how far each tensor is from its reference, relative to the reference's norm; on the CPU."""
    distances = []
    for tensor, reference in zip(tensors, references, strict=True):
        exact = torch.promote_types(reference.dtype, torch.float32)
        value, wanted = (torch.where(each == -torch.inf, 0, each).to(exact) for each in (tensor, reference))
        distances.append(((value - wanted).norm() / (wanted.norm() + 1e-30)).float())
    return torch.stack(distances).cpu()
