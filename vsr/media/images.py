"""Read, write and convert images.

In memory an image is RGB (h, w, 3), uint8 or, if a caller asks for 16 bits, uint16. BGR only occurs where OpenCV is
called.
"""

import os
import stat
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar

import cv2
import numpy as np
import numpy.typing as npt

from vsr.media.image_decoding import decode_pixels
from vsr.media.image_headers import (
    HEADER_BYTES,
    KINDS,
    PNG,
    TIFF,
    Header,
    has_late_exif,
    is_truncated,
    most_pixels,
    other_kind,
    read_header,
    tiff_header,
)
from vsr.media.png_pixels import decode_png, encode_png
from vsr.utils.files import atomic_write
from vsr.utils.levels import to_levels

if TYPE_CHECKING:
    from torch import Tensor


IMAGE_SUFFIXES = (".png", ".jpg", ".jpeg", ".bmp", ".tif", ".tiff", ".webp", ".ppm")  # read and written
MORE_IMAGE_SUFFIXES = (".jpe", ".jfif", ".jif", ".dib", ".pgm", ".pbm", ".pnm", ".jp2", ".j2k", ".j2c")  # read
RAW_SUFFIXES = (
    ".3fr", ".arw", ".cr2", ".cr3", ".crw", ".dcr", ".dng", ".erf", ".fff", ".gpr", ".iiq", ".kdc", ".mef",
    ".mos", ".mrw", ".nef", ".nrw", ".orf", ".pef", ".raf", ".rw2", ".rwl", ".sr2", ".srf", ".srw", ".x3f",
)  # fmt: skip
OPENCV_CHANNELS = 4  # the largest number of channels that every OpenCV function accepts
_CONVERT = "Convert them to PNG."
_HEIC = (
    "Convert them to JPEG or PNG, for example with heif-convert. "
    "`vsr restore` reads them after `pip install pillow-heif`."
)
UNREAD_IMAGE_SUFFIXES: Mapping[str, str] = {  # advice for pictures in unsupported formats
    **dict.fromkeys((".heic", ".heif", ".hif"), _HEIC),
    **dict.fromkeys((".avif", ".jxl", ".jxr", ".gif", ".apng", ".mpo", ".jpx", ".jpf", ".qoi", ".pcx"), _CONVERT),
    **dict.fromkeys((".exr", ".hdr", ".dpx", ".cin", ".tga", ".dds", ".psd", ".psb", ".xcf", ".kra"), _CONVERT),
    **dict.fromkeys((".pam", ".dcm", ".fits"), _CONVERT),
    **dict.fromkeys((".npy", ".npz", ".mat", ".h5", ".hdf5", ".nii"), "Save these arrays as PNG or TIFF."),
    **dict.fromkeys(RAW_SUFFIXES, "Develop these raw photos into 8-bit PNG or TIFF."),
}  # fmt: skip
VIDEO_SUFFIXES = (".mp4", ".mkv", ".mov", ".avi", ".webm", ".m4v", ".mpg", ".mpeg", ".flv", ".wmv")
DEEP_SUFFIXES = (".png", ".tif", ".tiff", ".ppm")  # formats with up to 16 bits per channel
# The last bytes of a PNG that are searched for Exif. They cover a JPEG's Exif block (64 kB) and text chunks after it.
END_BYTES = HEADER_BYTES + (1 << 14)
MOST_BYTES = 8  # limit for a file's bytes per pixel
_NO_ALPHA = (
    "`vsr restore` keeps transparency. To train on the picture, put it on a background: "
    "magick FILE -background white -alpha remove -alpha off NEW.png"
)

Array = npt.NDArray[Any]
Frame = npt.NDArray[np.unsignedinteger[Any]]  # (h, w, 3) RGB, uint8 or uint16
Image = TypeVar("Image", Array, "Tensor")


