"""List the images of a data set and the files behind them, and make a fingerprint of the set.

The fingerprint has the number and the sizes of the images, and a hash of the pixels of a sample:

    v1-400-720x1280-180x320-3f7a90c1d2e4b586

Version of this definition, number of images, height x width of GT and of LQ, hash. The images are all those that the
data set uses (after clips, frames, lists), in natural order of their keys. If there are more than SAMPLED, those at the
positions round(i * (n - 1) / (SAMPLED - 1)) are decoded, otherwise all. A size is 'mixed' if it differs within the
sample, 'none' if the set has no such files: LQ made from GT on the fly does not count. The hash is the first 16 digits
of the SHA-256 of, for each image of the sample, first of GT and then of LQ: the text 'HxW' in ASCII, a line
feed, and H * W * 3 bytes of RGB, row by row; for 16-bit images two bytes per value, the lower one first.
With another number of bands than three a size is 'HxWxC'. Floats are hashed as float32, after the mapping to [0, 1].

So it is the same for files and LMDBs of any encoding, and on other machines. Names only matter for the order of the
images. JPEG files are an exception: decoders may differ in the last bit.
"""

import hashlib
import logging
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import numpy as np

from vsr.config import findings
from vsr.data.augment import Region
from vsr.data.files.index import Index, Row, index_of, parts_of
from vsr.data.files.pairs import Pair
from vsr.data.files.picture_files import Source
from vsr.data.files.storage import Storage, glimpse, strips
from vsr.interfaces import DataSet, with_defaults
from vsr.interfaces.sets import Wrapper
from vsr.utils.frame_indices import spread
from vsr.utils.text import natural_key

log = logging.getLogger(__name__)

VERSION = "v1"
SAMPLED = 32


def images_of(dataset: Any, *, with_sizes: bool = True) -> list[Row]:
    """Return all images that a data set uses, in order. ``with_sizes`` reads the headers of their files.

    Raises:
        TypeError: A part of the set has no index, and does not list them by ``named_pairs()`` and ``reader``.
        ValueError, OSError: A header cannot be read, or the sizes of GT and LQ do not match.
    """
    found: list[Row] = []
    for name, part in parts_of(dataset).items():
        found += (row._replace(key=f"{name}/{row.key}") if name else row for row in _rows_of(part, with_sizes))
    return found


def _rows_of(part: Any, with_sizes: bool) -> Iterator[Row]:
    if getattr(part, "named_pairs", None) and getattr(part, "reader", None):  # a user's set; see docs/extending.md
        in_clip = bool(with_defaults(part, DataSet).clip_names)
        return (Row(key, gt, lq, part.reader, size, in_clip) for key, (gt, lq, size) in part.named_pairs())
    if index := index_of(part):
        if not with_sizes:
            return index.rows()
        return (row._replace(size=pair.size) for row, pair in zip(index.rows(), index.all_pairs(), strict=True))
    name = type(part.dataset if isinstance(part, Wrapper) else part).__name__
    raise TypeError(f"{name}: expected a data set with named_pairs() and reader, got another.")


def some_images(dataset: Any, count: int) -> list[Row]:
    """Return about ``count`` images from all over each part of a data set.

    Unlike ``images_of``, whose errors it has, it does no work for the other images.
    """
    found: list[Row] = []
    for part in parts_of(dataset).values():
        if index := index_of(part):
            found += (Row(pair.name, pair.gt, pair.lq, index.reader, pair.size) for pair in _some_pairs(index, count))
        else:
            found += spread(images_of(part), count)
    return found


def has_deep_gt(dataset: Any) -> bool:
    """Return whether the GT of a data set has more than 8 bits; False if that is unknown."""
    try:
        rows = some_images(dataset, 1)
        return any(glimpse(row.reader.storage, row.gt).itemsize > 1 for row in rows if row.gt)
    except (TypeError, ValueError, OSError):  # it lists no files; damaged ones are reported elsewhere
        return False


