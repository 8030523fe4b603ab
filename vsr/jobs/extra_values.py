"""Read the files of an extra input as the data sets do: pictures become [0, 1], and arrays keep their values."""

import functools
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import torch
from torch import Tensor

from vsr.data.files.extra_files import layouts_of
from vsr.interfaces import Array
from vsr.jobs.feed import Extra, ExtraFrames
from vsr.jobs.inputs import is_picture
from vsr.jobs.picture_files import NPY, PictureFiles
from vsr.media.array_files import open_array
from vsr.media.arrays import ArrayRules, array_header, stored_frames
from vsr.media.colour import is_grey
from vsr.media.images import read_image
from vsr.media.opening import is_animated
from vsr.media.source import VideoSource
from vsr.utils.frame_indices import spread

CHECKED = 8  # evenly spaced pictures whose pixels decide whether all are grey
_BANDS_LAST = ArrayRules(axes="hwc")


@dataclass
class ExtraValues:
    """The entries of an extra input for one clip, or for the photos of one folder.

    Attributes:
        name: The flag and the file or folder, for messages.
        count: The number of entries; None: one serves all frames.
        stored: Yields the entries from one number up to another: pictures as RGB (h, w, 3) of uint8 or uint16, and
            arrays as float32 of any shape.
    """

    name: str
    count: int | None
    stored: Callable[[int, int], Iterator[Array]]

    @classmethod
    def of_files(cls, name: str, files: Sequence[Path]) -> "ExtraValues":
        return cls(name, len(files), lambda first, stop: map(_read_file, files[first:stop]))

    @classmethod
    def of_file(cls, name: str, path: Path) -> "ExtraValues":
        """Open a video, an array of frames, or one picture or array."""
        if PictureFiles().is_clip(path):
            frames = array_header(path, _BANDS_LAST).frames
            return cls(name, frames, functools.partial(_read_frames, path))
        if is_picture(path) and not is_animated(path):
            return cls(name, None, lambda *_: iter([_read_file(path)]))
        video = VideoSource(path)
        return cls(name, video.frames, video.read)

    def for_frames(self, size: tuple[int, int], factors: Collection[int], *, first: int = 0, of_clips: bool) -> Extra:
        """Return the extra input for frames of this size, from entry ``first`` on.

        Args:
            factors: The sizes that a map may have, relative to the frames.
            of_clips: The network takes several frames at once.
        """
        sample = next(self.stored(first, first + 1))
        factor, _ = self._as_map(sample, size, factors)
        model = self._tensor(sample, size, factors)
        if self.count is None:
            return model[None] if factor is None else ExtraFrames.repeating(model, factor)

        def read(start: int, stop: int) -> Iterator[Tensor]:
            if stop > (self.count or 0):  # only a pipe hides its length until now
                raise ValueError(f"{self.name}: expected an entry for each frame, got only {self.count}. Add the rest.")
            for number, stored in enumerate(self.stored(start, stop), start):
                entry = self._tensor(stored, size, factors)
                if entry.shape != model.shape:
                    raise ValueError(
                        f"{self.name}: expected the shape {tuple(model.shape)} for every frame, got "
                        f"{tuple(entry.shape)} for frame {number + 1}. Make the file again."
                    )
                yield entry.reshape(1, 1, 1) if of_clips and entry.numel() == 1 else entry

        return ExtraFrames(read, factor).starting_at(first)

    @functools.cached_property
    def _is_grey(self) -> bool:
        """Files do not keep reliably whether a picture is grey, so its pixels decide."""
        entries = (next(self.stored(number, number + 1)) for number in spread(range(self.count or 1), CHECKED))
        return all(is_grey(entry) for entry in entries if _is_picture(entry))

    def _tensor(self, stored: Array, size: tuple[int, int], factors: Collection[int]) -> Tensor:
        _, value = self._as_map(stored, size, factors)
        if _is_picture(stored) and self._is_grey:
            if not is_grey(stored):
                raise ValueError(f"{self.name}: expected only grey pictures, got one with colours. Make it grey.")
            value = value[1:2]  # a conversion from YUV rounds green least
        return torch.from_numpy(np.array(value, order="C"))

    def _as_map(self, stored: Array, size: tuple[int, int], factors: Collection[int]) -> tuple[int | None, Array]:
        """Return the factor and the planes (c, h, w) of a map; None and the array itself if it has another size."""
        height, width = size
        for planes in [stored.transpose(2, 0, 1)] if _is_picture(stored) else layouts_of(stored):
            for factor in factors:
                if (planes.shape[1] // factor, planes.shape[2] // factor) == size:  # GT may have a few more pixels
                    return factor, planes[:, : factor * height, : factor * width]
        if _is_picture(stored):
            sizes = " or ".join(f"{factor * width}x{factor * height}" for factor in factors)
            raise ValueError(
                f"{self.name}: expected the size of the input or of its result, {sizes}, got {stored.shape[1]}x"
                f"{stored.shape[0]}. Resize it; save what is no map, such as a kernel, as {NPY}."
            )
        return None, stored


def _is_picture(stored: Array) -> bool:
    return stored.dtype != np.float32


def _read_file(path: Path) -> Array:
    if not PictureFiles().is_array(path):
        return read_image(path, most_bits=16)
    with open_array(path) as file:
        if file.dtype.kind not in "buif" or 0 in file.shape:
            raise ValueError(f"{path}: expected an array of real numbers, got {file.dtype} {file.shape}. Convert it.")
        return _as_floats(file.read([slice(0, length) for length in file.shape]), path)


def _read_frames(path: Path, first: int, stop: int) -> Iterator[Array]:
    return (_as_floats(frame, path) for frame in stored_frames(path, _BANDS_LAST, range(first, stop)))


def _as_floats(values: Array, path: Path) -> Array:
    floats = np.array(values, np.float32)
    if not np.isfinite(floats).all():
        raise ValueError(f"{path}: expected finite values, got NaN or infinite ones. Replace them.")
    return floats
