"""The forms in which a TIFF stores pixels: which of them vsr reads, and with which library. Pages are tifffile's."""

from typing import Any, NamedTuple

import numpy as np

from vsr.media.image_headers import CMYK, Header, several, valid_orientation

_TIFF_NUMBERS = {2: "signed values", 3: "floating-point values", **dict.fromkeys((5, 6), "complex values")}
_TIFF_COLOURS = {  # '': read
    **dict.fromkeys((0, 1, 2, 3, 6), ""), 5: CMYK, **dict.fromkeys((8, 9, 10), "Lab colours"),
    **dict.fromkeys((32803, 34892), "the raw data of a sensor"),
}  # fmt: skip
_USUAL_CODECS = (1, 5, 8, 32773, 32946)  # none, LZW, Deflate, PackBits
_JPEG_CODECS = (6, 7)

# Values of the tag PhotometricInterpretation
WHITE_IS_ZERO, GREY, RGB, PALETTE, INKS, YCBCR = 0, 1, 2, 3, 5, 6


class TiffForm(NamedTuple):
    """How a page stores its pixels."""

    kind: int  # such as GREY or RGB
    samples: int  # of a pixel
    colours: int  # the samples that its kind has
    bits: int
    extra: str  # the meaning of a further sample: alpha, or as in ``Header``; '': there is none
    in_planes: bool

    @classmethod
    def of(cls, page: Any) -> "TiffForm":
        kind = int(page.tags.valueof("PhotometricInterpretation", GREY))
        samples = page.samplesperpixel
        colours = {RGB: 3, INKS: 4, YCBCR: 3, 8: 3, 9: 3, 10: 3}.get(kind, 1)  # 8 to 10 are Lab
        extra = ""
        if samples > colours:
            extra = {0: "band", 1: "premultiplied"}.get(next(iter(page.extrasamples), 2), "alpha")
        return cls(kind, samples, colours, int(np.max(page.bitspersample)), extra, page.axes == "SYX")


def header_of(file: Any) -> Header:
    """Return the header of a file of tifffile."""
    page = file.pages.first
    form = TiffForm.of(page)
    pages = [each.keyframe for each in file.pages[:]]  # without the slice, a circular chain would never end
    frames = page.imagedepth * sum(not (each.is_reduced or each.is_mask) for each in pages)
    pixels_end = max(offset + count for offset, count in zip(page.dataoffsets, page.databytecounts, strict=True))
    directories_end = file.pages.next_page_offset + file.tiff.offsetsize
    decoder = _decoder(page, form)
    return Header(
        int(page.imagelength),
        int(page.imagewidth),
        " and ".join(filter(None, [_fault(page, form), several(frames, "pages")])),
        orientation=valid_orientation(page.tags.valueof("Orientation")),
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


def _fault(page: Any, form: TiffForm) -> str:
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


def _decoder(page: Any, form: TiffForm) -> str:
    """Choose the library that reads a form of TIFF correctly. For LZW, OpenCV is twice as fast as tifffile.

    OpenCV mixes up planes of 16 bits, flips tiles of 8 bits in place, multiplies colours of 8 bits by alpha, and drops
    the alpha of grey. Pillow reduces 16 bits to 8, and drops bands. tifffile converts no colours.
    """
    if form.bits < 8 or form.kind > RGB or page.compression in _JPEG_CODECS:
        return "pillow"
    if page.compression not in _USUAL_CODECS or form.in_planes or form.kind == WHITE_IS_ZERO:
        return "tifffile"
    is_rgba = form.kind == RGB and form.bits == 8 and form.extra in ("alpha", "premultiplied")
    if is_rgba and not page.parent.is_bigtiff:  # Pillow lacks the big-endian one
        return "pillow"
    has_unknown_tags = page.is_geotiff or "IJMetadata" in page.tags  # OpenCV prints a warning for each
    return "tifffile" if form.extra or page.is_tiled or has_unknown_tags else "opencv"
