"""Read the headers of image files: format, size, orientation, and properties that vsr cannot keep.

Pillow reads the headers of JPEG, BMP and PNM, and tifffile reads TIFF headers. This module parses the other formats,
because Pillow needs a whole WebP, decodes a PNG to find its Exif, and reports neither bits nor colours of a JPEG 2000.

Sources: PNG, third edition (W3C 2025); WebP container (Google); ITU-T T.800 (JPEG 2000), annexes A and I.
"""

import contextlib
import io
import math
import os
import re
import struct
import threading
import zlib
from collections.abc import Iterator
from typing import Any, BinaryIO, NamedTuple, cast

import numpy as np
from PIL import ExifTags, Image
from PIL.BmpImagePlugin import BmpImageFile  # unlike Image.open, these classes leave the limit of pixels to vsr
from PIL.JpegImagePlugin import JpegImageFile
from PIL.PpmImagePlugin import PpmImageFile

KINDS = "PNG, JPEG, JPEG 2000, BMP, TIFF, WebP or PPM"
CMYK = "CMYK colours"  # a value of Header.trouble
HEADER_BYTES = 1 << 16  # usually enough to reach the pixels
MAX_PIXELS = 2**28  # 16384 x 16384, 805 MB decoded: a header with more is assumed to be damaged

PNG = b"\x89PNG\r\n\x1a\n"
TIFF = (b"II*\0", b"MM\0*", b"II+\0", b"MM\0+")
_JPEG = b"\xff\xd8"
_JP2 = b"\0\0\0\x0cjP  \r\n\x87\n"
_JPEG_2000 = b"\xff\x4f\xff\x51"  # start of a codestream: alone in a file, or in a box of a JP2
_RAW_EXIF = b"Raw profile type exif\0"  # the keyword under which ImageMagick 6 stores Exif as a text of a PNG
_END_MARK = b"\xff\xd9"  # ends a JPEG or JPEG 2000, and never occurs within the compressed pixels
_ZEROS = bytes(32)  # an unfinished download or copy has its full size, and ends in these
_DAMAGED = (struct.error, SyntaxError, OSError, ValueError)  # raised by struct and Pillow
_CONVERT = ". Convert it to PNG"
_OTHER_KINDS = {  # by their first bytes: files of other formats that often have a picture's suffix
    rb"GIF8": "GIF" + _CONVERT,
    rb"....ftyp(hei|hev|mif1|msf1)": "HEIC" + _CONVERT + ". `vsr restore` reads it after `pip install pillow-heif`",
    rb"....ftypavi": "AVIF" + _CONVERT,
    rb"....ftypcrx|FUJIFILMCCD-RAW|IIU\0|IIR[OS]|MMOR": "a raw photo. Develop it and save it as PNG",
    rb"....ftyp|\x1aE\xdf\xa3|RIFF....AVI ": "a video. Put it where videos are expected",
    rb"\xff\x0a|....JXL ": "JPEG XL" + _CONVERT,
    rb"v/1\x01|#\?RADIANCE|P[Ff]\s": "floating-point colours (EXR, HDR or PFM)" + _CONVERT,
    rb"P7\s": "PAM" + _CONVERT,
    rb"\x93NUMPY|\x89HDF|MATLAB 5": "an array (NumPy, HDF5 or MATLAB). Save it as PNG or TIFF, with 8 or 16 bits",
    rb".{128}DICM|SIMPLE  =": "DICOM or FITS" + _CONVERT,
    rb"%PDF|%!PS|<svg": "a PDF or a vector drawing" + _CONVERT,
    rb"PK\x03\x04|\x1f\x8b": "an archive. Unpack it",
    rb"8BPS": "a document of Photoshop" + _CONVERT,
    rb"\0\0\x01\0": "an icon" + _CONVERT,
    rb"version https://git-lfs": "a pointer of Git LFS. Run `git lfs pull` in its folder",
    rb"(?i:\s*<(!doctype|html|\?xml))": "a web page or XML. Download the picture itself",
}
_opening = threading.RLock()

