"""val.batch_size: restore neighbouring samples of equal size together, and hand them on one at a time."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

import torch
from torch import Tensor

Batch = Mapping[str, Any]
Function = TypeVar("Function", bound=Callable[..., Tensor])


def takes_batches(restore: Function) -> Function:
    """Mark a function that restores any number of samples. Others, such as a user's baseline, get one at a time."""
    restore.takes_batches = True  # type: ignore[attr-defined]
    return restore


def is_for_batches(restore: Callable[..., Tensor]) -> bool:
    """Return whether ``takes_batches`` has marked a function or a method."""
    return getattr(restore, "takes_batches", False)


def in_batches(
    restore: Callable[[Batch], Tensor], samples: Iterable[Batch], size: int
) -> Iterator[tuple[Batch, Tensor]]:
    """Yield each batch of one sample with its restored frames; ``restore`` gets up to ``size`` samples at a time."""
    for group in _groups(samples, size):
        if len(group) == 1:
            yield group[0], restore(group[0])
        else:  # one copy to the host for all: what follows would launch several kernels for each frame
            yield from zip(group, restore(_joined(group)).cpu().split(1), strict=True)


def _groups(samples: Iterable[Batch], size: int) -> Iterator[list[Batch]]:
    group: list[Batch] = []
    for sample in samples:
        if group and _form(sample) != _form(group[0]):
            yield group
            group = []
        group.append(sample)
        is_whole_clip = "frames" in sample and "interval" not in sample  # it fills a device by itself
        if len(group) == size or is_whole_clip:
            yield group
            group = []
    if group:
        yield group


def _form(entry: Any) -> Any:
    """Return what the entries of samples must have in common to be joined."""
    if isinstance(entry, Tensor):
        return entry.shape, entry.dtype
    if isinstance(entry, Mapping):
        return {name: _form(value) for name, value in entry.items()}
    return [_form(value) for value in entry] if _has_parts(entry) else None


def _joined(entries: Sequence[Any]) -> Any:
    """Return batches of one sample, or their entries, as the loader would have given them as one batch."""
    first = entries[0]
    if isinstance(first, Tensor):
        return torch.cat(list(entries))
    if isinstance(first, Mapping):
        return {name: _joined([entry[name] for entry in entries]) for name in first}
    if _has_parts(first):
        return [_joined(parts) for parts in zip(*entries, strict=True)]
    return [value for entry in entries for value in entry]


def _has_parts(entry: Any) -> bool:
    """Return whether an entry was a list in its sample: the loader then makes a batch of each of its elements."""
    return isinstance(entry, list | tuple) and bool(entry) and isinstance(entry[0], list | tuple | Tensor)
