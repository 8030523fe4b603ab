"""Read with Pillow: the forms that OpenCV gets wrong, and photos that vsr only restores (AVIF, HEIC, CMYK)."""

import contextlib
import functools
import importlib
import io
import re
from typing import Any

import numpy as np
import numpy.typing as npt
from PIL import ExifTags, Image, ImageCms, UnidentifiedImageError, features

from vsr.media.image_headers import CMYK, Header, read_header, without_limit

_AVIF = rb"....ftypavi[fs]"
_HEIC = rb"....ftyp(hei|hev|mif1|msf1)"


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
        exif_has_zeros = (image.info.get("exif") or b"").endswith(bytes(8))  # it may follow the pixels
        return Header(
            image.height, image.width, trouble, orientation,
            alpha=image.has_transparency_data, decoder="pillow", coded_end=0 if exif_has_zeros else len(data),
        )  # fmt: skip
    header = read_header(data, whole=True)
    if header is None or header.trouble != CMYK:
        return None
    return header._replace(trouble="", bits=8, decoder="pillow", turned=not data.startswith(b"\xff"))


def opened(data: bytes) -> Image.Image:
    """Open an image of any size, without decoding it."""
    with without_limit():
        try:
            return Image.open(io.BytesIO(data))
        except UnidentifiedImageError as error:  # whose message has a memory address
            raise ValueError("Pillow does not know its form") from error


def pillow_pixels(data: bytes) -> npt.NDArray[Any]:
    """Return the pixels with 8 bits, (h, w) or (h, w, c): grey or RGB, and alpha. Only TIFFs are rotated upright."""
    with without_limit():  # a TIFF is checked again when it is decoded
        image = opened(data)
        image.load()
    if image.mode == "CMYK":
        image = in_srgb(image)
    mode = "L" if image.mode in ("1", "L", "LA") else "RGB"
    if image.has_transparency_data:
        mode += "A"
    return np.array(image if image.mode == mode else image.convert(mode))


def in_srgb(image: Image.Image) -> Image.Image:
    """Convert a picture from CMYK to sRGB, by its colour profile if it has one."""
    profile = image.info.get("icc_profile")
    if not profile:
        return image.convert("RGB")
    source = ImageCms.ImageCmsProfile(io.BytesIO(profile))
    target = ImageCms.createProfile("sRGB")
    converted = ImageCms.profileToProfile(image, source, target, outputMode="RGB")
    assert converted is not None, "it is only None for conversions in place"
    return converted
