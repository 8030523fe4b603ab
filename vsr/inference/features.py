"""Run window networks frame by frame, computing the features of each frame once instead of once per window."""

from collections.abc import Hashable, Sequence
from typing import Any

import torch
from torch import Tensor

from vsr.interfaces import WINDOW_STEPS, WindowNetwork, has_frames, spec_of
from vsr.network_io import Extras, check_taken, extras_for


class FeatureCache:
    """Calls a window network, and keeps the features of the last window. Use it only for constant weights.

    Features are always computed frame by frame, so that the result does not depend on earlier calls.
    """

    def __init__(self, network: WindowNetwork) -> None:
        spec = spec_of(network)
        self.network = network
        self._channels = spec.channels
        self._center = network.num_frame // 2 if spec.center_frame_idx is None else spec.center_frame_idx
        self.clear()

    def clear(self) -> None:
        self._features: dict[Hashable, list[Tensor]] = {}
        self._frames: list[tuple[Hashable, Tensor]] = []

    def __call__(self, x: Tensor, keys: Sequence[Hashable] | None = None, extras: Extras | None = None) -> Any:
        """Restore a window (1, t, c, h, w); ``keys`` identify its frames and their extra inputs, else the pixels do."""
        network = self.network
        extras = extras or {}
        if not self._is_one_window(x):
            return network(x, **extras)  # several windows, or a shape that it will reject
        if extras:
            check_taken(network, extras, WINDOW_STEPS)
        for_extract = extras_for(network.extract, extras, after=1)
        if keys is None and for_extract:  # equal pixels may come with other extra inputs
            return network(x, **extras)

        if keys is None:
            keys = self._recognise(x[0])
        self._features = {key: self._features[key] for key in keys if key in self._features}  # drops older frames
        for index, key in enumerate(keys):
            if key not in self._features:
                self._features[key] = network.extract(x[:, index], **_of_frame(for_extract, x, index))

        by_frame = [self._features[key] for key in keys]
        by_level = zip(*by_frame, strict=True)
        pyramid = [torch.cat(level)[None] for level in by_level]  # keeps channels last
        for_reconstruct = extras_for(network.reconstruct, extras, after=2)
        return network.reconstruct(pyramid, x[:, self._center], **for_reconstruct)

    def _is_one_window(self, x: Tensor) -> bool:
        if x.dim() != 5:
            return False
        windows, frames, channels = x.shape[:3]
        has_channels = not self._channels or channels == self._channels
        return windows == 1 and frames == self.network.num_frame and has_channels

    def _recognise(self, window: Tensor) -> list[Hashable]:
        """Return a key for each frame: that of the first equal one in this or the last window."""
        known = [(key, frame) for key, frame in self._frames if frame.shape == window.shape[1:]]
        known += [(object(), frame) for frame in window]
        comparisons = [(window == frame).flatten(1).all(1) for _, frame in known]
        is_equal = torch.stack(comparisons, 1).tolist()  # [frame of the window][known frame]; one wait for the device

        keys: list[Hashable] = []
        for row in is_equal:
            if True in row:
                key, _ = known[row.index(True)]
            else:  # a frame with NaN does not even equal itself
                key = object()
            keys.append(key)
        self._frames = list(zip(keys, window.clone(), strict=True))
        return keys


def _of_frame(extras: Extras, window: Tensor, index: int) -> dict[str, Any]:
    """Return the extra inputs of one frame of a window; those without frames serve all."""
    of_frame = dict(extras)
    for name, entry in extras.items():
        if has_frames(entry, window, batched=True):
            of_frame[name] = entry[:, index]
    return of_frame
