"""Read the headers of image files: format, size, orientation, and properties that vsr cannot keep.

Sources: PNG, third edition (W3C 2025); ITU-T T.81 (JPEG), annex B; TIFF 6.0 and BigTIFF; Exif 2.32, orientation;
WebP container (Google); Netpbm; BITMAPINFOHEADER (Microsoft); ITU-T T.800 (JPEG 2000), annexes A and I.
"""

# Pillow reads sizes and orientations, too, but is half as fast for 10,000 files. It does not detect truncated or
# animated pictures, nor colours that OpenCV would convert wrongly.
import os
import re
import struct
from typing import NamedTuple

KINDS = "PNG, JPEG, JPEG 2000, BMP, TIFF, WebP or PPM"
CMYK = "CMYK colours"  # a value of Header.trouble
HEADER_BYTES = 1 << 16  # usually enough to reach the pixels
MAX_PIXELS = 2**28  # 16384 x 16384, 805 MB decoded: a header with more is assumed to be damaged

PNG = b"\x89PNG\r\n\x1a\n"
_JPEG = b"\xff\xd8"
_JP2 = b"\0\0\0\x0cjP  \r\n\x87\n"
_JPEG_2000 = b"\xff\x4f\xff\x51"  # start of a codestream: alone in a file, or in a box of a JP2
_SIZES_OF_TIFF_TYPES = {1: "B", 3: "H", 4: "I", 16: "Q"}
_MOST_ENTRIES = 4096  # limit for the entries of a TIFF directory, and for the directories of a file
_CONVERT = ". Convert it to PNG"
_OTHER_KINDS = {  # by their first bytes: files of other formats that often have a picture's suffix
    rb"GIF8": "GIF" + _CONVERT,
    rb"....ftyp(hei|hev|mif1|msf1)": "HEIC" + _CONVERT + ". `vsr restore` reads it after `pip install pillow-heif`",
    rb"....ftypavi": "AVIF" + _CONVERT,
    rb"....ftypcrx|FUJIFILMCCD-RAW|IIU\0|IIR[OS]|MMOR": "a raw photo. Develop it and save it as PNG",
    rb"....ftyp|\x1aE\xdf\xa3|RIFF....AVI ": "a video. Put it where videos are expected",
    rb"\xff\x0a|....JXL ": "JPEG XL" + _CONVERT,
    rb"v/1\x01|#\?RADIANCE|P[Ff]\s": "floating-point colours (EXR, HDR or PFM)" + _CONVERT,
    rb"8BPS": "a document of Photoshop" + _CONVERT,
    rb"\0\0\x01\0": "an icon" + _CONVERT,
    rb"version https://git-lfs": "a pointer of Git LFS. Run `git lfs pull` in its folder",
    rb"(?i:\s*<(!doctype|html|\?xml))": "a web page or XML. Download the picture itself",
}


class Header(NamedTuple):
    """The content of an image header.

    Args:
        height, width: Of the stored pixels.
        trouble: Description of what vsr would lose by reading the file, except for alpha and bit depth; '': nothing.
        orientation: Exif orientation, 1 to 8: how to rotate or flip the stored pixels.
        needed: Minimum size of the complete file in bytes.
        turned: OpenCV always returns the upright picture, whatever its flags and version.
        alpha: Whether it has an alpha channel, which may be opaque everywhere.
        bits: Per channel, at least 8.
    """

    height: int
    width: int
    trouble: str = ""
    orientation: int = 1
    needed: int = 0
    turned: bool = False
    alpha: bool = False
    bits: int = 8

    @property
    def size(self) -> tuple[int, int]:
        """(height, width) of the upright picture: orientations from 5 on swap the sides."""
        return (self.height, self.width) if self.orientation < 5 else (self.width, self.height)


def most_pixels() -> int:
    """Return the maximum number of pixels of an image: VSR_MAX_PIXELS from the environment, or else MAX_PIXELS.

    Raises:
        ValueError: VSR_MAX_PIXELS is not a number.
    """
    given = os.environ.get("VSR_MAX_PIXELS")
    if given is None:
        return MAX_PIXELS
    if not given.isdecimal() or int(given) < 1:
        raise ValueError(f"VSR_MAX_PIXELS: expected a number of pixels, got '{given}'.")
    return int(given)


