"""Detect GT that is unsuitable as ground truth.

- ``has_own_lq``: the LQ files are the GT files, so there is nothing to restore.
- ``lq_among``: the root of GT also holds the LQ, as the names and the pixels show.
- ``noisy_truth``: GT is noisy itself, so a denoiser learns to keep that noise.
"""

import contextlib
import filecmp
import os
import statistics
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import islice, product
from pathlib import Path, PurePath
from typing import Any

import cv2
import numpy as np

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.data.files.index import Row, index_of, parts_of
from vsr.data.files.roots import stem
from vsr.data.files.storage import glimpse
from vsr.data.fingerprint import some_images
from vsr.data.inspect.pairing.fitting import UNRELATED, mismatch, resized
from vsr.data.inspect.pairing.report import FEWEST
from vsr.data.inspect.pairing.roles import GT, LQ, pairs_among, role_of
from vsr.media.images import Frame, in_groups, read_image
from vsr.registry import DATASETS
from vsr.utils.levels import in_unit_range

# The pairs to compare per set. Subtitles or scratches may occur in few frames. The first difference ends the search.
COMPARED = 64
OWN_LQ = "the LQ files are the GT files, and nothing degrades them, so there is nothing to restore"


def _are_copies(one: str, other: str) -> bool:
    """Return whether two paths lead to the same file, or to equal copies."""
    if os.path.realpath(one) == os.path.realpath(other):
        return True
    with contextlib.suppress(OSError):  # an image in an LMDB is not a file
        return filecmp.cmp(one, other, shallow=False)
    return False


def has_own_lq(options: Options, key: str, dataset: Any) -> bool:
    """Return whether a part of a data set at scale 1 has its GT as LQ."""
    section = options.datasets[key]
    degrades_batches = key == "train" and options.train is not None and bool(options.training.batch_augment)
    may_degrade_itself = section.dataset.type not in DATASETS.table
    if section.degradations or degrades_batches or may_degrade_itself:
        return False
    return any(map(_has_own_lq, parts_of(dataset).values()))


def _has_own_lq(part: Any) -> bool:
    index = index_of(part)
    if not (index and index.has_pairs) or getattr(part, "degradations", None):
        return False
    try:
        return all(map(_is_one_picture, some_images(part, COMPARED)))
    except (ValueError, OSError):  # reading the sample reports it
        return False


def _is_one_picture(image: Row) -> bool:
    """Return whether LQ has the pixels of GT, in whatever format each is stored."""
    gt, lq = image.gt, image.lq
    if not gt or not lq:
        return False
    reader = image.reader
    return _are_copies(gt, lq) or np.array_equal(glimpse(reader.storage, gt), glimpse(reader.lq_storage, lq))


# --- LQ among the GT ----------------------------------------------------------------------------------

LOOKED_AT = 1000  # pairs are searched among this many file names
COMPARED_BY_NAME = 3  # compare this many pairs of names, and this many pictures of each name
_SMALL = (48, 48)
Pictures = Callable[[str], Iterable[Frame]]  # returns the pictures of a file or folder, given its path in the root


def check_before_cutting(root: Path, files: Collection[str], *, keeps_names: bool = False) -> None:
    """Raise ValueError if the training images ``files``, given relative to ``root``, include LQ versions of others.

    Args:
        keeps_names: The sub-images keep these paths. Then LQ of GT's size is allowed, as the sub-images stay paired.
    """

    def pictures(path: str) -> Iterable[Frame]:
        return (read_image(root / file) for file in sorted(files) if is_at(file, path))

    folders = [file.rpartition("/")[0] for file in files]
    if text := lq_among(folders, files, pictures, only_smaller=keeps_names):
        raise ValueError(f"{root}: expected only GT, but {text}. Name the folder of GT, or move LQ out of this one.")


def lq_among(folders: Collection[str], files: Iterable[str], pictures: Pictures, *, only_smaller: bool = False) -> str:
    """Describe a path whose name and pixels show that it is the LQ of another path in the same root; else return ''.

    Names alone prove nothing: clips may be called low and high.
    """
    for gt, lq in _named_pairs(folders, files)[:COMPARED_BY_NAME]:
        with contextlib.suppress(ValueError, OSError):  # a damaged file is reported when it is used
            for one, other in product(islice(pictures(lq), COMPARED_BY_NAME), islice(pictures(gt), COMPARED_BY_NAME)):
                if (len(one) < len(other) or not only_smaller) and _show_the_same(one, other):
                    return f"{lq} is named like the LQ of {gt}, and shows the same"
    return ""


def is_at(name: str, path: str) -> bool:
    """Return whether an image is the file ``path``, or lies in that folder or in one of its shots."""
    return name in (path, stem(path)) or name.startswith((f"{path}/", f"{path}@"))


def _named_pairs(folders: Collection[str], files: Iterable[str]) -> Sequence[tuple[str, str]]:
    """Return the files and folders that are named like GT and its LQ."""
    pairs = [(gt, lq) for gt, (lq, *_) in pairs_among(islice(files, LOOKED_AT)).items()]
    sides: dict[tuple[object, ...], dict[str, str]] = {}
    for folder in dict.fromkeys(folders):
        names = PurePath(folder).parts
        for depth, role in enumerate(map(role_of, names)):
            if role.side:
                sides.setdefault((names[:depth], role.split, role.others), {})[role.side] = "/".join(names[: depth + 1])
    return pairs + [(versions[GT], versions[LQ]) for versions in sides.values() if len(versions) > 1]


def _show_the_same(lq: Frame, gt: Frame) -> bool:
    one, other = (resized(frame.mean(2, np.float32), _SMALL) for frame in (lq, gt))
    if not one.std() or not other.std():
        return False
    return mismatch(one / one.std(), other / other.std(), np.eye(3)) < UNRELATED


# --- noisy GT -----------------------------------------------------------------------------------------

NOISY = 8  # threshold in levels of 255; the median is below 1 for Set5, about 2 for T91, and 4 for film grain
SAMPLED = 16  # the number of pictures that are measured
BLOCK = 16  # side in pixels
CALM_SHARE = 0.1  # the noise is measured at this quantile of the blocks, where only noise varies
MOST_SIDE = 1024  # only a centre crop of at most this side is measured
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
    """Return whether a picture has more than noise. Pure noise, such as a speckle pattern, may be real content."""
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
    """Downscale a picture quickly, so that it has about as much noise as after gt_downscale."""
    if factor == 1 or min(picture.shape[:2]) < factor:
        return picture
    size = picture.shape[1] // factor, picture.shape[0] // factor
    return in_groups(lambda part: cv2.resize(part, size, interpolation=cv2.INTER_AREA), np.ascontiguousarray(picture))
