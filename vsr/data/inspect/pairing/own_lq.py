"""Detect a data set whose LQ files are its GT files, so that there is nothing to restore."""

import contextlib
import filecmp
import os
from typing import Any

import numpy as np

from vsr.config import Options
from vsr.data.files.array_parts import glimpse
from vsr.data.files.index import Row, index_of, parts_of
from vsr.data.fingerprint import some_images
from vsr.registry import DATASETS

COMPARED = 64  # pairs of a set: subtitles or scratches may be in few frames, and the first difference ends the search
OWN_LQ = "the LQ files are the GT files, and nothing degrades them, so there is nothing to restore"


def _are_copies(one: str, other: str) -> bool:
    """Return whether two paths lead to the same file, or to equal copies."""
    if os.path.realpath(one) == os.path.realpath(other):
        return True
    with contextlib.suppress(OSError):  # an image in an LMDB is no file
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
