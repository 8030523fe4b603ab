"""The forms in which a TIFF stores pixels: which of them vsr reads, and with which library."""

import enum
from typing import NamedTuple

from vsr.media.image_tags import Directory

CMYK = "CMYK colours"  # a value of Header.trouble
_TIFF_NUMBERS = {2: "signed values", 3: "floating-point values", **dict.fromkeys((5, 6), "complex values")}
_TIFF_COLOURS = {  # '': read
    **dict.fromkeys((0, 1, 2, 3, 6), ""), 5: CMYK, **dict.fromkeys((8, 9, 10), "Lab colours"),
    **dict.fromkeys((32803, 34892), "the raw data of a sensor"),
}  # fmt: skip


class Tag(enum.IntEnum):
    """Tags of TIFF."""

    SUBFILE_TYPE = 254  # bit 0 marks a smaller version of another page, bit 2 a mask
    WIDTH = 256
    HEIGHT = 257
    BITS = 258
    COMPRESSION = 259
    PHOTOMETRIC = 262
    FILL_ORDER = 266
    STRIP_OFFSETS = 273
    ORIENTATION = 274
    SAMPLES = 277
    STRIP_BYTES = 279
    PLANAR = 284  # 2: a plane for each channel
    TILE_OFFSETS = 324
    TILE_BYTES = 325
    SUB_DIRECTORIES = 330
    EXTRA_SAMPLES = 338
    SAMPLE_FORMAT = 339
    DEPTH = 32997
    GEO_KEYS = 34735
    OF_IMAGEJ = 50838


# Values of Tag.PHOTOMETRIC
WHITE_IS_ZERO, GREY, RGB, PALETTE, INKS, YCBCR = 0, 1, 2, 3, 5, 6


class TiffForm(NamedTuple):
    """How a page stores its pixels."""

    kind: int  # see Tag.PHOTOMETRIC
    samples: int  # of a pixel
    colours: int  # the samples that its kind has
    bits: int
    extra: str  # the meaning of a further sample: alpha, or as in ``Header``; '': there is none
    in_planes: bool

    @classmethod
    def of(cls, page: Directory) -> "TiffForm":
        kind = page.number(Tag.PHOTOMETRIC, GREY)
        samples = page.number(Tag.SAMPLES, 1)
        colours = {RGB: 3, INKS: 4, YCBCR: 3, 8: 3, 9: 3, 10: 3}.get(kind, 1)  # 8 to 10 are Lab
        extra = ""
        if samples > colours:
            extra = {0: "band", 1: "premultiplied"}.get(page.number(Tag.EXTRA_SAMPLES, 2), "alpha")
        bits = max(page.numbers(Tag.BITS), default=1)
        return cls(kind, samples, colours, bits, extra, samples > 1 and page.number(Tag.PLANAR, 1) == 2)


def tiff_fault(page: Directory, form: TiffForm, starts_with_preview: bool) -> str:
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
    if starts_with_preview:
        return "a preview as its first page"
    if kind in (PALETTE, YCBCR) and form.bits > 8:
        return f"{'a palette' if kind == PALETTE else 'YCbCr'} of {form.bits} bits"
    odd_numbers = _TIFF_NUMBERS.get(page.number(Tag.SAMPLE_FORMAT, 1))
    return odd_numbers or _TIFF_COLOURS.get(kind, f"colours of kind {kind}")


def tiff_decoder(page: Directory, form: TiffForm) -> str:
    """Choose the library that reads a form of TIFF correctly.

    OpenCV mixes up planes of 16 bits, flips tiles of 8 bits in place, multiplies colours of 8 bits by alpha, and drops
    the alpha of grey. Pillow reduces 16 bits to 8, and drops bands. tifffile lacks JPEG.
    """
    is_usual = page.number(Tag.COMPRESSION, 1) in (1, 5, 8, 32773, 32946)  # none, LZW, Deflate, PackBits
    is_plain = form.bits in (8, 16) and form.kind in (GREY, RGB) and page.number(Tag.FILL_ORDER, 1) == 1
    if is_plain and is_usual and not form.extra and (page.numbers(Tag.GEO_KEYS) or page.numbers(Tag.OF_IMAGEJ)):
        return "tifffile"  # OpenCV prints a warning for each of their tags
    if form.bits > 8:
        return "opencv" if is_usual and not form.in_planes and form.samples != 2 else "tifffile"
    is_opaque = form.bits == 8 and form.kind in (GREY, RGB) and form.extra in ("", "band")
    if is_opaque and is_usual and not page.numbers(Tag.TILE_OFFSETS):
        return "opencv"
    in_pillow = {
        "": True,
        "alpha": form.kind == RGB or not form.in_planes,
        "premultiplied": form.kind == RGB and not form.in_planes,
        "band": False,
    }
    return "pillow" if in_pillow[form.extra] else "tifffile"
