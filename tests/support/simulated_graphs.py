"""Streams, the generator and CUDA graphs of the simulated device in ``second_device.py``, under the rules of CUDA.

- A capture changes no tensor and draws nothing, and the tensors that it makes hold rubbish until a replay.
- It fails at a wait, an upload, an exchange, a use of the generator's state, and an optimiser that is not capturable.
  A wait spoils it: the next operator raises the error again, and nothing can draw until another capture has ended.
- Work on another stream is not recorded.
- A replay runs the recorded operators with the recorded numbers on the recorded memory, and no Python. Memory that has
  been freed since holds rubbish. So do, afterwards, the tensors of later captures in the same pool.
"""

import contextlib
import itertools
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor
from torch.utils._python_dispatch import _disable_current_modes
from torch.utils._pytree import tree_leaves, tree_map_only

RUBBISH = 0xFF  # in each byte: NaN in all floating types
_Generator = torch.Generator


class Stream:
    """All streams compute at once, so they only have an identity."""

    def __init__(self, *_: Any, **__: Any) -> None:
        self.wait_stream = self.wait_event = lambda _: None


@dataclass(frozen=True)
class _Place:
    """Where a tensor lay during a capture."""

    memory: int
    dtype: torch.dtype
    layout: tuple[Any, Any, int]  # shape, strides, offset
    is_conjugate: bool

    def within(self, storage: torch.UntypedStorage) -> Tensor:
        shape, strides, offset = self.layout
        tensor = torch.empty(0, dtype=self.dtype).set_(storage, offset, shape, strides)
        return tensor.conj() if self.is_conjugate else tensor


class Graph:
    """``torch.cuda.CUDAGraph``. It holds no tensor: it knows only addresses."""

    runtime: "Runtime"

    def __init__(self) -> None:
        self.calls: list[tuple[Callable[..., Any], Any, list[_Place | None]]] = []
        self._memories: list[tuple[weakref.ref[torch.UntypedStorage], int]] = []  # with their sizes
        self._numbers: dict[int, int] = {}  # of the memories, by their addresses
        self._own: list[int] = []  # made during the capture
        self._before: list[tuple[weakref.ref[torch.UntypedStorage], torch.UntypedStorage]] = []
        self._extra = 0  # bytes by which it has enlarged its pool
        self.is_spoilt = False

    def capture_begin(self, pool: Any = None, **_: Any) -> None:
        runtime = self.runtime
        assert runtime.stream is not runtime.default_stream, "CUDA graphs must be captured on a non-default stream"
        if pool in runtime.pools and not runtime.pools[pool]:
            raise RuntimeError("the pool has ended with its last graph")
        self._pool = runtime.pools.setdefault(pool or runtime.new_pool(), weakref.WeakValueDictionary())
        self._order = next(runtime.numbers)
        self._pool[self._order] = self
        self.stream = runtime.stream
        self._drawn = runtime.generator.get_state()
        self._peak = runtime.device.peak
        runtime.device.peak = runtime.device.allocated
        runtime.capture = self

    def capture_end(self) -> None:
        runtime, device = self.runtime, self.runtime.device
        runtime.capture = None
        runtime.generator.set_state(self._drawn)
        with _disable_current_modes():
            for reference, values in self._before:
                if (storage := reference()) is not None:
                    storage.copy_(values)
            self._before.clear()
            self._spoil_own()
        temporary = device.peak - device.allocated  # the pool keeps what these tensors took
        device.peak = max(self._peak, device.peak)
        self._extra = extra = max(0, temporary - sum(graph._extra for graph in self._pool.values()))
        device.allocated += extra
        weakref.finalize(self, lambda: setattr(device, "allocated", device.allocated - extra))
        runtime.cannot_draw = runtime.has_error = self.is_spoilt
        if self.is_spoilt:
            raise RuntimeError("CUDA error: operation failed due to a previous error during capture")

    def record(self, function: Callable[..., Any], arguments: Any, on_device: set[int]) -> Any:
        """Return ``function(*arguments)``, and record it; ``on_device`` has the ids of its tensors that are there."""

        def place_or_value(tensor: Tensor) -> Any:
            return self._place(tensor, is_new=False) if id(tensor) in on_device else tensor.clone()

        recorded = tree_map_only(Tensor, place_or_value, arguments)
        result = function(*arguments)
        made = [
            self._place(leaf, is_new=True) if isinstance(leaf, Tensor) and not self._knows(leaf) else None
            for leaf in tree_leaves(result)
        ]
        self.calls.append((function, recorded, made))
        return result

    def _knows(self, tensor: Tensor) -> bool:
        storage = tensor.untyped_storage()
        number = self._numbers.get(storage._cdata)
        return number is not None and self._memories[number][0]() is storage

    def _place(self, tensor: Tensor, *, is_new: bool) -> _Place:
        storage = tensor.untyped_storage()
        if not self._knows(tensor):
            self._numbers[storage._cdata] = len(self._memories)
            if is_new:
                self._own.append(len(self._memories))
            else:
                self._before.append((weakref.ref(storage), storage.clone()))
            self._memories.append((weakref.ref(storage), storage.nbytes()))
        layout = tuple(tensor.shape), tensor.stride(), tensor.storage_offset()
        return _Place(self._numbers[storage._cdata], tensor.dtype, layout, tensor.is_conj())

    def _spoil_own(self) -> None:
        for number in self._own:
            if (storage := self._memories[number][0]()) is not None:
                storage.fill_(RUBBISH)

    def replay(self) -> None:
        self.runtime.device.counts.launches["graph"] += 1
        with _disable_current_modes(), torch.no_grad():
            for later in [graph for order, graph in self._pool.items() if order > self._order]:
                later._spoil_own()
            storages = [reference() for reference, _ in self._memories]

            def tensor_at(place: _Place) -> Tensor:
                if storages[place.memory] is None:
                    storages[place.memory] = torch.UntypedStorage(self._memories[place.memory][1]).fill_(RUBBISH)
                return place.within(storages[place.memory])

            for function, arguments, made in self.calls:
                result = function(*tree_map_only(_Place, tensor_at, arguments))
                for place, leaf in zip(made, tree_leaves(result), strict=True):
                    if place is not None:
                        tensor_at(place).copy_(leaf)


