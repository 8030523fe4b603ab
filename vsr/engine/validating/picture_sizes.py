"""Refuse a validation or test set with a picture that the memory cannot hold, before that picture is read."""

import math
from typing import Any

import torch

from vsr.data.files.picture_files import FLOAT_BYTES
from vsr.data.fingerprint import images_of
from vsr.utils.memory import free_memory
from vsr.utils.progress import size_text
from vsr.utils.text import amount

FLOAT_COPIES = 2  # of a picture while it is measured, at least: its GT and its result


def check_picture_sizes(dataset: Any, key: str, *, scale: int, colours: int) -> None:
    """Raise ValueError if the memory cannot hold the largest picture of a set. It reads only headers."""
    try:
        images = images_of(dataset)
    except TypeError:  # the set does not list its files
        return
    largest = max(images, key=lambda image: math.prod(image.pair.size), default=None)
    if largest is None:
        return
    height, width = (side * scale for side in largest.pair.size)
    path = largest.files[0]
    storage = largest.storage_of(path)
    header = storage.source(path).header
    bands = header.bands if header else colours
    need = height * width * (storage.pixel_bytes + FLOAT_COPIES * FLOAT_BYTES * bands)
    free = free_memory(torch.device("cpu"))
    if need > free:
        raise ValueError(
            f"datasets.{key}: {path}: expected memory for its result of {width}x{height} pixels with "
            f"{amount(bands, 'band')}, at least {size_text(need)}, got {size_text(free)}. Metrics need a whole "
            "picture, even with val.tile: cut it into parts, or remove it from the set."
        )
