"""Frames together with the network's extra inputs, so that both are padded, tiled, flipped and chunked alike."""

import dataclasses
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import torch
from torch import Tensor

from vsr.inference.inputs import upload
from vsr.interfaces import NetworkSpec, has_frames, size_factor
from vsr.interfaces.network_io import Extras, is_clip_flow
from vsr.interfaces.network_spec import FLOW

WHITE = {torch.uint8: 255, torch.uint16: 65535}


@dataclasses.dataclass(frozen=True)
class Inputs:
    """The arguments for a network, or those of one frame.

    ``factors`` is decided once, at the full size. A tile might have the same size as a blur kernel by chance.

    Attributes:
        lq: (..., c, h, w).
        extras: The extra inputs by name.
        factors: For each extra input that is an image, its size divided by the size of ``lq``.
        per_frame: The names of the extra inputs that have the leading axes of ``lq``.
    """

    lq: Tensor
    extras: Extras = dataclasses.field(default_factory=dict)
    factors: Mapping[str, int] = dataclasses.field(default_factory=dict)
    per_frame: frozenset[str] = frozenset()

    @classmethod
    def of_batch(cls, x: Tensor, extras: Extras, scale: int | None) -> "Inputs":
        """Return the inputs for a batch (b, [t,] c, h, w) and extra inputs that are batched like it."""
        factors = {}
        for name, entry in extras.items():
            if isinstance(entry, Tensor) and (factor := size_factor(entry, x.shape, scale, batched=True)):
                factors[name] = factor
        per_frame = frozenset(name for name, entry in extras.items() if has_frames(entry, x, batched=True))
        if is_clip_flow(extras.get(FLOW), x):
            per_frame |= {FLOW}
        return cls(x, extras, factors, per_frame)

    @property
    def has_clip_flow(self) -> bool:
        """Whether 'flow' links consecutive frames: (2, t - 1, 2, h, w) for a clip, or (2, 2, h, w) for one frame."""
        return FLOW in self.per_frame and self.extras[FLOW].dim() == self.lq.dim() + 1

    @staticmethod
    def stack(frames: Sequence["Inputs"]) -> "Inputs":
        """Stack the inputs of frames along a new first axis."""
        first = frames[0]
        extras = dict(first.extras)
        for name in first.per_frame:
            extras[name] = torch.stack([frame.extras[name] for frame in frames])
        if first.has_clip_flow:
            extras[FLOW] = extras[FLOW][1:].transpose(0, 1)
        return dataclasses.replace(first, lq=torch.stack([frame.lq for frame in frames]), extras=extras)

    def unbind(self) -> list["Inputs"]:
        """Return views of the frames; the opposite of ``stack``."""
        inputs = self
        if self.has_clip_flow:
            inputs = dataclasses.replace(self, extras={**self.extras, FLOW: _flows_of_frames(self.extras[FLOW])})
        return [inputs._index(i) for i in range(len(self.lq))]

    def as_batch(self) -> "Inputs":
        """Return the inputs with a new first axis of length 1."""
        return self._index(None)

    def sample(self, index: int) -> "Inputs":
        """Return one sample of a batch; the opposite of ``as_batch``."""
        return self._index(index)

    def _index(self, index: int | None) -> "Inputs":
        indexed = {name: self.extras[name][index] for name in self.per_frame}
        return dataclasses.replace(self, lq=self.lq[index], extras={**self.extras, **indexed})

    def map_images(self, change: Callable[[Tensor, int], Tensor]) -> "Inputs":
        """Apply ``change(image, factor)`` to LQ and to the extra inputs that are images."""
        changed = {name: change(self.extras[name], factor) for name, factor in self.factors.items()}
        return dataclasses.replace(self, lq=change(self.lq, 1), extras={**self.extras, **changed})

    def without_memory(self) -> "Inputs":
        """Return inputs of the same shapes, in which each image repeats a copy of its first pixel."""
        return self.map_images(lambda image, _: image[..., :1, :1].clone().expand(image.shape))

    def fitted_to(self, lq: Tensor) -> "Inputs":
        """Return dummy inputs for ``lq`` of another size or length. Extra inputs repeat their first pixel or frame."""
        extras = dict(self.extras)
        if lq.dim() == 5:
            for name in self.per_frame:
                if name == FLOW and self.has_clip_flow:
                    extras[name] = extras[name].new_zeros(len(lq), 2, lq.shape[1] - 1, 2, 1, 1)
                else:
                    extras[name] = extras[name][:, :1].expand(-1, lq.shape[1], *extras[name].shape[2:])
        for name, factor in self.factors.items():
            size = [factor * side for side in lq.shape[-2:]]
            extras[name] = extras[name][..., :1, :1].expand(*extras[name].shape[:-2], *size).contiguous()
        return dataclasses.replace(self, lq=lq, extras=extras)


