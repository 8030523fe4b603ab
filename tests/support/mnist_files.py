"""Tiny files in MNIST's format."""

import gzip
import struct
from pathlib import Path

import numpy as np

TRAIN_LEVELS = range(1, 25)
TEST_LEVELS = range(101, 107)


def idx_bytes(levels, side=4) -> bytes:
    """Return an IDX file of 'digits' that are squares of one grey level each, by which a test knows them."""
    pixels = np.repeat(np.array(levels, np.uint8), side * side)
    return struct.pack(">4I", 2051, len(levels), side, side) + pixels.tobytes()


def write_mnist(root: Path) -> Path:
    root.mkdir(parents=True, exist_ok=True)
    (root / "train-images-idx3-ubyte.gz").write_bytes(gzip.compress(idx_bytes(TRAIN_LEVELS)))
    (root / "t10k-images-idx3-ubyte").write_bytes(idx_bytes(TEST_LEVELS))
    return root