def _some_pairs(index: Index, count: int) -> Iterator[Pair]:
    if index.pictures:
        yield from (view for item in spread(range(len(index)), count) for view in index.pairs(item))
    clips = list(spread(index.clips, count))
    for clip in clips:
        each = count // len(clips)
        centres = dict.fromkeys((2 * number + 1) * len(clip) // (2 * each) for number in range(each))
        yield from map(clip.pair, centres)


class Sources(NamedTuple):
    """The files of an image; None where there is none, as for LQ that is made from GT."""

    lq: Source | None
    gt: Source | None


def sources_of(dataset: Any) -> dict[str, Sources]:
    """Return the files of each image by its key, 'image' or 'clip/frame'; nothing if the set does not list them."""
    try:
        images = images_of(dataset, with_sizes=False)
    except TypeError:
        return {}
    found = {}
    for image in images:
        gt, lq = image.gt, image.lq
        found[image.key] = Sources(
            lq=image.reader.lq_storage.source(lq) if lq is not None and lq != gt else None,
            gt=image.reader.storage.source(gt) if gt is not None else None,
        )
    return found


def fingerprint(dataset: Any) -> str | None:
    """Return the fingerprint of a data set, as described above; None if it does not list its images."""
    try:
        images = images_of(dataset, with_sizes=False)
    except TypeError as error:
        log.debug("no fingerprint: %s", error)
        return None
    digest, sizes = hashlib.sha256(), (set[str](), set[str]())
    in_order = sorted(images, key=lambda image: natural_key(image.key))  # in whatever order the set lists them
    for image in spread(in_order, SAMPLED):
        for path, found in zip((image.gt, image.lq), sizes, strict=True):
            if path is not None:
                found.add(_add_pixels(digest, image.storage_of(path), path))
    gt, lq = (("mixed" if len(found) > 1 else next(iter(found), "none")) for found in sizes)
    return f"{VERSION}-{len(images)}-{gt}-{lq}-{digest.hexdigest()[:16]}"


def _add_pixels(digest: Any, storage: Storage, path: str) -> str:
    """Add an image to a hash, and return its size as text. An array is read in strips, as it may be large."""
    height, width = storage.size(path)
    parts: Iterable[Region | None] = [None]
    if storage.is_array(path):
        parts = strips((height, width), storage.pixel_bytes)
    size = f"{height}x{width}"
    for number, part in enumerate(parts):
        pixels = storage.read(path, part)
        if number == 0:
            size += f"x{pixels.shape[2]}" if pixels.shape[2] != 3 else ""
            digest.update(f"{size}\n".encode())
        digest.update(np.ascontiguousarray(pixels, pixels.dtype.newbyteorder("<")).data)
    return size


def check_fingerprint(found: str | None, expected: str | None, key: str) -> None:
    """Refuse a set whose section, ``datasets.<key>``, expects another fingerprint."""
    if text := differs(found, expected):
        findings.found("other_fingerprint", f"datasets.{key}: {text}")


def differs(found: str | None, expected: str | None) -> str:
    """Describe how a set differs from the fingerprint in an option file; '' if they match, or none is given."""
    if expected is None or found == expected:
        return ""
    if found is None:
        return f"fingerprint: expected {expected}, but this type of data set has none. Remove the option."
    parts, wanted = found.split("-"), expected.split("-")
    if len(wanted) != 5 or wanted[0] != VERSION:
        reason = f"this version of vsr expects the form {VERSION}-IMAGES-GT-LQ-HASH"
    elif parts[1] != wanted[1]:
        reason = f"{parts[1]} images, not {wanted[1]}"
    elif parts[2:4] != wanted[2:4]:
        reason = f"sizes {parts[2]} and {parts[3]} of GT and LQ, not {wanted[2]} and {wanted[3]}"
    else:
        reason = "the same number and sizes, but other pixels"
    return f"fingerprint: expected {expected}, got {found}: {reason}. Results are not comparable with that set's."
