"""Read a whole validation set before a run starts, so that a bad file does not wait for the first validation."""

from collections.abc import Iterator, Mapping
from typing import Any

from vsr.data.files.clips import ClipSet
from vsr.data.loading.loader import share_of


def every_sample(dataset: Any, *, rank: int = 0, world_size: int = 1) -> Iterator[Mapping[str, Any]]:
    """Yield the samples of a test set, or those of one process's share of it.

    A whole clip is yielded as clips of one frame where that reads the same, so that memory does not grow with its
    length.

    Raises:
        ValueError, OSError: A sample cannot be read; the message names it and its file.
    """
    clips = getattr(dataset, "clips", None)
    by_frame = hasattr(dataset, "frame") and not getattr(dataset, "degradations", None)
    for index in share_of(len(dataset), rank, world_size):
        if by_frame and isinstance(clips, ClipSet):
            for position in range(len(clips.clips[index])):
                yield dataset.frame(index, position)
        else:
            yield dataset[index]
