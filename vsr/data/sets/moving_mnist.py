"""Moving MNIST: handwritten digits that bounce in a black frame (Srivastava et al., ICML 2015, arXiv:1502.04681).

The digits move as in OpenSTL's generator (Tan et al., arXiv:2306.11249), on which today's published results train.
"""

import gzip
import logging
import math
import struct
import zlib
from pathlib import Path

import numpy as np
import numpy.typing as npt

from vsr.data.checks import check_at_least, check_seed
from vsr.data.files.index import Index
from vsr.data.files.pairs import PairReader
from vsr.data.files.roots import existing
from vsr.data.files.storage import DiskStorage
from vsr.data.sample_arrays import Item, SampleArrays, index_and_draw
from vsr.data.sets.base import ArraySet
from vsr.data.sets.prediction_clips import PARTITIONS
from vsr.media.array_files import map_npy
from vsr.registry import DATASETS
from vsr.utils.records import names_ahead
from vsr.utils.text import require_known

log = logging.getLogger(__name__)

Pixels = npt.NDArray[np.uint8]

TRAIN_DIGITS = "train-images-idx3-ubyte"
TEST_DIGITS = "t10k-images-idx3-ubyte"
TEST_FILE = "mnist_test_seq.npy"
IDX_HEADER = struct.Struct(">4I")  # magic number, count, height, width
IDX_OF_IMAGES = 0x803  # the magic number for bytes with three axes
FILE_FRAMES, FILE_SEQUENCES = 20, 10_000  # the size of the standard test file
MOST_FRAMES = 100  # a first axis longer than this and than the second axis counts sequences, not frames
NUM_DIGIT = 2
SPEED = 0.1  # the distance that a digit moves per frame, as a fraction of the free space
VAL_SHARE = 12  # the last twelfth of the training digits, 5,000 in MNIST, is the partition val


@DATASETS.register
class MovingMNISTDataset(ArraySet):
    """Moving MNIST: grey sequences of two digits that move and bounce off the edges. Use it with `color: gray`.

    The partitions share no digit. `train` makes a fresh sequence for each draw from the first 55,000 training digits.
    `val` makes its sequences from the other 5,000. `test` reads mnist_test_seq.npy if that is in dataroot and has the
    size and enough frames, and otherwise makes its sequences from the test digits. The sequences of `val` and `test`
    do not depend on the seed of the run.

    Args:
        dataroot: Folder with MNIST's train-images-idx3-ubyte and t10k-images-idx3-ubyte, with or without .gz.
        partition: Split of the data set: train, val or test.
        input_size: Number of input frames.
        frames_ahead: Number of frames to predict.
        num_sequence: Number of sequences; in training, the number per epoch. If the test file mnist_test_seq.npy is
            read, its first sequences are used.
        W: Width of a frame.
        H: Height of a frame.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError: A file is missing.
        ValueError: An argument or a file is not as described.
    """

    baseline_frame = -1

    def __init__(
        self,
        *,
        dataroot: str,
        partition: str,
        input_size: int = 10,
        frames_ahead: int = 10,
        num_sequence: int = 10000,
        W: int = 64,  # noqa: N803 (as in the other sets for prediction)
        H: int = 64,  # noqa: N803
        seed: int = 0,
    ) -> None:
        require_known("partition", PARTITIONS, partition)
        check_at_least(1, input_size=input_size, frames_ahead=frames_ahead, num_sequence=num_sequence, W=W, H=H)
        self.partition, self.is_train = partition, partition == "train"
        self.seed = check_seed(seed) if self.is_train else 0
        self.input_size, self.frames_ahead = input_size, frames_ahead
        self.shape = (input_size + frames_ahead, H, W)
        self.sample_bytes = math.prod(self.shape)
        self._count = num_sequence
        self._digits: Pixels | None = None  # None: the sequences are read from the file

        root = existing(dataroot, "dataroot")
        in_file = self._in_test_file(root / TEST_FILE) if partition == "test" else 0
        if in_file:
            self._file, self._count = root / TEST_FILE, min(num_sequence, in_file)
            part = f"the first {self._count} sequences of " if self._count < in_file else ""
            self.protocol_note = f"on {part}the fixed test file {TEST_FILE}"
            if in_file != FILE_SEQUENCES:
                self.protocol_note = f"on {self._count} sequences of a {TEST_FILE} that is not the fixed test file"
        else:
            self._file = _digits_file(root, TEST_DIGITS if partition == "test" else TRAIN_DIGITS)
            self._digits = self._of_partition(read_digits(self._file))
            digits = {"train": "training digits", "val": "held-out training digits", "test": "test digits"}[partition]
            self.protocol_note = f"on {num_sequence} sequences made from the {digits}, not the fixed test file"
        self.file_index = Index(PairReader(storage=DiskStorage(), scale=1), others={self._file.name: str(self._file)})
        if not self.is_train:
            log.info("Moving MNIST, partition %s: measured %s", partition, self.protocol_note)

    def __len__(self) -> int:
        return self._count

    @property
    def keys(self) -> list[str]:
        return [_key(index) for index in range(len(self))]

    def sample_arrays(self, item: Item) -> SampleArrays:
        index, draw = index_and_draw(item, is_train=self.is_train)
        if not 0 <= index < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {index}.")
        if self._digits is None:  # map the file each time, because a stored map would be copied to spawned workers
            frames = np.array(map_npy(self._file)[: self.shape[0], index], order="C")
        else:
            rng = np.random.default_rng((self.seed, draw, index, PARTITIONS.index(self.partition)))
            frames = moving_digits(self._digits, self.shape, rng)
        lq, gt = np.split(frames[:, None], [self.input_size])
        if self.frames_ahead == 1:
            return {"lq": lq, "gt": gt[0], "key": _key(index), "interval": 1}
        return {"lq": lq, "gt": gt, "key": _key(index), "interval": 1, "frames": names_ahead(self.frames_ahead)}

    def _of_partition(self, digits: Pixels) -> Pixels:
        """Return those digits of a file that belong to the partition."""
        height, width = digits.shape[1:]
        if height > self.shape[1] or width > self.shape[2]:
            got = f"{self.shape[1]} and {self.shape[2]}"
            raise ValueError(f"H and W: expected at least {height} and {width}, the size of a digit, got {got}.")
        if self.partition == "test":
            return digits
        held_out = len(digits) // VAL_SHARE
        if not held_out:
            raise ValueError(f"{self._file}: expected {VAL_SHARE} digits or more, got {len(digits)}.")
        return digits[:-held_out] if self.is_train else digits[-held_out:]

    def _in_test_file(self, file: Path) -> int:
        """Return the number of sequences in the fixed test file; 0 if it is missing or does not fit the arguments."""
        if not file.exists():
            return 0
        expected = f"{file}: expected an array of uint8 (frames, sequences, height, width)"
        try:
            sequences = map_npy(file)
        except ValueError as error:
            raise ValueError(f"{expected}, got a damaged file. Download it again, or remove it.") from error
        if sequences.ndim != 4 or sequences.dtype != np.uint8:
            raise ValueError(f"{expected}, got {sequences.dtype} {sequences.shape}. Download it again, or remove it.")
        length, count, *size = sequences.shape
        if length > count and (count == FILE_FRAMES or length > MOST_FRAMES):
            raise ValueError(
                f"{expected}, got {sequences.shape}, which has its sequences on the first axis. Exchange the first two "
                "axes with numpy.swapaxes, or download the file again."
            )
        if length < self.shape[0] or tuple(size) != self.shape[1:]:
            text = "%s: not used, as it has %d frames of %dx%d, and the options need %d of %dx%d"
            log.info(text, file, length, *size, *self.shape)
            return 0
        return int(count)


