"""Temporal consistency: metrics that compare a frame with the previous frame.

tOF measures how well motion is preserved. The warping error and tLP measure flicker: changes between two restored
frames that the motion of the scene does not explain.
"""

from typing import Literal

import cv2
import numpy as np
import torch
from torch import Tensor

from vsr.interfaces import Array, Metric
from vsr.media.images import to_uint8
from vsr.media.optical_flow import Flow, dis_flow
from vsr.metrics.base import OnHost
from vsr.registry import METRICS
from vsr.utils.perceptual_networks import named, perceptual_judge
from vsr.utils.precision import tf32

Picture = Array | Tensor
Pair = tuple[Picture, Picture]


class FollowingMetric(Metric):
    """Base class of the metrics that compare a frame with the previous one; lower is better.

    The first frame of a clip has no value, and neither has a frame whose previous frame is missing.

    Args:
        definition: What the number means; printed beside it.
        input_order: The order of the axes of arrays given to a call: 'HWC' or 'CHW'.
    """

    follows = True
    any_picture = True
    higher_is_better = False
    decimals = 4
    unit = ""

    def __init__(self, *, definition: str, input_order: Literal["HWC", "CHW"] = "HWC") -> None:
        if input_order not in ("HWC", "CHW"):
            raise ValueError(f"input_order: expected 'HWC' or 'CHW', got {input_order!r}")
        self.definition, self.input_order = definition, input_order

    def __repr__(self) -> str:
        return f"<{self.definition}>"

    def __call__(self, restored: Pair, target: Pair | None = None) -> float:
        """Return the value of two pairs of neighbouring frames.

        Args:
            restored, target: (previous frame, frame): arrays uint8 with B, G, R, or tensors (3, h, w) or
                (1, 3, h, w), float RGB in [0, 1]. ``target`` may be None if the metric does not need it.

        Raises:
            ValueError: they are not such pairs, or as for ``measure``.
        """
        first, second = self._frames("restored", restored)
        if target is None and not self.needs_gt:
            return self.measure(second, None, before=(first, None))  # type: ignore[arg-type]
        earlier, later = self._frames("target", target)
        return self.measure(second, later, before=(first, earlier))

    def _frames(self, name: str, pair: Pair | None) -> list[Array]:
        """Return two frames as ``measure`` takes them."""
        if not isinstance(pair, tuple | list) or len(pair) != 2:
            got = f"{len(pair)} of them" if isinstance(pair, tuple | list) else type(pair).__name__
            raise ValueError(f"{name}: expected two frames (previous frame, frame), got {got}")
        return [self._rgb(image) for image in pair]

    def _rgb(self, image: Picture) -> Array:
        if isinstance(image, Tensor):
            return to_uint8(image)
        if not isinstance(image, np.ndarray) or image.ndim != 3:
            got = image.shape if isinstance(image, np.ndarray) else type(image).__name__
            raise ValueError(f"restored and target: expected frames with three axes, or tensors, got {got}")
        if image.dtype != np.uint8:
            raise ValueError(f"restored and target: expected uint8 frames or tensors, got {image.dtype}")
        return (image.transpose(1, 2, 0) if self.input_order == "CHW" else image)[..., ::-1]


def _checked(restored: Array, target: Array | None, before: tuple[Array, Array] | None, name: str) -> list[Array]:
    """Return the previous and the current restored frame and, if there is ground truth, the same two frames of it.

    Args:
        restored, target, before: The frames, as ``measure`` takes them.
        name: The name of the metric, for error messages.

    Raises:
        ValueError: the frames differ in size or are neither uint8 nor floats (h, w, 3), or the previous is missing.
    """
    if before is None:
        raise ValueError("before: expected the previous frame, restored and ground truth, got None. Pass both.")
    frames = [before[0], restored] + ([before[1], target] if target is not None else [])
    are_pictures = all(frame.dtype in (np.uint8, np.float64) for frame in frames) and restored.ndim == 3
    if not are_pictures or any(frame.shape != restored.shape for frame in frames):
        got = ", ".join(f"{frame.dtype} {frame.shape}" for frame in frames)
        raise ValueError(f"restored, target and before: expected uint8 or float64 (h, w, 3) of equal size, got {got}")
    if any(frame.dtype != np.uint8 for frame in frames):
        frames = [frame.astype(np.float32) for frame in frames]  # OpenCV's type for floats
    if restored.shape[2] == 1:  # grey
        return [frame.repeat(3, axis=2) for frame in frames]
    if restored.shape[2] != 3:
        raise ValueError(f"restored: expected 3 channels, got {restored.shape}. {name} does not support stereo pairs")
    return frames


