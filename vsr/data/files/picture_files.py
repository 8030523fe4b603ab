"""Read pictures and arrays from files, with the channels and the range that ``color`` and ``arrays`` ask for.

A frame of a clip array has a path like a file in a folder: 'clip.npy/00000003.npy'. The same holds for a view of a
picture that contains both views of a stereo pair: '0001.png/left'.
"""

import contextlib
import logging
import os
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

import numpy as np

from vsr.config.findings import found
from vsr.data.augment import Region
from vsr.data.files.reading import Reading
from vsr.data.files.roots import Clip
from vsr.data.files.tile_copies import TileCopies
from vsr.media.array_files import ARRAY_SUFFIXES, NPY
from vsr.media.arrays import (
    MOST_COLOURS,
    ArrayHeader,
    Crop,
    ShapeError,
    array_header,
    read_array,
    to_unit_range,
)
from vsr.media.image_decoding import decode_pixels
from vsr.media.image_headers import PNG
from vsr.media.images import (
    IMAGE_SUFFIXES,
    Frame,
    check_header,
    checked_header,
    decode_crop,
    image_size,
    quick_header,
    read_bytes,
    read_image,
)
from vsr.media.tiff_marks import TIFF_SUFFIXES
from vsr.utils.text import amount

log = logging.getLogger(__name__)


SIDES = ("left", "right")  # the views in a packed picture; real files have a suffix, so these cannot clash
RGB_BYTES = 3  # bytes per pixel of an ordinary picture
FLOAT_BYTES = 4


class Source(NamedTuple):
    """The file behind an image of a data set.

    Args:
        frame: The number of the image in a clip array; None: the file is the image.
        header: The header of an array file; None for an ordinary picture.
    """

    path: str
    frame: int | None = None
    header: ArrayHeader | None = None


def frame_names(count: int) -> tuple[str, ...]:
    """Return the names of the frames of a clip array."""
    return tuple(f"{number:08d}{NPY}" for number in range(count))


def file_and_frame(path: str) -> tuple[str, int | None]:
    """Split the path of a frame of a clip array into its file and its number; other paths have no number."""
    folder, name = os.path.split(path)
    if name.endswith(NPY) and folder.lower().endswith(ARRAY_SUFFIXES) and os.path.isfile(folder):
        return folder, int(name.removesuffix(NPY))
    return path, None


def file_and_side(path: str) -> tuple[str, int | None]:
    """Split the path of a packed view into its file and 0 for left, 1 for right; other paths have no side."""
    file, name = os.path.split(path)
    return (file, SIDES.index(name)) if name in SIDES else (path, None)