def with_extras(frames: Iterable[Tensor], extras: Extras, spec: NetworkSpec, count: int | None) -> Iterator[Inputs]:
    """Yield each frame with its extra inputs, which get its device and type; see ``restore`` for their forms.

    Args:
        frames: (c, h, w) each, as the network takes them.
        count: The number of frames; None: unknown.

    Raises:
        ValueError: An extra input has too few or too many frames.
    """
    constants: dict[str, Any] = {}
    sources: dict[str, Iterator[Any]] = {}
    for number, frame in enumerate(frames):
        if number == 0:  # only now the size of the frames is known
            for name, given in extras.items():
                entry = _from_array(given, frame, spec.scale)
                if name == FLOW and spec.temporal == "clip" and isinstance(entry, Tensor) and entry.dim() >= 5:
                    sources[name] = iter(_flows_of_frames(_checked_clip_flow(entry, frame, count)))
                elif _is_per_frame(name, entry, frame, spec, count):
                    sources[name] = iter(entry)
                else:
                    constants[name] = _batch_of_one(entry, frame, spec.scale)

        own = {name: _next_entry(name, source, number, frame, spec.scale) for name, source in sources.items()}
        factors = {name: size_factor(entry, frame.shape, spec.scale) for name, entry in own.items()}
        factors |= {
            name: size_factor(entry, frame.shape, spec.scale, batched=True) for name, entry in constants.items()
        }
        of_images = {name: factor for name, factor in factors.items() if factor is not None}
        yield Inputs(frame, constants | own, of_images, frozenset(own))


def extras_between(extras: Extras, first: int, stop: int) -> dict[str, Any]:
    """Return the extra inputs for the frames ``first`` up to ``stop``. Inputs without ``read`` pass unchanged."""
    return {name: entry.read(first, stop) if hasattr(entry, "read") else entry for name, entry in extras.items()}


def _checked_clip_flow(flow: Tensor, frame: Tensor, count: int | None) -> Tensor:
    """Return the flow of a clip, which may be a batch of one, as (2, t - 1, 2, h, w)."""
    expected = (2, flow.shape[-4] if count is None else count - 1, 2, *frame.shape[-2:])
    if flow.shape not in (expected, (1, *expected)):
        raise ValueError(
            f"{FLOW}: expected {expected}, from each frame to the next and from the next to it, got "
            f"{tuple(flow.shape)}. Pass the flows of these frames."
        )
    return flow.reshape(expected)


def _flows_of_frames(flow: Tensor) -> list[Tensor]:
    """Split a clip's flow into the flows between each frame and its predecessor. The first frame gets zeros."""
    return [flow.new_zeros(2, *flow.shape[2:]), *flow.unbind(1)]


def _is_per_frame(name: str, entry: Any, frame: Tensor, spec: NetworkSpec, count: int | None) -> bool:
    if isinstance(entry, Iterator):
        return True
    if isinstance(entry, list | tuple):
        return bool(entry) and all(isinstance(each, Tensor | np.ndarray) for each in entry)
    if not isinstance(entry, Tensor) or entry.dim() == 0:
        return False
    is_image = size_factor(entry, frame.shape, spec.scale) is not None
    if entry.dim() != 4:
        # An image network takes frames as its batch, so a first axis of length ``count`` holds one value per frame.
        return spec.temporal == "image" and not is_image and len(entry) == count
    if count is None:
        return len(entry) > 1
    if is_image and len(entry) not in (1, count):
        raise ValueError(
            f"{name}: expected {count} frames like the video, got {len(entry)}. Pass one for each frame, or a single "
            "image (c, h, w) for all."
        )
    return len(entry) == count


def _next_entry(name: str, source: Iterator[Any], number: int, frame: Tensor, scale: int | None) -> Tensor:
    entry = next(source, None)
    if entry is None:
        raise ValueError(f"{name}: expected an entry for frame {number}, got only {number}. Pass one for each frame.")
    entry = torch.as_tensor(_from_array(entry, frame, scale))
    if entry.dim() == 2 and size_factor(entry, frame.shape, scale):
        entry = entry[None]
    return _like(frame, entry)


def _batch_of_one(entry: Any, frame: Tensor, scale: int | None) -> Any:
    """Give numbers and images the batch axis that they have in training; all else stays as it is."""
    if isinstance(entry, int | float | np.number):
        entry = torch.tensor(entry)
    if not isinstance(entry, Tensor):
        return entry
    if entry.dim() == 0:
        entry = entry[None]
    elif size_factor(entry, frame.shape, scale):
        while entry.dim() < 4:
            entry = entry[None]
    return _like(frame, entry)


def _from_array(entry: Any, frame: Tensor, scale: int | None) -> Any:
    """Return an array as a tensor; images ([t,] h, w, c) or ([t,] h, w) get their channels first."""
    if not isinstance(entry, np.ndarray):
        return entry
    tensor = torch.from_numpy(np.array(entry, order="C"))
    if tensor.dim() in (3, 4) and size_factor(tensor[..., 0], frame.shape, scale):
        return tensor.movedim(-1, -3)
    if tensor.dim() in (2, 3) and size_factor(tensor, frame.shape, scale):
        return tensor.unsqueeze(-3)
    return tensor


def _like(frame: Tensor, entry: Tensor) -> Tensor:
    """Move a tensor to the frame's device. Images of 8 or 16 bits become floats in [0, 1], as in training."""
    if entry.dtype in WHITE:
        entry = entry.float() / WHITE[entry.dtype]
    if entry.is_floating_point():
        entry = entry.to(frame.dtype)
    return upload(entry, frame.device)
