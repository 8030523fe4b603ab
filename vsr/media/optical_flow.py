"""Optical flow by OpenCV's dense inverse search, which needs neither weights nor a GPU."""

import cv2
import numpy as np
import numpy.typing as npt

from vsr.media.images import Frame
from vsr.utils.text import require_known

Flow = npt.NDArray[np.float32]  # (2, h, w), x then y, pixels: neighbour(p + flow(p)) is centre(p)

RAFT_ITERATIONS = 12  # RAFT's refinement iterations, as in the official code; see tools/prepare/raft.py
PRESETS = {
    "ultrafast": cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST,
    "fast": cv2.DISOPTICAL_FLOW_PRESET_FAST,
    "medium": cv2.DISOPTICAL_FLOW_PRESET_MEDIUM,
}
MIN_SIDE = 32  # pixels; below that, if the other side is long, OpenCV fails, returns NaN or crashes


def dis_flow(centre: Frame, neighbour: Frame, preset: str = "medium") -> Flow:
    """Find the flow (2, h, w), float32, from ``centre`` to ``neighbour`` by dense inverse search.

    Source: Kroeger et al., ECCV 2016 (arXiv:1603.03590), as implemented in OpenCV, on 8-bit grey. On clean frames with
    motion below about ten pixels, 'medium' is at least as good as RAFT-small; 'fast' and 'ultrafast' are much worse.

    Args:
        centre, neighbour: Frames uint8 (h, w, 3) RGB of one size, however small.

    Raises:
        ValueError: Type or shape of the frames is wrong, or their sizes differ; or the preset is unknown.
    """
    require_known("preset", PRESETS, preset)
    check_frames(centre, neighbour)
    height, width = centre.shape[:2]
    below, right = max(0, MIN_SIDE - height), max(0, MIN_SIDE - width)
    first, second = (
        cv2.copyMakeBorder(cv2.cvtColor(frame, cv2.COLOR_RGB2GRAY), 0, below, 0, right, cv2.BORDER_REPLICATE)
        for frame in (centre, neighbour)
    )
    found = cv2.DISOpticalFlow.create(PRESETS[preset]).calc(first, second, None)  # type: ignore[call-overload]
    return np.array(found[:height, :width].transpose(2, 0, 1), np.float32, order="C")


def check_frames(centre: Frame, neighbour: Frame) -> None:
    """Raise ValueError unless both are uint8 (h, w, 3) of one size."""
    if centre.shape != neighbour.shape or centre.ndim != 3 or centre.shape[2] != 3 or centre.size == 0:
        raise ValueError(
            f"centre, neighbour: expected two frames (h, w, 3) of one size, got {centre.shape} and {neighbour.shape}."
        )
    if centre.dtype != np.uint8 or neighbour.dtype != np.uint8:
        raise ValueError(f"centre, neighbour: expected uint8, got {centre.dtype} and {neighbour.dtype}.")