class PicturesAndArrays:
    """Reads the GT files or the LQ files of a data set. With color: bands, all must have as many bands as the first.

    Args:
        reading: The options of a data set; None: all files are ordinary pictures of 8 or 16 bits, and read as RGB.
        copies: The tiled copies of PNG files, from which crops are faster to read.
    """

    def __init__(self, reading: Reading | None, copies: TileCopies | None = None, *, of_lq: bool = False) -> None:
        self._copies = copies or TileCopies()
        self.reads_arrays = reading is not None
        self._reading = reading or Reading()
        self._values = StoredValues(self._reading, of_lq=of_lq)
        self.keeps_bands = self._reading.keeps_bands
        self._expects_ordinary_tiffs = False  # if true, TIFFs are read without first checking their type

    @property
    def pixel_bytes(self) -> int:
        """The largest size of a pixel in memory, in bytes, among the files that were opened so far."""
        return self._values.pixel_bytes

    def read(self, path: str, region: Region | None) -> Frame:
        """Read an image, or a region of it, as (h, w, c)."""
        if self.is_array(path):
            return self._values.read_array(path, region)
        try:
            if self.keeps_bands:
                return self._values.read_picture(path, region)
            pixels = read_image(path, most_bits=16) if region is None else self._crop(path, region)
            return self._values.scaled(pixels, path) if self._reading.scales_pictures else pixels
        except ValueError as error:
            self._raise_unless_array(path, error)
        return self._values.read_array(path, region)

    def size(self, path: str) -> tuple[int, int]:
        """Return (height, width) of an image without decoding it."""
        if self.is_array(path):
            return self._values.array_size(path)
        try:
            if self.keeps_bands:
                return self._values.picture_size(path)
            return self._copies.size(path) or image_size(path, most_bits=16)
        except ValueError as error:
            self._raise_unless_array(path, error)
        return self._values.array_size(path)

    def source(self, path: str) -> Source:
        file, frame = file_and_frame(path)
        is_array = frame is not None or self._opens_as_array(path)
        if not self.reads_arrays or not is_array:
            return Source(path)
        return Source(file, frame, self._values.header(file))

    def is_array(self, path: str) -> bool:
        """Return whether a file is read as an array.

        If the last TIFF was an ordinary picture, the next one is assumed to be one too, without opening it. If reading
        it then fails, ``_raise_unless_array`` corrects the guess.
        """
        if self._expects_ordinary_tiffs and not path.lower().endswith(NPY):
            return False
        return self._opens_as_array(path)

    def frame_count(self, path: Path) -> int | None:
        """Return the number of frames of a clip array; None for any other file."""
        with contextlib.suppress(ValueError, OSError):  # reported when the file is used
            if self._opens_as_array(str(path)):
                return self._values.header(path).frames
        return None

    def check_clips(self, clips: Collection[Clip]) -> None:
        """Raise ValueError if all clips of a root are arrays whose shape the options do not explain."""
        # A stack with an unknown layout counts as one frame, so later errors would only report a short clip.
        errors = []
        for clip in clips:
            is_array = not (clip.is_video or clip.numbered) and self.is_array(clip.path(0))
            error = self._values.shape_error(clip) if is_array else None
            if error is None:
                return
            errors.append(error)
        raise errors[0]

    def check_range_applies(self, files: Iterable[str], argument: str) -> None:
        """Refuse an arrays.range that seems meant for the ordinary pictures of a root: it applies only to arrays."""
        options = self._reading.arrays
        if not self._reading.scales_pictures and (options.range or options.lq_range):
            self._values.check_range_applies(files, argument)

    def _crop(self, path: str, region: Region) -> Frame:
        crop = self._copies.crop(path, region)
        return decode_crop(read_bytes(path), path, region) if crop is None else crop

    def _opens_as_array(self, path: str) -> bool:
        if not self.reads_arrays or not path.lower().endswith(TIFF_SUFFIXES):
            return self.reads_arrays and path.lower().endswith(NPY)
        as_stored = self.keeps_bands or self._values.rules.describes_pictures
        is_array = holds_array(path, as_stored=as_stored)
        self._expects_ordinary_tiffs = not is_array and not as_stored
        return is_array

    def _raise_unless_array(self, path: str, error: ValueError) -> None:
        """Re-raise the error from reading a file as an ordinary picture, unless the file turns out to be an array."""
        if self._opens_as_array(path):
            return
        has_more_channels = "got an alpha channel" in str(error) or " bands. " in str(error)
        if has_more_channels and self.reads_arrays and not self.keeps_bands:
            raise ValueError(f"{error}. To use all channels as data, set color: bands") from error
        raise error


def holds_array(path: str, *, as_stored: bool) -> bool:
    """Return whether a file has to be read by ``vsr.media.arrays``, and not by ``vsr.media.images``.

    A TIFF is an array if it has floats, signed integers, 12 bits, extra bands or several pages. A damaged TIFF counts
    as a picture.

    Args:
        as_stored: Whether the options state the range, bands or axes of the files. Then a plain TIFF is an array, too.
    """
    if not path.lower().endswith(TIFF_SUFFIXES):
        return path.lower().endswith(NPY)
    from vsr.media.array_tiff import holds_one_picture, open_tiff  # importing tifffile takes 0.1 s

    try:
        with open_tiff(path) as file:
            return not holds_one_picture(file, as_stored=as_stored)
    except Exception:  # damaged files raise many types, and the picture reader reports them
        return False


class _Bands(NamedTuple):
    number: int
    path: str  # the first file that was seen