# Values of the tag PhotometricInterpretation
WHITE_IS_ZERO, GREY, RGB, PALETTE, INKS, YCBCR = 0, 1, 2, 3, 5, 6


class Header(NamedTuple):
    """The content of an image header.

    Args:
        height, width: The size of the stored pixels.
        trouble: Description of what vsr would lose by reading the file, except for alpha and bit depth; '': nothing.
        orientation: Exif orientation, 1 to 8: how to rotate or flip the stored pixels.
        needed: Minimum size of the complete file in bytes.
        coded_end: The offset where the compressed pixels end; 0: unknown or uncompressed. They never end in zeros.
        turned: The decoder always returns the upright picture, whatever its flags and version.
        alpha: Whether it has an alpha channel, which may be opaque everywhere.
        bits: The bits per channel. It is 8 for lower depths that the decoder expands to 8 bits.
        grey: Whether it is stored as grey; OpenCV returns grey with alpha as colours.
        decoder: The library that reads this form correctly: opencv, pillow or tifffile.
        white: The decoded value of white, if it is not the dtype's maximum. 0 means that the values are inverted.
        transparent: The grey value that marks transparent pixels, which the decoder ignores.
        extra: 'premultiplied': the decoder's colours are multiplied by alpha. 'band': the last channel has no stated
            meaning, and is only accepted as padding.
    """

    height: int
    width: int
    trouble: str = ""
    orientation: int = 1
    needed: int = 0
    turned: bool = False
    alpha: bool = False
    bits: int = 8
    grey: bool = False
    decoder: str = "opencv"
    white: int | None = None
    transparent: int | None = None
    extra: str = ""
    coded_end: int = 0

    @property
    def size(self) -> tuple[int, int]:
        """(height, width) of the upright picture: orientations from 5 on swap the sides."""
        return (self.height, self.width) if self.orientation < 5 else (self.width, self.height)


def most_pixels() -> int:
    """Return the maximum number of pixels of an image: VSR_MAX_PIXELS from the environment, or else MAX_PIXELS."""
    given = os.environ.get("VSR_MAX_PIXELS")
    if given is None:
        return MAX_PIXELS
    if not given.isdecimal() or int(given) < 1:
        raise ValueError(f"VSR_MAX_PIXELS: expected a number of pixels, got '{given}'.")
    return int(given)


def read_header(data: bytes, *, whole: bool) -> Header | None:
    """Read the header from a whole file or its beginning; None if ``data`` is too short, damaged or of another format.

    A TIFF needs the whole file, or ``tiff_header``. The beginning of a PNG may lack its Exif: see ``has_late_exif``.
    """
    try:
        if data.startswith(PNG):
            return _png(data, whole)
        if data.startswith(_JPEG):
            return _jpeg(data, whole)
        if data.startswith(b"BM"):
            return _bmp(data)
        if data.startswith(TIFF) and whole:
            return tiff_header(io.BytesIO(data))
        if data[:4] == b"RIFF" and data[8:12] == b"WEBP":
            return _webp(data, whole)
        if re.match(rb"P[1-6][\s#]", data):
            return _pnm(data)
        if data.startswith((_JP2, _JPEG_2000)):
            return _jpeg_2000(data)
    except _DAMAGED:
        pass
    return None


def other_kind(data: bytes) -> str:
    """Name the format of a file that vsr does not read as an image, with advice; '' if its first bytes are unknown."""
    return next((kind for start, kind in _OTHER_KINDS.items() if re.match(start, data, re.DOTALL)), "")


def is_truncated(data: bytes, header: Header) -> bool:
    """Return whether the data of a whole file end too early or in zeros. Decoders would fill the rest with grey."""
    return len(data) < header.needed or (data.endswith(_ZEROS) and data.endswith(_ZEROS, 0, header.coded_end))


