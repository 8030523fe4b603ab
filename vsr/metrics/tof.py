"""How well motion is preserved: optical flow in the restored frames compared with that in the ground truth."""

from typing import Literal

import cv2
import numpy as np

from vsr.interfaces import Array
from vsr.metrics.base import OnHost
from vsr.metrics.previous_frame import FollowingMetric, checked
from vsr.registry import METRICS

_UNIT, _RIM = 32, 16  # compared sides are multiples of the first and exclude at least the second, in pixels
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
            before: The same two of the frame before it; required.
            disparity: Not used.

        Raises:
            ValueError: the frames differ in size, are not such frames, or too small for a value.
        """
        frames = checked(restored, target, before, "tOF")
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
