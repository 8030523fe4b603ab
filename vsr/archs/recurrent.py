"""Common parts of the published recurrent networks: SpyNet's optical flow, and the output layers.

Shapes: b batch, t frames of the clip, c feature channels, h w size of a frame. The loop is in ``vsr.propagation``.
"""

from collections.abc import Iterator

import torch
from torch import Tensor, nn

from vsr.archs.blocks import bilinear_base
from vsr.archs.head import OutputLayers
from vsr.archs.recurrent_compat import WithChunkMethods
from vsr.archs.spynet import BasicModule, SpyNet
from vsr.interfaces import Chunk
from vsr.ops.warp import flow_warp
from vsr.propagation import Step

# State of a second-order branch: the features of the previous frame; those of the frame before it, and the flow that
# warps them onto the previous frame, both None if there is no such frame.
SecondOrder = tuple[Tensor, Tensor | None, Tensor | None]


class FlowGuidedNetwork(OutputLayers, WithChunkMethods):
    """A recurrent network for RGB clips that has a ``spynet``, and adds detail to the enlarged frames."""

    checkpointed: tuple[type[nn.Module], ...] = (Step, BasicModule)
    scale = 4
    spynet: SpyNet

    def propagate(self, x: Tensor, chunk: Chunk | None = None) -> Iterator[Tensor]:
        check_clip(x, self.size_multiple)
        return super().propagate(x, chunk)

    def flows(self, x: Tensor) -> tuple[Tensor | None, Tensor | None]:
        return self.spynet.along(x)

    # Fast path: _enlarge in fast/recurrent.py
    def enlarge(self, feature: Tensor, frame: Tensor) -> Tensor:
        """Map features (b, c, h, w) and their frame, in the same size or the output's, to (b, 3, s*h, s*w)."""
        detail = self.upsample(feature)
        return detail + bilinear_base(frame, 3, int(detail.shape[-1] // frame.shape[-1]))


def chained(near: Tensor, further: Tensor) -> Tensor:
    """Return the flow (b, 2, h, w) that leads along ``near``, and from there along ``further``."""
    return near + flow_warp(further, near)


def has_values(x: Tensor) -> bool:
    """Return whether Python can decide by the values of a tensor: not in a graph, nor where only costs are counted."""
    return not (torch.compiler.is_compiling() or x.is_meta)


def check_clip(x: Tensor, multiple: int = 1) -> None:
    """Raise ValueError unless x is a batch of clips (b, t, 3, h, w) with sides that are multiples of ``multiple``."""
    if x.dim() != 5 or x.shape[2] != 3 or 0 in x.shape:
        raise ValueError(f"x: expected clips (b, t, 3, h, w), got {tuple(x.shape)}.")
    if any(side % multiple for side in x.shape[3:]):
        raise ValueError(
            f"x: expected sides that are multiples of {multiple}, got {tuple(x.shape[3:])}. Pad the frames."
        )
