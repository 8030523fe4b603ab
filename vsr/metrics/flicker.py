"""Flicker: changes between two restored frames that the scene's motion does not explain."""

from typing import Literal

import cv2
import numpy as np
import torch

from vsr.interfaces import Array
from vsr.media.optical_flow import Flow, dis_flow
from vsr.metrics.base import OnHost
from vsr.metrics.previous_frame import FollowingMetric, checked
from vsr.registry import METRICS
from vsr.utils.perceptual_networks import named, perceptual_judge
from vsr.utils.precision import tf32


class WarpingError(FollowingMetric, OnHost):
    """Mean squared difference to the frame before, moved onto this one by the flow, where nothing was hidden; x 1000.

    The flow is found in the ground truth, and in the restored frames where there is none. A pixel counts as hidden
    where the flow and its way back do not meet. It is 0 for pictures that stand still: blur lowers it, so it says
    little without a measure of quality beside it.
    """

    needs_gt = False

    def __init__(self, *, input_order: Literal["HWC", "CHW"] = "HWC") -> None:
        definition = "warping error, mean squared difference in [0, 1] x 1000 after DIS flow, without hidden pixels"
        super().__init__(definition=definition, input_order=input_order)

    def measure(
        self,
        restored: Array,
        target: Array | None = None,
        before: tuple[Array, Array] | None = None,
        *,
        disparity: Array | None = None,
    ) -> float:
        """Return the value of RGB frames (h, w, 3) in [0, 255]; for the arguments see ``Metric``."""
        frames = checked(restored, target, before, "warping error")
        first, second = map(_in_8_bits, frames[-2:])  # DIS flow takes no others
        back, forth = dis_flow(second, first), dis_flow(first, second)
        moved = _moved(frames[0].astype(np.float32), back)
        visible = _meet(back, np.asarray(_moved(forth.transpose(1, 2, 0), back)).transpose(2, 0, 1))
        if not visible.any():
            return 0.0  # a cut: nothing from the previous frame is visible
        difference = (frames[1].astype(np.float32) - moved)[visible] / 255
        return 1000 * float(np.square(difference).mean(dtype=np.float64))


def _in_8_bits(frame: Array) -> Array:
    return np.ascontiguousarray(frame if frame.dtype == np.uint8 else np.rint(frame).astype(np.uint8))


def _moved(image: Array, flow: Flow) -> Array:
    """Return an image (h, w, c) sampled where the flow points."""
    height, width = image.shape[:2]
    x = flow[0] + np.arange(width, dtype=np.float32)
    y = flow[1] + np.arange(height, dtype=np.float32)[:, None]
    return cv2.remap(np.ascontiguousarray(image), x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)


def _meet(flow: Flow, back: Array) -> Array:
    """Return where a flow and the backward flow at its end point cancel out (h, w).

    Source: Sundaram et al., ECCV 2010, as in the warping error of Lai et al., ECCV 2018.
    """
    apart = np.square(flow + back).sum(0)
    return np.asarray(apart <= 0.01 * (np.square(flow).sum(0) + np.square(back).sum(0)) + 0.5)


class TLP(FollowingMetric):
    """How much more or less two restored frames differ than their ground truth does, by LPIPS; x 100.

    Source: Chu et al., TecoGAN (ACM Trans. Graphics 39, 2020), which names it tLP.
    """

    min_size = 32

    def __init__(self, *, device: str = "cpu", input_order: Literal["HWC", "CHW"] = "HWC") -> None:
        super().__init__(definition=f"tLP x 100, {named('LPIPS')}, AlexNet, RGB", input_order=input_order)
        module, self._compare = perceptual_judge("alex", "calculate_tlp")
        self._device = torch.device(device)
        module.to(self._device)

    def measure(
        self,
        restored: Array,
        target: Array,
        before: tuple[Array, Array] | None = None,
        *,
        disparity: Array | None = None,
    ) -> float:
        """Return the value of RGB frames (h, w, 3) in [0, 255]; for the arguments see ``Metric``."""
        frames = checked(restored, target, before, "tLP")
        images = torch.from_numpy(np.stack(frames)).to(self._device).permute(0, 3, 1, 2).float() / 255
        with torch.inference_mode(), tf32(False):
            restored_change, true_change = self._compare(images[::2], images[1::2]).flatten().tolist()
        return 100 * abs(float(restored_change) - float(true_change))


@METRICS.register
def calculate_warping_error(*, input_order: Literal["HWC", "CHW"] = "HWC") -> WarpingError:
    """Warping error x 1000, a measure of flicker: the difference between a restored frame and the previous restored
    frame, which is first warped by the optical flow. Lower is better. GT is optional.

    Blur lowers it, too: read it beside PSNR, LPIPS or NIQE. Source: Lai et al., ECCV 2018.

    Args:
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    return WarpingError(input_order=input_order)


@METRICS.register
def calculate_tlp(*, device: str = "cpu", input_order: Literal["HWC", "CHW"] = "HWC") -> TLP:
    """Temporal consistency of videos (tLP x 100). It compares the LPIPS between consecutive restored frames with the
    LPIPS between their GT frames. Lower is better. Needs torchmetrics and torchvision.

    Args:
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    return TLP(device=device, input_order=input_order)
