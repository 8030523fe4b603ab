"""Write bicubic enlargement into ONNX models as a convolution and a pixel shuffle.

On a CPU, ONNX Runtime's cubic Resize takes longer at x4 than all the layers of a small network.
"""

from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch.export import ExportedProgram

from vsr.ops.bicubic import bicubic_filters

BICUBIC = torch.ops.aten.upsample_bicubic2d.vec
REACH = 2  # pixels to each side that bicubic interpolation reads
SCALES = (2, 3, 4)


def bicubic_translation(program: ExportedProgram) -> dict[Callable[..., Any], Callable[..., Any]]:
    """Return an entry for ``custom_translation_table``, if it fits each bicubic interpolation of a program."""
    graphs = [module.graph for module in program.graph_module.modules() if isinstance(module, torch.fx.GraphModule)]
    calls = [node for graph in graphs for node in graph.nodes if node.target is BICUBIC]
    return {BICUBIC: _enlarge} if all(_is_plain_enlargement(*call.args) for call in calls) else {}


def _is_plain_enlargement(x: Any, size: Any, align_corners: Any, factors: Any) -> bool:
    has_fixed_channels = isinstance(x.meta["val"].shape[1], int)
    has_whole_scale = size is None and factors[0] == factors[1] and factors[0] in SCALES
    return has_fixed_channels and has_whole_scale and not align_corners


def _enlarge(x: Any, size: Any, align_corners: Any, factors: Sequence[float]) -> Any:
    from onnxscript import ir
    from onnxscript import opset18 as op

    del size, align_corners  # see _is_plain_enlargement
    channels, scale = x.shape[1], int(factors[0])
    values: Any = ir.tensor(bicubic_filters(scale).repeat(channels, 1, 1, 1).numpy())
    filters: Any = op.Constant(value=values)
    border: Any = op.Constant(value_ints=2 * [0, 0, REACH, REACH])
    padded = op.Pad(x, border, mode="edge")
    places = op.Conv(padded, op.CastLike(filters, x), group=channels)
    return op.DepthToSpace(places, blocksize=scale, mode="CRD")
