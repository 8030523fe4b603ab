"""Read and write photos with bit depth, alpha, ICC profile, EXIF and resolution."""

import io
import logging
import struct
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple, cast

import cv2
import numpy as np
import numpy.typing as npt
from PIL import ExifTags, Image, PngImagePlugin, TiffImagePlugin

from vsr.media.array_writing import write_into
from vsr.media.arrays import ArrayHeader
from vsr.media.image_decoding import decode_pixels, more_header, opened
from vsr.media.image_headers import PNG, Header, png_exif
from vsr.media.images import (
    RAW_SUFFIXES,
    check_complete,
    check_header,
    checked_header,
    quick_header,
    read_bytes,
    to_8_bits,
)
from vsr.media.png_colours import PngProfile, for_rgb, png_profile, to_srgb
from vsr.media.png_pixels import encode_png
from vsr.media.tiff_marks import INCH, TiffMarks, marks_of_picture
from vsr.utils.files import atomic_write

log = logging.getLogger(__name__)

Pixels = npt.NDArray[Any]  # uint8 or uint16

QUALITY = 95  # JPEG and WebP
_TEXT_TAGS = (  # kept from the first EXIF directory; its other tags describe how the source's pixels were stored
    "ImageDescription", "Make", "Model", "Software", "DateTime", "Artist", "HostComputer", "Copyright", "Rating",
    "XPTitle", "XPComment", "XPAuthor", "XPKeywords", "XPSubject",
)  # fmt: skip
_TAG_TYPES = {"s": 2, "H": 3, "d": 12}  # of TIFF, by tifffile's letters
_DAMAGED = (OSError, SyntaxError, ValueError)  # raised for damaged files
_UNREADABLE_EXIF = (ValueError, TypeError, KeyError, IndexError, SyntaxError, OSError, struct.error, OverflowError)


class Format(NamedTuple):
    """Capabilities of a file format.

    Args:
        name: Pillow's name.
        bits: Maximum bits per channel.
        longest: Maximum length of a side in pixels.
        metadata: Whether it supports an ICC profile and EXIF; otherwise the colours are converted to sRGB.
    """

    name: str
    bits: int = 8
    alpha: bool = False
    longest: int = 1 << 30
    metadata: bool = True


_JPEG = Format("JPEG", longest=65500)
_TIFF = Format("TIFF", bits=16, alpha=True)
_BMP = Format("BMP", metadata=False)
_PPM = Format("PPM", bits=16, metadata=False)
FORMATS = {  # for writing photos, by suffix
    ".png": Format("PNG", bits=16, alpha=True),
    ".jpg": _JPEG, ".jpeg": _JPEG, ".jpe": _JPEG, ".jfif": _JPEG,
    ".tif": _TIFF, ".tiff": _TIFF,
    ".webp": Format("WEBP", alpha=True, longest=16383),
    ".bmp": _BMP, ".dib": _BMP,
    ".ppm": _PPM, ".pgm": _PPM, ".pnm": _PPM,
    ".npy": Format("NPY", bits=16, alpha=True, metadata=False),
}  # fmt: skip


@dataclass(frozen=True)
class Photo:
    """A picture with its metadata.

    Args:
        pixels: uint8 or uint16 (h, w, c), upright: grey, grey and alpha, RGB, or RGB and alpha.
        icc_profile: The colour profile, or a ``PngProfile`` for the colour chunks of a PNG. None or empty: sRGB.
        exif: EXIF block without orientation and thumbnail; empty: none.
        dpi: Pixels per inch, horizontally and vertically; None: unknown.
        array: The file's header if it was read as an array of bands. The pixels then come from ``read_array``.
        marks: The georeferencing or calibration of an ordinary picture. A TIFF result keeps them.
        missing: The mask of GDAL's no-data pixels, from ``missing_values``.
    """

    pixels: Pixels
    icc_profile: bytes | None = None
    exif: bytes = b""
    dpi: tuple[float, float] | None = None
    array: ArrayHeader | None = None
    marks: TiffMarks | None = None
    missing: Pixels | None = None

    @property
    def bits(self) -> int:
        return 8 * self.pixels.itemsize

    @property
    def present_values(self) -> Pixels:
        """The values that are not ``missing``, in any shape."""
        return self.pixels if self.missing is None else self.pixels[~self.missing]

    @property
    def has_alpha(self) -> bool:
        return self.array is None and self.pixels.shape[2] % 2 == 0


