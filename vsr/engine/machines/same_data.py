"""Find out whether a data set of this machine differs from that of rank 0, wherever and however it is stored.

Reading all data would take as long as an epoch. So this compares the number of samples, the names of all files, and
their sizes and parts of their bytes for as many as the time allows. Pixels decide where the bytes differ or are
unknown: a PNG that was compressed again, and its copy in an LMDB, are the same data.
"""

import json
import os
import random
import time
import zlib
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from torch import Tensor

from vsr.data.fingerprint import SAMPLED, images_of, pixel_digest, spread
from vsr.data.inventory import SECONDS, UNKNOWN, files_of, sizes_of
from vsr.engine.machines.same_weights import Checksum, are_close, checksum
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.images import IMAGE_SUFFIXES, MORE_IMAGE_SUFFIXES
from vsr.processes import dist, machines
from vsr.processes.transfer import broadcast_bytes
from vsr.utils.provenance import content_mark
from vsr.utils.seeds import seeded
from vsr.utils.text import amount, some

TOLERANCE = 1e-3  # of a sample's norm: another processor may round a few of its pixels differently
_SUFFIXES = (*IMAGE_SUFFIXES, *MORE_IMAGE_SUFFIXES, *ARRAY_SUFFIXES)


@dataclass(frozen=True, kw_only=True)
class Listing:
    """What a machine knows of a data set before it decodes anything.

    Args:
        sizes: The size of each file by its name, in the order of the set; UNKNOWN if it is in an LMDB, or the time was
            up.
        marks: The ``content_mark`` of the files that there was time for.
    """

    samples: int
    sizes: dict[str, int]
    marks: dict[str, str]


def data_differences(dataset: Any, key: str) -> list[str]:
    """Describe how a data set differs from rank 0's. All processes call it; the first of each machine does the work."""
    works = machines.is_first_here()
    paths = {_without_suffix(name): path for name, path in files_of(dataset)} if works else {}
    own = _listing(len(dataset), paths)
    first = _of_rank_0(own)
    found = _other_files(first, own) if works else []
    if dist.any_process(bool(found)):
        return found
    if first.sizes:
        return _other_content(dataset, paths, first, own)
    return _other_samples(dataset, trains=key == "train", works=works)  # a user's set need not list its files


def file_differences(place: Path) -> list[str]:
    """Describe how a file, or the files in a folder, differ from rank 0's by their bytes. All processes call it."""
    works = machines.is_first_here()
    paths = {}
    if works and place.is_dir():
        files = (path for path in sorted(place.rglob("*")) if path.is_file() and not path.name.startswith("."))
        paths = {path.relative_to(place).as_posix(): str(path) for path in files}
    elif works:
        paths = {"the video": str(place)}
    own = _listing(0, paths)
    first = _of_rank_0(own)
    if not works:
        return []
    return _other_files(first, own) or _content_text(_compare_bytes(first, own)[0], is_complete=True)


def _of_rank_0(own: Listing) -> Listing:
    dist.wait_for_all()
    packed = zlib.compress(json.dumps(asdict(own)).encode()) if dist.is_main() else b""
    return Listing(**json.loads(zlib.decompress(broadcast_bytes(packed))))


def _without_suffix(name: str) -> str:
    """Return the name of a picture as an LMDB has it, too."""
    stem, suffix = os.path.splitext(name)
    return stem if suffix.lower() in _SUFFIXES else name


def _listing(samples: int, paths: Mapping[str, str]) -> Listing:
    sizes = dict(zip(paths, sizes_of(paths.values()), strict=True))
    names = sorted(paths)
    random.Random(0).shuffle(names)  # the same files on each machine, from all parts of the set
    marks = {}
    end = time.monotonic() + SECONDS
    for name in names:
        if time.monotonic() > end:
            break
        if os.path.isfile(paths[name]) and os.access(paths[name], os.R_OK):
            marks[name] = content_mark(Path(paths[name]))
    return Listing(samples=samples, sizes=sizes, marks=marks)


