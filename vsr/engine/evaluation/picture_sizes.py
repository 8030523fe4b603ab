"""Refuse a validation or test set with a picture that the memory cannot hold, before that picture is read."""

import math
from typing import Any

import torch

from vsr.data.fingerprint import some_images
from vsr.utils.memory import free_memory
from vsr.utils.progress import size_text
from vsr.utils.text import amount

# Bytes for each value of a result, a little below the peaks of a validation in tiles with PSNR, which were 13.4 without
# GT, 16.6 with GT of 8 bits, and 34.3 with GT of 16 bits.
BYTES = 13
BYTES_WITH_DEEP_GT = 28
MEASURED = 300  # images or clips of a set


def check_picture_sizes(dataset: Any, key: str, *, scale: int, colours: int) -> None:
    """Raise ValueError if the memory cannot hold the largest picture of a set. It reads only some headers."""
    try:
        images = some_images(dataset, MEASURED)
    except (TypeError, ValueError, OSError):  # it lists no files; damaged ones are reported when they are read
        return
    largest = max(images, key=lambda image: math.prod(image.pair.size), default=None)
    if largest is None:
        return
    height, width = (side * scale for side in largest.pair.size)
    path = largest.files[0]
    header = largest.storage_of(path).source(path).header
    bands = header.bands if header else colours
    has_deep_gt = largest.pair.gt is not None and header is not None and header.bits > 8
    need = height * width * bands * (BYTES_WITH_DEEP_GT if has_deep_gt else BYTES)
    free = free_memory(torch.device("cpu"))
    if need > free:
        raise ValueError(
            f"datasets.{key}: {path}: expected memory for its result of {width}x{height} pixels with "
            f"{amount(bands, 'band')}, at least {size_text(need)}, got {size_text(free)}. Metrics need a whole "
            "picture, even with val.tile: cut it into parts, or remove it from the set."
        )