def read_photo(path: str | Path, *, limit: bool = True) -> Photo:
    """Read a photo with its stored pixels: 8 or 16 bits per channel, grey or RGB, with alpha if present.

    Args:
        limit: Refuse more pixels than ``most_pixels``; False for results, which are larger than inputs may be.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: The file is damaged, is not exactly one image, or has an unsupported colour space or bit depth.
    """
    _refuse_raw(path)
    data = read_bytes(path, any_size=not limit)
    header = _header(data, path, limit)
    pixels = decode_pixels(data, path, header)
    marks = marks_of_picture(path)
    try:
        profile, exif, dpi = _metadata(data, path, header)
    except _UNREADABLE_EXIF as error:
        log.warning("%s: its metadata cannot be read (%s); the result has no colour profile and no EXIF", path, error)
        return Photo(pixels, marks=marks)
    if not min(dpi) > 1:
        return Photo(pixels, profile, exif, marks=marks)
    return Photo(pixels, profile, exif, dpi if header.orientation < 5 else (dpi[1], dpi[0]), marks=marks)


def photo_header(path: str | Path, *, limit: bool = True) -> Header:
    """Return the header of a photo. Raise the errors of ``read_photo`` that the header alone reveals."""
    _refuse_raw(path)
    header = quick_header(path, any_size=not limit)
    if header is None or header.trouble:
        return _header(read_bytes(path, any_size=not limit), path, limit)
    check_header(path, header, most_bits=16, any_size=not limit)
    return header


def format_of(path: str | Path) -> Format:
    """Return the format for writing a file, by its suffix; raise ValueError if it is not supported."""
    suffix = Path(path).suffix
    if suffix.lower() not in FORMATS:
        raise ValueError(f"{path}: expected a suffix among {', '.join(FORMATS)}, got '{suffix}'. Choose another name")
    return FORMATS[suffix.lower()]


def check_quality(quality: int) -> None:
    if not 1 <= quality <= 100:
        raise ValueError(f"quality: expected 1 to 100, got {quality}.")


def losses(path: str | Path, *, bits: int, alpha: bool) -> str:
    """Describe in one line what a photo would lose in a file of this name; '' for nothing."""
    kind = format_of(path)
    lost = [f"{bits} bits per channel (8 are written)"] if bits > kind.bits else []
    lost += ["an alpha channel (transparent parts become white)"] if alpha and not kind.alpha else []
    return f"{path}: {kind.name} cannot hold {' and '.join(lost)}. PNG and TIFF can" if lost else ""


def check_room(path: str | Path, height: int, width: int) -> None:
    """Raise ValueError if the format of this file name does not support so many pixels."""
    kind = format_of(path)
    if max(height, width) > kind.longest:
        raise ValueError(
            f"{path}: expected sides of up to {kind.longest} pixels, the limit of {kind.name}, got {width}x{height}. "
            "Use .png or .tif"
        )


def write_photo(path: str | Path, photo: Photo, *, quality: int = QUALITY) -> None:
    """Write a photo atomically to a file in an existing folder; see ``encode_photo``."""
    data = encode_photo(path, photo, quality=quality)
    with atomic_write(Path(path)) as file:
        file.write(data)


def encode_photo(path: str | Path, photo: Photo, *, quality: int = QUALITY) -> bytes:
    """Return the content of a photo's file.

    Args:
        path: The path, whose suffix selects the format. Unsupported properties are converted, see ``losses``.
        quality: 1 to 100, for JPEG (without chroma subsampling) and WebP; the other formats are lossless.

    Raises:
        ValueError: The suffix is not supported, or the picture is too large for the format.
    """
    kind = format_of(path)
    height, width = photo.pixels.shape[:2]
    check_room(path, height, width)
    if kind.name == "NPY":
        file = io.BytesIO()
        np.save(file, np.ascontiguousarray(photo.pixels), allow_pickle=False)
        return file.getvalue()
    if kind.name == "TIFF" and photo.marks and photo.marks.calibration and not photo.has_alpha:
        return _encode_calibrated(path, photo.pixels, photo.marks)
    pixels = photo.pixels if kind.alpha or not photo.has_alpha else over_white(photo.pixels)
    pixels = pixels if kind.metadata else to_srgb(pixels, photo.icc_profile)
    pixels = to_8_bits(pixels) if photo.bits > kind.bits else pixels
    exif = _sized(photo.exif, width, height) if kind.metadata else Image.Exif()
    is_shallow_grey_alpha = pixels.dtype == np.uint8 and pixels.shape[2] == 2
    stays_grey = kind.name != "WEBP" and (pixels.shape[2] == 1 or is_shallow_grey_alpha)
    chunks: Mapping[bytes, bytes] = {}
    profile = photo.icc_profile
    if kind.name == "PNG" and isinstance(profile, PngProfile):
        chunks, profile = profile.chunks, profile.embedded
    photo = replace(photo, icc_profile=for_rgb(profile) if profile and not stays_grey else profile)
    if kind.bits == 8 or is_shallow_grey_alpha:
        data = _encode(kind, pixels, photo, exif, quality)
    else:
        data = _encode_deep(kind, pixels)
    if kind.name == "PNG":
        return _with_chunks(data, photo, exif, chunks)
    return _with_tags(data, photo, exif) if kind.name == "TIFF" else data  # Pillow cannot compress TIFF with EXIF


