"""The inputs with which a network is exported and checked, and their dynamic axes.

A trace records only the branches that its example input takes. So this file first finds the sizes at which a network
takes another branch, as at ``if width <= 384``. Such a size is a ``Turn``. ``Form`` and ``FreeForm`` describe inputs.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from numbers import Real
from typing import Any, NamedTuple

import sympy
import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.export import Dim, ExportedProgram

from vsr.interfaces import NetworkSpec, example_extras, size_factor, spec_of
from vsr.ops.fast_paths import is_hooked
from vsr.ops.twins import with_weights
from vsr.utils import torch_private

SHORTEST_SIDE = 64
LONGEST_SIDE = 8192
GROWTH = 1.3  # ratio between consecutive sides that are tried
LOCAL_POOLING = "vsr.archs.local.LocalAvgPool2d"  # by its name, because this package must not import the networks

Size = tuple[int, int]

AXES = ("batch", "size")
TRACED = (1083, 1923)  # the size at which a ``FreeForm`` is traced
CHECKED = ((64, 128), (77, 50))  # the sizes at which it is checked: one that needs no padding, and one that does
MOST_CHECKED_PIXELS = 1 << 20  # a larger frame may take minutes and all memory


class Turn(NamedTuple):
    """An input size at which the network takes another branch than in the trace.

    Args:
        size: (height, width).
        condition: The guard that holds in the trace but fails for this size, such as 'width <= 384'.
    """

    size: Size
    condition: str


def turns_of(program: ExportedProgram, valid: Callable[[int], int]) -> list[Turn]:
    """Return input sizes that together violate every guard of the trace that some tried size can violate.

    Args:
        program: A trace whose first input has a dynamic height and width.
        valid: Rounds a side up to a length that the export accepts.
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
        for axis, length in enumerate(x.shape, 2 - x.dim()):  # count the axes so that the height is axis 0
            if not isinstance(length, torch.SymInt):
                continue
            node = length.node
            for expression in torch_private.expressions_of(node):  # the second expression may be 4 * symbol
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
    """Return the first size that violates a guard. Prefer the next size: just past a limit, results differ little."""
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
    """Return a weight-sharing copy with ``AnySizePool`` as its local pooling, and a size at which to check it.

    A network without local pooling is returned unchanged. So is a network with hooks, which would see the copies.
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


class Form:
    """The shapes of a network's inputs, and their dynamic axes. Its extra inputs follow the frames, in their order."""

    input_names: Sequence[str] | None = None  # None: as the exporter chooses
    output_names: Sequence[str] | None = None
    advice = "Remove these from dynamic"  # the error's advice if tracing with dynamic axes fails

    def __init__(
        self,
        network: nn.Module,
        size: Sequence[int],
        batch: int,
        num_frame: int | None,
        channels: int | None,
        dynamic: Sequence[str],
    ) -> None:
        unknown = [axis for axis in dynamic if axis not in AXES]
        if unknown:
            raise ValueError(
                f"dynamic: expected {' and '.join(AXES)}, got {', '.join(unknown)}. The number of frames is fixed."
            )
        self.network = network
        self.name = type(network).__name__
        self.spec = spec = spec_of(network)
        if len(size) != 2 or any(side != spec.valid_side(side) for side in size):
            raise ValueError(
                f"size: expected (height, width) of multiples of {spec.size_multiple}, {spec.min_size} or more, "
                f"got {tuple(size)}."
            )
        self.size = (size[0], size[1])
        self.dynamic = tuple(dynamic)
        self.batch = max(batch, 2) if "batch" in dynamic else batch  # a trace with batch size 1 is only valid for 1
        self.frames = _time_axis(spec, num_frame)
        self.channels = channels or spec.input_channels
        self.count = 2 if spec.kind == "flow" else 1  # number of inputs that are pictures
        self.step = 0  # step of dynamic sides; 0: they are fixed
        self.turns: list[Turn] = []  # filled in during tracing

    @property
    def argument_names(self) -> list[str]:
        return ["x", *(f"x_{i}" for i in range(1, self.count)), *self.spec.extra_inputs]

    def tensors(self, size: Sequence[int] | None = None, *, more: int = 0) -> tuple[Tensor, ...]:
        """Return random inputs of the form's size or of another one, with ``more`` extra samples."""
        parameter = next(self.network.parameters(), torch.empty(0))
        draw = torch.Generator().manual_seed(0)
        shape = (self.batch + more, *self.frames, self.channels, *(size or self.size))
        pictures = [torch.rand(shape, generator=draw).to(parameter) for _ in range(self.count)]
        return (*pictures, *self.extras(pictures[0]))

    def extras(self, x: Tensor) -> list[Tensor]:
        """Return examples of the extra inputs for x; a number becomes a tensor with one value per sample."""
        examples = example_extras(self.network, x)
        extras = []
        for name in self.spec.extra_inputs:
            example = examples[name]
            if isinstance(example, Real):
                example = x.new_full((len(x),), float(example))
            if not isinstance(example, Tensor):
                raise ValueError(
                    f"{self.name}.example_inputs: expected a tensor or a number for {name}, which becomes an input of "
                    f"the export, got {type(example).__name__}."
                )
            extras.append(example.to(x.device, copy=True))  # copy, or the tracer would treat a view of x as x
        return extras

    def arguments(self, inputs: Sequence[Tensor]) -> tuple[tuple[Tensor, ...], dict[str, Tensor]]:
        """Divide inputs into the positional and the keyword arguments of the network."""
        count = len(inputs) - len(self.spec.extra_inputs)
        return tuple(inputs[:count]), dict(zip(self.spec.extra_inputs, inputs[count:], strict=True))

    def call(self, network: Callable[..., Any], inputs: Sequence[Tensor]) -> Any:
        positional, keywords = self.arguments(inputs)
        return network(*positional, **keywords)

    def try_out(self) -> Any:
        """Return the result of the network for the form's inputs."""
        inputs = self.tensors()
        try:
            return self.call(self.network, inputs)
        except (ValueError, RuntimeError) as error:
            shapes = " and ".join(str(tuple(x.shape)) for x in inputs)
            advice = " Its method example_inputs may give other extra inputs." if self.spec.extra_inputs else ""
            raise ValueError(
                f"{self.name}: expected to run on {shapes} before its export, but: {error}{advice}"
            ) from error

    def limits(self) -> tuple[str, ...]:
        """Return the conditions of the turns whose sizes are too large to check."""
        return tuple(turn.condition for turn in self.turns if math.prod(turn.size) > MOST_CHECKED_PIXELS)

    def traced(self) -> tuple[Tensor, ...]:
        """Return the inputs of the trace."""
        return self.tensors()

    def find_step(self) -> None:
        """Find the step of dynamic sides: size_multiple, or the multiple to which the network pads internally."""
        if "size" not in self.dynamic:
            return
        self.step = self.spec.size_multiple
        if self.step == 1:
            height = self.size[0]
            padded = self._padded_height(0)
            if padded >= height:  # otherwise the first layer belongs to a pyramid, and does not show the padding
                self.step = self._padded_height(padded - height + 1) - padded
        if any(side % self.step for side in self.size):
            raise ValueError(
                f"size: expected multiples of {self.step}, to which the network pads its input, got {self.size}: "
                "only such sizes can be dynamic."
            )

    def checks(self) -> list[tuple[Tensor, ...]]:
        """Return the inputs of the trace, and further ones if some axes are dynamic."""
        if not self.dynamic:
            return [self.tensors()]
        larger = (self.size[0] + self.step, self.size[1] + 2 * self.step)
        return [self.tensors(), self.tensors(larger, more=int("batch" in self.dynamic))]

    def dynamic_side(self, side: int) -> int:
        """Round a side up to a length that the export accepts."""
        return math.ceil(max(side, self.spec.min_size, 2 * self.step) / self.step) * self.step

    def shaded(self, size: Sequence[int]) -> tuple[Tensor, ...]:
        """Return inputs that darken towards one corner. In plain noise, local and global pooling would agree."""
        inputs = self.tensors(size)
        rows, columns = (torch.linspace(0, 0.5, side).to(inputs[0]) for side in size)
        return (*(x * (rows[:, None] + columns) for x in inputs[: self.count]), *inputs[self.count :])

    def shapes(self) -> tuple[dict[int, Any], ...]:
        """Return the dynamic axes of each input for torch.export."""
        # Require two steps, since downsampling one step may leave a single pixel, which torch.export special-cases.
        fewest_steps = max(2, math.ceil(self.spec.min_size / max(1, self.step)))
        dims = {
            "batch": Dim("batch", min=1),
            "height": Dim("height", min=fewest_steps),
            "width": Dim("width", min=fewest_steps),
        }
        return tuple(
            {axis: dims[name] if factor == 1 else factor * dims[name] for axis, (name, factor) in free.items()}
            for free in map(self._free_axes, Form.tensors(self))
        )

    def axes(self) -> list[list[str]]:
        """Describe the axes of each input."""
        described = []
        for tensor in Form.tensors(self):
            axes = list(map(str, tensor.shape))
            for axis, (name, factor) in self._free_axes(tensor).items():
                axes[axis] = name if factor == 1 else f"{factor}*{name}"
            described.append(axes)
        return described

    def _free_axes(self, tensor: Tensor) -> dict[int, tuple[str, int]]:
        """Return the dynamic axes of an input at the form's size: each is a named length times a factor."""
        free = {}
        if "batch" in self.dynamic and tensor.shape[:1] == (self.batch,):
            free[0] = "batch", 1
        factor = size_factor(tensor, self.size, self.spec.scale, batched=True)
        if self.step and factor:
            free[tensor.dim() - 2] = "height", factor * self.step
            free[tensor.dim() - 1] = "width", factor * self.step
        return free

    def _padded_height(self, longer: int) -> int:
        """Return the height that the first convolution sees if the input is ``longer`` pixels larger (meta device)."""
        network = self.network
        height, width = (side + longer for side in self.size)
        positional, keywords = self.arguments([x.to("meta") for x in self.tensors((height, width))])
        weights = [*network.named_parameters(), *network.named_buffers()]
        shadow = {name: torch.empty_like(value, device="meta") for name, value in weights}
        heights: list[int] = []
        hooks = [
            module.register_forward_pre_hook(lambda _, given: heights.append(given[0].shape[-2]))
            for module in network.modules()
            if isinstance(module, nn.Conv2d)
        ]
        try:
            torch.func.functional_call(network, shadow, positional, keywords)
        # An error after the first layer is harmless. For example, a BasicSR class moves its result to the CPU.
        except RuntimeError:
            if not heights:
                raise
        finally:
            for hook in hooks:
                hook.remove()
        return heights[0] if heights else height

    def names(self) -> tuple[str, ...]:
        """Describe each input, the extra ones with their names."""
        shapes = [f"({', '.join(axes)})" for axes in self.axes()]
        count = len(shapes) - len(self.spec.extra_inputs)
        extras = (f"{name} {shape}" for name, shape in zip(self.spec.extra_inputs, shapes[count:], strict=True))
        return (*shapes[:count], *extras)

    def name_axes(self, model: Any) -> None:
        """Name the dynamic axes of an ONNX model's inputs; ONNX infers those of its outputs."""
        for value, axes in zip(model.graph.input, self.axes(), strict=True):
            for axis, name in zip(value.type.tensor_type.shape.dim, axes, strict=True):
                if axis.dim_param:
                    axis.dim_param = name
        for value in model.graph.output:  # inferred names such as 's53*16' mean nothing, and might contradict
            for i, axis in enumerate(value.type.tensor_type.shape.dim):
                if axis.dim_param:
                    axis.dim_param = "batch" if i == 0 and "batch" in self.dynamic else f"{value.name}_{i}"
        del model.graph.value_info[:]


