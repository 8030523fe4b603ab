"""Encode images as values of an LMDB, and read them back, whole or in part.

png    an unchanged image file, as in BasicSR; any format supported by ``vsr.media.images`` can be read
tiles  small compressed tiles: reading a crop only decodes the tiles that it touches
raw    the pixels, plane by plane: a crop is a view of the memory map

tiles and raw start with a header, little-endian:

    4 bytes  magic, 89 'VSR' (no image format starts like this)
    1        version: 1 with 8 bits per channel, 2 with 16, little-endian in raw
    1        kind: 1 raw, 2 tiles as PNGs, 3 tiles as differences
    2        zero
    4 + 4    height, width
    raw      3 planes R, G, B of height x width values
    tiles    4 + 4 height, width of a tile; 4 for each tile, row by row: its end, relative to the end of this list;
             the tiles

PNG tiles in the last row and column may be smaller. Difference tiles are padded to one size, and are several times as
fast to read. A difference tile has 4 bytes with the CRC-32 of the rest, followed by a Zstandard frame. The frame holds
R - G, G and B - G in the order (row, channel, column). Each row is stored minus the row above it, modulo 2 ** bits.
"""

import itertools
import struct
from collections.abc import Callable
from typing import Any, Protocol

import cv2
import numpy as np
from imagecodecs import ZstdError, deflate_crc32, zstd_decode, zstd_encode

from vsr.data.augment import Region
from vsr.media.image_headers import HEADER_BYTES, PNG, most_pixels
from vsr.media.images import END_BYTES, Array, Frame, decode_crop, encoded_size, whole_size

ENCODINGS = ("png", "tiles", "raw")
TILE = 64  # approximate side in pixels; see benchmarks/data.py

_MAGIC = b"\x89VSR"
_HEAD = struct.Struct("<4sBBHII")
_GRID = struct.Struct("<II")
_SIDES = struct.Struct(">II")  # width and height in a PNG header
_CHECKSUM = struct.Struct("<I")
_RAW, _PNG_TILES, _DIFFERENCES = 1, 2, 3
_DEPTHS: dict[int, np.dtype[Any]] = {1: np.dtype(np.uint8), 2: np.dtype("<u2")}  # by version
# RLE skips the search for matches, which halves a PNG's decoding time. The average filter keeps the file small.
_QUICK = [cv2.IMWRITE_PNG_STRATEGY, cv2.IMWRITE_PNG_STRATEGY_RLE]
_SMALL = list(_QUICK)
if hasattr(cv2, "IMWRITE_PNG_FILTER"):  # OpenCV 4.12
    _QUICK += [cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_AVG]
    _SMALL += [cv2.IMWRITE_PNG_FILTER, cv2.IMWRITE_PNG_FILTER_PAETH]


def encode(image: Frame, encoding: str, *, tile: int = TILE, level: int | None = None, small: bool = False) -> bytes:
    """Encode an image as a value.

    Args:
        image: RGB (h, w, 3), uint8 or uint16.
        encoding: png, tiles or raw.
        tile: Approximate side of a tile: the image is divided into equal ones.
        level: zlib's compression level of PNGs, 0 to 9. None: the fastest format to read, about as small as level 1.
        small: Without a level, write PNGs with the filter that suits decoded video best.
    """
    height, width = image.shape[:2]
    version = image.dtype.itemsize
    options = (_SMALL if small else _QUICK) if level is None else [cv2.IMWRITE_PNG_COMPRESSION, level]
    if encoding == "png":
        return _png(image, options)
    if encoding == "raw":
        planes = np.ascontiguousarray(image.transpose(2, 0, 1), _DEPTHS[version])
        return _HEAD.pack(_MAGIC, version, _RAW, 0, height, width) + planes.tobytes()
    assert encoding == "tiles", encoding
    tall, wide = _even(height, tile), _even(width, tile)
    if level is None and not small:
        kind, tiles = _DIFFERENCES, _tiles_of_differences(image, tall, wide)
    else:
        corners = itertools.product(range(0, height, tall), range(0, width, wide))
        kind, tiles = _PNG_TILES, [_png(image[top : top + tall, left : left + wide], options) for top, left in corners]
    ends = np.cumsum([len(each) for each in tiles]).astype("<u4")
    head = _HEAD.pack(_MAGIC, version, kind, 0, height, width) + _GRID.pack(tall, wide)
    return b"".join([head, ends.tobytes(), *tiles])


class Value(Protocol):
    """The bytes of an encoded image: in memory, or in a file that is read slice by slice."""

    def __len__(self) -> int: ...

    def __getitem__(self, part: slice, /) -> memoryview: ...