def over_white(pixels: Pixels) -> Pixels:
    """Return a picture (h, w, c) with its alpha channel blended onto white."""
    most = np.iinfo(pixels.dtype).max
    alpha = pixels[..., -1:].astype(np.float32) / most
    return np.rint(pixels[..., :-1] * alpha + most * (1 - alpha)).astype(pixels.dtype)


# --- reading -------------------------------------------------------------------------------------


def _refuse_raw(path: str | Path) -> None:
    """Raise ValueError for a camera's raw file. An image decoder would usually return only its small preview."""
    if Path(path).suffix.lower() in RAW_SUFFIXES:
        raise ValueError(f"{path}: expected an image, got a raw photo. Develop it and save it as 16-bit TIFF")


def _header(data: bytes, path: str | Path, limit: bool) -> Header:
    """Return the header of a photo; raise ValueError if it cannot be restored."""
    try:
        header = more_header(data)
    except _DAMAGED as error:
        raise ValueError(
            f"{path}: expected an image, but it cannot be decoded: {error}. The file is damaged; copy it again"
        ) from error
    if header is None:
        return checked_header(data, path, most_bits=16, any_size=not limit)
    check_complete(data, path, header)
    check_header(path, header, any_size=not limit)
    return header


def _metadata(data: bytes, path: str | Path, header: Header) -> tuple[bytes | None, bytes, tuple[float, float]]:
    """Return the colour profile, the EXIF block and the resolution (0: unknown), without decoding the pixels."""
    if data.startswith((b"II", b"MM")):  # TIFF
        found = _tags(data)
        tag = ExifTags.Base
        per_inch = {2: 1, 3: 2.54}.get(found.get(tag.ResolutionUnit, 2), 0)
        profile = found.get(tag.InterColorProfile)
        dpi = [per_inch * found.get(side, 0) for side in (tag.XResolution, tag.YResolution)]
    else:
        image = opened(data)
        profile = image.info.get("icc_profile")
        dpi = image.info.get("dpi", (0, 0))
    if profile and profile[16:20] == b"CMYK":  # the pixels have been converted
        profile = None
    if data.startswith(PNG):
        profile = png_profile(data, profile, grey=header.grey)
    return profile, _exif(data, path), (float(dpi[0]), float(dpi[1]))


def _tags(data: bytes) -> Image.Exif:
    tags = Image.Exif()
    if data.startswith((b"II*", b"MM\0*")):  # Pillow does not open every form of TIFF
        tags.load_from_fp(io.BytesIO(data))
    elif data.startswith(PNG):  # Pillow would decode the pixels to look behind them
        tags.load(png_exif(data))
    else:
        tags = opened(data).getexif()
    return tags


def _exif(data: bytes, path: str | Path) -> bytes:
    """Return a photo's EXIF data without the tags that describe the file: orientation, sizes and thumbnail."""
    try:
        found = _tags(data)
        kept = Image.Exif()
        for tag in _TEXT_TAGS:
            number = ExifTags.Base[tag].value
            if number in found:
                kept[number] = found[number]
        for directory in (ExifTags.IFD.Exif, ExifTags.IFD.GPSInfo):
            tags = dict(found.get_ifd(directory))
            if tags:
                tags.pop(ExifTags.IFD.Interop, None)  # an offset in the source file
                kept[directory] = tags
        return kept.tobytes() if len(kept) else b""
    except _UNREADABLE_EXIF as error:
        log.warning("%s: its EXIF is damaged (%s); the result has no EXIF", path, error)
        return b""


# --- writing -------------------------------------------------------------------------------------


def _sized(block: bytes, width: int, height: int) -> Image.Exif:
    """Return an EXIF block with the size of the new picture."""
    exif = Image.Exif()
    if block:
        exif.load(block)
        camera = exif.get_ifd(ExifTags.IFD.Exif)
        exif.get_ifd(ExifTags.IFD.GPSInfo)  # Pillow only keeps it if it has been read
        for tag, side in ((ExifTags.Base.ExifImageWidth, width), (ExifTags.Base.ExifImageHeight, height)):
            if tag in camera:
                camera[tag] = side
    return exif


