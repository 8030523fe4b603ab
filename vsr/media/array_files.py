"""Open .npy and TIFF files as arrays of any shape, and read parts of them. ``arrays`` makes pictures of them."""

import contextlib
import io
import math
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol

import numpy as np

from vsr.media.array_content import Array, Content
from vsr.media.image_headers import TIFF
from vsr.media.npy_header import read_npy_header
from vsr.media.tiff_marks import TiffMarks

ARRAY_SUFFIXES = (".npy", ".tif", ".tiff")
_SLICES = "and save each slice with numpy.save"
_DICOM = f"DICOM. Read it with pydicom.dcmread(FILE).pixel_array, {_SLICES}"
_NIFTI = f"NIfTI. Read it with nibabel.load(FILE).get_fdata(), {_SLICES}"
_HDF5 = "HDF5. Read it with h5py.File(FILE)[NAME][...], and save each picture with numpy.save"
_NPZ = "an archive of arrays. Read it with numpy.load(FILE)[NAME], and save each picture with numpy.save"
_MATLAB = "a MATLAB file. Read it with scipy.io.loadmat(FILE)[NAME], and save each picture with numpy.save"
UNREAD_ARRAY_SUFFIXES: Mapping[str, str] = {  # the format, and how to convert it
    ".dcm": _DICOM, ".dicom": _DICOM, ".nii": _NIFTI, ".nii.gz": _NIFTI,
    ".h5": _HDF5, ".hdf5": _HDF5, ".npz": _NPZ, ".mat": _MATLAB,
}  # fmt: skip
_SIGNATURES = (  # offset, bytes, format
    (128, b"DICM", _DICOM), (344, b"n+1\0", _NIFTI), (0, b"\x89HDF", _HDF5), (0, b"PK\3\4", _NPZ),
    (0, b"MATLAB", _MATLAB),
)  # fmt: skip
_START_BYTES = 348  # enough for all signatures
_NPY = b"\x93NUMPY"


class ArrayFile(Protocol):
    """An open file with one array."""

    shape: tuple[int, ...]
    dtype: np.dtype[Any]
    axes: str  # what the file states, in tifffile's letters; Q: nothing
    marks: TiffMarks

    def read(self, box: Sequence[slice]) -> Array:
        """Return a part, which may be a view of the file. ``box`` has a start and a stop for each axis."""


@contextlib.contextmanager
def open_array(path: str | Path, data: bytes | None = None) -> Iterator[ArrayFile]:
    """Open a .npy or TIFF file, or ``data`` as its content. The first bytes decide the format.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: It has another format, or is truncated or damaged.
    """
    if data is None and not Path(path).is_file():
        found = "a folder" if Path(path).is_dir() else "nothing"
        raise FileNotFoundError(f"{path}: expected a .npy or TIFF file, got {found}")
    with Path(path).open("rb") if data is None else io.BytesIO(data) as file:
        start = file.read(_START_BYTES)
        file.seek(0)
        if start.startswith(_NPY):
            yield NpyFile(Content(path, file))
        elif start.startswith(TIFF):
            from vsr.media.tiff_picture import open_tiff_array  # tifffile takes 0.1 s to import

            yield open_tiff_array(Content(path, file))
        else:
            raise ValueError(f"{path}: expected a .npy or TIFF file, got {_other_format(path, start)}")


def map_npy(path: str | Path) -> Array:
    """Return the array of a .npy file without reading it. Unlike ``numpy.load``, this is safe in any thread."""
    with Path(path).open("rb") as file:
        array = NpyFile(Content(path, file))
        return array.read([slice(0, side) for side in array.shape])


def unread_array_format(path: str | Path) -> str:
    """Name the format of a file such as DICOM by its suffix, and how to convert it; '' for other files."""
    name = str(path).lower()
    return next((kind for suffix, kind in UNREAD_ARRAY_SUFFIXES.items() if name.endswith(suffix)), "")


def _other_format(path: str | Path, start: bytes) -> str:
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
            header = read_npy_header(content.file)
        except ValueError as error:
            raise ValueError(
                f"{content.name}: expected a .npy file, got a truncated or damaged header ({error}). Copy it again"
            ) from error
        if header.dtype is None or header.dtype.hasobject:
            got = "records with named fields" if header.dtype is None else "Python objects, which vsr does not unpickle"
            raise ValueError(
                f"{content.name}: expected an array of numbers, got {got}. "
                "Save one array of integers or floats per file"
            )
        self.shape, self.dtype, self._in_fortran_order = header.shape, header.dtype, header.in_fortran_order
        self.marks = TiffMarks()
        self.axes = "Q" * len(self.shape)
        self._offset = content.file.tell()
        content.check_reaches(self._offset + math.prod(self.shape) * self.dtype.itemsize)

    def read(self, box: Sequence[slice]) -> Array:
        if self._in_fortran_order:
            return self._content.mapped(self._offset, self.shape[::-1], self.dtype).T[tuple(box)]
        return self._content.mapped(self._offset, self.shape, self.dtype)[tuple(box)]
