"""Read and memory-map the bytes of an array file, with a clear error if it is truncated."""

import io
import math
from pathlib import Path
from typing import Any, BinaryIO

import numpy as np
import numpy.typing as npt

Array = npt.NDArray[Any]


class Content:
    """The bytes of an open file."""

    def __init__(self, name: str | Path, file: BinaryIO) -> None:
        self.name = name
        self.file = file
        self.size = file.seek(0, io.SEEK_END)
        file.seek(0)

    def check_reaches(self, end: int) -> None:
        """Raise ValueError if the file is shorter than ``end`` bytes."""
        if self.size < end:
            raise ValueError(
                f"{self.name}: expected at least {end} bytes as its header says, got {self.size}. "
                "The file is truncated; copy it again"
            )

    def read(self, offset: int, count: int) -> bytes:
        self.check_reaches(offset + count)
        self.file.seek(offset)
        return self.file.read(count)

    def mapped(self, offset: int, shape: tuple[int, ...], dtype: np.dtype[Any]) -> Array:
        """Return the array at ``offset`` without reading it."""
        count = math.prod(shape)
        self.check_reaches(offset + count * dtype.itemsize)
        if isinstance(self.file, io.BytesIO):
            return np.frombuffer(self.file.getvalue(), dtype, count, offset).reshape(shape)
        return np.asarray(np.memmap(self.file, dtype, "r", offset, count)).reshape(shape)