def has_late_exif(end: bytes) -> bool:
    """Return whether the last bytes of a PNG may contain Exif, which ImageMagick writes behind the pixels."""
    behind = end[end.rfind(b"IDAT") + 1 :]
    return b"eXIf" in behind or _RAW_EXIF in behind


def png_exif(data: bytes) -> bytes:
    """Return the Exif block of a PNG, wherever it is; empty: none."""
    return next(filter(None, (_exif_in(kind, data[at:end]) for kind, at, end in png_chunks(data))), b"")


def _several(count: int, what: str) -> str:
    """Return ``Header.trouble`` for a file with several frames or pages, such as '3 pages'."""
    return f"{count} {what}" if count > 1 else ""


def _orientation(block: bytes) -> int:
    """Return the orientation in an Exif block, or 1. ``getexif`` would also use XMP's, which viewers ignore."""
    if not block:
        return 1
    exif = Image.Exif()
    try:
        exif.load(block)
        return _valid_orientation(exif.get(ExifTags.Base.Orientation))
    except _DAMAGED:
        return 1


def _valid_orientation(value: Any) -> int:
    """Return the value of the tag Orientation, or 1 if it is missing or invalid."""
    return int(value) if value in range(1, 9) else 1


def _size_with_end_mark(data: bytes, start: int) -> int:
    """Return the offset just after the first end mark from ``start`` on; over ``len(data)`` if there is no mark."""
    at = data.find(_END_MARK, start)
    return (at if at >= 0 else len(data)) + len(_END_MARK)


# --- one function per format; they raise if data ends too early -----------------------------------


def png_chunks(data: bytes, last: bytes = b"IEND") -> Iterator[tuple[bytes, int, int]]:
    """Yield (type, content start, content end) of each chunk except IDAT. Stop after ``last``, or at zeros."""
    at = len(PNG)
    kind = b""
    while at + 8 <= len(data) and kind not in (last, bytes(4)):
        length, kind = struct.unpack_from(">I4s", data, at)
        if kind != b"IDAT":
            yield kind, at + 8, at + 8 + length
        at += length + 12


def _exif_in(kind: bytes, content: bytes) -> bytes:
    """Return the Exif block in a chunk of a PNG; empty: none."""
    if kind == b"eXIf":
        return content
    if kind not in (b"tEXt", b"zTXt") or not content.startswith(_RAW_EXIF):
        return b""
    text = content.removeprefix(_RAW_EXIF)
    try:
        if kind == b"zTXt":
            text = zlib.decompressobj().decompress(text[1:], 1 << 20)
        return bytes.fromhex(b"".join(text.split()[2:]).decode())  # after its name and length
    except (zlib.error, ValueError):
        return b""


