"""Move frames between the host and a GPU on streams of their own, while the GPU computes the next frame."""

import functools
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeVar

import torch
from torch import Tensor

from vsr.inference.inputs import upload

Item = TypeVar("Item")


def upload_aside(tensor: Tensor, device: torch.device) -> Tensor:
    """Copy a tensor to a GPU beside the work that it has queued. All later work waits for the copy."""
    computing, copying = torch.cuda.current_stream(device), _stream(device, "up")
    with torch.cuda.stream(copying):
        there = upload(tensor, device)
    computing.wait_stream(copying)
    there.record_stream(computing)  # else the next upload could get its memory while it is still read
    return there


class Download:
    """A copy to the host that begins when the queued work has made the tensor, and delays no later work."""

    def __init__(self, tensor: Tensor) -> None:
        self._tensor = tensor
        self._arrival: torch.cuda.Event | None = None
        if not tensor.is_cuda:
            return
        copying = _stream(tensor.device, "down")
        copying.wait_stream(torch.cuda.current_stream(tensor.device))
        self._tensor = torch.empty(tensor.shape, dtype=tensor.dtype, device="cpu", pin_memory=True)
        with torch.cuda.stream(copying):
            self._tensor.copy_(tensor, non_blocking=True)
        tensor.record_stream(copying)
        self._arrival = torch.cuda.Event()
        self._arrival.record(copying)

    def result(self) -> Tensor:
        """Wait for the copy, and return it."""
        if self._arrival is None:
            return self._tensor
        if not self._arrival.query():
            self._arrival.synchronize()
        return self._tensor.clone()  # the caller may keep it, and pinned memory is scarce


def one_behind(items: Iterable[Item]) -> Iterator[Item]:
    """Yield each item once the next one is made, so that a GPU has work while the host waits for a result."""
    held: deque[Item] = deque()
    for item in items:
        held.append(item)
        if len(held) > 1:
            yield held.popleft()
    yield from held


def downloaded(groups: Iterable[Sequence[Tensor]]) -> Iterator[list[Tensor]]:
    """Yield the tensors of each group on the CPU. They cross the bus while the next group is computed."""
    for downloads in one_behind([Download(tensor) for tensor in group] for group in groups):
        yield [download.result() for download in downloads]


@functools.cache
def _stream(device: torch.device, direction: str) -> torch.cuda.Stream:
    return torch.cuda.Stream(device)  # type: ignore[no-untyped-call]