def read_header(data: bytes, *, whole: bool) -> Header | None:
    """Read the header of an image file.

    Args:
        data: The beginning of the file, or all of it.
        whole: Whether ``data`` is the whole file.

    Returns:
        None if ``data`` is too short, damaged or of another format.
    """
    try:
        if data.startswith(PNG):
            return _png(data, whole)
        if data.startswith(_JPEG):
            return _jpeg(data)
        if data.startswith(b"BM"):
            return _bmp(data)
        if data[:4] in (b"II*\0", b"MM\0*", b"II+\0", b"MM\0+"):
            return _tiff(data)
        if data[:4] == b"RIFF" and data[8:12] == b"WEBP":
            return _webp(data, whole)
        if re.match(rb"P[1-6][\s#]", data):
            return _pnm(data)
        if data.startswith((_JP2, _JPEG_2000)):
            return _jpeg_2000(data)
    except struct.error:  # read beyond the end of data
        pass
    return None


def other_kind(data: bytes) -> str:
    """Name the format of a file that vsr does not read as an image, with advice; '' if its first bytes are unknown."""
    return next((kind for start, kind in _OTHER_KINDS.items() if re.match(start, data, re.DOTALL)), "")


def is_truncated(data: bytes, header: Header) -> bool:
    """Return whether a complete file ends too early: decoders fill the missing part with grey."""
    if data.startswith(PNG):
        at = 8
        while at + 12 <= len(data):
            length, kind = struct.unpack_from(">I4s", data, at)
            if kind == b"IEND":
                return False
            at += length + 12
        return True
    if data.startswith(_JPEG):
        segments = _jpeg_segments(data)
        # the embedded preview before the scan may contain an end mark, too
        return not segments or segments[-1][0] != 0xDA or data.find(b"\xff\xd9", segments[-1][1]) < 0
    if data.startswith((_JP2, _JPEG_2000)):
        return data.find(b"\xff\xd9", data.find(_JPEG_2000)) < 0  # the end mark never occurs within packets
    return len(data) < header.needed


def _trouble(*, colours: str = "", frames: int = 1, what: str = "pages") -> str:
    found = [colours] if colours else []
    found += [f"{frames} {what}"] if frames > 1 else []
    return " and ".join(found)


# --- one function per format; they raise struct.error if data ends too early ----------------------


def _png(data: bytes, whole: bool) -> Header | None:
    """Read chunks of length, type, content and checksum; IHDR is the first."""
    if data[12:16] != b"IHDR":
        return None
    width, height, depth, colour = struct.unpack_from(">IIBB", data, 16)
    alpha, orientation, frames, at = colour in (4, 6), 1, 1, 8
    while at + 8 <= len(data):
        length, kind = struct.unpack_from(">I4s", data, at)
        if kind in (b"IDAT", b"IEND"):
            whole = True
            break
        alpha |= kind == b"tRNS"
        if kind == b"eXIf":
            orientation = _exif_orientation(data[at + 8 : at + 8 + length])
        if kind == b"acTL":
            frames = struct.unpack_from(">I", data, at + 8)[0]
        at += length + 12
    if not whole:
        return None
    return Header(height, width, _trouble(frames=frames, what="frames"), orientation, alpha=alpha, bits=max(8, depth))


def _jpeg_segments(data: bytes) -> list[tuple[int, int]]:
    """Return (marker, position of the content) of the segments up to the first scan."""
    found, at = [], 2
    while at + 4 <= len(data) and data[at] == 0xFF:
        marker = data[at + 1]
        if marker == 0xFF:  # fill byte
            at += 1
            continue
        found.append((marker, at + 4))
        if marker == 0xDA:  # start of scan: entropy-coded data follow
            break
        at += 2 + struct.unpack_from(">H", data, at + 2)[0]
    return found


