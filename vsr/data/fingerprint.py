"""Fingerprint of a data set: number and sizes of its images, and a hash of the pixels of a sample.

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
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np

from vsr.config import findings
from vsr.data.augment import Region
from vsr.data.files.array_parts import strips
from vsr.data.files.clips import ClipSet
from vsr.data.files.images import Storage
from vsr.data.files.pairs import ClipPair, Pair, PairReader
from vsr.data.known_files import known_files, parts_of
from vsr.data.plain import Wrapper
from vsr.media.images import natural_key

log = logging.getLogger(__name__)

VERSION = "v1"
SAMPLED = 32


class Image(NamedTuple):
    """An image of a data set, in up to two versions.

    Args:
        pair: The files of the image.
        reader: Reads them, and the sharp file unless ``sharp_reader`` is set.
        in_clip: Whether it is a frame of the clip in its key, 'CLIP/FRAME'.
        sharp: The sharp LQ file, if the set has both blurred and sharp LQ; not part of the fingerprint.
        sharp_reader: Reader of the sharp file; None: ``reader``.
    """

    key: str
    pair: Pair
    reader: PairReader
    in_clip: bool = False
    sharp: str | None = None
    sharp_reader: PairReader | None = None

    def storage_of(self, path: str) -> Storage:
        """Return the storage from which one of the files is read."""
        if path == self.pair.gt:
            return self.reader.storage
        reader = self.sharp_reader if self.sharp_reader is not None and path == self.sharp else self.reader
        return reader.lq_storage

    @property
    def files(self) -> list[str]:
        """The existing files: GT, LQ, sharp LQ."""
        return [path for path in (*self.pair[:2], self.sharp) if path is not None]


def images_of(dataset: Any) -> list[Image]:
    """Return all images that a data set uses, in order, without decoding them.

    A data set provides them by ``named_pairs()`` and ``reader``, or those of its ``clips``; a data set that is
    composed of others by ``parts``. See ``vsr.data.known_files``.

    Raises:
        TypeError: It provides neither.
        ValueError, OSError: Raised by ``named_pairs``.
    """
    found = []
    for name, part in parts_of(dataset).items():
        files = known_files(part)
        source = files if files.named_pairs else known_files(files.clips)
        if source.named_pairs is None or source.reader is None:
            name = type(part.dataset if isinstance(part, Wrapper) else part).__name__
            raise TypeError(f"{name}: expected a data set with named_pairs() and reader, got another.")
        prefix, in_clip, sharp = f"{name}/" if name else "", bool(files.clip_names), files.sharp
        of_sharp = {key: pair.lq for key, pair in sharp.named_pairs()} if sharp else {}
        found += [
            Image(prefix + key, pair, source.reader, in_clip, of_sharp.get(key), sharp.reader if sharp else None)
            for key, pair in source.named_pairs()
        ]
    return found


def some_images(dataset: Any, count: int) -> list[Image]:
    """Return about ``count`` images from all over each part of a data set.

    Unlike ``images_of``, whose errors it has, it does no work for the other images.
    """
    found = []
    for part in parts_of(dataset).values():
        files = known_files(part)
        if isinstance(files.clips, ClipSet):
            clips = list(spread(files.clips.clips, count))
            reader = files.clips.reader
        elif files.reader and files.clips:  # a set for prediction
            clips = [ClipPair(clip.name, clip, None, files.reader) for clip in spread(files.clips, count)]
            reader = files.reader
        elif files.reader and files.views:
            views = (view for index in spread(range(len(part)), count) for view in files.views(index))
            found += [Image(view.name, view, files.reader) for view in views]
            continue
        else:
            found += spread(images_of(part), count)
            continue
        each = count // len(clips)
        for clip in clips:
            centres = dict.fromkeys((2 * number + 1) * len(clip) // (2 * each) for number in range(each))
            found += [Image(clip.key(position), clip.pair(position), reader, True) for position in centres]
    return found


def fingerprint(dataset: Any) -> str | None:
    """Return the fingerprint of a data set, as described above; None if it does not list its images."""
    try:
        images = images_of(dataset)
    except TypeError as error:
        log.debug("no fingerprint: %s", error)
        return None
    digest, sizes = hashlib.sha256(), (set[str](), set[str]())
    in_order = sorted(images, key=lambda image: natural_key(image.key))  # in whatever order the set lists them
    for image in spread(in_order, SAMPLED):
        for path, found in zip(image.pair[:2], sizes, strict=True):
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


def spread(items: Sequence[Any], count: int) -> Iterator[Any]:
    """Yield up to ``count`` items, evenly spaced, including the first and the last."""
    count = min(len(items), count)
    for i in range(count):
        yield items[round(i * (len(items) - 1) / max(1, count - 1))]
