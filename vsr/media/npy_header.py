"""Read the header of a .npy file, in any thread.

NumPy parses the header with the module ``ast``. In some releases of Python 3.11, that raises SystemError if
any other thread parses Python at the same time, which a lock around NumPy's call would not prevent.
"""

import re
from dataclasses import dataclass
from typing import Any, BinaryIO

import numpy as np

MOST_BYTES = 10_000  # NumPy's own limit

_TYPE = re.compile(r"""["']descr["']\s*:\s*(?:["']([^"']+)["']|\[)""")  # a list names the fields of records
_ORDER = re.compile(r"""["']fortran_order["']\s*:\s*(True|False)""")
_SHAPE = re.compile(r"""["']shape["']\s*:\s*\(\s*((?:\d+L?\s*,\s*)*(?:\d+L?\s*)?)\)""")  # Python 2 wrote 16L
_PLAIN_TYPE = re.compile(r"[<>|=]?[a-zA-Z]\d*(?:\[\w+\])?")


@dataclass(frozen=True)
class NpyHeader:
    """The form of the array in a .npy file. ``dtype`` is None for records with named fields."""

    shape: tuple[int, ...]
    in_fortran_order: bool
    dtype: np.dtype[Any] | None


def read_npy_header(file: BinaryIO) -> NpyHeader:
    """Read the header at the start of a file, up to the first value; raise ValueError if it is damaged."""
    major, _ = np.lib.format.read_magic(file)
    length = int.from_bytes(file.read(2 if major == 1 else 4), "little")
    if length > MOST_BYTES:
        raise ValueError(f"it has {length} bytes")
    text = file.read(length).decode("latin-1")
    kind, order, shape = (pattern.search(text) for pattern in (_TYPE, _ORDER, _SHAPE))
    if len(text) < length or not (kind and order and shape):
        raise ValueError("it lacks the type, the order or the shape")
    return NpyHeader(
        shape=tuple(int(side) for side in re.findall(r"\d+", shape[1])),
        in_fortran_order=order[1] == "True",
        dtype=_dtype(kind[1]) if kind[1] else None,
    )


def _dtype(name: str) -> np.dtype[Any]:
    if name not in np.sctypeDict and not _PLAIN_TYPE.fullmatch(name):  # NumPy would parse other names with ast, too
        raise ValueError(f"it has the type {name!r}")
    try:
        return np.dtype(name)
    except TypeError as error:
        raise ValueError(f"it has the type {name!r}") from error