def _other_files(first: Listing, own: Listing) -> list[str]:
    parts = []
    if own.samples != first.samples:
        parts.append(f"has {amount(own.samples, 'sample')}, but {first.samples} on rank 0")
    if lacking := [name for name in first.sizes if name not in own.sizes]:
        parts.append(f"lacks {amount(len(lacking), 'file')} ({some(lacking)})")
    if further := [name for name in own.sizes if name not in first.sizes]:
        parts.append(f"has {amount(len(further), 'file')} that rank 0 lacks ({some(further)})")
    if not parts and list(own.sizes) != list(first.sizes):
        parts.append("lists its files in another order than on rank 0")
    return ["; ".join(parts)] if parts else []


def _compare_bytes(first: Listing, own: Listing) -> tuple[list[str], list[str]]:
    """Return the files whose bytes differ, and those of which that is unknown."""
    suspects, unknown = [], []
    for name, size in own.sizes.items():
        if name in own.marks and name in first.marks:
            if own.marks[name] != first.marks[name]:
                suspects.append(name)
        elif UNKNOWN != size != first.sizes[name] != UNKNOWN:
            suspects.append(name)
        else:
            unknown.append(name)
    return suspects, unknown


def _other_content(dataset: Any, paths: Mapping[str, str], first: Listing, own: Listing) -> list[str]:
    """Compare the pixels of some of the files whose bytes differ, and of some whose bytes are unknown."""
    suspects, unknown = _compare_bytes(first, own)
    chosen = [] if dist.is_main() else [*spread(suspects, SAMPLED), *spread(unknown, SAMPLED)]
    asked = {name for names in dist.gather_json(chosen) for name in names}
    pixels = _pixel_digests(dataset, {name: paths[name] for name in (asked if dist.is_main() else chosen)})
    dist.wait_for_all()
    first_pixels = dist.broadcast_json(pixels)

    decoded = [name for name in chosen if name in pixels and name in first_pixels]
    other = {name for name in decoded if pixels[name] != first_pixels[name]}
    other |= set(chosen).intersection(suspects).difference(decoded)  # videos and flow files count by their bytes
    return _content_text(sorted(other), is_complete=len(chosen) == len(suspects) + len(unknown))


def _content_text(names: list[str], *, is_complete: bool) -> list[str]:
    if not names:
        return []
    count = amount(len(names), "file") if is_complete else f"at least {amount(len(names), 'file')}"
    return [f"has {count} with other content than on rank 0 ({some(names)})"]


def _pixel_digests(dataset: Any, paths: Mapping[str, str]) -> dict[str, str]:
    """Return a digest of the pixels of each of these files that is a picture of the set."""
    if not paths:
        return {}
    try:
        storages = {path: image.storage_of(path) for image in images_of(dataset) for path in image.files}
    except TypeError:  # it does not say how its files are read
        return {}
    digests = {}
    for name, path in paths.items():
        if path in storages:
            try:
                digests[name] = pixel_digest(storages[path], path)
            except (ValueError, OSError):  # on_bad_sample may skip it, on all machines alike
                digests[name] = "damaged"
    return digests


def _other_samples(dataset: Any, *, trains: bool, works: bool) -> list[str]:
    """Compare some of the samples of a set."""
    own = {}
    end = time.monotonic() + SECONDS
    for index in spread(range(len(dataset)), SAMPLED) if works else ():
        own[str(index)] = _sample_checksums(dataset, index, trains=trains)
        if time.monotonic() > end:
            break
    dist.wait_for_all()
    first = dist.broadcast_json(own)
    other = [index for index in own if index in first and not _are_alike(first[index], own[index])]
    # A set with random numbers of its own returns another sample at each call.
    if not other or not all(_are_alike(own[i], _sample_checksums(dataset, int(i), trains=trains)) for i in other):
        return []
    return [f"returns other samples than on rank 0, at index {some(other)}"]


def _sample_checksums(dataset: Any, index: int, *, trains: bool) -> dict[str, Checksum]:
    try:
        with seeded(index):
            sample = dataset[(index, 0) if trains else index]
    except (ValueError, OSError):  # the run reports it, or replaces it
        return {}
    return {str(name): checksum(value) for name, value in sample.items() if isinstance(value, Tensor)}


def _are_alike(first: Mapping[str, Checksum], own: Mapping[str, Checksum]) -> bool:
    return first.keys() == own.keys() and all(are_close(first[name], own[name], TOLERANCE) for name in own)
