"""Run window networks frame by frame, computing the features of each frame once instead of once per window."""

from collections.abc import Hashable, Sequence
from typing import TypeGuard

import torch
from torch import Tensor

from vsr.inference.inputs import agrees_with_forward
from vsr.interfaces import Network, WindowNetwork, is_called_plainly, with_defaults
from vsr.ops.fusion import is_hooked


def extracts_once(network: object) -> TypeGuard[WindowNetwork]:
    """Return whether a ``FeatureCache`` computes what calling the network does, and no hook would notice."""
    if not isinstance(network, WindowNetwork) or type(network).forward is not WindowNetwork.forward:
        return False
    if not is_called_plainly(network) or any(map(is_hooked, network.modules())):
        return False
    return agrees_with_forward(network, FeatureCache(network), network.num_frame)


class FeatureCache:
    """Calls a window network, and keeps the features of the last window. Use it only for constant weights.

    Features are always computed frame by frame, so that the result does not depend on earlier calls.
    """

    def __init__(self, network: WindowNetwork) -> None:
        self.network = network
        self.stated = with_defaults(network, Network, num_in_ch=None, center_frame_idx=network.num_frame // 2)
        self.clear()

    def clear(self) -> None:
        self._features: dict[Hashable, list[Tensor]] = {}
        self._frames: list[tuple[Hashable, Tensor]] = []

    def __call__(self, x: Tensor, keys: Sequence[Hashable] | None = None) -> Tensor:
        """Restore a window (1, t, c, h, w); ``keys`` identify its frames, else their pixels do."""
        if x.dim() != 5 or x.shape[:3] != (1, self.network.num_frame, self.stated.num_in_ch or x.shape[2]):
            return self.network(x)  # type: ignore[no-any-return]  # several windows, or a shape that it will reject
        keys = self._recognised(x[0]) if keys is None else keys
        self._features = {key: self._features[key] for key in keys if key in self._features}
        for i, key in enumerate(keys):
            if key not in self._features:
                self._features[key] = self.network.extract(x[:, i])
        levels = zip(*(self._features[key] for key in keys), strict=True)
        pyramid = [torch.cat(level)[None] for level in levels]  # keeps channels last
        return self.network.reconstruct(pyramid, x[:, self.stated.center_frame_idx])

    def _recognised(self, window: Tensor) -> list[Hashable]:
        """Return a key for each frame: that of the first equal one in this or the last window."""
        known = [(key, frame) for key, frame in self._frames if frame.shape == window.shape[1:]]
        known += [(object(), frame) for frame in window]
        equal = torch.stack([(window == frame).flatten(1).all(1) for _, frame in known], 1).tolist()
        keys = [known[row.index(True)][0] if True in row else object() for row in equal]  # NaN equals nothing
        self._frames = list(zip(keys, window.clone(), strict=True))
        return keys
