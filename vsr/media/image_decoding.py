"""Decode the pixels of an image file, in the same way for training and for restoring.

The header names the library that reads the file correctly: OpenCV, Pillow or tifffile. Pillow also reads the photos
that vsr restores but does not train on: AVIF, HEIC and CMYK.
"""

import contextlib
import functools
import importlib
import io
import re
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import numpy.typing as npt
from PIL import ExifTags, Image, ImageCms, UnidentifiedImageError, features

from vsr.media.image_headers import CMYK, PNG, Header, read_header, without_limit
from vsr.media.png_pixels import decode_png

Array = npt.NDArray[Any]


def decode_pixels(data: bytes, name: str | Path, header: Header) -> Array:
    """Return the upright picture (h, w, c), uint8 or uint16: grey, grey and alpha, RGB, or RGB and alpha."""
    try:
        pixels = decode_png(data) if data.startswith(PNG) else None
        if pixels is None:
            pixels = _DECODERS[header.decoder](data)
    except MemoryError:
        raise
    except Exception as error:  # damaged files raise many kinds of exception
        raise ValueError(
            f"{name}: expected an image, but its {len(data)} bytes cannot be decoded ({str(error).strip()}). "
            "The file is damaged, or has a rare form; copy it again, or convert it to PNG"
        ) from error
    pixels = pixels if pixels.ndim == 3 else pixels[..., None]
    if pixels.dtype != f"uint{header.bits}":
        raise ValueError(f"{name}: expected {header.bits} bits per channel, got {pixels.dtype}. Save it as PNG")
    if not header.turned:
        pixels = upright(pixels, header.orientation)
    if pixels.shape[:2] != header.size:
        raise ValueError(
            f"{name}: expected {header.size} (height, width) as its header says, got {pixels.shape[:2]} when decoded. "
            "The file is damaged; copy it again"
        )
    return _as_it_looks(pixels, name, header)


def upright(image: Array, orientation: int) -> Array:
    """Rotate and flip stored pixels according to their Exif orientation."""
    if orientation >= 5:
        image = image.transpose(1, 0, 2)
    if orientation in (2, 3, 6, 7):
        image = image[:, ::-1]
    if orientation in (3, 4, 7, 8):
        image = image[::-1]
    return np.ascontiguousarray(image)


def _as_it_looks(pixels: Array, name: str | Path, header: Header) -> Array:
    """Apply the header fields that the decoder ignores, such as the white level and premultiplied alpha."""
    most, channels = 2**header.bits - 1, pixels.shape[2]
    if header.grey and channels > 2:
        pixels = pixels[..., [0, 3] if channels == 4 else [0]]
    if header.extra == "band" and pixels[..., -1].min() < most:
        raise ValueError(f"{name}: expected grey or RGB, got {channels} bands. Save three of them as RGB")
    if header.transparent is not None and channels == 1:
        pixels = np.dstack([pixels, (pixels != header.transparent).astype(pixels.dtype) * most])
    elif header.extra == "band" or (channels % 2 == 0 and not header.alpha):  # padding
        pixels = np.ascontiguousarray(pixels[..., :-1])
    elif header.extra == "premultiplied":
        pixels[..., :-1] = _scaled(pixels[..., :-1], np.maximum(pixels[..., -1:], 1), most)
    if header.white == 0:
        pixels = most - pixels
    elif header.white is not None:
        pixels = _scaled(pixels, header.white, most)
    return pixels


def _scaled(values: Array, white: Array | int, most: int) -> Array:
    """Rescale ``values`` from [0, white] to [0, most], with rounding."""
    return np.minimum((values.astype(np.uint32) * most + white // 2) // white, most).astype(values.dtype)


def _opencv(data: bytes) -> Array:
    # OpenCV's versions differ in which formats they rotate upright; UNCHANGED rotates none but TIFF
    pixels = cv2.imdecode(np.frombuffer(data, np.uint8), cv2.IMREAD_UNCHANGED)
    if pixels is None:
        raise ValueError("OpenCV refuses it")
    if pixels.ndim == 3 and pixels.shape[2] > 2:
        cv2.cvtColor(pixels, cv2.COLOR_BGR2RGB if pixels.shape[2] == 3 else cv2.COLOR_BGRA2RGBA, dst=pixels)
    return pixels


def _pillow(data: bytes) -> Array:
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


def _tifffile(data: bytes) -> Array:
    import tifffile  # takes 0.1 s, and few files need it

    with tifffile.TiffFile(io.BytesIO(data)) as file:
        page = file.pages.first
        pixels = page.asarray(maxworkers=1)
        return np.moveaxis(pixels, 0, -1) if page.axes == "SYX" else pixels


_DECODERS = {"opencv": _opencv, "pillow": _pillow, "tifffile": _tifffile}


# --- AVIF, HEIC and CMYK ------------------------------------------------------------------------------

_AVIF = rb"....ftypavi[fs]"
_HEIC = rb"....ftyp(hei|hev|mif1|msf1)"


@functools.cache
def more_suffixes() -> tuple[str, ...]:
    """Return the suffixes that vsr can restore but not train on: MPO, AVIF and, with pillow-heif, HEIC."""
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
        frames = getattr(image, "n_frames", 1) if image.format == "AVIF" else 1  # a HEIC's further frames are previews
        trouble = f"{frames} frames" if frames > 1 else ""
        # Exif may follow the pixels, and end in zeros
        exif_has_zeros = (image.info.get("exif") or b"").endswith(bytes(8))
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
        except UnidentifiedImageError as error:  # Pillow's message contains a memory address
            raise ValueError("Pillow does not know its form") from error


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