def read_image(path: str | Path, *, most_bits: int = 8) -> Frame:
    """Read an image file as RGB (h, w, 3), rotated upright according to its Exif orientation.

    Grey images are expanded to three equal channels; an alpha channel that is opaque everywhere is dropped.

    Args:
        most_bits: The most bits per channel: 8, or 16 to return uint16 for files with 16 bits and uint8 for others.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: As in ``decode_image``.
    """
    return decode_image(read_bytes(path), path, most_bits=most_bits)


def decode_image(data: bytes, name: str | Path, *, most_bits: int = 8) -> Frame:
    """Decode the content of an image file as ``read_image`` does.

    Raises:
        ValueError: The file is empty, truncated or damaged, or is not exactly one image. Or reading would lose bits,
            transparency or CMYK colours. Or the image has more pixels than ``most_pixels`` allows.
    """
    header = checked_header(data, name, most_bits=most_bits)
    image = decode_pixels(data, name, header)
    if image.shape[2] % 2 == 0:
        if image[..., -1].min() < 2**header.bits - 1:
            raise _would_be_lost(name, "an alpha channel", most_bits, _NO_ALPHA)
        image = np.ascontiguousarray(image[..., :-1])
    return cv2.cvtColor(image, cv2.COLOR_GRAY2RGB) if image.shape[2] == 1 else image  # type: ignore[return-value]


def decode_crop(data: bytes, name: str, region: tuple[int, int, int, int]) -> Frame:
    """Return the region (top, left, height, width) of an image file. For a PNG, only a part is decoded.

    The pixels (h, w, 3) and the errors are the same as for ``decode_image`` with ``most_bits=16``.
    """
    header = checked_header(data, name, most_bits=16) if data.startswith(PNG) else None
    is_plain = header is not None and header.orientation == 1 and not header.alpha
    crop = decode_png(data, region) if is_plain else None
    if crop is None:
        top, left, height, width = region
        return decode_image(data, name, most_bits=16)[top : top + height, left : left + width]
    return crop.repeat(3, 2) if crop.shape[2] == 1 else crop


def image_size(path: str | Path, *, most_bits: int = 8) -> tuple[int, int]:
    """Return (height, width) as in ``read_image``, from the header alone if possible.

    Raises:
        FileNotFoundError, ValueError: As in ``read_image``, as far as the header shows.
    """
    header = quick_header(path)
    if header is None or header.alpha:
        return whole_size(read_bytes(path), path, most_bits=most_bits)
    check_header(path, header, most_bits)
    return header.size


def quick_header(path: str | Path, *, any_size: bool = False) -> Header | None:
    """Return the header from the beginning of a file; None if that needs the whole file. See ``read_bytes``."""
    with _opened(path, any_size) as file:
        start = file.read(HEADER_BYTES)
        if start.startswith(TIFF):
            return tiff_header(file)
        if len(start) == HEADER_BYTES and start.startswith(PNG):
            file.seek(max(0, file.seek(0, os.SEEK_END) - END_BYTES))
            if has_late_exif(file.read(END_BYTES)):
                return None
    return read_header(start, whole=len(start) < HEADER_BYTES)


def encoded_size(start: bytes, name: str | Path, *, most_bits: int = 8, end: bytes = b"") -> tuple[int, int] | None:
    """Return (height, width) from the first HEADER_BYTES of an image file; None if they are not sufficient.

    ``end`` holds the file's last END_BYTES, where a PNG may store its orientation. Otherwise see ``image_size``.
    """
    header = read_header(start, whole=False)
    if header is None or has_late_exif(end):
        return None
    check_header(name, header, most_bits)
    return None if header.alpha else header.size


def whole_size(data: bytes, name: str | Path, *, most_bits: int = 8) -> tuple[int, int]:
    """Return (height, width) from all bytes of an image file; decode it only if it has an alpha channel."""
    header = _whole_header(data, name, most_bits)
    return decode_image(data, name, most_bits=most_bits).shape[:2] if header.alpha else header.size


