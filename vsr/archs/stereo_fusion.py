"""Feature exchange between the views of a stereo pair, for NAFSSR's option ``fusion_block``.

A fusion module is constructed with ``channels`` and maps the left and the right view, (b, c, h, w) each, to two
of the same shape. Register it in ``vsr.registry.FUSIONS``. Inside vsr, add it to the table there. Outside vsr, use
``@FUSIONS.register``, and add ``imports: [my_lab.fusion]`` to the option file.
"""

from collections.abc import Callable

import torch
from torch import Tensor, nn

from vsr.archs.blocks import check_counts
from vsr.archs.nafnet import LayerNorm2d
from vsr.ops.pooling import padded_avg_pool
from vsr.registry import FUSIONS

Views = tuple[Tensor, Tensor]


def in_rows(exchange: Callable[[Tensor, Tensor], Views], left: Tensor, right: Tensor, rows: int) -> Views:
    """Apply a function that treats each row of the views (b, c, h, w) separately, to some rows at a time."""
    if rows >= left.shape[2]:
        return exchange(left, right)
    parts = [exchange(*part) for part in zip(left.split(rows, 2), right.split(rows, 2), strict=True)]
    return torch.cat([part[0] for part in parts], 2), torch.cat([part[1] for part in parts], 2)


@FUSIONS.register
class BiPAM(nn.Module):
    """Parallax attention with occlusion handling: a pixel uses the other view only if it is visible in both.

    It follows the bi-directional module of iPASSR (Wang et al., CVPRW 2021, arXiv:2011.03802). Both directions share
    one score for each pair of pixels in a row. A pixel counts as visible if attention to the other view and back
    returns to it, within ``relax`` pixels. An occluded pixel keeps its own features. Unlike in iPASSR, both views share
    one projection, so mirroring and swapping the views mirrors and swaps the results. As in SCAM, the result is added
    with a learned factor that starts at zero.

    Args:
        channels: c.
        relax: Tolerance in pixels of the left-right consistency check.
    """

    def __init__(self, channels: int, *, relax: int = 2) -> None:
        super().__init__()
        check_counts(relax=relax)
        self.relax = relax
        self.norm = LayerNorm2d(channels)
        self.match = nn.Conv2d(channels, channels, 1)
        self.fuse = nn.Conv2d(2 * channels, channels, 1)
        self.beta = nn.Parameter(torch.zeros(1, channels, 1, 1))

    # Fast path: _bipam in fast/stereo_fusion.py
    def forward(self, left: Tensor, right: Tensor) -> tuple[Tensor, Tensor]:
        """Map the views (b, c, h, w) to the same shapes."""
        marks_left, marks_right = (self.match(self.norm(view)) for view in (left, right))
        marks_left, marks_right = (marks - marks.mean(3, keepdim=True) for marks in (marks_left, marks_right))
        scores = torch.einsum("bchi,bchj->bhij", marks_left, marks_right) * left.shape[1] ** -0.5
        to_left, to_right = scores.softmax(3), scores.mT.softmax(3)  # (b, h, w, w): rows of weights that sum to 1
        found = []
        for view, other, there, back in ((left, right, to_left, to_right), (right, left, to_right, to_left)):
            near = padded_avg_pool(there, (2 * self.relax + 1, 1), stride=1, padding=(self.relax, 0)) * (
                2 * self.relax + 1
            )
            seen = torch.tanh(5 * (near * back.mT).sum(3)).unsqueeze(1)  # (b, 1, h, w), 5 as published
            taken = torch.einsum("bhij,bchj->bchi", there, other)
            found.append(view + self.fuse(torch.cat((seen * taken + (1 - seen) * view, view), 1)) * self.beta)
        return found[0], found[1]