class StoredValues:
    """Reads the GT or LQ files that are not ordinary RGB: arrays, and pictures with color: bands."""

    def __init__(self, reading: Reading, *, of_lq: bool) -> None:
        self.rules = reading.rules(of_lq=of_lq)
        self.keeps_bands = reading.keeps_bands
        self.pixel_bytes = RGB_BYTES * (FLOAT_BYTES if self.rules.unbounded else 1)
        self._color = reading.color
        self._bands: _Bands | None = None
        self._confirmed = set[tuple[str, bool, bool]]()  # the (suffix, grey, alpha) whose bands were checked

    def header(self, file: str | Path) -> ArrayHeader:
        return array_header(file, self.rules)

    def read_array(self, path: str, region: Region | None) -> Frame:
        file, frame = file_and_frame(path)
        pixels: Frame = read_array(file, self.rules, frame=frame, crop=Crop(*region) if region else None)
        if not self.keeps_bands and pixels.shape[2] not in (1, 3):
            self._check_colours(file, self.header(file))
        self._check_bands(file, pixels.shape[2], pixels.dtype.itemsize)
        if pixels.shape[2] == 1 and not self.keeps_bands:
            return pixels.repeat(3, 2)  # grey as RGB
        return pixels

    def array_size(self, path: str) -> tuple[int, int]:
        file, frame = file_and_frame(path)
        header = self.header(file)
        if frame is None and header.frames not in (None, 1):
            raise ValueError(
                f"{path}: expected one picture, got a clip or volume of {header.frames} frames. Use a data set of "
                "clips, such as VideoTrainDataset, with clips in a folder of their own; or save each slice as a file."
            )
        keeps_type = header.dtype in (np.uint8, np.uint16) and self.rules.range is None
        self._check_colours(file, header)
        self._check_bands(file, header.bands, header.dtype.itemsize if keeps_type else FLOAT_BYTES)
        return header.size

    def shape_error(self, clip: Clip) -> ShapeError | None:
        """Return the error of a clip's first array, if the options do not explain its shape."""
        first = clip.path(0)
        try:
            self._check_colours(first, header := self.header(first))
        except ShapeError as error:
            return error
        except (ValueError, OSError):  # reported when the file is used
            return None
        if len(clip.files) == 1 and header.bands > 1:
            log.warning(
                "%s: its shape %s is read as a clip of one frame with %d bands. For grey frames set arrays.axes to "
                "thw", first, header.shape, header.bands,
            )  # fmt: skip
        return None

    def check_range_applies(self, files: Iterable[str], argument: str) -> None:
        other = next((file for file in files if not file.lower().endswith(ARRAY_SUFFIXES)), None)
        if other is None or self.rules.range is None:
            return
        white = 255
        with contextlib.suppress(ValueError, OSError):  # a video or an LMDB; a damaged file is reported when it is used
            if other.lower().endswith(IMAGE_SUFFIXES):
                white = np.iinfo(read_image(other, most_bits=16).dtype).max
        text = f"{self.rules.range_option}: not applied to ordinary pictures and videos in {argument}, such as {other}"
        if 1 < self.rules.range[1] <= white and self.rules.range != (0, white):
            found("unused_range", f"{text}. Set color: bands, with which it applies to pictures, or save them as TIFF")
        else:  # it is meant for other files
            log.info("%s", text)

    def _check_colours(self, path: str, header: ArrayHeader) -> None:
        if self.keeps_bands or header.bands in (1, 3):
            return
        advice = "Set color: bands to use the channels as they are."
        if (
            header.frames is None
            and header.tiff_axes != "YXS"
            and (header.layout == "chw" or header.bands > MOST_COLOURS)
        ):
            advice = "If these are the grey frames of a clip, set arrays.axes to thw; if not, set color: bands."
        raise ShapeError(
            f"{path}: expected 1 or 3 bands with color: {self._color}, got {header.bands} in the shape {header.shape}. "
            f"{advice}"
        )

    def read_picture(self, path: str, region: Region | None) -> Frame:
        """Read an ordinary picture with its own channels: one for grey, and alpha as a further one."""
        data = read_bytes(path)
        header = checked_header(data, path, most_bits=16)
        if region is not None and data.startswith(PNG) and not header.alpha:
            pixels = decode_crop(data, path, region)[..., : 1 if header.grey else 3]
        else:
            pixels = decode_pixels(data, path, header)
            if region is not None:
                pixels = region.of(pixels.transpose(2, 0, 1)).transpose(1, 2, 0)
        return self.scaled(pixels, path)

    def scaled(self, pixels: Frame, path: str) -> Frame:
        """Apply the range to the pixels of an ordinary picture."""
        mapped: Frame = to_unit_range(pixels, path, self.rules)
        self._check_bands(path, mapped.shape[2], mapped.itemsize)
        return mapped

    def picture_size(self, path: str) -> tuple[int, int]:
        header = quick_header(path) or checked_header(read_bytes(path), path, most_bits=16)
        check_header(path, header, 16)
        # Not all headers state the channels, so the first picture of each form is decoded.
        form = os.path.splitext(path)[1], header.grey, header.alpha
        if form not in self._confirmed:
            self.read_picture(path, None)
            self._confirmed.add(form)
        return header.size

    def _check_bands(self, path: str, count: int, value_bytes: int) -> None:
        if not self.keeps_bands:
            self.pixel_bytes = max(self.pixel_bytes, 3 * value_bytes)
            return
        if self._bands is None:
            self._bands, self.pixel_bytes = _Bands(count, path), 0
        if count != self._bands.number:
            raise ValueError(
                f"{path}: expected {amount(self._bands.number, 'band')} like {self._bands.path}, got {count}. "
                "Give all files the same bands, or move one of the two away."
            )
        self.pixel_bytes = max(self.pixel_bytes, count * value_bytes)