class FreeForm(Form):
    """A form for any size, for networks whose size conditions ``Form`` cannot state, such as SpyNet's multiples of 32.

    The trace fixes the branches that the network takes for a large frame of odd size, without computing any pixels.
    The checks then show whether these branches are also right for small and even sizes.
    """

    def traced(self) -> tuple[Tensor, ...]:
        pictures = [x.new_empty(*x.shape[:-2], *self.valid(TRACED)) for x in self.tensors()[: self.count]]
        return (*pictures, *self.extras(pictures[0]))

    def valid(self, size: Sequence[int]) -> list[int]:
        return [self.spec.valid_side(side) for side in size]

    def find_step(self) -> None:
        self.step = self.spec.size_multiple

    def checks(self) -> list[tuple[Tensor, ...]]:
        sizes = dict.fromkeys((self.size, *CHECKED))
        return [self.tensors(self.valid(size), more=i * ("batch" in self.dynamic)) for i, size in enumerate(sizes)]

    def shapes(self) -> tuple[dict[int, Any], ...]:
        return tuple(dict.fromkeys(axes, Dim.DYNAMIC) for axes in super().shapes())


def _time_axis(spec: NetworkSpec, num_frame: int | None) -> tuple[int, ...]:
    """Return the length of the time axis of an input; nothing for an image network."""
    if spec.temporal == "image":
        if num_frame:
            raise ValueError(f"num_frame: expected none for a network of images, got {num_frame}. Remove it.")
        return ()
    window = spec.num_frame if spec.temporal == "window" else None
    if window and num_frame and num_frame != window:
        raise ValueError(f"num_frame: expected {window}, the window of the network, got {num_frame}. Remove it.")
    frames = window or num_frame
    if not frames:
        raise ValueError("num_frame: expected the number of frames of a clip, got none. Add it.")
    return (frames,)
