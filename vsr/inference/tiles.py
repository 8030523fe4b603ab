"""Cut frames into parts, and join the parts' results. A part is one tile of one self-ensemble view."""

import dataclasses
import itertools
import math
from collections.abc import Iterator
from fractions import Fraction
from typing import Any, NamedTuple

import torch
from torch import Tensor

from vsr.inference.extra_inputs import Inputs
from vsr.inference.inputs import upload
from vsr.inference.settings import Tiling
from vsr.interfaces import NetworkSpec, outputs_of
from vsr.interfaces.network_io import flows_among
from vsr.utils.flow_vectors import turn_vectors

# This share of the overlap is discarded at each tile's edge, because the network saw padding instead of neighbours
# there; over the rest the tiles are blended.
TRIM = 3 / 8


class View(NamedTuple):
    """One of the flips and rotations of the self-ensemble. The flips are applied before the transposition."""

    horizontal: bool
    vertical: bool
    transposed: bool

    def apply(self, x: Tensor, spec: NetworkSpec) -> Tensor:
        x = self._flip(x, spec)
        return x.mT.contiguous() if self.transposed else x

    def undo(self, x: Tensor, spec: NetworkSpec) -> Tensor:
        return self._flip(x.mT if self.transposed else x, spec)

    def _flip(self, x: Tensor, spec: NetworkSpec) -> Tensor:
        # False for a single mask that both views share
        has_both_views = spec.is_stereo and x.dim() >= 4 and x.shape[-3] % 2 == 0
        if has_both_views:
            return flip_pairs(x, self.horizontal, self.vertical)
        axes = []
        if self.horizontal:
            axes.append(-1)
        if self.vertical:
            axes.append(-2)
        return x.flip(axes) if axes else x


def views_of(spec: NetworkSpec, self_ensemble: bool) -> list[View]:
    """Return the views to restore: one without self-ensemble, else 8, or the 4 untransposed views for stereo pairs."""
    flips = (False, True) if self_ensemble else (False,)
    transpositions = (False,) if spec.is_stereo else flips
    return [View(*choice) for choice in itertools.product(flips, flips, transpositions)]


