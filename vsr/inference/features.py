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
        if x.dim() != 5 or x.shape[:3] != (1, network.num_frame, self._channels or x.shape[2]):
            return network(x, **extras)  # several windows, or a shape that it will reject
        if extras:
            check_taken(network, extras, WINDOW_STEPS)
        for_extract = extras_for(network.extract, extras, after=1)
        if keys is None and for_extract:  # equal pixels may come with other extra inputs
            return network(x, **extras)

        keys = self._recognise(x[0]) if keys is None else keys
        self._features = {key: self._features[key] for key in keys if key in self._features}
        for i, key in enumerate(keys):
            if key not in self._features:
                per_frame = {
                    name: entry[:, i] for name, entry in for_extract.items() if has_frames(entry, x, batched=True)
                }
                self._features[key] = network.extract(x[:, i], **(for_extract | per_frame))
        levels = zip(*(self._features[key] for key in keys), strict=True)
        pyramid = [torch.cat(level)[None] for level in levels]  # keeps channels last
        return network.reconstruct(pyramid, x[:, self._center], **extras_for(network.reconstruct, extras, after=2))

    def _recognise(self, window: Tensor) -> list[Hashable]:
        """Return a key for each frame: that of the first equal one in this or the last window."""
        known = [(key, frame) for key, frame in self._frames if frame.shape == window.shape[1:]]
        known += [(object(), frame) for frame in window]
        equal = torch.stack([(window == frame).flatten(1).all(1) for _, frame in known], 1).tolist()
        keys = [known[row.index(True)][0] if True in row else object() for row in equal]  # NaN equals nothing
        self._frames = list(zip(keys, window.clone(), strict=True))
        return keys
