"""Read a validation set before a run starts, so that a bad file does not wait for the first validation."""

from collections.abc import Iterator, Mapping
from typing import Any

from vsr.data.files.clips import ClipSet
from vsr.data.loading.loader import share_of

SampleOrFrame = tuple[int, int | None]  # the index of a sample, and the position of a frame if it is a whole clip


def every_sample(dataset: Any, *, rank: int = 0, world_size: int = 1) -> Iterator[Mapping[str, Any]]:
    """Yield the samples of a test set, or those of one process's share of it.

    A whole clip is yielded as clips of one frame where that reads the same, so that memory does not grow with its
    length.

    Raises:
        ValueError, OSError: A sample cannot be read; the message names it and its file.
    """
    return (read_item(dataset, item) for item in items_of(dataset, rank, world_size))


def items_of(dataset: Any, rank: int, world_size: int) -> list[SampleOrFrame]:
    """Return what ``every_sample`` reads."""
    clips = getattr(dataset, "clips", None)
    share = share_of(len(dataset), rank, world_size)
    if hasattr(dataset, "frame") and not getattr(dataset, "degradations", None) and isinstance(clips, ClipSet):
        return [(index, position) for index in share for position in range(len(clips.clips[index]))]
    return [(index, None) for index in share]


def read_item(dataset: Any, item: SampleOrFrame) -> Mapping[str, Any]:
    index, position = item
    sample: Mapping[str, Any] = dataset[index] if position is None else dataset.frame(index, position)
    return sample