def flip_pairs(pairs: Tensor, horizontal: bool, vertical: bool) -> Tensor:
    """Flip stereo pairs (..., 2c, h, w); mirrored views swap places. Applying it twice restores the input."""
    if horizontal:
        pairs = pairs.roll(pairs.shape[-3] // 2, -3).flip(-1)
    return pairs.flip(-2) if vertical else pairs


def pad_for(x: Tensor, spec: NetworkSpec, factor: int = 1) -> Tensor:
    """Pad (..., h, w) at the right and at the bottom to a size that the network accepts.

    The padding mirrors the image; if the image is smaller than the padding, the edge is repeated.

    Args:
        factor: Size of x / size of LQ.
    """
    for axis in (-2, -1):
        size = x.shape[axis]
        padded_size = factor * spec.valid_side(size // factor)
        if padded_size == size:
            continue
        positions = torch.arange(padded_size, device=x.device)
        last = size - 1
        can_mirror = padded_size < 2 * size
        sources = last - (positions - last).abs() if can_mirror else positions.clamp(max=last)
        x = x.index_select(axis, sources)
    return x


class Axis(NamedTuple):
    """The tiles along the height or the width of padded frames."""

    starts: list[int]
    length: int


class Grid(NamedTuple):
    rows: Axis
    columns: Axis

    @property
    def tiles(self) -> int:
        return len(self.rows.starts) * len(self.columns.starts)

    @property
    def tile_size(self) -> tuple[int, int]:
        return self.rows.length, self.columns.length


def grid(size: tuple[int, ...], spec: NetworkSpec, tiling: Tiling) -> Grid:
    """Return the tiles of frames of a size (h, w), after padding.

    Tiles start at multiples of ``size_multiple``, so that networks with strides use the same grid as in the whole
    frame. A stereo network's tiles are as wide as the frame, because it compares the views along rows.
    """
    height, width = (spec.valid_side(side) for side in size)
    if not tiling.tile:
        return Grid(Axis([0], height), Axis([0], width))
    tile = spec.valid_side(tiling.tile)
    overlap = rounded_overlap(tiling, spec)
    if overlap >= tile:
        raise ValueError(
            f"tile_overlap: expected less than the tile of {tile}, got {overlap} (both rounded up to multiples of "
            f"{spec.size_multiple}, which the network requires). Use larger tiles or a smaller overlap."
        )

    def axis(side: int, length: int) -> Axis:
        if tiling.even:
            count = len(_starts(side, length, overlap, spec.size_multiple))
            length = covering(side, count, overlap, spec)
        return Axis(_starts(side, length, overlap, spec.size_multiple), min(side, length))

    return Grid(axis(height, tile), axis(width, width if spec.is_stereo else tile))


def rounded_overlap(tiling: Tiling, spec: NetworkSpec) -> int:
    """Return the overlap of tiles, rounded up to the network's ``size_multiple``."""
    return math.ceil(tiling.overlap / spec.size_multiple) * spec.size_multiple


def covering(side: int, count: int, overlap: int, spec: NetworkSpec) -> int:
    """Return the least length with which ``count`` tiles cover a side."""
    step = math.ceil((spec.valid_side(side) - overlap) / count)
    return spec.valid_side(step + overlap)


def _starts(size: int, tile: int, overlap: int, multiple: int) -> list[int]:
    """Return evenly spaced tile starts, multiples of ``multiple``, that cover ``size`` with at least ``overlap``."""
    if size <= tile:
        return [0]
    steps = math.ceil((size - tile) / (tile - overlap))
    return [i * (size - tile) // (steps * multiple) * multiple for i in range(steps + 1)]


@dataclasses.dataclass(frozen=True)
class Part:
    """One tile of one view."""

    view: View
    grid: Grid
    row: int
    column: int

    @property
    def corner(self) -> tuple[int, int]:
        return self.grid.rows.starts[self.row], self.grid.columns.starts[self.column]

    def crop(self, x: Tensor, factor: int) -> Tensor:
        """Return the tile of a padded view that has ``factor`` times the size of LQ."""
        top, left = (factor * start for start in self.corner)
        height, width = (factor * side for side in self.grid.tile_size)
        return x[..., top : top + height, left : left + width].contiguous()


class Partition:
    """The parts of frames of one size, in a fixed order.

    Args:
        size: Height and width of the frames.
        self_ensemble: Whether there are several views.
    """

    def __init__(self, size: tuple[int, ...], spec: NetworkSpec, tiling: Tiling, self_ensemble: bool) -> None:
        self.size = tuple(size)
        self.spec = spec
        self.views = views_of(spec, self_ensemble)
        self.grid = grid(self.size, spec, tiling)  # for the first view; a transposed view has as many tiles
        self._tiling = tiling
        self._weights: dict[tuple[bool, int], list[Tensor]] = {}

    def __len__(self) -> int:
        return len(self.views) * self.grid.tiles

    def cut(self, inputs: Inputs) -> Iterator[tuple[Part, Inputs]]:
        """Yield each part with its inputs, in a size that the network accepts."""
        for view in self.views:
            padded = self._padded_inputs(inputs, view)
            of_view = grid(self.size_of(view), self.spec, self._tiling)
            rows = range(len(of_view.rows.starts))
            columns = range(len(of_view.columns.starts))
            for row, column in itertools.product(rows, columns):
                part = Part(view, of_view, row, column)
                if of_view.tiles == 1:
                    yield part, padded
                else:
                    yield part, padded.map_images(part.crop)

    def _padded_inputs(self, inputs: Inputs, view: View) -> Inputs:
        """Return the inputs as a view shows them, padded to a size that the network accepts."""

        def turn_and_pad(image: Tensor, factor: int) -> Tensor:
            return pad_for(view.apply(image, self.spec), self.spec, factor)

        return self._with_turned_flows(inputs, view).map_images(turn_and_pad)

    def _with_turned_flows(self, inputs: Inputs, view: View) -> Inputs:
        images = {name: inputs.extras[name] for name in inputs.factors}
        names = flows_among(images, self.spec.flow_inputs)
        turned = {name: turn_vectors(inputs.extras[name], **view._asdict()) for name in names}
        return dataclasses.replace(inputs, extras={**inputs.extras, **turned}) if turned else inputs

    def size_of(self, view: View) -> tuple[int, ...]:
        """Return the height and width of a view before padding."""
        return self.size[::-1] if view.transposed else self.size

    def weighted(self, part: Part, result: Tensor, scale: Fraction) -> Tensor:
        """Return the result of a tile times its weights, which add up to 1 over the tiles of a view."""
        of_rows = self._axis_weights(part, 0, scale, result)[part.row]
        of_columns = self._axis_weights(part, 1, scale, result)[part.column]
        return (result * of_rows[:, None]).mul_(of_columns)

    def _axis_weights(self, part: Part, axis: int, scale: Fraction, result: Tensor) -> list[Tensor]:
        key = (part.view.transposed, axis)
        if key not in self._weights:  # each is uploaded once
            starts, length = part.grid[axis]
            weights = _weights(starts, starts[-1] + length, length, scale)
            self._weights[key] = [upload(weight.to(_summing_type(result)), result.device) for weight in weights]
        return self._weights[key]


class Mosaic:
    """Joins the results of the parts as they arrive, so that only the joined result and one part are in memory.

    If the network's receptive field extends at most 3/8 of the overlap, the result equals whole-frame inference, up to
    rounding. For other networks the seams are blended.

    Args:
        output: The name of the network's output to join.
        dtype, device: The type and device of the result; None: those that the network returns.
    """

    _total: Tensor

    def __init__(
        self,
        partition: Partition,
        output: str = "restored",
        dtype: torch.dtype | None = None,
        device: torch.device | None = None,
    ) -> None:
        self._partition = partition
        self._output = output
        self._dtype = dtype
        self._device = device
        self._is_empty = True

    def add(self, part: Part, returned: Any) -> None:
        """Add what the network returned for a part."""
        partition = self._partition
        result = select_output(returned, self._output)
        if self._dtype is None and result.is_floating_point():
            self._dtype = result.dtype
        is_untouched = len(partition) == 1 and part.grid.tile_size == partition.size
        if is_untouched and self._output != "restored":  # an uncut auxiliary output may have any size
            self._total = result.to(self._device or result.device)
            return

        scale = self._scale(part, result)
        if part.grid.tiles > 1:
            result = partition.weighted(part, result, scale)
        top, left = (int(scale * start) for start in part.corner)
        height, width = (math.ceil(scale * side) for side in partition.size_of(part.view))
        result = result[..., : max(0, height - top), : max(0, width - left)]  # without the padding
        result = part.view.undo(result, partition.spec).to(self._device or result.device)
        if len(partition) == 1:
            self._total = result
            return

        if part.view.transposed:
            top, left, height, width = left, top, width, height
        if part.view.vertical:
            top = height - top - result.shape[-2]
        if part.view.horizontal:
            left = width - left - result.shape[-1]
        if self._is_empty:
            self._total = result.new_zeros(*result.shape[:-2], height, width, dtype=_summing_type(result))
            self._is_empty = False
        self._total[..., top : top + result.shape[-2], left : left + result.shape[-1]].add_(result)

    def result(self) -> Tensor:
        """Return the joined result, once all parts are added."""
        if len(self._partition.views) > 1:
            self._total.div_(len(self._partition.views))
        return self._total.to(self._dtype or self._total.dtype)

    def _scale(self, part: Part, result: Tensor) -> Fraction:
        """Return the result's size divided by the tile's size. An auxiliary output may be smaller than LQ."""
        if self._output == "restored":
            return Fraction(output_scale(result, part.grid.tile_size))
        height, width = part.grid.tile_size
        if result.dim() >= 3 and result.shape[-2] * width == result.shape[-1] * height:
            scale = Fraction(result.shape[-1], width)
            starts = (*part.grid.rows.starts, *part.grid.columns.starts)
            if all((scale * start).denominator == 1 for start in starts):
                return scale
        raise ValueError(
            f"output '{self._output}': expected a picture whose pixels line up with those of the input, {height}x"
            f"{width}, got {tuple(result.shape)}. For one of 1/n of the size, give the network size_multiple = n."
        )


def select_output(returned: Any, name: str) -> Tensor:
    """Return one output of a network; raise ValueError if it has no tensor of this name."""
    outputs = outputs_of(returned)
    if not isinstance(outputs.get(name), Tensor):
        names = [repr(other) for other, output in outputs.items() if isinstance(output, Tensor)]
        raise ValueError(f"output: expected one that the network returns, {' or '.join(names)}, got {name!r}.")
    return outputs[name]


def output_scale(result: Tensor, size: tuple[int, ...]) -> int:
    """Return the factor by which the result is larger than the input's size; ValueError if it is no integer."""
    height, width = size
    scale = result.shape[-1] // width
    if scale < 1 or result.shape[-2:] != (height * scale, width * scale):
        raise ValueError(
            f"network: expected an output of a whole multiple of the input's size {height}x{width}, "
            f"got {'x'.join(map(str, result.shape[-2:]))}. "
            "Does it restore images? Then check its size_multiple and min_size."
        )
    return scale


def _summing_type(result: Tensor) -> torch.dtype:
    """Return at least float32, since summing the weighted parts in half precision would add rounding errors."""
    return torch.promote_types(result.dtype, torch.float32)


def _weights(starts: list[int], size: int, tile: int, scale: int | Fraction) -> list[Tensor]:
    """Return each tile's weights along one axis; for every output position they add up to 1."""
    length = int(min(tile, size) * scale)
    centres = (torch.arange(length, dtype=torch.float64) + 0.5) / float(scale)  # in input pixels
    weights = [torch.ones_like(centres) for _ in starts]
    for i in range(len(starts) - 1):
        shared = starts[i] + tile - starts[i + 1]
        if shared:
            rising = ((centres - TRIM * shared) / ((1 - 2 * TRIM) * shared)).clamp(0, 1)
            weights[i + 1] *= rising
            weights[i] *= rising.flip(0)
    spans = [slice(int(start * scale), int(start * scale) + length) for start in starts]
    total = torch.zeros(int(size * scale), dtype=torch.float64)
    for span, weight in zip(spans, weights, strict=True):
        total[span] += weight
    return [weight / total[span] for span, weight in zip(spans, weights, strict=True)]
