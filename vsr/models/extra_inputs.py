"""Take the extra inputs of a network from a batch, and arrange them like LQ for its frames, windows and views."""

import logging
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor

from vsr.inference.descriptor import has_default
from vsr.interfaces import has_frames, size_factor
from vsr.interfaces.network_spec import FLOW, extra_inputs_of, flow_inputs_of

log = logging.getLogger(__name__)


class DefaultInputs:
    """Tracks the extra inputs for which the network uses its default values, because the samples lack them.

    An input that the training samples have never gets its default, because validation would then measure another task.

    Attributes:
        names: The names of the inputs with default values that ``see`` has found so far.
    """

    def __init__(self) -> None:
        self.names: frozenset[str] = frozenset()
        self._trained: set[str] = set()

    def see(self, network: Any, entries: Collection[str], where: str, *, train: bool, warn: bool = True) -> None:
        """Record which ``entries`` the samples of the data set ``where`` have. Call it for the training set first."""
        if train:
            self._trained.update(entries)
        for name in extra_inputs_of(network):
            if name in (*entries, *self._trained, *self.names) or not has_default(network, name):
                continue
            self.names |= {name}
            if warn:
                log.warning(
                    "%s: the samples have no '%s', so %s uses its default. To pass it: %s",
                    where, name, type(network).__name__, _sources(name),
                )  # fmt: skip


def check_flow_inputs(network: Any) -> None:
    """Raise ValueError unless ``flow_inputs`` is a class attribute. Data sets read it without building the network."""
    if flow_inputs_of(network) != flow_inputs_of(type(network)):
        raise ValueError(
            f"network_g: expected flow_inputs as an attribute of the class {type(network).__name__}, got one that its "
            "constructor sets. Move it to the class; it may name entries that the network does not always take."
        )


def check_extra_inputs(
    names: Sequence[str], entries: Collection[str], where: str, network: str, optional: Collection[str] = ()
) -> None:
    """Raise ValueError unless the ``entries`` of the samples of ``where`` include the extra inputs of ``network``."""
    for name in names:
        if name not in entries and name not in optional:
            raise ValueError(
                f"{where}: expected samples with '{name}', an extra input of {network}, got only "
                f"{', '.join(entries)}. To pass it: {_sources(name)}."
            )


def _sources(name: str) -> str:
    if name == FLOW:
        return "set dataroot_flow, or with_flow for clips of photos, or return it from your own data set"
    return (
        f"let the data set read it (extra: {{{name}: FOLDER}}), let a degradation hand it on (extra: {name}), or "
        "return it from your own data set"
    )


def take_extra_inputs(
    batch: Mapping[str, Any], names: Sequence[str], network: str, optional: Collection[str] = ()
) -> dict[str, Any]:
    """Return the batch entries ``names`` as keyword arguments for ``network``. ``optional`` ones may be missing."""
    check_extra_inputs(names, batch.keys(), "datasets", network, optional)
    return {name: _as_float32(batch[name]) for name in names if name in batch}


def _as_float32(entry: Any) -> Any:
    """Convert float64 to float32. The loader collates Python floats as float64, which would spread to the features."""
    if isinstance(entry, Tensor) and entry.dtype == torch.float64:
        return entry.float()
    return entry


def per_frame(extras: Mapping[str, Any], lq: Tensor, windows: list[list[int]] | None = None) -> dict[str, Any]:
    """Arrange the extra inputs of clips ``lq`` (b, t, c, h, w) for a batch of their b * t frames.

    Entries without frames are repeated for each frame. ``windows`` has the indices of the window around each frame.
    """
    clips, length = lq.shape[:2]
    arranged = {}
    for name, entry in extras.items():
        if has_frames(entry, lq, batched=True):
            frames = entry if windows is None else entry[:, windows]
            arranged[name] = frames.flatten(0, 1)
        else:
            clip_of_each_frame = [frame // length for frame in range(clips * length)]
            arranged[name] = _select(entry, clips, clip_of_each_frame)
    return arranged


def of_clip(extras: Mapping[str, Any], lq: Tensor, index: int) -> dict[str, Any]:
    """Return the extra inputs of clip ``index``, for streaming. Only entries without frames keep their batch axis."""
    arranged = {}
    for name, entry in extras.items():
        if has_frames(entry, lq, batched=True):
            arranged[name] = entry[index]
        else:
            arranged[name] = _select(entry, len(lq), [index])
    return arranged


def per_view(extras: Mapping[str, Any], pairs: Tensor) -> dict[str, Any]:
    """Arrange the extra inputs of stereo pairs for a batch of their views, all left views first.

    An image with an even number of channels is split like LQ: the first half is the left view, and the second half is
    the right view. Other entries are repeated for both views.
    """
    arranged = {}
    for name, entry in extras.items():
        if is_image(entry, pairs) and entry.shape[1] % 2 == 0:
            arranged[name] = torch.cat(entry.chunk(2, 1))
        else:
            arranged[name] = _select(entry, len(pairs), 2 * list(range(len(pairs))))
    return arranged


def is_image(entry: Any, lq: Tensor) -> bool:
    """Return whether an entry of a batch is (b, c, h, w), in the size of LQ or GT."""
    return size_factor(entry, lq.shape, None, batched=True) is not None and len(entry.shape) == 4


def _select(entry: Any, batch_size: int, samples: list[int]) -> Any:
    """Index an entry by ``samples`` if it has one value per sample. Return any other entry unchanged."""
    if isinstance(entry, Tensor) and entry.dim() > 0 and len(entry) == batch_size:
        return torch.stack([entry[sample] for sample in samples])  # an index tensor would wait for its upload
    if isinstance(entry, list) and len(entry) == batch_size:
        return [entry[sample] for sample in samples]
    return entry
