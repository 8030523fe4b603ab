"""Decide whether a TIFF file is an ordinary picture or an array."""

from typing import Any

from vsr.media.tiff_forms import GREY, RGB, Tag

_UNSIGNED = 1  # a value of Tag.SAMPLE_FORMAT


def is_tiff_array(path: str, *, as_stored: bool) -> bool:
    """Return whether a TIFF has to be read by ``vsr.media.arrays``, and not by ``vsr.media.images``.

    Floats, signed integers, further bands and several pages make an array. A damaged file counts as a picture.

    Args:
        as_stored: The values of the file are wanted, so grey and RGB are arrays, too. The exceptions are those that
            only the reader of pictures understands: palettes, turned pictures, and codecs that tifffile lacks.
    """
    import tifffile  # takes 0.1 s, and few data sets need it

    try:
        with tifffile.TiffFile(path) as file:
            series: Any = file.series[0]
            page = series.keyframe
            has_codec = page.compression in tifffile.TIFF.DECOMPRESSORS
            is_upright = page.tags.valueof(Tag.ORIENTATION, 1) == 1
    except Exception:  # damaged files cause many kinds, and the reader of pictures reports them
        return False
    if page.photometric not in (GREY, RGB) and page.sampleformat == _UNSIGNED and page.bitspersample <= 16:
        return False
    colours = 3 if page.photometric == RGB else 1
    may_be_alpha = page.photometric == RGB or all(page.extrasamples)  # 0 marks a further band
    has_alpha = page.samplesperpixel == colours + 1 and may_be_alpha
    is_picture = (
        series.size == page.size  # one page
        and page.sampleformat == _UNSIGNED
        and page.bitspersample <= 16
        and (page.samplesperpixel == colours or has_alpha)
    )
    return not is_picture or (as_stored and has_codec and is_upright and page.bitspersample in (8, 16))
