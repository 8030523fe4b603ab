"""Low-level access to array files: their suffixes, the interface of their readers, and the .npy reader.

``array_tiff`` has the TIFF reader. ``arrays`` chooses a reader, and converts the stored values to pictures.
"""

import contextlib
import io
import math
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, BinaryIO, Protocol

import numpy as np
import numpy.typing as npt

from vsr.media.tiff_marks import TIFF_SUFFIXES, TiffMarks

NPY = ".npy"
ARRAY_SUFFIXES = (NPY, *TIFF_SUFFIXES)
_SLICES = "and save each slice with numpy.save"
_DICOM = f"DICOM. Read it with pydicom.dcmread(FILE).pixel_array, {_SLICES}"
_NIFTI = f"NIfTI. Read it with nibabel.load(FILE).get_fdata(), {_SLICES}"
_HDF5 = "HDF5. Read it with h5py.File(FILE)[NAME][...], and save each picture with numpy.save"
_NPZ = "an archive of arrays. Read it with numpy.load(FILE)[NAME], and save each picture with numpy.save"
_MATLAB = "a MATLAB file. Read it with scipy.io.loadmat(FILE)[NAME], and save each picture with numpy.save"
UNREAD_ARRAY_SUFFIXES: Mapping[str, str] = {  # suffix -> the format's name and how to convert it
    ".dcm": _DICOM, ".dicom": _DICOM, ".nii": _NIFTI, ".nii.gz": _NIFTI,
    ".h5": _HDF5, ".hdf5": _HDF5, ".npz": _NPZ, ".mat": _MATLAB,
}  # fmt: skip
_SIGNATURES = (  # offset, bytes, format
    (128, b"DICM", _DICOM), (344, b"n+1\0", _NIFTI), (0, b"\x89HDF", _HDF5), (0, b"PK\3\4", _NPZ),
    (0, b"MATLAB", _MATLAB),
)  # fmt: skip
START_BYTES = 348  # enough for all signatures
NPY_START = b"\x93NUMPY"

Array = npt.NDArray[Any]

# The header of a .npy file
_MOST_HEADER = 10_000  # bytes; NumPy's own limit
_TYPE = re.compile(r"""["']descr["']\s*:\s*(?:["']([^"']+)["']|\[)""")  # a list names the fields of records
_ORDER = re.compile(r"""["']fortran_order["']\s*:\s*(True|False)""")
_SHAPE = re.compile(r"""["']shape["']\s*:\s*\(\s*((?:\d+L?\s*,\s*)*(?:\d+L?\s*)?)\)""")  # Python 2 wrote 16L
_PLAIN_TYPE = re.compile(r"[<>|=]?[a-zA-Z]\d*(?:\[\w+\])?")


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
        """Return the array at ``offset`` as a memory map, without reading it."""
        count = math.prod(shape)
        self.check_reaches(offset + count * dtype.itemsize)
        return np.asarray(np.memmap(self.file, dtype, "r", offset, count)).reshape(shape)


class ArrayFile(Protocol):
    """An open file with one array."""

    shape: tuple[int, ...]
    dtype: np.dtype[Any]
    axes: str  # the axes that the file states, in tifffile's letters; Q marks an unnamed axis
    marks: TiffMarks

    def read(self, box: Sequence[slice]) -> Array:
        """Return a part, which may be a view of the file. ``box`` has a start and a stop for each axis."""


def map_npy(path: str | Path) -> Array:
    """Memory-map the array of a .npy file. Unlike ``numpy.load``, this is thread-safe."""
    with Path(path).open("rb") as file:
        array = NpyFile(Content(path, file))
        return array.read([slice(0, side) for side in array.shape])


def unread_array_format(path: str | Path) -> str:
    """Return the name of an unsupported format, such as DICOM, and how to convert it; '' for other suffixes."""
    name = str(path).lower()
    return next((kind for suffix, kind in UNREAD_ARRAY_SUFFIXES.items() if name.endswith(suffix)), "")


def other_format(path: str | Path, start: bytes) -> str:
    """Name the format of a file that is neither .npy nor TIFF by its first bytes, and say how to convert it."""
    if not start:
        return "an empty file. Copy it again"
    for offset, signature, kind in _SIGNATURES:
        if start.startswith(signature, offset):
            return kind
    return unread_array_format(path) or "another format. Save the array with numpy.save or tifffile.imwrite"


class NpyFile:
    """A file of ``numpy.save``. Nothing in it is unpickled."""

    def __init__(self, content: Content) -> None:
        self._content = content
        try:
            self.shape, self._in_fortran_order, dtype = _npy_header(content.file)
        except ValueError as error:
            raise ValueError(
                f"{content.name}: expected a .npy file, got a truncated or damaged header ({error}). Copy it again"
            ) from error
        if dtype is None or dtype.hasobject:
            got = "records with named fields" if dtype is None else "Python objects, which vsr does not unpickle"
            raise ValueError(
                f"{content.name}: expected an array of numbers, got {got}. "
                "Save one array of integers or floats per file"
            )
        self.dtype = dtype
        self.marks = TiffMarks()
        self.axes = "Q" * len(self.shape)
        self._offset = content.file.tell()
        content.check_reaches(self._offset + math.prod(self.shape) * self.dtype.itemsize)

    def read(self, box: Sequence[slice]) -> Array:
        if self._in_fortran_order:
            return self._content.mapped(self._offset, self.shape[::-1], self.dtype).T[tuple(box)]
        return self._content.mapped(self._offset, self.shape, self.dtype)[tuple(box)]


def _npy_header(file: BinaryIO) -> tuple[tuple[int, ...], bool, np.dtype[Any] | None]:
    """Read the header. Return the shape, whether the array is in Fortran order, and the dtype (None: structured).

    NumPy parses the header with the module ``ast``. In some releases of Python 3.11, that raises SystemError if
    any other thread parses Python at the same time, which a lock around NumPy's call would not prevent.
    """
    major, _ = np.lib.format.read_magic(file)
    length = int.from_bytes(file.read(2 if major == 1 else 4), "little")
    if length > _MOST_HEADER:
        raise ValueError(f"it has {length} bytes")
    text = file.read(length).decode("latin-1")
    kind, order, shape = (pattern.search(text) for pattern in (_TYPE, _ORDER, _SHAPE))
    if len(text) < length or not (kind and order and shape):
        raise ValueError("it lacks the type, the order or the shape")
    sides = tuple(int(side) for side in re.findall(r"\d+", shape[1]))
    return sides, order[1] == "True", _dtype(kind[1]) if kind[1] else None


def _dtype(name: str) -> np.dtype[Any]:
    if name in np.sctypeDict or _PLAIN_TYPE.fullmatch(name):  # NumPy would parse other names with ast, too
        with contextlib.suppress(TypeError):
            return np.dtype(name)
    raise ValueError(f"it has the type {name!r}")
