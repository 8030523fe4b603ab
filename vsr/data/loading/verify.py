"""Read a validation set before a run starts, so that a bad file does not wait for the first validation."""

from collections.abc import Mapping
from typing import Any

from vsr.data.files.clips import clips_of
from vsr.data.loading.loader import share_of

SampleOrFrame = tuple[int, int | None]  # the index of a sample, and the position of a frame if it is a whole clip


def items_of(dataset: Any, rank: int, world_size: int) -> list[SampleOrFrame]:
    """Return the items of one process's share of a test set, for ``read_item``.

    A whole clip is split into its frames where that reads the same, so that memory does not grow with its length.
    """
    clips = clips_of(dataset)
    share = share_of(len(dataset), rank, world_size)
    if hasattr(dataset, "frame") and not getattr(dataset, "degradations", None) and clips is not None:
        return [(index, position) for index in share for position in range(len(clips.clips[index]))]
    return [(index, None) for index in share]


def read_item(dataset: Any, item: SampleOrFrame) -> Mapping[str, Any]:
    """Read a sample or a frame; raise ValueError or OSError, with the names of the sample and its file."""
    index, position = item
    sample: Mapping[str, Any] = dataset[index] if position is None else dataset.frame(index, position)
    return sample