def moving_digits(digits: Pixels, shape: tuple[int, int, int], rng: np.random.Generator) -> Pixels:
    """Return frames (t, h, w) in which two of the digits (n, h', w') move. Overlaps take the brighter pixel."""
    frames = np.zeros(shape, np.uint8)
    length, height, width = shape
    digit_height, digit_width = digits.shape[1:]
    for digit in digits[rng.integers(len(digits), size=NUM_DIGIT)]:
        y, x, turn = rng.random(3).tolist()
        angle = 2 * math.pi * turn
        tops = bouncing(y, SPEED * math.sin(angle), length, height - digit_height)
        lefts = bouncing(x, SPEED * math.cos(angle), length, width - digit_width)
        for frame, top, left in zip(frames, tops, lefts, strict=True):
            place = frame[top : top + digit_height, left : left + digit_width]
            np.maximum(place, digit, out=place)
    return frames


def bouncing(position: float, velocity: float, length: int, free: int) -> list[int]:
    """Return the pixel position after each of ``length`` steps along one axis. It stops at an edge, then reverses.

    Args:
        position, velocity: The start and the speed, as shares of the free space.
        free: The free space in pixels.
    """
    pixels = []
    for _ in range(length):
        position += velocity
        if not 0 < position < 1:
            position = min(max(position, 0), 1)
            velocity = -velocity
        pixels.append(int(free * position))
    return pixels


def read_digits(file: Path) -> Pixels:
    """Read the images (n, h, w) of an IDX file, which may be compressed by gzip."""
    expected = f"{file}: expected MNIST's images in the IDX format"
    try:
        content = gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_bytes()
        magic, *shape = IDX_HEADER.unpack_from(content)
    except (gzip.BadGzipFile, EOFError, zlib.error, struct.error) as error:
        raise ValueError(f"{expected}, got a damaged file. Download it again.") from error
    pixels = np.frombuffer(content, np.uint8, offset=IDX_HEADER.size)
    if magic != IDX_OF_IMAGES or not 0 < len(pixels) == math.prod(shape):
        raise ValueError(f"{expected}, got another or an incomplete file. Download it again.")
    return pixels.reshape(shape)


def _digits_file(root: Path, name: str) -> Path:
    for file in (root / f"{name}.gz", root / name):
        if file.is_file():
            return file
    raise FileNotFoundError(f"dataroot: expected {name}.gz or {name} in '{root}', got none. Download it from MNIST.")


def _key(index: int) -> str:
    return f"{index:05d}"