def write_image(path: str | Path, image: Frame, *, jpeg_quality: int = 95) -> None:
    """Write RGB (h, w, 3) or grey (h, w, 1) atomically, in the format of the file's suffix.

    Args:
        image: uint8, or uint16 for PNG, TIFF and PPM.
        jpeg_quality: 1 to 100.

    Raises:
        ValueError: ``image`` has another type or shape, or the suffix is not supported.
        OSError: The folder is missing or the disk is full.
    """
    path = Path(path)
    if image.dtype not in (np.uint8, np.uint16) or image.ndim != 3 or image.shape[2] not in (1, 3) or image.size == 0:
        raise ValueError(f"{path}: expected an RGB image uint8 (h, w, 3), got {image.dtype} {image.shape}")
    suffix = path.suffix.lower()
    if suffix not in IMAGE_SUFFIXES:
        raise ValueError(f"{path}: expected a suffix among {', '.join(IMAGE_SUFFIXES)}, got '{path.suffix}'")
    if image.dtype == np.uint16 and suffix not in DEEP_SUFFIXES:
        raise ValueError(f"{path}: expected a suffix among {', '.join(DEEP_SUFFIXES)} for 16 bits, got '{path.suffix}'")
    if suffix == ".png":
        data: Any = encode_png(image)
    else:
        quality = [cv2.IMWRITE_JPEG_QUALITY, jpeg_quality] if suffix in (".jpg", ".jpeg") else []
        done, data = cv2.imencode(suffix, np.ascontiguousarray(image[..., ::-1]), quality)
        if not done:
            height, width = image.shape[:2]
            raise ValueError(f"{path}: expected a size that {suffix} can hold, got {width}x{height}. Use .png")
    with atomic_write(path) as file:
        file.write(data)


def to_uint8(image: "Tensor") -> Frame:
    """Convert an RGB tensor (3, h, w) or (1, 3, h, w) in [0, 1] to uint8 (h, w, 3): clamped, rounded half to even.

    A stereo pair, (6, h, w), becomes (h, w, 6), a grey image (h, w, 1). NaN becomes 0, so that the result does not
    depend on the device.
    """
    shape = tuple(image.shape)
    if image.dim() == 4 and shape[0] == 1:
        image = image[0]
    if image.dim() != 3 or image.shape[0] not in (1, 3, 6) or not image.is_floating_point():
        raise ValueError(
            f"image: expected float (3, h, w) or (1, 3, h, w), or 6 (pair) or 1 (grey) for 3, got {image.dtype} {shape}"
        )
    return to_levels(image, 8)