class Runtime:
    """The state of CUDA that a capture depends on. ``install`` puts it in the place of PyTorch's functions."""

    def __init__(self, device: Any) -> None:
        self.device = device
        self.stream = self.default_stream = Stream()
        self.generator = _Generator()
        self.capture: Graph | None = None
        self.pools: dict[Any, weakref.WeakValueDictionary[int, Graph]] = {}
        self.numbers = itertools.count()
        self.sync_debug_mode: int | str = 0
        self.has_error = self.cannot_draw = False

    def new_pool(self) -> tuple[int, int]:
        return 0, next(self.numbers)

    @property
    def is_capturing(self) -> bool:
        return self.capture is not None and self.capture.stream is self.stream

    def launch(self, function: Callable[..., Any], arguments: Any, on_device: set[int], *, draws: bool) -> Any:
        """Compute an operator of the device; a capture also records it."""
        if self.has_error:
            self.has_error = False
            raise RuntimeError("CUDA error: operation failed due to a previous error during capture")
        if draws and self.cannot_draw and not self.is_capturing:
            raise RuntimeError("Offset increment outside graph capture encountered unexpectedly.")
        function = self._drawing(function) if draws else function
        if self.capture is None or not self.is_capturing:
            return function(*arguments)
        return self.capture.record(function, arguments, on_device)

    def _drawing(self, function: Callable[..., Any]) -> Callable[..., Any]:
        def draw(*arguments: Any) -> Any:
            of_host = torch.get_rng_state()
            torch.set_rng_state(self.generator.get_state())
            try:
                return function(*arguments)
            finally:
                self.generator.set_state(torch.get_rng_state())
                torch.set_rng_state(of_host)

        return draw

    def before_wait(self, why: str) -> None:
        if self.sync_debug_mode == "error" and why != "synchronize":
            raise RuntimeError("called a synchronizing CUDA operation")
        if self.capture is not None:
            self.capture.is_spoilt = True
            raise RuntimeError("CUDA error: operation not permitted when stream is capturing")

    def refuse_in_capture(self, what: str) -> None:
        if self.is_capturing:
            raise RuntimeError(f"Cannot {what} during CUDA graph capture")

    @contextlib.contextmanager
    def on_stream(self, stream: Stream) -> Iterator[None]:
        before, self.stream = self.stream, stream
        try:
            yield
        finally:
            self.stream = before

    def install(self) -> None:
        def of_generator(method: str) -> Callable[..., Any]:
            def call(*arguments: Any, **_: Any) -> Any:
                self.refuse_in_capture("use the state of the generator")
                return getattr(self.generator, method)(*arguments[: method != "get_state"])

            return call

        def check_capturable(optimizer: torch.optim.Optimizer) -> None:
            if not all(group["capturable"] for group in optimizer.param_groups):
                self.refuse_in_capture("step an optimiser whose capturable is False")

        Graph.runtime = self
        seed, get_state, set_state = map(of_generator, ("manual_seed", "get_state", "set_state"))
        replaced = {
            "Stream": Stream,
            "stream": self.on_stream,
            "current_stream": lambda device=None: self.stream,
            "default_stream": lambda device=None: self.default_stream,
            "CUDAGraph": Graph,
            "graph_pool_handle": self.new_pool,
            "is_current_stream_capturing": lambda: self.is_capturing,
            "get_sync_debug_mode": lambda: self.sync_debug_mode,
            "set_sync_debug_mode": lambda mode: setattr(self, "sync_debug_mode", mode),
            "manual_seed": seed,
            "manual_seed_all": seed,
            "get_rng_state": get_state,
            "set_rng_state": set_state,
            "get_rng_state_all": lambda: [get_state()],
            "set_rng_state_all": lambda states: list(map(set_state, states)),
            "_initialized": True,  # else activation checkpointing would not keep the generator's state
        }
        for name, value in replaced.items():
            setattr(torch.cuda, name, value)
        torch._C._host_emptyCache = lambda: None  # PyTorch's own ``torch.cuda.graph`` calls it
        torch.optim.Optimizer._accelerator_graph_capture_health_check = check_capturable