class Picture:
    """An encoded image, not yet decoded.

    Args:
        data: The value; for the format of 2019, which has no header, ``shape`` is required.
        name: Name of the image for error messages.
        shape: (height, width, channels) of raw BGR pixels; None: the value has a header.
        array: Function that makes a numpy array of ``data``, for example a view of the memory map.
        prefetch: Function that is given the slices of ``data`` that will be read next.

    Raises:
        ValueError: The value is damaged, or in an unknown format.
    """

    def __init__(
        self,
        data: Value,
        name: str,
        *,
        shape: tuple[int, int, int] | None = None,
        array: Callable[[memoryview], Array] = lambda data: np.frombuffer(data, np.uint8),
        prefetch: Callable[[list[slice]], None] = lambda slices: None,
    ) -> None:
        self._data, self._name, self._array, self._prefetch = data, name, array, prefetch
        if shape is not None:
            self.kind, (height, width, channels) = "bgr", shape
            self._expect(height * width * channels, f"{height}x{width}x{channels} pixels according to the LMDB")
            self.size, self._channels = (height, width), channels
        elif bytes(data[:4]) == _MAGIC:
            self._read_head()
        else:
            self.kind = "png"
            size = encoded_size(bytes(data[:HEADER_BYTES]), name, most_bits=16, end=bytes(data[-END_BYTES:]))
            self.size = whole_size(bytes(data[:]), name, most_bits=16) if size is None else size

    @property
    def has_fast_crops(self) -> bool:
        """Whether reading a part is faster than reading the whole."""
        return self.kind != "png" or self._data[: len(PNG)] == PNG

    def read(self, region: Region | None = None) -> Frame:
        """Return the image (h, w, 3) RGB, uint8 or uint16, or a part of it, perhaps as a read-only view of the map."""
        height, width = self.size
        region = region or Region(0, 0, height, width)
        assert 0 <= region.top <= region.top + region.height <= height, (region, self.size)
        assert 0 <= region.left <= region.left + region.width <= width, (region, self.size)
        rows, columns = (slice(first, first + length) for first, length in zip(region[:2], region[2:], strict=True))
        if self.kind == "raw":
            planes = self._array(self._data[_HEAD.size :]).view(self._depth).reshape(3, height, width)
            return planes[:, rows, columns].transpose(1, 2, 0)
        if self.kind == "bgr":
            pixels = self._array(self._data[:]).reshape(height, width, self._channels)[rows, columns]
            return pixels[..., ::-1] if self._channels == 3 else np.repeat(pixels, 3, axis=2)
        if self.kind == "tiles":
            return self._from_differences(region) if self._has_differences else self._from_pngs(region)
        return decode_crop(bytes(self._data[:]), self._name, region)

    def _read_head(self) -> None:
        self._expect(_HEAD.size, "a header", at_least=True)
        _, version, kind, _, height, width = _HEAD.unpack(self._data[: _HEAD.size])
        if version not in _DEPTHS or kind not in (_RAW, _PNG_TILES, _DIFFERENCES):
            raise ValueError(
                f"{self._name}: expected an image of format version 1 or 2, got version {version}, kind {kind}. "
                "It was made by a newer vsr; update, or make the LMDB again."
            )
        if not 0 < height * width <= most_pixels():
            raise ValueError(
                f"{self._name}: expected 1 to {most_pixels()} pixels, got {height} x {width}. It is damaged, or "
                "the environment variable VSR_MAX_PIXELS=NUMBER must raise the limit."
            )
        self.size, self._depth = (height, width), _DEPTHS[version]
        self.kind = "raw" if kind == _RAW else "tiles"
        if kind == _RAW:
            self._expect(_HEAD.size + 3 * height * width * self._depth.itemsize, f"{height}x{width} pixels")
            return
        self._expect(_HEAD.size + _GRID.size, "a header", at_least=True)
        self._has_differences = kind == _DIFFERENCES
        self._tile = _GRID.unpack(self._data[_HEAD.size : _HEAD.size + _GRID.size])
        exceeds_image = self._tile[0] > height or self._tile[1] > width
        if min(self._tile) < 1 or (self._has_differences and exceeds_image):
            raise ValueError(
                f"{self._name}: expected tiles of 1 pixel or more within the image, got {self._tile}. It is damaged."
            )
        self._grid = tuple(-(-side // step) for side, step in zip(self.size, self._tile, strict=True))
        count = self._grid[0] * self._grid[1]
        self._first = _HEAD.size + _GRID.size + 4 * count
        self._expect(self._first, f"{count} tiles", at_least=True)
        self._bounds = (0, *struct.unpack(f"<{count}I", self._data[self._first - 4 * count : self._first]))
        self._expect(self._first + self._bounds[-1], f"{count} tiles")

    def _touched(self, region: Region) -> tuple[range, range]:
        """Return the rows and the columns of the tiles that a region touches."""
        tall, wide = self._tile
        rows = range(region.top // tall, -(-region.bottom // tall))
        columns = range(region.left // wide, -(-region.right // wide))
        return rows, columns

    def _stored(self, rows: range, columns: range) -> list[memoryview]:
        """Return the bytes of tiles, row by row. The tiles of a row are contiguous, and are read as one slice."""
        firsts = (row * self._grid[1] + columns.start for row in rows)
        bounds = [self._bounds[first : first + len(columns) + 1] for first in firsts]
        slices = [slice(self._first + of_row[0], self._first + of_row[-1]) for of_row in bounds]
        self._prefetch(slices)
        tiles = []
        for part, of_row in zip(slices, bounds, strict=True):
            band = self._data[part]
            tiles += [band[start - of_row[0] : end - of_row[0]] for start, end in itertools.pairwise(of_row)]
        return tiles

    def _from_differences(self, region: Region) -> Frame:
        tall, wide = self._tile
        rows, columns = self._touched(region)
        frames: list[Any] = []  # the types of imagecodecs name only bytes, but it takes any buffer
        for place, stored in zip(itertools.product(rows, columns), self._stored(rows, columns), strict=True):
            frames.append(stored[_CHECKSUM.size :])
            if not frames[-1] or stored[: _CHECKSUM.size] != _CHECKSUM.pack(deflate_crc32(frames[-1])):
                raise self._undecodable(*place, self._tile)
        tiles = np.empty((len(rows), len(columns), tall, 3, wide), self._depth)
        if not _decompress(b"".join(frames), tiles):  # one call, as each call costs as much as a tile
            raise self._undecodable(rows[0], columns[0], self._tile)

        # Sum row by row over all tiles at once, in contiguous memory. np.cumsum takes three times as long.
        lines = np.ascontiguousarray(tiles.transpose(2, 3, 0, 1, 4))
        for above, line in itertools.pairwise(lines):
            line += above
        planes = lines.transpose(1, 2, 0, 3, 4).reshape(3, len(rows) * tall, len(columns) * wide)
        planes[::2] += planes[1]
        corner = Region(rows.start * tall, columns.start * wide, *planes.shape[1:])
        return region.within(corner).of(planes).transpose(1, 2, 0)

    def _from_pngs(self, region: Region) -> Frame:
        tall, wide = self._tile
        rows, columns = self._touched(region)
        result = np.empty((region.height, region.width, 3), self._depth)
        for (row, column), stored in zip(itertools.product(rows, columns), self._stored(rows, columns), strict=True):
            # position of the tile relative to the region's corner
            top, left = row * tall - region.top, column * wide - region.left
            tile = self._decoded(stored, row, column)
            inside = tile[max(0, -top) : region.height - top, max(0, -left) : region.width - left]
            result[max(0, top) : top + tall, max(0, left) : left + wide] = inside
        return cv2.cvtColor(result, cv2.COLOR_BGR2RGB, dst=result)  # type: ignore[return-value]

    def _decoded(self, png: memoryview, row: int, column: int) -> Array:
        """Decode a tile in OpenCV's channel order."""
        shape = tuple(
            min(step, side - i * step) for i, side, step in zip((row, column), self.size, self._tile, strict=True)
        )
        tile = None
        if png[16:24] == _SIDES.pack(shape[1], shape[0]):  # check the header before decoding
            tile = cv2.imdecode(np.frombuffer(png, np.uint8), cv2.IMREAD_COLOR | cv2.IMREAD_ANYDEPTH)
        if tile is None or tile.shape[:2] != shape or tile.dtype != self._depth:
            raise self._undecodable(row, column, shape)
        return tile

    def _undecodable(self, row: int, column: int, shape: tuple[int, ...]) -> ValueError:
        return ValueError(
            f"{self._name}: expected {shape[0]}x{shape[1]} pixels in the tile of row {row}, column {column}, "
            "but it cannot be decoded. The LMDB is damaged; copy or make it again."
        )

    def _expect(self, size: int, what: str, *, at_least: bool = False) -> None:
        got = len(self._data)
        if got < size or (got > size and not at_least):
            raise ValueError(
                f"{self._name}: expected {size} bytes ({what}), got {got}. "
                "The LMDB is damaged, or its meta file belongs to another; copy or make it again."
            )


def _even(side: int, tile: int) -> int:
    """Return the side of equal tiles of approximately ``tile`` pixels."""
    return -(-side // max(1, round(side / tile)))


def _tiles_of_differences(image: Frame, tall: int, wide: int) -> list[bytes]:
    """Return the stored tiles of an image (h, w, 3), row by row."""
    height, width = image.shape[:2]
    padded = np.pad(image, ((0, -height % tall), (0, -width % wide), (0, 0)), "edge")
    grid = padded.reshape(-1, tall, padded.shape[1] // wide, wide, 3).transpose(0, 2, 1, 4, 3)
    tiles = np.ascontiguousarray(grid, _DEPTHS[image.dtype.itemsize]).reshape(-1, tall, 3, wide)
    tiles[:, :, ::2] -= tiles[:, :, 1:2]
    tiles[:, 1:] = np.diff(tiles, axis=1)
    frames = (zstd_encode(tile.tobytes(), level=1) for tile in tiles)  # higher levels make photos no smaller
    return [_CHECKSUM.pack(deflate_crc32(frame)) + frame for frame in frames]


def _decompress(frames: bytes, tiles: Array) -> bool:
    """Decompress the Zstandard ``frames`` into ``tiles``. Return False if they are damaged or of another size."""
    try:
        return len(zstd_decode(frames, out=tiles.data.cast("B"))) == tiles.nbytes
    except ZstdError:
        return False


def _png(image: Frame, options: list[int]) -> bytes:
    done, data = cv2.imencode(".png", cv2.cvtColor(image, cv2.COLOR_RGB2BGR), options)
    assert done, image.shape
    return data.tobytes()
