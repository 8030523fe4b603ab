"""Find the picture or clip that a sub-image or a reduced copy was made of, by the names that preparation scripts give.

    0001_s001        a sub-image: vsr, BasicSR, EDVR, KAIR, NAFNet, Real-ESRGAN, OpenMMLab
    000_s001/00000   a clip of sub-images: OpenMMLab
    0001T0           one of four smaller sizes: vsr, Real-ESRGAN; its sub-images are 0001T0_s001
    0001x4           a lower resolution: DIV2K, Flickr2K; the first EDVR names its sub-images 0001x4_s001

The stereo patches of vsr and iPASSR are numbered through all pairs, so their names show no source.
"""

import re

# At the end of a folder's or a picture's name, and never the whole of it.
_MARKS = re.compile(r"(?<=[^/])(?:_s\d{3,}|T[0-3]|x[2348])+(?=/|$)")


def source_name(name: str) -> str:
    """Return the name that a picture or clip shares with all its parts and sizes: a/0001 for a/0001T2_s013.

    Compare the result with other results, not with names: a photo that is called SHOT1 gives SHO, as its parts do.

    Args:
        name: A path or an LMDB key, with / between folders and without the file's suffix.
    """
    return _MARKS.sub("", name)
