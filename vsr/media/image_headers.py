"""Read the headers of image files: format, size, orientation, and properties that vsr cannot keep.

Sources: PNG, third edition (W3C 2025); ITU-T T.81 (JPEG), annex B; TIFF 6.0 and BigTIFF; Exif 2.32, orientation;
WebP container (Google); Netpbm; BITMAPINFOHEADER (Microsoft); ITU-T T.800 (JPEG 2000), annexes A and I.
"""

# Pillow reads sizes and orientations, too, but is half as fast for 10,000 files. It does not detect truncated or
# animated pictures, nor colours that OpenCV would convert wrongly.
import os
import re
import struct
import zlib
from collections.abc import Iterator
from typing import NamedTuple

from vsr.media.image_tags import directories, exif_orientation
from vsr.media.tiff_forms import CMYK, PALETTE, RGB, WHITE_IS_ZERO, Tag, TiffForm, tiff_decoder, tiff_fault

KINDS = "PNG, JPEG, JPEG 2000, BMP, TIFF, WebP or PPM"
HEADER_BYTES = 1 << 16  # usually enough to reach the pixels
MAX_PIXELS = 2**28  # 16384 x 16384, 805 MB decoded: a header with more is assumed to be damaged

PNG = b"\x89PNG\r\n\x1a\n"
_JPEG = b"\xff\xd8"
_JP2 = b"\0\0\0\x0cjP  \r\n\x87\n"
_JPEG_2000 = b"\xff\x4f\xff\x51"  # start of a codestream: alone in a file, or in a box of a JP2
_RAW_EXIF = b"Raw profile type exif\0"  # the keyword under which ImageMagick 6 stores Exif as a text of a PNG
_START_OF_SCAN = 0xDA  # a marker of JPEG: entropy-coded data follow
_ZEROS = bytes(32)  # an unfinished download or copy has its full size, and ends in these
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


class Header(NamedTuple):
    """The content of an image header.

    Args:
        height, width: The size of the stored pixels.
        trouble: Description of what vsr would lose by reading the file, except for alpha and bit depth; '': nothing.
        orientation: Exif orientation, 1 to 8: how to rotate or flip the stored pixels.
        needed: Minimum size of the complete file in bytes.
        coded_end: Where compressed pixels end, which they never do in zeros; 0: unknown, or not compressed.
        turned: The decoder always returns the upright picture, whatever its flags and version.
        alpha: Whether it has an alpha channel, which may be opaque everywhere.
        bits: The bits per channel; 8 for fewer that can be decoded.
        grey: Whether it is stored as grey; OpenCV returns grey with alpha as colours.
        decoder: The library that reads this form correctly: opencv, pillow or tifffile.
        white: The decoder's value for white, if it is not the largest of its type; 0: that one is black.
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

    See ``has_late_exif`` for what the beginning may lack.
    """
    try:
        if data.startswith(PNG):
            return _png(data, whole)
        if data.startswith(_JPEG):
            return _jpeg(data, whole)
        if data.startswith(b"BM"):
            return _bmp(data)
        if data[:4] in (b"II*\0", b"MM\0*", b"II+\0", b"MM\0+"):
            return _tiff(data, whole)
        if data[:4] == b"RIFF" and data[8:12] == b"WEBP":
            return _webp(data, whole)
        if re.match(rb"P[1-6][\s#]", data):
            return _pnm(data)
        if data.startswith((_JP2, _JPEG_2000)):
            return _jpeg_2000(data)
    except (struct.error, IndexError, OverflowError):  # read beyond the end of data
        pass
    return None


def other_kind(data: bytes) -> str:
    """Name the format of a file that vsr does not read as an image, with advice; '' if its first bytes are unknown."""
    return next((kind for start, kind in _OTHER_KINDS.items() if re.match(start, data, re.DOTALL)), "")


def is_truncated(data: bytes, header: Header) -> bool:
    """Return whether a complete file ends too early, or in zeros: decoders fill the missing part with grey."""
    if data.startswith(_JPEG):
        segments = _jpeg_segments(data)
        # the embedded preview before the scan may contain an end mark, too
        if not segments:
            return True
        marker, at = segments[-1]
        return marker != _START_OF_SCAN or data.find(b"\xff\xd9", at) < 0
    if data.startswith((_JP2, _JPEG_2000)):
        return data.find(b"\xff\xd9", data.find(_JPEG_2000)) < 0  # the end mark never occurs within packets
    return len(data) < header.needed or (data.endswith(_ZEROS) and data.endswith(_ZEROS, 0, header.coded_end))