# --- motion -------------------------------------------------------------------------------------------

_UNIT, _RIM = 32, 16  # each side is cropped by at least _RIM pixels, to a multiple of _UNIT
_FARNEBACK = (0.5, 3, 15, 3, 5, 1.2, 0)  # scale, levels, window, iterations, poly_n, poly_sigma, flags


class TOF(FollowingMetric, OnHost):
    """Mean length of the difference of two flows, in pixels: of the restored frames, and of the ground truth.

    Both lead from the frame before to the frame itself, by Farneback's method (SCIA 2003) on grey frames, as in Chu et
    al., TecoGAN (ACM Trans. Graphics 39, 2020), which names it tOF.
    """

    unit = "px"
    min_size = _UNIT + _RIM  # least side of a frame

    def __init__(self, *, input_order: Literal["HWC", "CHW"] = "HWC") -> None:
        definition = "tOF, Farneback's flow from the frame before, mean length of the difference in pixels"
        super().__init__(definition=definition, input_order=input_order)

    def measure(
        self,
        restored: Array,
        target: Array,
        before: tuple[Array, Array] | None = None,
        *,
        disparity: Array | None = None,
    ) -> float:
        """Return the value of RGB frames (h, w, 3): uint8, or float64 in [0, 255].

        Args:
            restored, target: The frame as it was restored, and its ground truth.
            before: The previous restored frame and its ground truth; required.
            disparity: Not used.

        Raises:
            ValueError: the frames differ in size, are not such frames, or too small for a value.
        """
        frames = _checked(restored, target, before, "tOF")
        inner = tuple(_inner(side) for side in target.shape[:2])
        grey = [cv2.cvtColor(np.ascontiguousarray(frame), cv2.COLOR_RGB2GRAY) for frame in frames]
        flows = [cv2.calcOpticalFlowFarneback(a, b, None, *_FARNEBACK) for a, b in (grey[:2], grey[2:])]  # type: ignore[call-overload]
        difference = (flows[0] - flows[1])[inner]
        return float(np.sqrt(np.square(difference).sum(axis=-1)).mean(dtype=np.float64))


@METRICS.register
def calculate_tof(*, input_order: Literal["HWC", "CHW"] = "HWC") -> TOF:
    """Temporal consistency of videos (tOF): the difference in pixels between the optical flow of the restored frames
    and the optical flow of GT. Lower is better. The first frame of a clip has no value.

    Args:
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    return TOF(input_order=input_order)


def _inner(side: int) -> slice:
    """Return the middle part of a side, which is compared."""
    length = (side - _RIM) // _UNIT * _UNIT
    if length <= 0:
        raise ValueError(
            f"restored: expected at least {_UNIT + _RIM} x {_UNIT + _RIM} pixels for tOF, got a side of {side}"
        )
    start = (side - length) // 2
    return slice(start, start + length)


# --- flicker ------------------------------------------------------------------------------------------


class WarpingError(FollowingMetric, OnHost):
    """Mean squared difference to the previous frame, warped by the optical flow, without occluded pixels; x 1000.

    The flow is computed on GT, or on the restored frames if there is no GT. A pixel counts as occluded where the
    forward and the backward flow disagree. The error is 0 for a still picture. Blur lowers it, so read it beside a
    measure of quality.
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
        frames = _checked(restored, target, before, "warping error")
        first, second = map(_in_8_bits, frames[-2:])  # DIS flow needs uint8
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
    """Warp an image (h, w, c) by a flow, with bilinear interpolation."""
    height, width = image.shape[:2]
    x = flow[0] + np.arange(width, dtype=np.float32)
    y = flow[1] + np.arange(height, dtype=np.float32)[:, None]
    return cv2.remap(np.ascontiguousarray(image), x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE)


def _meet(flow: Flow, back: Array) -> Array:
    """Return the mask (h, w) of the pixels that pass the forward-backward consistency check of two flows.

    Source: Sundaram et al., ECCV 2010, as in the warping error of Lai et al., ECCV 2018.
    """
    apart = np.square(flow + back).sum(0)
    return np.asarray(apart <= 0.01 * (np.square(flow).sum(0) + np.square(back).sum(0)) + 0.5)


class TLP(FollowingMetric):
    """The absolute difference between the LPIPS of two consecutive restored frames and that of their GT; x 100.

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
        frames = _checked(restored, target, before, "tLP")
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
