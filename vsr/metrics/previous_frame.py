"""Shared by the metrics that compare a frame with the previous one."""

from typing import Literal

import numpy as np
from torch import Tensor

from vsr.interfaces import Array, Metric
from vsr.media.images import to_uint8

Picture = Array | Tensor
Pair = tuple[Picture, Picture]


class FollowingMetric(Metric):
    """Measures a frame by how it follows from the one before; lower is better.

    The first frame of a clip has no such number, and none has one before which frames are missing.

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


def checked(restored: Array, target: Array | None, before: tuple[Array, Array] | None, name: str) -> list[Array]:
    """Return the previous and the current restored frame and, if there is ground truth, the same two frames of it.

    Args:
        restored, target, before: The frames, as ``measure`` takes them.
        name: The metric's, for error messages.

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
