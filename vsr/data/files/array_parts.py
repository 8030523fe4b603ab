"""Look at parts of arrays, which may be too large to be read whole."""

import math
from collections.abc import Iterator

from vsr.data.augment import Region
from vsr.data.files.images import Storage
from vsr.media.images import Frame

PART_BYTES = 1 << 23  # in memory, of a strip or of the middle


def strips(size: tuple[int, int], pixel_bytes: int) -> Iterator[Region]:
    """Yield the rows of a picture of (height, width), in strips of at most PART_BYTES, or of one row."""
    height, width = size
    rows = max(1, PART_BYTES // (width * pixel_bytes))
    for top in range(0, height, rows):
        yield Region(top, 0, min(rows, height - top), width)


def middle(size: tuple[int, int], pixel_bytes: int) -> Region:
    """Return the middle of a picture of (height, width), of at most PART_BYTES; all of a smaller one."""
    if math.prod(size) * pixel_bytes <= PART_BYTES:
        return Region(0, 0, *size)
    side = max(1, math.isqrt(PART_BYTES // pixel_bytes))
    height, width = (min(side, length) for length in size)
    return Region((size[0] - height) // 2, (size[1] - width) // 2, height, width)


def glimpse(storage: Storage, path: str) -> Frame:
    """Read a whole picture, or the middle of a large array."""
    if not storage.is_array(path):
        return storage.read(path)
    size = storage.size(path)
    return storage.read(path, middle(size, storage.pixel_bytes))