def to_8_bits(pixels: Array) -> npt.NDArray[np.uint8]:
    """Convert uint8 or uint16 pixels to 8 bits per channel, rounded."""
    if pixels.dtype == np.uint8:
        return pixels
    return ((pixels.astype(np.uint32) + 128) // 257).astype(np.uint8)


def in_groups(work: Callable[[Array], Any], image: Array) -> Array:
    """Apply a per-channel OpenCV function to an image with any number of channels, in groups of four."""
    bands = image.shape[2]
    if bands > OPENCV_CHANNELS:
        groups = (image[..., first : first + OPENCV_CHANNELS] for first in range(0, bands, OPENCV_CHANNELS))
        return np.concatenate([in_groups(work, np.ascontiguousarray(group)) for group in groups], 2)
    result: Array = work(image)
    return result if result.ndim == 3 else result[..., None]  # OpenCV drops the axis of a single channel


def as_rgb8(frame: Array, bands: Sequence[int] = ()) -> Frame:
    """Return three bands of a frame as uint8. The default is the first three, or band 0 as grey if there are fewer.

    Args:
        frame: uint8, uint16, or floats with white at 1.
    """
    chosen = list(bands) or ([0, 1, 2] if frame.shape[2] >= 3 else [0, 0, 0])
    three = np.ascontiguousarray(frame[..., chosen])
    if three.dtype.kind == "f":
        return np.rint(255 * three.clip(0, 1)).astype(np.uint8)
    return to_8_bits(three)


# --- reading and checking files ------------------------------------------------------------------


def read_bytes(path: str | Path, *, any_size: bool = False) -> bytes:
    """Return the content of a file. ``any_size`` disables the limit on the file size."""
    with _opened(path, any_size) as file:
        return file.read()


def _opened(path: str | Path, any_size: bool) -> BinaryIO:
    """Open an image file. It looks the path up only once, since that takes a millisecond on a network drive."""
    try:
        file = open(path, "rb", opener=_without_waiting)  # noqa: SIM115 (the caller closes it)
    except OSError:
        if Path(path).is_file():
            raise
        got = "a folder" if os.path.isdir(path) else "nothing"
        raise FileNotFoundError(f"{path}: expected an image file, got {got}") from None
    state = os.fstat(file.fileno())
    size, most = state.st_size, MOST_BYTES * most_pixels()
    if size and (size <= most or any_size):
        return file
    file.close()
    if not stat.S_ISREG(state.st_mode):
        raise FileNotFoundError(f"{path}: expected an image file, got nothing")
    if size:
        raise ValueError(f"{path}: expected at most {most} bytes, got {size}. It is not an image")
    raise ValueError(f"{path}: expected an image, got an empty file. Copy it again")


def _without_waiting(path: str, flags: int) -> int:
    return os.open(path, flags | getattr(os, "O_NONBLOCK", 0))  # a named pipe would wait for its writer


def checked_header(data: bytes, name: str | Path, *, most_bits: int = 8, any_size: bool = False) -> Header:
    """Return the header of a complete image that can be read without loss; ``any_size`` ignores ``most_pixels``."""
    header = _whole_header(data, name, most_bits, any_size)
    check_complete(data, name, header)
    return header


def check_complete(data: bytes, name: str | Path, header: Header) -> None:
    """Raise ValueError if an image is truncated."""
    if is_truncated(data, header):
        raise ValueError(f"{name}: expected a complete image, but the file ends too early. Copy it again")


def _whole_header(data: bytes, name: str | Path, most_bits: int, any_size: bool = False) -> Header:
    header = read_header(data, whole=True)
    if header is None and (other := other_kind(data)):
        raise ValueError(f"{name}: expected an image ({KINDS}), got {other}")
    if header is None:
        raise ValueError(
            f"{name}: expected an image ({KINDS}), but its {len(data)} bytes are of another format or damaged. "
            "Copy it again, or convert it to PNG"
        )
    check_header(name, header, most_bits, any_size=any_size)
    return header


def check_header(path: str | Path, header: Header, most_bits: int = 8, *, any_size: bool = False) -> None:
    """Raise ValueError if an image is too large, or could not be read without loss."""
    pixels = header.height * header.width
    if pixels <= 0 or (pixels > most_pixels() and not any_size):
        raise ValueError(
            f"{path}: expected 1 to {most_pixels()} pixels, got {header.height} x {header.width}. The file is damaged, "
            "or must be cut into parts; the environment variable VSR_MAX_PIXELS=NUMBER raises the limit"
        )
    troubles = [f"{header.bits} bits"] if header.bits > most_bits or header.bits not in (8, 16) else []
    troubles += [header.trouble] if header.trouble else []
    if troubles:
        troubles += ["an alpha channel"] if header.alpha and most_bits == 8 and not header.trouble else []
        raise _would_be_lost(path, " and ".join(troubles), most_bits)


def _would_be_lost(path: str | Path, what: str, most_bits: int = 8, advice: str = "Convert it first") -> ValueError:
    bits = "8" if most_bits == 8 else "8 or 16"
    return ValueError(f"{path}: expected {bits} bits per channel in grey or RGB, got {what}. {advice}")


# --- colour --------------------------------------------------------------------------------------

# ITU-R BT.601 for [0, 1] RGB to [16, 235] luma and [16, 240] chroma: rows R, G, B; columns Y, Cb, Cr.
_RGB_TO_YCBCR = np.array([[65.481, -37.797, 112.0], [128.553, -74.203, -93.786], [24.966, 112.0, -18.214]])
_YCBCR_OFFSET = np.array([16.0, 128.0, 128.0])
# The inverse, with the digits of MATLAB's ycbcr2rgb: rows Y, Cb, Cr; columns R, G, B; for [0, 255].
_YCBCR_TO_RGB = 255.0 * np.array(
    [[0.00456621, 0.00456621, 0.00456621], [0.0, -0.00153632, 0.00791071], [0.00625893, -0.00318811, 0.0]]
)
_RGB_OFFSET = np.array([-222.921, 135.576, -276.836])


def rgb2ycbcr(image: Image, *, y_only: bool = False) -> Image:
    """Convert RGB to YCbCr (BT.601, studio range), as in MATLAB.

    Args:
        image: uint8 (h, w, 3) in [0, 255], float (h, w, 3) in [0, 1], or float tensor (..., 3, h, w) in [0, 1].
        y_only: Return only luma: (h, w), or (..., 1, h, w) for a tensor.

    Returns:
        In the type and range of ``image``; uint8 is rounded.
    """
    if not isinstance(image, np.ndarray):
        return _tensor_to_ycbcr(image, y_only)
    return _convert(image, lambda rgb: _affine(rgb, _RGB_TO_YCBCR[:, : 1 if y_only else 3], _YCBCR_OFFSET), y_only)


def bgr2ycbcr(image: Array, *, y_only: bool = False) -> Array:
    """Like ``rgb2ycbcr`` for an array with channels B, G, R."""
    return rgb2ycbcr(image[..., ::-1], y_only=y_only)


def ycbcr2rgb(image: Array) -> Array:
    """Convert YCbCr (h, w, 3), uint8 or float in [0, 1], to RGB of the same type.

    A colour outside RGB keeps its value in float. In uint8 it wraps around (256 becomes 0), as in the official
    BasicSR function: if such colours occur, convert in float and clip.
    """
    return _convert(image, lambda ycbcr: _affine(255.0 * ycbcr, _YCBCR_TO_RGB, _RGB_OFFSET), False)


def ycbcr2bgr(image: Array) -> Array:
    """Like ``ycbcr2rgb`` with channels B, G, R."""
    return np.ascontiguousarray(ycbcr2rgb(image)[..., ::-1])


def rgb_to_y(image: Image) -> Image:
    """Return the luma of an RGB image; types and ranges as in ``rgb2ycbcr``."""
    return rgb2ycbcr(image, y_only=True)


def _affine(pixels: Array, matrix: Array, offset: Array) -> Array:
    return pixels @ matrix + offset[: matrix.shape[1]]


def _convert(image: Array, conversion: Callable[[Array], Array], drop_channels: bool) -> Array:
    if image.ndim != 3 or image.shape[2] != 3 or not (image.dtype == np.uint8 or image.dtype.kind == "f"):
        raise ValueError(f"image: expected uint8 or float (h, w, 3), got {image.dtype} {image.shape}")
    scale = 255.0 if image.dtype == np.uint8 else 1.0
    result = conversion(image.astype(np.float64) / scale)  # in [0, 255]
    if drop_channels:
        result = result[..., 0]
    if image.dtype == np.uint8:
        return np.rint(result).astype(np.int64).astype(np.uint8)  # modulo 256; RGB to YCbCr never leaves the range
    return (result / 255.0).astype(image.dtype)


def _tensor_to_ycbcr(image: "Tensor", y_only: bool) -> "Tensor":
    if image.dim() < 3 or image.shape[-3] != 3 or not image.is_floating_point():
        raise ValueError(f"image: expected float (..., 3, h, w), got {image.dtype} {tuple(image.shape)}")
    columns = 1 if y_only else 3
    matrix = image.new_tensor(_RGB_TO_YCBCR[:, :columns])
    offset = image.new_tensor(_YCBCR_OFFSET[:columns])
    # no matrix product: a GPU may compute it in TF32, whose 10 bits are too few for a metric
    planes = (image.unsqueeze(-4) * matrix.T[..., None, None]).sum(-3)
    return (planes + offset[:, None, None]) / 255.0