def _png(data: bytes, whole: bool) -> Header | None:
    """Read chunks of length, type, content and checksum; IHDR is the first."""
    if data[12:16] != b"IHDR":
        return None
    width, height, depth, colour = struct.unpack_from(">IIBB", data, 16)
    alpha = colour in (4, 6)  # grey or RGB, with alpha
    exif = b""
    frames = 1
    transparent = None
    needed = len(data) + 1  # unless the last chunk is found
    for kind, at, end in png_chunks(data):
        if end + 12 > len(data) and not whole:
            return None
        alpha |= kind == b"tRNS"
        exif = exif or _exif_in(kind, data[at:end])
        if kind == b"tRNS" and colour == 0 and depth:  # fewer than 8 bits are decoded as 8
            transparent = struct.unpack_from(">H", data, at)[0] * max(1, 255 // (2**depth - 1))
        if kind == b"acTL":
            frames = struct.unpack_from(">I", data, at)[0]
        if kind == b"IEND":
            needed = end + 4
    return Header(
        height, width, _several(frames, "frames"), _orientation(exif), needed,
        alpha=alpha, bits=max(8, depth), grey=colour in (0, 4), transparent=transparent,
    )  # fmt: skip


@contextlib.contextmanager
def without_limit() -> Iterator[None]:
    """Lift Pillow's limit for the number of pixels, which is too low for current phones; vsr has its own."""
    with _opening:
        limit = Image.MAX_IMAGE_PIXELS
        Image.MAX_IMAGE_PIXELS = None
        try:
            yield
        finally:
            Image.MAX_IMAGE_PIXELS = limit


def _jpeg(data: bytes, whole: bool) -> Header:
    file = io.BytesIO(data)
    try:
        image = JpegImageFile(file)
    except Image.DecompressionBombError:  # newer versions of Pillow check a JPEG even here
        with without_limit():
            return _jpeg(data, whole)
    orientation = _orientation(image.info.get("exif", b""))
    first_pixel = file.tell()  # skip an embedded thumbnail, which has its own end mark
    needed = _size_with_end_mark(data, first_pixel) if whole else 0
    trouble = CMYK if image.mode == "CMYK" else ""
    return Header(image.height, image.width, trouble, orientation, needed)


def _bmp(data: bytes) -> Header:
    image = BmpImageFile(io.BytesIO(data))
    (tile,) = image.tile
    raw_mode, row_bytes, _ = cast(tuple[str, int, int], tile.args)
    needed = tile.offset + row_bytes * image.height if tile.codec_name == "raw" else 0
    # OpenCV shifts the rows of RLE8, does not scale 5 bits to 8, and returns the colours of OS/2's form as grey.
    # Pillow 11 drops pixels of RLE4.
    is_of_os2 = data[14] == 12  # the size of its header
    is_raw_or_rle4 = image.info["compression"] in (0, 2)
    decoder = "opencv" if is_raw_or_rle4 and raw_mode != "BGR;15" and not is_of_os2 else "pillow"
    return Header(image.height, image.width, needed=needed, alpha=image.mode == "RGBA", decoder=decoder)


def _webp(data: bytes, whole: bool) -> Header | None:
    needed = struct.unpack_from("<I", data, 4)[0] + 8
    kind = data[12:16]
    if kind == b"VP8 ":
        width, height = struct.unpack_from("<HH", data, 26)
        return Header(height & 0x3FFF, width & 0x3FFF, needed=needed, coded_end=needed)
    if kind == b"VP8L":
        bits = struct.unpack_from("<I", data, 21)[0]
        size = (bits >> 14 & 0x3FFF) + 1, (bits & 0x3FFF) + 1
        return Header(*size, needed=needed, alpha=bool(bits >> 28 & 1), coded_end=needed)
    if kind != b"VP8X":
        return None
    (flags,) = struct.unpack_from("B", data, 20)
    width, height = (struct.unpack("<I", data[at : at + 3] + b"\0")[0] + 1 for at in (24, 27))
    is_animated = bool(flags & 2)
    lacks_exif = bool(flags & 8)  # the flags announce Exif, but its chunk has not been found yet
    orientation = 1
    frames = 0
    coded_end = 0
    at = 12
    while at + 8 <= len(data):
        name, length = struct.unpack_from("<4sI", data, at)
        if name == b"EXIF" and at + 8 + length <= len(data):
            orientation = _orientation(data[at + 8 : at + 8 + length])
            lacks_exif = False
        if name in (b"VP8 ", b"VP8L"):
            coded_end = at + 8 + length
        frames += name == b"ANMF"
        at += 8 + length + length % 2
    if lacks_exif and not whole:  # Exif data come after the pixels
        return None
    trouble = f"{max(2, frames)} frames" if is_animated else ""
    return Header(height, width, trouble, orientation, needed, alpha=bool(flags & 16), coded_end=coded_end)


def _pnm(data: bytes) -> Header:
    image = PpmImageFile(io.BytesIO(data))
    (tile,) = image.tile
    largest_of_type = 65535 if image.mode == "I" else 255
    most = int(tile.args[1]) if isinstance(tile.args, tuple) else largest_of_type  # the value of white
    bits = 16 if most > 255 else 8
    is_text = tile.codec_name == "ppm_plain"
    bits_in_row = image.width * len(image.getbands()) * (1 if image.mode == "1" else bits)
    needed = 0 if is_text else tile.offset + math.ceil(bits_in_row / 8) * image.height
    is_scaled = most in (255, 65535) or (is_text and bits == 8)  # OpenCV only scales text of 8 bits
    return Header(image.height, image.width, needed=needed, bits=bits, white=None if is_scaled else most)


def _jpeg_2000(data: bytes) -> Header | None:
    """Read the header of a bare codestream, or of a JP2 file, which holds the codestream in one of its boxes."""
    at = data.find(_JPEG_2000)
    if at < 0 or data[at + 40 : at + 42] == b"\0\0":
        return None
    right, bottom, left, top = struct.unpack_from(">4I", data, at + 8)
    channels = struct.unpack_from(">H", data, at + 40)[0]
    samples = [struct.unpack_from(">3B", data, at + 42 + 3 * channel) for channel in range(min(channels, 5))]
    colours = "" if channels in (1, 3) else f"{channels} channels"
    if any(sample[1:] != samples[0][1:] for sample in samples):
        colours = "subsampled colours"
    boxes = data[:at]
    space = boxes.find(b"colr\1")  # method 1: an enumerated colour space; 16 is sRGB, 17 grey
    if space >= 0:
        (number,) = struct.unpack_from(">I", data, space + 7)
        if number not in (16, 17):
            colours = f"colours of kind {number}"
    if b"pclr" in boxes:
        colours = "a palette"
    if any(sample[0] & 128 for sample in samples):
        colours = "signed values"
    alpha = channels in (2, 4) and b"cdef" in boxes
    trouble = "" if alpha and channels == 4 else colours
    bits = max((sample[0] & 127) + 1 for sample in samples)
    return Header(bottom - top, right - left, trouble, needed=_size_with_end_mark(data, at), alpha=alpha, bits=bits)


# --- TIFF: which forms vsr reads, and with which library ----------------------------------------------

_TIFF_NUMBERS = {2: "signed values", 3: "floating-point values", **dict.fromkeys((5, 6), "complex values")}
_TIFF_COLOURS = {  # '': vsr can read this kind
    **dict.fromkeys((0, 1, 2, 3, 6), ""), 5: CMYK, **dict.fromkeys((8, 9, 10), "Lab colours"),
    **dict.fromkeys((32803, 34892), "the raw data of a sensor"),
}  # fmt: skip
_USUAL_CODECS = (1, 5, 8, 32773, 32946)  # none, LZW, Deflate, PackBits
_JPEG_CODECS = (6, 7)


def tiff_header(file: BinaryIO) -> Header | None:
    """Read the header of a TIFF, whose directories may lie anywhere in the file; None if it is damaged."""
    import tifffile  # takes 0.1 s, and few data sets need it

    try:
        with tifffile.TiffFile(file, offset=0) as tiff:
            return _tiff(tiff)
    except Exception:  # damaged files raise many kinds of exception
        return None


class _TiffForm(NamedTuple):
    """How a page stores its pixels."""

    kind: int  # such as GREY or RGB
    samples: int  # samples per pixel
    colours: int  # how many of the samples are colours
    bits: int
    extra: str  # the meaning of a further sample: alpha, or as in ``Header``; '': there is none
    in_planes: bool

    @classmethod
    def of(cls, page: Any) -> "_TiffForm":
        kind = int(page.tags.valueof("PhotometricInterpretation", GREY))
        samples = page.samplesperpixel
        colours = {RGB: 3, INKS: 4, YCBCR: 3, 8: 3, 9: 3, 10: 3}.get(kind, 1)  # 8 to 10 are Lab
        extra = ""
        if samples > colours:
            extra = {0: "band", 1: "premultiplied"}.get(next(iter(page.extrasamples), 2), "alpha")
        return cls(kind, samples, colours, int(np.max(page.bitspersample)), extra, page.axes == "SYX")


def _tiff(file: Any) -> Header:
    """Return the header of a ``tifffile.TiffFile``."""
    page = file.pages.first
    form = _TiffForm.of(page)
    pages = [each.keyframe for each in file.pages[:]]  # without the slice, a circular chain would never end
    frames = page.imagedepth * sum(not (each.is_reduced or each.is_mask) for each in pages)
    pixels_end = max(offset + count for offset, count in zip(page.dataoffsets, page.databytecounts, strict=True))
    directories_end = file.pages.next_page_offset + file.tiff.offsetsize
    decoder = _tiff_decoder(page, form)
    return Header(
        int(page.imagelength),
        int(page.imagewidth),
        " and ".join(filter(None, [_tiff_fault(page, form), _several(frames, "pages")])),
        orientation=_valid_orientation(page.tags.valueof("Orientation")),
        needed=max(pixels_end, directories_end),
        coded_end=pixels_end if page.compression != 1 else 0,
        turned=decoder != "tifffile",
        alpha=bool(form.extra),
        bits=max(8, form.bits),
        grey=form.kind < RGB,
        decoder=decoder,
        white=0 if form.kind == WHITE_IS_ZERO and decoder != "pillow" else None,
        extra=form.extra if decoder != "pillow" else "",
    )


def _tiff_fault(page: Any, form: _TiffForm) -> str:
    """Describe why vsr cannot read the pixels of a page; '' if it can."""
    kind = form.kind
    has_odd_extra = (form.extra == "band" and kind != RGB) or (form.extra and kind in (INKS, YCBCR))
    if form.samples not in (form.colours, form.colours + 1) or has_odd_extra:
        return f"{form.samples} bands"
    if form.extra:  # programs disagree on these forms
        if kind == WHITE_IS_ZERO:
            return "alpha with white as 0"
        if kind == PALETTE and (form.bits < 8 or form.in_planes):
            return "alpha with a palette"
        if form.bits < 8:
            return f"alpha with {form.bits} bits"
    if page.is_reduced and (page.subifds or len(page.parent.pages) > 1):
        return "a preview as its first page"
    if kind in (PALETTE, YCBCR) and form.bits > 8:
        return f"{'a palette' if kind == PALETTE else 'YCbCr'} of {form.bits} bits"
    odd_numbers = _TIFF_NUMBERS.get(page.sampleformat)
    return odd_numbers or _TIFF_COLOURS.get(kind, f"colours of kind {kind}")


def _tiff_decoder(page: Any, form: _TiffForm) -> str:
    """Choose the library that reads a form of TIFF correctly. For LZW, OpenCV is twice as fast as tifffile.

    OpenCV mixes up planes of 16 bits, flips tiles of 8 bits in place, multiplies colours of 8 bits by alpha, and drops
    the alpha of grey. Pillow reduces 16 bits to 8, and drops bands. tifffile converts no colours.
    """
    if form.bits < 8 or form.kind > RGB or page.compression in _JPEG_CODECS:
        return "pillow"
    if page.compression not in _USUAL_CODECS or form.in_planes or form.kind == WHITE_IS_ZERO:
        return "tifffile"
    is_rgba = form.kind == RGB and form.bits == 8 and form.extra in ("alpha", "premultiplied")
    if is_rgba and not page.parent.is_bigtiff:  # Pillow cannot read big-endian BigTIFF
        return "pillow"
    has_unknown_tags = page.is_geotiff or "IJMetadata" in page.tags  # OpenCV prints a warning for each
    return "tifffile" if form.extra or page.is_tiled or has_unknown_tags else "opencv"
