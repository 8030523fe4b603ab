"""Build networks without values, to read their names and shapes."""

import contextlib
import warnings
from collections.abc import Iterator

import torch


@contextlib.contextmanager
def on_meta() -> Iterator[None]:
    """Create tensors on the meta device in this block."""
    with torch.device("meta"), warnings.catch_warnings():
        # PyTorch warns for each tensor that a constructor loads, such as those of a pretrained SpyNet.
        warnings.filterwarnings("ignore", message=".*copying from a non-meta parameter")
        yield
