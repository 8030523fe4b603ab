"""Decide whether a TIFF file is an ordinary picture or an array."""

from typing import Any


def is_tiff_array(path: str, *, as_stored: bool) -> bool:
    """Return whether a TIFF has to be read by ``vsr.media.arrays``, and not by ``vsr.media.images``.

    Floats, signed integers, 12 bits, further bands and several pages make an array. A damaged file counts as a picture.

    Args:
        as_stored: The options state the range, the bands or the axes of the files, so a picture is an array, too.
    """
    from vsr.media.tiff_index import is_picture, open_tiff  # tifffile takes 0.1 s, and few data sets need it

    try:
        with open_tiff(path) as file:
            series: Any = file.series[0]
            has_one_page = series.size == series.keyframe.size
            return not is_picture(series) or (as_stored and has_one_page)
    except Exception:  # damaged files cause many kinds, and the reader of pictures reports them
        return False
