"""SpyNet: optical flow by a pyramid of small networks (Ranjan and Black, CVPR 2017, arXiv:1611.00850).

Shapes: b batch, t frames of a clip, n pairs of images, h w size of an image. A flow (n, 2, h, w) is x
then y, in pixels, for backward warping: the second image, read at p + flow(p), looks like the first at p.
"""

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.parts import load_part
from vsr.interfaces import Network
from vsr.ops.warp import flow_warp, flows_along
from vsr.registry import NETWORKS

LEVELS = 6
COARSEST = 2 ** (LEVELS - 1)  # one pixel of the coarsest level is so many of the finest


class BasicModule(nn.Module):
    """One level: finds in two images and the flow so far, (n, 3 + 3 + 2, h, w), what to add to it: (n, 2, h, w)."""

    def __init__(self) -> None:
        super().__init__()
        layers: list[nn.Module] = []
        for inputs, outputs in ((8, 32), (32, 64), (64, 32), (32, 16), (16, 2)):
            layers += [nn.Conv2d(inputs, outputs, 7, padding=3), nn.ReLU()]
        self.basic_module = nn.Sequential(*layers[:-1])

    def forward(self, x: Tensor) -> Tensor:
        return self.basic_module(x)


@NETWORKS.register
class SpyNet(Network):
    """Optical flow between two images of any size.

    Args:
        load_path: Checkpoint of this network, or of one that contains it as ``spynet``; None: random weights.
    """

    kind = "flow"
    checkpointed = (BasicModule,)
    channels_last = True
    scale = 1

    mean: Tensor
    std: Tensor

    def __init__(self, *, load_path: str | None = None) -> None:
        super().__init__()
        self.basic_module = nn.ModuleList(BasicModule() for _ in range(LEVELS))
        self.register_buffer("mean", torch.tensor([0.485, 0.456, 0.406]).view(1, 3, 1, 1))
        self.register_buffer("std", torch.tensor([0.229, 0.224, 0.225]).view(1, 3, 1, 1))
        if load_path is not None:
            load_part(self, load_path, prefix="spynet.")

    def forward(self, ref: Tensor, supp: Tensor) -> Tensor:
        """Return the flow (b, 2, h, w) that warps ``supp`` onto ``ref``; both (b, 3, h, w), RGB in [0, 1].

        Grey images count as RGB with equal channels. Further channels, such as a mask, are ignored.
        It is float32 at least: at half precision flows of many pixels have no fractions.

        Raises:
            ValueError: the images have another format, or different shapes.
        """
        if ref.dim() != 4 or ref.shape != supp.shape:
            raise ValueError(
                f"ref, supp: expected two tensors (b, c, h, w) of one shape, got {tuple(ref.shape)} and "
                f"{tuple(supp.shape)}."
            )
        return self._between(self._pyramid(ref), self._pyramid(supp), (ref.shape[2], ref.shape[3]))

    # Fast path: _along in fast/realbasicvsr.py, for that network only
    def along(self, clip: Tensor) -> tuple[Tensor, Tensor]:
        """Return the flows between the neighbouring frames of clips (b, t, 3, h, w).

        Returns:
            Two tensors (b, t - 1, 2, h, w). Entry i of the first warps frame i onto frame i + 1 (for what
            travels forward in time), entry i of the second warps frame i + 1 onto frame i.
        """
        return flows_along(self, clip)

    def _pyramid(self, images: Tensor) -> list[Tensor]:
        """Normalise (n, 3, h, w), enlarge it to multiples of 32, and return its levels, the coarsest first."""
        if images.shape[1] != 3:
            images = images[:, : 3 if images.shape[1] > 3 else 1]  # one channel is broadcast below
        size = [(side + COARSEST - 1) // COARSEST * COARSEST for side in images.shape[2:]]
        if tuple(size) != tuple(images.shape[2:]):
            images = F.interpolate(images, size=size, mode="bilinear", align_corners=False)
        levels = [(images - self.mean) / self.std]
        for _ in range(self._levels(size[1]) - 1):
            levels.insert(0, F.avg_pool2d(levels[0], 2))
        return levels

    def _levels(self, width: int) -> int:
        """How many levels images of so many columns have."""
        return LEVELS

    def _between(self, ref: list[Tensor], supp: list[Tensor], size: tuple[int, int]) -> Tensor:
        """Refine the flow from level to level, and return it for images of ``size``."""
        n, _, h, w = ref[0].shape
        flow = ref[0].new_zeros(n, 2, h, w, dtype=torch.promote_types(ref[0].dtype, torch.float32))
        for level, module in enumerate(self.basic_module[: len(ref)]):
            if level:
                flow = 2 * F.interpolate(flow, scale_factor=2, mode="bilinear", align_corners=True)
            warped = flow_warp(supp[level], flow, padding_mode="border")
            flow = flow + module(torch.cat((ref[level], warped, flow.to(warped.dtype)), 1))
        h, w = flow.shape[2:]
        if (h, w) == size:
            return flow
        flow = F.interpolate(flow, size=size, mode="bilinear", align_corners=False)
        return torch.stack((flow[:, 0] * (size[1] / w), flow[:, 1] * (size[0] / h)), 1)
