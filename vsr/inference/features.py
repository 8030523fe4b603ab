"""Run window networks frame by frame, computing the features of each frame once instead of once per window."""

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

import torch
from torch import Tensor

from vsr.inference.tiles import Restorer
from vsr.interfaces import Network, with_defaults


@runtime_checkable
class _InTwoSteps(Protocol):
    def __call__(self, x: Tensor) -> Tensor: ...

    def extract(self, frames: Tensor) -> list[Tensor]:
        """Map frames (n, c, h, w) to their features: tensors of n entries each."""

    def reconstruct(self, pyramid: Sequence[Tensor], center: Tensor) -> Tensor:
        """Map the features of windows, tensors (b, t, ...), and their centre frames (b, c, h, w) to the output."""


class FeatureNetwork(_InTwoSteps, Protocol):
    """A window network whose forward is ``reconstruct`` of the features that ``extract`` returns for each frame."""

    num_frame: int
    num_in_ch: int
    center_frame_idx: int


def with_kept_features(network: Restorer) -> Restorer:
    """Return the network as a function that caches features between calls, if the network supports it.

    Use the function only for one video and for constant weights.
    """
    # check the class: a compiled module forwards attributes, but calling these would run uncompiled code
    if issubclass(type(network), _InTwoSteps):
        return _KeptFeatures(network)  # type: ignore[arg-type]
    return network


class _KeptFeatures:
    """Calls a window network, caching the features of the previous window.

    A frame is recognised by its pixels: comparing them is cheap in relation to computing features, and callers
    need not number frames. Features are always computed frame by frame, so that the result
    does not depend on earlier calls.
    """

    def __init__(self, network: FeatureNetwork) -> None:
        self.network = network
        stated = with_defaults(network, Network)
        self.size_multiple, self.min_size = stated.size_multiple, stated.min_size
        self.kept: list[tuple[Tensor, list[Tensor]]] = []  # the frames (1, c, h, w) of a window, with their features

    def __call__(self, x: Tensor) -> Tensor:
        network = self.network
        if x.shape[:3] != (1, network.num_frame, network.num_in_ch):
            return network(x)  # several windows at once, or a shape that the network will reject
        before, self.kept = self.kept, []
        try:
            window = [self._features(frame, before) for frame in x.split(1, 1)]
            pyramid = [torch.cat(level)[None] for level in zip(*window, strict=True)]  # keeps channels last
            return network.reconstruct(pyramid, x[:, network.center_frame_idx])
        except (RuntimeError, MemoryError):  # free the cached features if memory has run out
            self.kept = []
            raise

    def _features(self, frame: Tensor, before: list[tuple[Tensor, list[Tensor]]]) -> list[Tensor]:
        """Return the features of a frame (1, 1, c, h, w), and cache them for the next window."""
        frame = frame[:, 0]
        for entries in (self.kept, before):
            for known, features in entries:
                if known.shape == frame.shape and known.dtype == frame.dtype and torch.equal(known, frame):
                    if entries is before:
                        self.kept.append((known, features))
                    return features
        features = self.network.extract(frame)
        self.kept.append((frame.clone(), features))  # a copy, so that the window can be freed
        return features
