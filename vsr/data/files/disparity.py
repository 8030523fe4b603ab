"""Read ground truth disparity in the formats of KITTI, Middlebury and others.

A disparity d, in pixels of GT, belongs to a pixel of the left view: the content at column x is at column x - d in the
right view. 0 means unknown.
"""

import math
import os
import re
from collections.abc import Sequence
from pathlib import Path

import cv2
import numpy as np
import numpy.typing as npt

from vsr.data.files.roots import existing
from vsr.media.array_files import map_npy
from vsr.media.image_headers import PNG, most_pixels
from vsr.utils.text import some

DISPARITY_SUFFIXES = (".pfm", ".npy", ".png")  # in order of preference
MULTIPLE = 20  # test images are cropped to multiples of this, so that one HR folder works for every scale
KITTI_MULTIPLE = 4  # as in KITTI's published test sets; cropping 12 more rows would lower PSNR by 0.07 dB

Disparity = npt.NDArray[np.float32]  # (h, w)

KITTI_SCALE = 256  # a 16-bit PNG stores the disparity times this factor
_PFM = re.compile(rb"(Pf|PF)\s+(\d{1,9})\s+(\d{1,9})\s+([-+0-9.eE]{1,30})\s")  # kind, width, height, scale


def find_disparities(root: str, keys: Sequence[str]) -> dict[str, str]:
    """Return the file of each pair: ``root/KEY.png``, ``.pfm`` or ``.npy``, or inside a folder ``root/KEY/disp0.pfm``.

    Raises:
        FileNotFoundError: The root does not exist.
        ValueError: A pair has no file, or more than one.
    """
    folder = existing(root, "dataroot_disparity")
    found: dict[str, str] = {}
    missing = []
    for key in keys:
        names = [f"{name}{suffix}" for name in (key, f"{key}/disp0") for suffix in DISPARITY_SUFFIXES]
        files = [name for name in names if (folder / name).is_file()]
        if len(files) > 1:
            raise ValueError(
                f"dataroot_disparity: expected one file for the pair {key} in '{root}', got {' and '.join(files)}. "
                "Remove all but one."
            )
        if files:
            found[key] = os.path.join(folder, files[0])
        else:
            missing.append(key)
    if missing:
        raise ValueError(
            f"dataroot_disparity: expected KEY or KEY/disp0 in '{root}', {', '.join(DISPARITY_SUFFIXES)}, "
            f"for each pair, got none for {len(missing)} of {len(keys)}: {some(missing)}. "
            "Add them, or use a meta_info_file."
        )
    return found


def read_disparity(path: str | Path, size: tuple[int, int]) -> Disparity:
    """Read the disparity of a left view: float32 (h, w) in pixels, 0 for unknown pixels.

    Args:
        path: One of three formats. A 16-bit grey PNG (KITTI) has units of 1/256 pixel, and 0 for unknown. A PFM with
            one channel (Middlebury) has pixels, and infinity for unknown. Its scale factor applies to other data and
            is ignored. A NumPy array (h, w) has pixels, and NaN, infinity or 0 for unknown.
        size: (height, width) of its left view. If the view was cropped to multiples of 20 or 4, as in prepared test
            sets, a map of the original size is cropped as well.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: The file is in another format, damaged, of another size, has negative values, or no known ones.
    """
    path = Path(path)
    if not path.is_file():
        raise FileNotFoundError(f"{path}: expected disparities, got {'a folder' if path.is_dir() else 'no file'}")
    suffix = path.suffix.lower()
    values = _numpy(path) if suffix == ".npy" else _pfm(path) if suffix == ".pfm" else _png(path)
    if size in (tuple(side // step * step for side in values.shape) for step in (MULTIPLE, KITTI_MULTIPLE)):
        values = values[: size[0], : size[1]]
    if values.shape != size:
        got = "x".join(map(str, values.shape))
        raise ValueError(
            f"{path}: expected disparities of the left view's size, {size[0]}x{size[1]}, got {got}. "
            "Crop them like the views; if the views were downscaled, downscale and divide the disparities as well."
        )
    values = values.astype(np.float32)
    values[~np.isfinite(values)] = 0
    if values.min() < 0:
        raise ValueError(
            f"{path}: expected disparities from 0 on, x_left - x_right, got {values.min():g}. "
            "Reverse the sign; use 0, NaN or infinity for unknown pixels."
        )
    if not values.any():
        raise ValueError(f"{path}: expected known disparities, got none. Copy it again.")
    return values


def _png(path: Path) -> npt.NDArray[np.float32]:
    data = path.read_bytes()
    pixels = math.prod(int.from_bytes(data[at : at + 4], "big") for at in (16, 20)) if data.startswith(PNG) else 0
    _check_pixels(path, pixels)
    image = cv2.imdecode(np.frombuffer(data, np.uint8), cv2.IMREAD_UNCHANGED)
    if image is None or image.dtype != np.uint16 or image.ndim != 2:
        got = "a damaged file" if image is None else f"{image.dtype} {image.shape}"
        raise ValueError(
            f"{path}: expected a 16-bit grey PNG with disparities times {KITTI_SCALE}, got {got}. "
            "Copy it again, or save the disparities in pixels as .npy."
        )
    return image.astype(np.float32) / np.float32(KITTI_SCALE)


def _pfm(path: Path) -> npt.NDArray[np.float32]:
    data = path.read_bytes()
    head = _PFM.match(data)
    if head is None or head[1] != b"Pf":
        raise ValueError(f"{path}: expected a PFM with one channel ('Pf'), got something else. Copy it again.")
    width, height = int(head[2]), int(head[3])
    _check_pixels(path, width * height)
    try:
        order = "<" if float(head[4]) < 0 else ">"  # byte order
    except ValueError as error:
        raise ValueError(f"{path}: expected a number as the PFM's scale, got {head[4].decode()}.") from error
    body = data[head.end() :]
    if len(body) < 4 * width * height:
        raise ValueError(f"{path}: expected {4 * width * height} bytes of values, got {len(body)}. Copy it again.")
    rows = np.frombuffer(body, f"{order}f4", width * height).reshape(height, width)
    return rows[::-1].astype(np.float32)  # PFM stores the last row first


def _numpy(path: Path) -> npt.NDArray[np.float32]:
    try:
        array = map_npy(path)
    except (ValueError, OSError) as error:
        raise ValueError(f"{path}: expected a NumPy array of numbers, got something else: {error}") from error
    if array.ndim != 2 or array.dtype.kind not in "uif":
        raise ValueError(f"{path}: expected a NumPy array (h, w) of numbers, got {array.dtype} {array.shape}.")
    _check_pixels(path, array.size)
    return np.array(array, np.float32)  # a copy: a view would keep the file open


def _check_pixels(path: Path, pixels: int) -> None:
    if not 0 < pixels <= most_pixels():
        raise ValueError(f"{path}: expected 1 to {most_pixels()} pixels, got {pixels}. The file is damaged.")
