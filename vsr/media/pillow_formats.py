"""Read photos that vsr restores, but does not train on: AVIF, HEIC, and pictures in CMYK."""

import contextlib
import functools
import importlib
import io
import re
import threading

from PIL import ExifTags, Image, ImageCms, features

from vsr.media.image_headers import CMYK, Header, read_header

_AVIF, _HEIC = rb"....ftypavi[fs]", rb"....ftyp(hei|hev|mif1|msf1)"
_opening = threading.Lock()


@functools.cache
def more_suffixes() -> tuple[str, ...]:
    """Return the suffixes of photos that vsr can only restore: those of MPO, AVIF and, with pillow-heif, HEIC."""
    suffixes = [".mpo", *([".avif"] if features.check("avif") else [])]
    with contextlib.suppress(ImportError):
        importlib.import_module("pillow_heif").register_heif_opener()
        suffixes += [".heic", ".heif", ".hif"]
    return tuple(suffixes)


def more_header(data: bytes) -> Header | None:
    """Return the header of an AVIF, HEIC or CMYK file; None for all other files.

    Raises:
        OSError, SyntaxError, ValueError: The file is damaged.
    """
    kinds = {".avif": _AVIF, ".heic": _HEIC}
    if any(re.match(kind, data, re.DOTALL) for suffix, kind in kinds.items() if suffix in more_suffixes()):
        image = opened(data)
        orientation = image.getexif().get(ExifTags.Base.Orientation, 1)
        frames = getattr(image, "n_frames", 1) if image.format == "AVIF" else 1  # a HEIC's others are previews
        trouble = f"{frames} frames" if frames > 1 else ""
        return Header(image.height, image.width, trouble, orientation, alpha=image.has_transparency_data)
    header = read_header(data, whole=True)
    return header._replace(trouble="", alpha=False, bits=8) if header and header.trouble == CMYK else None


def opened(data: bytes) -> Image.Image:
    """Open an image without Pillow's limit for the number of pixels, which is too low for current phones."""
    with _opening:
        limit, Image.MAX_IMAGE_PIXELS = Image.MAX_IMAGE_PIXELS, None
        try:
            return Image.open(io.BytesIO(data))
        finally:
            Image.MAX_IMAGE_PIXELS = limit


def in_srgb(image: Image.Image) -> Image.Image:
    """Convert a picture from CMYK to sRGB, by its colour profile if it has one."""
    if not (profile := image.info.get("icc_profile")):
        return image.convert("RGB")
    source, target = ImageCms.ImageCmsProfile(io.BytesIO(profile)), ImageCms.createProfile("sRGB")
    converted = ImageCms.profileToProfile(image, source, target, outputMode="RGB")
    assert converted is not None, "it is only None for conversions in place"
    return converted
