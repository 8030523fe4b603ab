"""Read and write images, arrays and videos.

- Images: start with ``images.py``. It reads training images through ``image_headers.py`` and ``image_decoding.py``.
  ``photo_files.py`` reads and writes photos with their metadata.
- Arrays (.npy and TIFF, with any number of bands): ``arrays.py`` reads them, and ``array_writing.py`` writes them.
- Videos (PyAV): ``reader.py`` reads training data, ``source.py`` reads a video to restore, ``encoding/`` writes it.

The package may import ``processes``, ``interfaces``, ``utils`` and ``registry``.
"""

import importlib
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vsr.media import reader as reader


def __getattr__(name: str) -> ModuleType:
    """Import ``media.reader`` at its first use: a command that reads only pictures starts faster without PyAV."""
    if name == "reader":
        return importlib.import_module("vsr.media.reader")
    raise AttributeError(f"module '{__name__}' has no attribute '{name}'")