def has_late_exif(end: bytes) -> bool:
    """Return whether the last bytes of a PNG may contain Exif, which ImageMagick writes behind the pixels."""
    behind = end[end.rfind(b"IDAT") + 1 :]
    return b"eXIf" in behind or _RAW_EXIF in behind


def png_exif(data: bytes) -> bytes:
    """Return the Exif block of a PNG, wherever it is; empty: none."""
    return next(filter(None, (_exif_in(kind, data[at:end]) for kind, at, end in png_chunks(data))), b"")


def _trouble(*, colours: str = "", frames: int = 1, what: str = "pages") -> str:
    found = [colours] if colours else []
    found += [f"{frames} {what}"] if frames > 1 else []
    return " and ".join(found)


# --- one function per format; they raise struct.error if data ends too early ----------------------


def png_chunks(data: bytes, last: bytes = b"IEND") -> Iterator[tuple[bytes, int, int]]:
    """Yield the type, and the start and end of the content, of all chunks but the pixels, up to ``last`` or zeros."""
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
        height, width, _trouble(frames=frames, what="frames"), exif_orientation(exif), needed,
        alpha=alpha, bits=max(8, depth), grey=colour in (0, 4), transparent=transparent,
    )  # fmt: skip


def _jpeg_segments(data: bytes) -> list[tuple[int, int]]:
    """Return (marker, position of the content) of the segments up to the first scan."""
    found = []
    at = len(_JPEG)
    while at + 4 <= len(data) and data[at] in (0, 0xFF):
        marker = data[at + 1]
        if data[at] == 0 or marker == 0xFF:  # padding of some cameras, or a fill byte
            at += 1
            continue
        found.append((marker, at + 4))
        if marker == _START_OF_SCAN:
            break
        at += 2 + struct.unpack_from(">H", data, at + 2)[0]
    return found


def _jpeg(data: bytes, whole: bool) -> Header | None:
    orientation = None
    header = None
    marker = 0
    for marker, at in _jpeg_segments(data):
        if marker == 0xE1 and orientation is None and data[at : at + 6] == b"Exif\0\0":
            orientation = exif_orientation(data[at : at - 2 + struct.unpack_from(">H", data, at - 2)[0]])
        # SOF0 ... SOF15 contain the size, except for C4, C8 and CC, which are tables
        if 0xC0 <= marker <= 0xCF and marker not in (0xC4, 0xC8, 0xCC):
            bits, height, width, channels = struct.unpack_from(">BHHB", data, at)
            colours = {1: "", 3: "", 4: CMYK}.get(channels, f"{channels} channels")
            header = Header(height, width, colours, bits=max(8, bits), decoder="pillow" if colours else "opencv")
    if header is None or not (whole or marker == _START_OF_SCAN):
        return None
    return header._replace(orientation=orientation or 1)


def _bmp(data: bytes) -> Header:
    first, head = struct.unpack_from("<II", data, 10)
    if head == 12:
        width, height, _, depth = struct.unpack_from("<HHHH", data, 18)
        compression = 0
    else:
        width, height, _, depth, compression = struct.unpack_from("<iiHHI", data, 18)
    width = abs(width)
    height = abs(height)  # a negative height means rows from top to bottom
    alpha = depth > 8 and compression == 3 and head >= 56 and struct.unpack_from("<I", data, 66)[0] != 0
    row_bytes = (width * depth + 31) // 32 * 4
    is_uncompressed = compression in (0, 3)
    needed = first + row_bytes * height if is_uncompressed else 0
    trouble = ""
    if compression in (4, 5):
        trouble = "a JPEG or PNG inside a BMP"
    elif depth > 32:
        trouble = f"{depth} bits per pixel"
    elif alpha and depth == 16:
        trouble = "16 bits per pixel with alpha"
    # OpenCV shifts the rows of RLE8, does not scale 5 bits to 8, and returns the colours of OS/2's form as grey.
    # Pillow 11 drops pixels of RLE4.
    decoder = "opencv" if compression in (0, 2) and depth != 16 and head != 12 else "pillow"
    return Header(height, width, trouble, needed=needed, alpha=alpha, decoder=decoder)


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
    lacks_exif = bool(flags & 8)  # it is announced, and not found yet
    orientation = 1
    frames = 0
    coded_end = 0
    at = 12
    while at + 8 <= len(data):
        name, length = struct.unpack_from("<4sI", data, at)
        if name == b"EXIF" and at + 8 + length <= len(data):
            orientation = exif_orientation(data[at + 8 : at + 8 + length])
            lacks_exif = False
        if name in (b"VP8 ", b"VP8L"):
            coded_end = at + 8 + length
        frames += name == b"ANMF"
        at += 8 + length + length % 2
    if lacks_exif and not whole:  # Exif data come after the pixels
        return None
    trouble = _trouble(frames=max(2, frames) if is_animated else 1, what="frames")
    return Header(height, width, trouble, orientation, needed, alpha=bool(flags & 16), coded_end=coded_end)


