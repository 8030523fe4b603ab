"""List the images of a data set and the files behind them, and make a fingerprint of the set.

The fingerprint has the number and the sizes of the images, and a hash of the pixels of a sample:

    v1-400-720x1280-180x320-3f7a90c1d2e4b586

Its five fields are:

- the version of this definition;
- the number of images that the data set uses, after clips, frames and lists have selected them;
- height x width of GT, and that of LQ; 'HxWxC' unless there are three bands. A size is 'mixed' if it differs within the
  sample. It is 'none' if the set has no such files: LQ that is made from GT on the fly does not count;
- the first 16 digits of a SHA-256 of the sample.

The sample has all n images, in natural order of their keys. If there are more than SAMPLED, it has those at the
positions round(i * (n - 1) / (SAMPLED - 1)).

For each sampled image, the hash gets GT and then LQ. Each contributes its size in ASCII, a line feed, and its RGB
pixels row by row. 16-bit values are little-endian. Floats are float32, after the mapping to [0, 1].

So the fingerprint is the same for files and LMDBs of any encoding, and on other machines. Names only matter for the
order of the images. JPEG files are an exception: decoders may differ in the last bit.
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
        TypeError: A part of the set has neither an index nor ``named_pairs()`` and ``reader``.
        ValueError, OSError: A header cannot be read, or the sizes of GT and LQ do not match.
    """
    found: list[Row] = []
    for name, part in parts_of(dataset).items():
        rows = _rows_of(part, with_sizes)
        if name:  # a part of a MixedDataset
            rows = (row._replace(key=f"{name}/{row.key}") for row in rows)
        found += rows
    return found


def _rows_of(part: Any, with_sizes: bool) -> Iterator[Row]:
    if getattr(part, "named_pairs", None) and getattr(part, "reader", None):  # a user's set; see docs/extending.md
        in_clip = bool(with_defaults(part, DataSet).clip_names)
        return (Row(key, gt, lq, part.reader, size, in_clip) for key, (gt, lq, size) in part.named_pairs())
    index = index_of(part)
    if not index:  # the index of Moving MNIST is empty
        own_set = part.dataset if isinstance(part, Wrapper) else part
        raise TypeError(f"{type(own_set).__name__}: expected a data set with named_pairs() and reader, got another.")
    if not with_sizes:
        return index.rows()
    return (row._replace(size=pair.size) for row, pair in zip(index.rows(), index.all_pairs(), strict=True))


def some_images(dataset: Any, count: int) -> list[Row]:
    """Return about ``count`` evenly spaced images from each part of a data set.

    It raises the errors of ``images_of``, but reads only the headers of the images that it returns.
    """
    found: list[Row] = []
    for part in parts_of(dataset).values():
        index = index_of(part)
        if index:
            found += (Row(pair.name, pair.gt, pair.lq, index.reader, pair.size) for pair in _some_pairs(index, count))
        else:
            found += spread(images_of(part), count)
    return found


def has_deep_gt(dataset: Any) -> bool:
    """Return whether the GT of a data set has more than 8 bits; False if that is unknown."""
    try:
        rows = some_images(dataset, 1)
        return any(glimpse(row.reader.storage, row.gt).itemsize > 1 for row in rows if row.gt)
    except (TypeError, ValueError, OSError):  # the set lists no files, or one is damaged (reported elsewhere)
        return False


def _some_pairs(index: Index, count: int) -> Iterator[Pair]:
    if index.pictures:
        yield from (view for item in spread(range(len(index)), count) for view in index.pairs(item))
    clips = list(spread(index.clips, count))
    for clip in clips:
        # Divide the clip into equal parts, and take the middle frame of each.
        parts = count // len(clips)
        centres = dict.fromkeys((2 * part + 1) * len(clip) // (2 * parts) for part in range(parts))
        yield from map(clip.pair, centres)


class Sources(NamedTuple):
    """The files of an image; None where there is none, as for LQ that is made from GT."""

    lq: Source | None
    gt: Source | None


def sources_of(dataset: Any) -> dict[str, Sources]:
    """Return the files of each image by its key, 'image' or 'clip/frame'; {} if the set does not list its files."""
    try:
        images = images_of(dataset, with_sizes=False)
    except TypeError:
        return {}
    found = {}
    for image in images:
        lq = gt = None
        if image.lq is not None and image.lq != image.gt:  # with degradations at scale 1, LQ has the path of GT
            lq = image.reader.lq_storage.source(image.lq)
        if image.gt is not None:
            gt = image.reader.storage.source(image.gt)
        found[image.key] = Sources(lq, gt)
    return found


def fingerprint(dataset: Any) -> str | None:
    """Return the fingerprint of a data set, as described above; None if it does not list its images."""
    try:
        images = images_of(dataset, with_sizes=False)
    except TypeError as error:
        log.debug("no fingerprint: %s", error)
        return None
    digest = hashlib.sha256()
    gt_sizes: set[str] = set()
    lq_sizes: set[str] = set()
    in_order = sorted(images, key=lambda image: natural_key(image.key))  # in whatever order the set lists them
    for image in spread(in_order, SAMPLED):
        if image.gt is not None:
            gt_sizes.add(_add_pixels(digest, image.storage_of(image.gt), image.gt))
        if image.lq is not None:
            lq_sizes.add(_add_pixels(digest, image.storage_of(image.lq), image.lq))
    return f"{VERSION}-{len(images)}-{_size_field(gt_sizes)}-{_size_field(lq_sizes)}-{digest.hexdigest()[:16]}"


def _size_field(sizes: set[str]) -> str:
    if len(sizes) > 1:
        return "mixed"
    return next(iter(sizes), "none")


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
            bands = pixels.shape[2]
            if bands != 3:
                size += f"x{bands}"
            digest.update(f"{size}\n".encode())
        digest.update(np.ascontiguousarray(pixels, pixels.dtype.newbyteorder("<")).data)
    return size


def check_fingerprint(found: str | None, expected: str | None, key: str) -> None:
    """Refuse a data set whose fingerprint differs from the expected one in ``datasets.<key>``."""
    text = differs(found, expected)
    if text:
        findings.found("other_fingerprint", f"datasets.{key}: {text}")


def differs(found: str | None, expected: str | None) -> str:
    """Describe how a set differs from the fingerprint in an option file; '' if they match, or none is given."""
    if expected is None or found == expected:
        return ""
    if found is None:
        return f"fingerprint: expected {expected}, but this type of data set has none. Remove the option."
    reason = _difference(found, expected)
    return f"fingerprint: expected {expected}, got {found}: {reason}. Results are not comparable with that set's."


def _difference(found: str, expected: str) -> str:
    """Return the first field in which two fingerprints differ, in words."""
    expected_version, *expected_fields = expected.split("-")
    if expected_version != VERSION or len(expected_fields) != 4:
        return f"this version of vsr expects the form {VERSION}-IMAGES-GT-LQ-HASH"
    _, count, gt_size, lq_size, _ = found.split("-")
    expected_count, expected_gt_size, expected_lq_size, _ = expected_fields
    if count != expected_count:
        return f"{count} images, not {expected_count}"
    if (gt_size, lq_size) != (expected_gt_size, expected_lq_size):
        return f"sizes {gt_size} and {lq_size} of GT and LQ, not {expected_gt_size} and {expected_lq_size}"
    return "the same number and sizes, but other pixels"
