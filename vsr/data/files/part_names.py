"""Find the picture or clip that a sub-image or a reduced copy was made of, by the names that preparation scripts give.

    0001_s001        a sub-image: vsr, BasicSR, EDVR, KAIR, NAFNet, Real-ESRGAN, OpenMMLab
    000_s001/00000   a clip of sub-images: OpenMMLab
    0001T0           one of four smaller sizes: vsr, Real-ESRGAN; its sub-images are 0001T0_s001
    0001x4           a lower resolution: DIV2K, Flickr2K; the first EDVR names its sub-images 0001x4_s001

The stereo patches of vsr and iPASSR are numbered through all pairs, so their names show no source.
"""

import re

# A mark such as _s001 counts only at the end of a folder's or a picture's name, and only if something precedes it.
_MARKS = re.compile(r"(?<=[^/])(?:_s\d{3,}|T[0-3]|x[2348])+(?=/|$)")
_PART = re.compile(r"(?<=[^/])(?:_s\d{3,})+(?=/|$)")
# The LMDB keys of the first EDVR and of OpenMMLab, and NAFNet's files, join clip and frame in one name: 000_00000042.
_OF_REDS = re.compile(r"(\d{3}(?:_s\d{3,})?)_(\d{8}(?:_s\d{3,})?)")
_OF_VIMEO = re.compile(r"(\d{5})_(\d{4}(?:_s\d{3,})?)_([1-7])")


def source_name(name: str) -> str:
    """Return the name that a picture or clip shares with all its parts and sizes: a/0001 for a/0001T2_s013.

    Compare the result with other results, not with names: a photo that is called SHOT1 gives SHO, as its parts do.

    Args:
        name: A path or an LMDB key, with / between folders and without the file's suffix.
    """
    return _MARKS.sub("", name)


def whole_name(name: str) -> str:
    """Return the name of the picture or clip that a sub-image was cut from; any other name is returned as it is."""
    return _PART.sub("", name) if "_s" in name else name


def part_number(name: str) -> int:
    """Return the number of a sub-image, 3 for 0001_s003; 0 for any other name."""
    mark = _PART.search(name)
    return int(mark[0].rpartition("_s")[2]) if mark else 0


def nested_name(name: str) -> str:
    """Return 000/00000007 for a frame 000_00000007 of REDS, and 00001/0001/im4 for 00001_0001_4 of Vimeo-90K.

    Any other name is returned as it is.
    """
    if match := _OF_REDS.fullmatch(name):
        return f"{match[1]}/{match[2]}"
    if match := _OF_VIMEO.fullmatch(name):
        return f"{match[1]}/{match[2]}/im{match[3]}"
    return name