def _pnm(data: bytes) -> Header | None:
    """Read the numbers at the start: P1 to P3 are text, P4 to P6 binary bits, grey and RGB."""
    kind = data[1] - ord("0")
    count = 2 if kind in (1, 4) else 3  # width, height, and except for bits the value of white
    numbers = []
    first = 0
    for word in re.finditer(rb"#[^\n]*|[^\s#]+", data[:HEADER_BYTES][2:]):
        if word[0].startswith(b"#"):
            continue
        if not word[0].isdigit() or len(word[0]) > 9:
            return None
        numbers.append(int(word[0]))
        first = word.end() + 3
        if len(numbers) == count:
            break
    else:
        return None
    width, height, most = [*numbers, 255][:3]
    if most > 65535:
        return Header(height, width, bits=32)
    bits = 16 if most > 255 else 8
    values_in_row = {4: (width + 7) // 8, 5: width, 6: 3 * width}.get(kind, 0)  # 0: text has no fixed length
    needed = first + values_in_row * bits // 8 * height if values_in_row else 0
    is_scaled = most in (0, 255, 65535) or (kind < 4 and bits == 8)  # OpenCV only scales text of 8 bits
    return Header(height, width, needed=needed, bits=bits, white=None if is_scaled else most)


def _jpeg_2000(data: bytes) -> Header | None:
    """Read boxes of length, type and content, one of which has the codestream; or the codestream alone."""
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
    trouble = _trouble(colours="" if alpha and channels == 4 else colours)
    bits = max((sample[0] & 127) + 1 for sample in samples)
    return Header(bottom - top, right - left, trouble, alpha=alpha, bits=bits)


def _tiff(data: bytes, whole: bool) -> Header | None:
    pages = directories(data)
    if not pages or (pages[-1].next >= len(data) and not whole):  # further pages may follow
        return None
    page = pages[0]
    form = TiffForm.of(page)
    is_preview = [bool(each.number(Tag.SUBFILE_TYPE, 0) & 1) for each in pages]
    starts_with_preview = is_preview[0] and (len(pages) > 1 or bool(page.numbers(Tag.SUB_DIRECTORIES)))
    is_extra = [bool(each.number(Tag.SUBFILE_TYPE, 0) & 0b101) for each in pages]  # a preview, or GDAL's mask
    frames = is_extra.count(False) * page.number(Tag.DEPTH, 1)
    ends = [0]
    for offsets, lengths in ((Tag.STRIP_OFFSETS, Tag.STRIP_BYTES), (Tag.TILE_OFFSETS, Tag.TILE_BYTES)):
        ends += map(sum, zip(page.numbers(offsets), page.numbers(lengths), strict=False))
    orientation = page.number(Tag.ORIENTATION, 1)
    decoder = tiff_decoder(page, form)
    is_big_endian_bigtiff = data.startswith(b"MM\0+")
    if decoder == "pillow" and is_big_endian_bigtiff and form.bits == 8 and form.kind < PALETTE:  # which it lacks
        decoder = "tifffile"
    return Header(
        page.number(Tag.HEIGHT, 0),
        page.number(Tag.WIDTH, 0),
        _trouble(colours=tiff_fault(page, form, starts_with_preview), frames=frames),
        orientation=orientation if 1 <= orientation <= 8 else 1,
        needed=max(ends),
        coded_end=max(ends) if page.number(Tag.COMPRESSION, 1) != 1 else 0,
        turned=decoder != "tifffile",
        alpha=bool(form.extra),
        bits=max(8, form.bits),
        grey=form.kind < RGB,
        decoder=decoder,
        white=0 if form.kind == WHITE_IS_ZERO and decoder != "pillow" else None,
        extra=form.extra if decoder != "pillow" else "",
    )
