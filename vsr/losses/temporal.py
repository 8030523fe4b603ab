"""The loss against flicker."""

import itertools
from collections.abc import Mapping
from typing import Any, Literal

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.interfaces import Loss
from vsr.losses.base import as_rgb, checked_pair, checked_weight
from vsr.media.images import to_uint8
from vsr.media.optical_flow import dis_flow
from vsr.ops.warp import flow_warp
from vsr.registry import LOSSES

# Decay rate of the confidence: a difference of 0.1 in each channel reduces the confidence to a fifth.
SHARPNESS = 50


@LOSSES.register
class TemporalLoss(Loss):
    """Temporal consistency loss against flicker. It compares the error of each frame with the error of the previous
    frame, which is first warped by the optical flow.

    The loss is the mean of c * |e_t - warp(e_t-1)|, with the error e = restored - GT.
    The confidence c = exp(-50 |GT_t - warp(GT_t-1)|^2) is near 0 at occlusions and where the flow is wrong. Flow and
    confidence follow Lai et al., ECCV 2018. Comparing errors instead of frames keeps the loss from rewarding blur. Use
    it for networks that restore whole clips, and for sliding-window networks that train on clips.

    Args:
        loss_weight: Weight of this loss: the loss is multiplied by this number.
        flow: How the optical flow of GT is computed. 'dis' uses OpenCV's DIS method on the CPU. 'network' runs the flow
            network inside network_g, on GT that is downscaled to the size of LQ.
    """

    def __init__(self, *, loss_weight: float = 1.0, flow: Literal["dis", "network"] = "dis") -> None:
        super().__init__()
        if flow not in ("dis", "network"):
            raise ValueError(f"flow: expected 'dis' or 'network', got {flow!r}.")
        self.loss_weight, self.flow = checked_weight(loss_weight), flow

    def of_step(self, outputs: Mapping[str, Tensor], batch: Mapping[str, Any], network: nn.Module) -> Tensor:
        """Return the weighted loss, scalar.

        Raises:
            ValueError: the input is not clips of two or more frames, or the network contains no flow network.
        """
        restored, gt = checked_pair(outputs["restored"], batch["gt"])
        if gt.dim() != 5 or gt.shape[1] < 2:
            raise ValueError(
                f"TemporalLoss: expected clips (b, t, 3, h, w) of two frames or more, got {tuple(gt.shape)}. "
                "Use a VideoRecurrent... data set with num_frame: 2 or more."
            )
        with torch.no_grad():
            picture = gt if gt.shape[2] in (1, 3) else gt.mean(2, keepdim=True)  # other channel counts: use the mean
            rgb = as_rgb(picture).unflatten(0, gt.shape[:2])  # the flows and the confidence expect three channels
            before = rgb[:, :-1].flatten(0, 1)
            after = rgb[:, 1:].flatten(0, 1)
            if self.flow == "dis":
                flow = _by_dis(rgb)
            else:
                flow = _by_network(network, after, before, tuple(batch["lq"].shape[-2:]))
            confidence = torch.exp(-SHARPNESS * (after - _moved(before, flow)).square().sum(1, keepdim=True))
        error = restored - gt
        change = error[:, 1:].flatten(0, 1) - _moved(error[:, :-1].flatten(0, 1), flow)
        return self.loss_weight * (confidence * change.abs()).mean()


def _moved(x: Tensor, flow: Tensor) -> Tensor:
    return flow_warp(x, flow, padding_mode="border")


def _by_dis(clips: Tensor) -> Tensor:
    """Return the flows (b * (t - 1), 2, h, w) from each frame to the previous one. Synchronises with the GPU once."""
    pairs = (pair for clip in clips.cpu() for pair in itertools.pairwise(map(to_uint8, clip)))
    flows = torch.stack([torch.from_numpy(dis_flow(after, before)) for before, after in pairs])
    return flows.to(clips, non_blocking=clips.is_cuda)


def _by_network(network: nn.Module, after: Tensor, before: Tensor, size: tuple[int, int]) -> Tensor:
    """Return the flows from ``after`` to ``before``, computed at ``size`` by the first flow network in ``network``."""
    found = next((part for part in network.modules() if getattr(part, "kind", None) == "flow"), None)
    if found is None:
        raise ValueError(
            f"TemporalLoss: expected a network_g that contains a flow network for flow: network, got "
            f"{type(network).__name__}. Use flow: dis."
        )
    flow: Tensor = found(*(F.adaptive_avg_pool2d(frames, size) for frames in (after, before))).to(after.dtype)
    factor = after.shape[-1] / size[-1]
    return factor * F.interpolate(flow, size=after.shape[-2:], mode="bilinear", align_corners=False)
