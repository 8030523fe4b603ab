"""Run window networks frame by frame, computing the features of each frame once instead of once per window."""

import contextlib
import functools
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor

from vsr.interfaces import WINDOW_STEPS, WindowNetwork, has_frames, spec_of
from vsr.interfaces.network_io import Extras, check_taken, extras_for


class FeatureCache:
    """Calls a window network, and keeps the features of the last window. Use it only for constant weights.

    The network's ``forward`` runs for every window. The cache only answers its call of ``extract``, and only if that
    gets the frames of the window unchanged. So an edit of ``forward`` takes effect at any size.

    Features are always computed frame by frame, so that the result does not depend on earlier calls.
    """

    def __init__(self, network: WindowNetwork) -> None:
        self.network = network
        self._channels = spec_of(network).channels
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

        frame_keys = self._recognise(x[0]) if keys is None else keys
        extract = network.extract
        unchanged = _state(x.flatten(0, 1))

        @functools.wraps(extract, updated=())  # ``forward`` reads the names of its arguments
        def cached_extract(frames: Tensor, *others: Any, **given: Any) -> list[Tensor]:
            replacement.close()  # all further code sees the network as it is
            if others or _state(frames) != unchanged:
                return extract(frames, *others, **given)
            return self.features(x, frame_keys, for_extract)

        with contextlib.ExitStack() as replacement:
            replacement.enter_context(_extracting_with(network, cached_extract))
            return network.forward(x, **extras)

    def features(self, x: Tensor, keys: Sequence[Hashable], for_extract: Extras) -> list[Tensor]:
        """Return what ``extract`` gives for the frames of a window (1, t, c, h, w); it runs only for new keys."""
        self._features = {key: self._features[key] for key in keys if key in self._features}  # drops older frames
        for index, key in enumerate(keys):
            if key not in self._features:
                self._features[key] = self.network.extract(x[:, index], **_of_frame(for_extract, x, index))

        by_frame = [self._features[key] for key in keys]
        by_level = zip(*by_frame, strict=True)
        return [torch.cat(level) for level in by_level]  # keeps channels last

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


@contextlib.contextmanager
def _extracting_with(network: WindowNetwork, extract: Callable[..., list[Tensor]]) -> Iterator[None]:
    """Replace the network's ``extract`` in this block."""
    own = vars(network).get("extract")
    vars(network)["extract"] = extract
    try:
        yield
    finally:
        del vars(network)["extract"]
        if own is not None:
            vars(network)["extract"] = own


def _state(frames: Tensor) -> Hashable:
    """Return what differs for other frames, and after a change in place. It does not wait for a GPU."""
    writes = None if frames.is_inference() else frames._version
    return frames.data_ptr(), frames.shape, frames.stride(), writes


def _of_frame(extras: Extras, window: Tensor, index: int) -> dict[str, Any]:
    """Return the extra inputs of one frame of a window; those without frames serve all."""
    of_frame = dict(extras)
    for name, entry in extras.items():
        if has_frames(entry, window, batched=True):
            of_frame[name] = entry[:, index]
    return of_frame
