"""Detect ground truth that is noisy itself: a denoiser that is trained on it learns to keep that noise."""

import statistics
from typing import Any

import cv2
import numpy as np

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.data.channels import in_groups
from vsr.data.files.array_parts import glimpse
from vsr.data.files.index import Row
from vsr.data.fingerprint import some_images
from vsr.data.inspect.pairing.report import FEWEST
from vsr.media.images import Frame
from vsr.utils.levels import in_unit_range

NOISY = 8  # levels of 255; the median is below 1 for Set5, about 2 for the textures of T91, and 4 for film grain
SAMPLED = 16  # pictures
BLOCK = 16  # side in pixels
CALM_SHARE = 0.1  # of the blocks: those with the least detail, in which noise is all that varies
MOST_SIDE = 1024  # of the part of a picture that is measured
# J. Immerkaer, Fast noise variance estimation, 1996. It ignores ramps and edges, and keeps white noise.
_SECOND_DIFFERENCES = np.outer([1, -2, 1], [1, -2, 1]).astype(np.float32) / 6


def noise_level(picture: Frame) -> float:
    """Estimate the standard deviation of the noise of a picture (h, w, c), in levels of 255; 0 if it is tiny."""
    top, left = (max(0, side - MOST_SIDE) // 2 for side in picture.shape[:2])
    values = np.ascontiguousarray(in_unit_range(picture[top : top + MOST_SIDE, left : left + MOST_SIDE]), np.float32)
    rows, columns = (side // BLOCK for side in values.shape[:2])
    if not rows or not columns:
        return 0.0
    residual = in_groups(lambda part: cv2.filter2D(part, -1, _SECOND_DIFFERENCES), values)
    blocks = residual[: rows * BLOCK, : columns * BLOCK].reshape(rows, BLOCK, columns, -1)
    levels = 255 * np.sqrt(np.square(blocks).mean((1, 3)))
    varying = levels[levels > 0.01]  # black bars and blown highlights hide the noise
    is_mostly_flat = varying.size < CALM_SHARE * levels.size  # as a drawing is
    return 0.0 if is_mostly_flat else float(np.quantile(varying, CALM_SHARE))


def noisy_truth(options: Options, key: str, dataset: Any) -> str:
    """Return the cause and the remedy if a data set at scale 1 adds noise to GT that is noisy itself; else ''."""
    if not _has_noise(to_data(options.datasets[key])):
        return ""
    try:
        pictures = [_truth(image) for image in some_images(dataset, SAMPLED) if image.gt]
    except (TypeError, ValueError, OSError):  # it lists no files; damaged ones are reported elsewhere
        return ""
    measured = [noise_level(picture) for picture in pictures if _shows_a_scene(picture)]
    if len(measured) < max(FEWEST, len(pictures) / 2) or (level := statistics.median(measured)) < NOISY:
        return ""
    return (
        f"GT is noisy itself, with about {level:.0f} levels of 255. A denoiser learns to keep the noise of its GT, and "
        "to remove only what is added. Train on clean material, on pairs of noisy and clean frames, or on frames that "
        "gt_downscale has reduced. For noisy video, `vsr recipes new --noisy` needs no clean frames"
    )


def _shows_a_scene(picture: Frame) -> bool:
    """Return whether a picture has more than noise; else that may be its content, such as a speckle pattern."""
    return noise_level(picture) < 0.8 * 255 * float(in_unit_range(picture).std())


def _truth(image: Row) -> Frame:
    storage, path = image.reader.storage, str(image.gt)
    video = storage.video_of(path)
    return video.reduced(path) if video else reduced(glimpse(storage, path), image.reader.gt_downscale)


def _has_noise(option: Any) -> bool:
    """Return whether the options of a data set have the degradation Noise, at any depth."""
    if isinstance(option, dict):
        return option.get("type") == "Noise" or any(map(_has_noise, option.values()))
    return isinstance(option, list) and any(map(_has_noise, option))


def reduced(picture: Frame, factor: int) -> Frame:
    """Return a picture with about the noise that gt_downscale leaves of it."""
    if factor == 1 or min(picture.shape[:2]) < factor:
        return picture
    size = picture.shape[1] // factor, picture.shape[0] // factor
    return in_groups(lambda part: cv2.resize(part, size, interpolation=cv2.INTER_AREA), np.ascontiguousarray(picture))
