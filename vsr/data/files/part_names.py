"""Find the original picture or clip of a sub-image or a downscaled copy, from its name.

Preparation scripts add these marks to the name of the original:

    0001_s001        a sub-image: vsr, BasicSR, EDVR, KAIR, NAFNet, Real-ESRGAN, OpenMMLab
    000_s001/00000   a clip of sub-images: OpenMMLab
    0001T0           one of four smaller sizes: vsr, Real-ESRGAN; its sub-images are 0001T0_s001
    0001x4           a lower resolution: DIV2K, Flickr2K; the first EDVR names its sub-images 0001x4_s001

The stereo patches of vsr and iPASSR are numbered consecutively across all pairs, so their names do not show the source.
"""

import re

# The look-arounds accept a mark only at the end of a file's or a folder's name: 0001_s001/a has one, _s001/a has none.
_MARKS = re.compile(r"(?<=[^/])(?:_s\d{3,}|T[0-3]|x[2348])+(?=/|$)")
_PART = re.compile(r"(?<=[^/])(?:_s\d{3,})+(?=/|$)")  # only the mark of a sub-image

# The LMDB keys of the first EDVR and of OpenMMLab, and NAFNet's files, join clip and frame in one name: 000_00000042.
_OF_REDS = re.compile(r"(?P<clip>\d{3}(?:_s\d{3,})?)_(?P<frame>\d{8}(?:_s\d{3,})?)")
_OF_VIMEO = re.compile(r"(?P<video>\d{5})_(?P<clip>\d{4}(?:_s\d{3,})?)_(?P<frame>[1-7])")


def source_name(name: str) -> str:
    """Return the name that a picture or clip shares with all its parts and sizes: a/0001 for a/0001T2_s013.

    The end of an original's own name may look like the mark of a part, and is then removed, too: both SHOT1 and its
    sub-image SHOT1_s001 give SHO. So apply this function to both of the names that you compare.

    Args:
        name: A path or an LMDB key, with / between folders and without the file's suffix.
    """
    return _MARKS.sub("", name)


def whole_name(name: str) -> str:
    """Return the name of the picture or clip that a sub-image was cut from; any other name is returned as it is."""
    if "_s" not in name:  # faster than the pattern, and a set may have a million names
        return name
    return _PART.sub("", name)


def part_number(name: str) -> int:
    """Return the number of a sub-image, 3 for 0001_s003; 0 for any other name."""
    mark = _PART.search(name)
    if mark is None:
        return 0
    *_, digits = mark.group().split("_s")  # a sub-image of a sub-image has two marks
    return int(digits)


def nested_name(name: str) -> str:
    """Return 000/00000007 for a frame 000_00000007 of REDS, and 00001/0001/im4 for 00001_0001_4 of Vimeo-90K.

    Any other name is returned as it is.
    """
    reds = _OF_REDS.fullmatch(name)
    if reds:
        return f"{reds['clip']}/{reds['frame']}"
    vimeo = _OF_VIMEO.fullmatch(name)
    if vimeo:
        return f"{vimeo['video']}/{vimeo['clip']}/im{vimeo['frame']}"
    return name
