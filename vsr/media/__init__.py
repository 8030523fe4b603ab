"""Read and write images, arrays and videos.

- Images: read ``images.py`` first, which reads training images through ``image_headers.py`` and ``image_decoding.py``.
  ``photo_files.py`` reads and writes photos with their metadata.
- Arrays, which are .npy files and TIFFs with any bands: ``arrays.py`` reads them, and ``array_writing.py`` writes them.
- Videos, by PyAV: ``reader.py`` reads training data, ``source.py`` inputs to restore, and ``encoding/`` writes results.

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
