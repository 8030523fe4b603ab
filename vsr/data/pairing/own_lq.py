"""Detect a data set whose LQ files are its GT files, so that there is nothing to restore."""

import contextlib
import filecmp
import os
from typing import Any

from vsr.config import Options
from vsr.config.schema import DatasetOptions
from vsr.data.files.clips import ClipSet
from vsr.data.fingerprint import some_images
from vsr.data.known_files import known_files, parts_of
from vsr.registry import DATASETS

COMPARED = 4  # pairs of a set
OWN_LQ = "the LQ files are the GT files, and nothing degrades them, so there is nothing to restore"


def same_file(one: str, other: str) -> bool:
    """Return whether two paths lead to the same file, or to equal copies."""
    if os.path.realpath(one) == os.path.realpath(other):
        return True
    with contextlib.suppress(OSError):  # an image in an LMDB is no file
        return filecmp.cmp(one, other, shallow=False)
    return False


def own_lq_warning(options: Options, key: str, section: DatasetOptions, dataset: Any) -> str:
    """Return a warning if a part of a data set has its GT as LQ; else ''."""
    degrades_batches = key == "train" and options.train is not None and bool(options.training.batch_augment)
    may_degrade_itself = section.dataset.type not in DATASETS.table
    if options.scale != 1 or section.degradations or degrades_batches or may_degrade_itself:
        return ""
    if any(map(_has_own_lq, parts_of(dataset).values())):
        return f"{OWN_LQ}. Let dataroot_lq name the degraded files, or replace it by degradations"
    return ""


def _has_own_lq(part: Any) -> bool:
    files = known_files(part)
    lists_pairs = isinstance(files.clips, ClipSet) or (files.reader and files.views)
    if not lists_pairs or getattr(part, "degradations", None):
        return False
    try:
        pairs = [image.pair for image in some_images(part, COMPARED)]
    except (ValueError, OSError):  # reading the sample reports it
        return False
    return all(pair.gt and pair.lq and same_file(pair.gt, pair.lq) for pair in pairs)