def _encode(kind: Format, pixels: Pixels, photo: Photo, exif: Image.Exif, quality: int) -> bytes:
    special: dict[str, dict[str, Any]] = {
        "JPEG": {"quality": quality, "subsampling": 0},
        "WEBP": {"quality": quality},
        "TIFF": {"compression": "tiff_lzw"},
    }
    options = special.get(kind.name, {})
    if kind.name in ("JPEG", "WEBP"):
        options |= {"icc_profile": photo.icc_profile, "exif": exif.tobytes() if len(exif) else b""}
    if photo.dpi and kind.name != "PNG":
        options["dpi"] = photo.dpi
    file = io.BytesIO()
    Image.fromarray(pixels.squeeze(2) if pixels.shape[2] == 1 else pixels).save(file, kind.name, **options)
    return file.getvalue()


def _encode_calibrated(path: str | Path, pixels: Pixels, marks: TiffMarks) -> bytes:
    """Encode a picture of ImageJ or OME, whose description states the size of its pixels."""
    height, width, bands = pixels.shape
    like = ArrayHeader(height, width, bands, None, pixels.dtype, "hwc", marks=marks)
    file = io.BytesIO()
    write_into(file, path, [pixels], None, like, same_area=True)
    return file.getvalue()


def _encode_deep(kind: Format, pixels: Pixels) -> bytes:
    """Encode as PNG, TIFF or PPM, many times faster than Pillow, which supports 16 bits only for grey.

    It only writes the pixels, and grey with alpha as RGB with alpha.
    """
    channels = pixels.shape[2]
    if channels == 2:
        pixels = pixels[..., [0, 0, 0, 1]]
    if kind.name == "PNG":
        return encode_png(pixels)
    if channels > 1:
        pixels = cv2.cvtColor(pixels, cv2.COLOR_RGB2BGR if channels == 3 else cv2.COLOR_RGBA2BGRA)
    suffix = {"TIFF": ".tif", "PPM": ".pgm" if channels == 1 else ".ppm"}[kind.name]
    done, encoded = cv2.imencode(suffix, pixels)
    if not done:
        raise ValueError(f"OpenCV cannot encode {pixels.shape} as {kind.name}")
    return encoded.tobytes()


def _with_chunks(png: bytes, photo: Photo, exif: Image.Exif, colours: Mapping[bytes, bytes]) -> bytes:
    """Insert colour chunks, ICC profile, resolution and EXIF into a PNG after its first chunk."""
    first = 8 + 25  # signature, IHDR
    file = io.BytesIO()
    file.write(png[:first])
    for name, content in colours.items():
        PngImagePlugin.putchunk(file, name, content)
    if photo.icc_profile:
        PngImagePlugin.putchunk(file, b"iCCP", b"ICC Profile\0\0", zlib.compress(photo.icc_profile))
    if photo.dpi:
        per_metre = [round(dots / 0.0254) for dots in photo.dpi]
        PngImagePlugin.putchunk(file, b"pHYs", struct.pack(">IIB", *per_metre, 1))
    if len(exif):
        PngImagePlugin.putchunk(file, b"eXIf", exif.tobytes().removeprefix(b"Exif\0\0"))
    return file.getvalue() + memoryview(png)[first:]


def _with_tags(tiff: bytes, photo: Photo, exif: Image.Exif) -> bytes:
    """Prepend a new tag directory to a TIFF, with the old tags plus profile, resolution, georeferencing and EXIF."""
    tags = cast(TiffImagePlugin.TiffImageFile, opened(tiff)).tag_v2
    dict(tags)  # Pillow only writes tags that have been read
    for tag, value in exif.items():
        tags[tag] = exif.get_ifd(tag) if tag in (ExifTags.IFD.Exif, ExifTags.IFD.GPSInfo) else value
    if photo.icc_profile:
        tags.tagtype[ExifTags.Base.InterColorProfile] = 7  # bytes of an undefined type
        tags[ExifTags.Base.InterColorProfile] = photo.icc_profile
    marks = photo.marks or TiffMarks()
    resolution, unit = marks.resolution_for(*photo.pixels.shape[:2]), marks.resolution_unit
    if photo.dpi and (unit == INCH or not resolution):  # dpi is a print setting, not a physical pixel size
        resolution, unit = photo.dpi, INCH
    if resolution:
        tags[ExifTags.Base.XResolution], tags[ExifTags.Base.YResolution] = resolution
        tags[ExifTags.Base.ResolutionUnit] = unit
    for extra in marks.geo_tags_for(*photo.pixels.shape[:2]):
        tags.tagtype[extra.code] = _TAG_TYPES[extra.letter]
        tags[extra.code] = extra.value if isinstance(extra.value, bytes) else tuple(extra.value)
    if photo.has_alpha:
        tags[338] = 2  # ExtraSamples: alpha that is not premultiplied
    order = "<" if tiff.startswith(b"II") else ">"
    return tiff[:4] + struct.pack(order + "I", 8) + tags.tobytes(8) + tiff  # tobytes() moves the pixel offsets