def _jpeg(data: bytes) -> Header | None:
    orientation = None
    for marker, at in _jpeg_segments(data):
        if marker == 0xE1 and orientation is None and data[at : at + 6] == b"Exif\0\0":
            length = struct.unpack_from(">H", data, at - 2)[0]
            orientation = _exif_orientation(data[at + 6 : at - 2 + length])
        # SOF0 ... SOF15 contain the size, except for C4, C8 and CC, which are tables
        if 0xC0 <= marker <= 0xCF and marker not in (0xC4, 0xC8, 0xCC):
            bits, height, width, channels = struct.unpack_from(">BHHB", data, at)
            colours = "" if channels in (1, 3) else CMYK if channels == 4 else f"{channels} channels"
            return Header(height, width, _trouble(colours=colours), orientation or 1, bits=max(8, bits))
    return None


def _bmp(data: bytes) -> Header:
    first, head = struct.unpack_from("<II", data, 10)
    if head == 12:
        width, height, _, depth = struct.unpack_from("<HHHH", data, 18)
        compression = 0
    else:
        width, height, _, depth, compression = struct.unpack_from("<iiHHI", data, 18)
    width, height = abs(width), abs(height)  # a negative height means rows from top to bottom
    alpha = depth == 32 and compression == 3 and head >= 56 and struct.unpack_from("<I", data, 66)[0] != 0
    rows = (width * depth + 31) // 32 * 4 * height
    return Header(height, width, needed=first + rows if compression in (0, 3) else 0, alpha=alpha)


def _webp(data: bytes, whole: bool) -> Header | None:
    needed, kind = struct.unpack_from("<I", data, 4)[0] + 8, data[12:16]
    if kind == b"VP8 ":
        width, height = struct.unpack_from("<HH", data, 26)
        return Header(height & 0x3FFF, width & 0x3FFF, needed=needed)
    if kind == b"VP8L":
        bits = struct.unpack_from("<I", data, 21)[0]
        size = (bits >> 14 & 0x3FFF) + 1, (bits & 0x3FFF) + 1
        return Header(*size, needed=needed, alpha=bool(bits >> 28 & 1))
    if kind != b"VP8X":
        return None
    flags, width, height = data[20], *(struct.unpack("<I", data[at : at + 3] + b"\0")[0] + 1 for at in (24, 27))
    orientation, frames, at, has_exif = 1, 0, 12, bool(flags & 8)
    while at + 8 <= len(data):
        name, length = struct.unpack_from("<4sI", data, at)
        if name == b"EXIF" and at + 8 + length <= len(data):
            block = data[at + 8 : at + 8 + length]
            orientation, has_exif = _exif_orientation(block.removeprefix(b"Exif\0\0")), False
        frames += name == b"ANMF"
        at += 8 + length + length % 2
    if has_exif and not whole:  # Exif data come after the pixels
        return None
    trouble = _trouble(frames=max(2, frames) if flags & 2 else 1, what="frames")
    return Header(height, width, trouble, orientation, needed, alpha=bool(flags & 16))


