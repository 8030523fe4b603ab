"""Sizes at which a network changes its computation. A trace holds only the branches that its own input has taken."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import sympy
import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.export import ExportedProgram

from vsr.ops.fast_paths import is_hooked
from vsr.ops.twins import with_weights
from vsr.utils import torch_private

SHORTEST_SIDE = 64
LONGEST_SIDE = 8192
GROWTH = 1.3  # from one side that is tried to the next
LOCAL_POOLING = "vsr.archs.local.LocalAvgPool2d"  # by its name, because this package must not import the networks

Size = tuple[int, int]


class Turn(NamedTuple):
    """An input size for which the network computes in another way than in the trace.

    Args:
        size: (height, width).
        condition: What holds in the trace, but not for this size, such as 'width <= 384'.
    """

    size: Size
    condition: str


def turns_of(program: ExportedProgram, valid: Callable[[int], int]) -> list[Turn]:
    """Return sizes that together violate each condition that the tracer has assumed, as far as any size does.

    Args:
        program: A trace whose first input has a dynamic height and width.
        valid: Rounds a side up to one that the export accepts.
    """
    series = _series_of_sizes(valid)
    turns: list[Turn] = []
    for guard in _guards_of(program):
        if any(guard.fails_for(turn.size) for turn in turns):
            continue
        found = [size for sizes in series if (size := _clear_violation(sizes, guard.fails_for))]
        if found:
            turns.append(Turn(min(found, key=math.prod), str(guard)))
    return turns


class _Side(NamedTuple):
    """The meaning of a symbol of the tracer: the height (axis 0) or the width (1), divided by ``factor``."""

    axis: int
    factor: int

    def __str__(self) -> str:
        name = ("height", "width")[self.axis]
        return name if self.factor == 1 else f"({name}/{self.factor})"


class _Guard(NamedTuple):
    """A condition that the tracer has assumed, as an expression of sympy, and the meanings of its symbols."""

    expression: Any
    sides: Mapping[sympy.Symbol, _Side]

    def fails_for(self, size: Size) -> bool:
        values = {symbol: sympy.Integer(size[side.axis] // side.factor) for symbol, side in self.sides.items()}
        return not self.expression.xreplace(values)

    def __str__(self) -> str:
        names = {symbol: sympy.Symbol(str(side), integer=True) for symbol, side in self.sides.items()}
        return str(self.expression.xreplace(names))


def _guards_of(program: ExportedProgram) -> Iterator[_Guard]:
    """Yield the conditions of a trace on the height and the width of its first input."""
    inputs = [
        node.meta["val"]
        for node in program.graph.nodes
        if node.op == "placeholder" and node.name in program.graph_signature.user_inputs
    ]
    frame = inputs[0].shape[-2:]
    sides, batches = {}, {}
    for x in inputs:
        for axis, length in enumerate(x.shape, 2 - x.dim()):  # the height has the axis 0
            if not isinstance(length, torch.SymInt):
                continue
            node = length.node
            for expression in torch_private.expressions_of(node):  # the second may be 4 * symbol
                factor, symbol = expression.as_coeff_Mul()
                if axis < 0 or x.dim() < 3:
                    batches[symbol] = sympy.Integer(node.hint)
                elif node.hint == frame[axis].node.hint:
                    sides[symbol] = _Side(axis, int(factor))
    shapes = frame[0].node.shape_env
    asserted = [each for group in shapes.deferred_runtime_asserts.values() for each in group]
    for expression in dict.fromkeys(each.expr.xreplace(batches) for each in (*shapes.guards, *asserted)):
        symbols: set[sympy.Symbol] = getattr(expression, "free_symbols", set())
        if symbols and symbols <= sides.keys():
            yield _Guard(expression, sides)


def _series_of_sizes(valid: Callable[[int], int]) -> list[list[Size]]:
    """Return growing wide strips, tall strips and squares. Strips are cheap, squares have the most pixels."""
    count = math.ceil(math.log(LONGEST_SIDE / SHORTEST_SIDE, GROWTH))
    sides = list(dict.fromkeys(valid(round(SHORTEST_SIDE * GROWTH**i)) for i in range(count + 1)))
    return [
        [(sides[0], side) for side in sides],
        [(side, sides[0]) for side in sides],
        [(side, side) for side in sides],
    ]


def _clear_violation(sizes: Sequence[Size], violates: Callable[[Size], bool]) -> Size | None:
    """Return the first size that violates a condition, or the next one: just beyond a limit, results differ little."""
    for size, larger in zip(sizes, [*sizes[1:], sizes[-1]], strict=True):
        if violates(size):
            is_limit = size != sizes[0] and violates(larger)
            return larger if is_limit else size
    return None


class AnySizePool(nn.Module):
    """The exact local pooling of ``vsr.archs.local`` without a condition on the size; it keeps the shape."""

    def __init__(self, window: Size) -> None:
        super().__init__()
        self.window = window

    def forward(self, x: Tensor) -> Tensor:
        means = x.to(torch.promote_types(x.dtype, torch.float32))
        for axis, window in ((3, self.window[1]), (2, self.window[0])):
            side = x.shape[axis]
            places = torch.arange(side, device=x.device)
            stop = (places - (window - 1) // 2).clamp(min=0).add(window).clamp(max=side)
            start = (stop - window).clamp(min=0)
            sums = F.pad(means.cumsum(axis), (1, 0) if axis == 3 else (0, 0, 1, 0))
            count = stop - start if axis == 3 else (stop - start)[:, None]
            means = (sums.index_select(axis, stop) - sums.index_select(axis, start)) / count
        return means.to(x.dtype)


def pooled_for_any_size(network: nn.Module, valid: Callable[[int], int]) -> tuple[nn.Module, list[Turn]]:
    """Return a copy that shares the weights and has ``AnySizePool``, and a size at which to check that.

    A network without local pooling is returned as it is, and so is one with hooks, which would get the copied layers.
    """
    pools: dict[str, Any] = {name: layer for name, layer in network.named_modules() if _pools_locally(layer)}
    if not pools or any(map(is_hooked, network.modules())):
        return network, []
    copied = with_weights(network, lambda weight: weight)
    for name, pool in pools.items():
        copied.set_submodule(name, AnySizePool(pool.window))
    height, width = (max(pool.window[axis] for pool in pools.values()) for axis in (0, 1))
    size = (valid(round(GROWTH * height)), valid(round(GROWTH * width)))
    return copied, [Turn(size, f"height <= {height} and width <= {width}")]


def _pools_locally(layer: Any) -> bool:
    kind = type(layer)
    return f"{kind.__module__}.{kind.__qualname__}" == LOCAL_POOLING and layer.max_stride is None