def _pnm(data: bytes) -> Header | None:
    """Read the numbers at the start: P1 to P3 are text, P4 to P6 binary bits, grey and RGB."""
    kind, numbers, first = data[1] - ord("0"), [], 0
    for word in re.finditer(rb"#[^\n]*|[^\s#]+", data[:HEADER_BYTES][2:]):
        if word[0].startswith(b"#"):
            continue
        if not word[0].isdigit() or len(word[0]) > 9:
            return None
        numbers.append(int(word[0]))
        first = word.end() + 3
        if len(numbers) == (2 if kind in (1, 4) else 3):
            break
    else:
        return None
    width, height = numbers[:2]
    row = {4: (width + 7) // 8, 5: width, 6: 3 * width}.get(kind, 0)
    deep = len(numbers) == 3 and numbers[2] > 255
    row *= 1 + deep
    trouble = f"values up to {numbers[2]}" if deep and numbers[2] != 65535 else ""  # OpenCV would not rescale them
    return Header(height, width, trouble, needed=first + row * height if row else 0, bits=16 if deep else 8)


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
    if space >= 0 and (number := struct.unpack_from(">I", data, space + 7)[0]) not in (16, 17):
        colours = f"colours of kind {number}"
    if b"pclr" in boxes:
        colours = "a palette"
    alpha = channels in (2, 4) and b"cdef" in boxes
    trouble = _trouble(colours="" if alpha and channels == 4 else colours)
    bits = max(8, max((sample[0] & 127) + 1 for sample in samples))
    return Header(bottom - top, right - left, trouble, alpha=alpha, bits=bits)


# --- TIFF, and Exif, which has the same structure -------------------------------------------------


class _Directory:
    """A directory of a TIFF: numbers by tag."""

    def __init__(self, data: bytes, order: str, big: bool, at: int) -> None:
        self._data, self._order, self._entries = data, order, dict[int, tuple[str, int, int]]()
        count = struct.unpack_from(order + ("Q" if big else "H"), data, at)[0]
        at, step, inline = at + (8 if big else 2), 20 if big else 12, 8 if big else 4
        for entry in range(at, at + step * min(count, _MOST_ENTRIES), step):
            tag, kind, number = struct.unpack_from(order + ("HHQ" if big else "HHI"), data, entry)
            code, value = _SIZES_OF_TIFF_TYPES.get(kind), entry + step - inline
            if code is None:
                continue
            if number * struct.calcsize(code) > inline:
                value = struct.unpack_from(order + ("Q" if big else "I"), data, value)[0]
            self._entries[tag] = code, number, value
        self.next = struct.unpack_from(order + ("Q" if big else "I"), data, at + step * count)[0]

    def numbers(self, tag: int) -> tuple[int, ...]:
        if tag not in self._entries:
            return ()
        code, number, at = self._entries[tag]
        if number > len(self._data):
            raise struct.error("more numbers than bytes")
        return struct.unpack_from(f"{self._order}{number}{code}", self._data, at)

    def number(self, tag: int, default: int) -> int:
        return (*self.numbers(tag)[:1], default)[0]


def _directories(data: bytes) -> list[_Directory]:
    """Return the directories of a TIFF, one per page; if the chain is damaged, those before the damage."""
    order = "<" if data[:2] == b"II" else ">"
    big = struct.unpack_from(order + "H", data, 2)[0] == 43
    at = struct.unpack_from(order + ("Q" if big else "I"), data, 8 if big else 4)[0]
    found: list[_Directory] = []
    seen: set[int] = set()
    while at and at not in seen and len(seen) < _MOST_ENTRIES:
        seen.add(at)
        try:
            found.append(_Directory(data, order, big, at))
        except struct.error:
            if found:
                break
            raise
        at = found[-1].next
    return found


def _tiff(data: bytes) -> Header | None:
    directories = _directories(data)
    if not directories:
        return None
    page = directories[0]
    kind = page.number(262, 1)  # PhotometricInterpretation
    channels = {0: 1, 1: 1, 2: 3, 3: 1, 6: 3}.get(kind, 0)
    colours = "" if channels else CMYK if kind == 5 else f"colours of kind {kind}"
    trouble = _trouble(
        colours=colours,
        # bit 0 of NewSubfileType marks a smaller version of another page
        frames=sum(not directory.number(254, 0) & 1 for directory in directories),
    )
    ends = [0]
    for offsets, counts in ((273, 279), (324, 325)):  # strips, then tiles
        ends += map(sum, zip(page.numbers(offsets), page.numbers(counts), strict=False))
    orientation = page.number(274, 1)
    orientation = orientation if 1 <= orientation <= 8 else 1
    alpha = bool(channels) and page.number(277, 1) > channels
    return Header(
        page.number(257, 0), page.number(256, 0), trouble, orientation, max(ends),
        turned=True, alpha=alpha, bits=max((8, *page.numbers(258))),
    )  # fmt: skip


def _exif_orientation(block: bytes) -> int:
    """Return the orientation from an Exif block, 1 to 8; 1 if it has none."""
    try:
        if block[:4] not in (b"II*\0", b"MM\0*"):
            return 1
        order = "<" if block[:2] == b"II" else ">"
        orientation = _Directory(block, order, False, struct.unpack_from(order + "I", block, 4)[0]).number(274, 1)
    except struct.error:
        return 1
    return orientation if 1 <= orientation <= 8 else 1
