"""Find out whether a data set of this machine differs from that of rank 0, wherever and however it is stored.

Reading all data would take as long as an epoch. So this compares the number of samples, the names of all files, and
parts of the bytes of the files that an inventory samples. Pixels decide where the bytes differ or are unknown: a PNG
that was compressed again, and its copy in an LMDB, are the same data.
"""

import contextlib
import functools
import hashlib
import json
import os
import time
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from torch import Tensor

from vsr.data.file_list import FileList, file_list, group_of, marks_of
from vsr.data.files.clips import ClipSet
from vsr.data.files.folders import kind_of
from vsr.data.files.images import Storage
from vsr.data.fingerprint import SAMPLED, pixel_digest, spread
from vsr.data.known_files import known_files, parts_of
from vsr.engine.machines.same_weights import Checksum, are_close, checksum
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.images import IMAGE_SUFFIXES, MORE_IMAGE_SUFFIXES
from vsr.processes import dist, machines
from vsr.processes.transfer import broadcast_bytes
from vsr.utils.seeds import seeded
from vsr.utils.text import amount, some

SECONDS = 3.0  # to compare samples of a set that lists no files
TOLERANCE = 1e-3  # of a sample's norm: another processor may round a few of its pixels differently
_SUFFIXES = (*IMAGE_SUFFIXES, *MORE_IMAGE_SUFFIXES, *ARRAY_SUFFIXES)


def data_differences(dataset: Any, key: str) -> list[str]:
    """Describe how a data set differs from rank 0's. All processes call it; the first of each machine does the work."""
    works = machines.is_first_here()
    files = _without_suffixes(file_list(dataset)) if works else FileList(())
    found = _other_files(files, len(dataset), works=works)
    if dist.any_process(bool(found)):
        return found
    if _of_rank_0(len(files)):
        return _other_content(dataset, files)
    return _other_samples(dataset, trains=key == "train", works=works)  # a user's set need not list its files


def file_differences(place: Path) -> list[str]:
    """Describe how a file, or the files in a folder, differ from rank 0's by their bytes. All processes call it."""
    works = machines.is_first_here()
    paths = {}
    if works and place.is_dir():
        inside = (path for path in sorted(place.rglob("*")) if path.is_file() and not path.name.startswith("."))
        paths = {path.relative_to(place).as_posix(): str(path) for path in inside}
    elif works:
        paths = {"the video": str(place)}
    files = FileList([group_of(paths)])
    found = _other_files(files, 0, works=works)
    suspects, _ = _compare_bytes(files.sample())
    return found or _content_text(suspects, is_complete=files.is_small)


def _of_rank_0(own: Any) -> Any:
    dist.wait_for_all()
    packed = zlib.compress(json.dumps(own).encode()) if dist.is_main() else b""
    return json.loads(zlib.decompress(broadcast_bytes(packed)))


def _without_suffixes(files: FileList) -> FileList:
    """Return a list that names pictures as an LMDB does, too."""

    @functools.cache
    def bare(names: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(name[: name.rfind(".")] if name.lower().endswith(_SUFFIXES) else name for name in names)

    return FileList(group._replace(names=bare(group.names), paths=group.paths or group.names) for group in files.groups)


def _other_files(files: FileList, samples: int, *, works: bool) -> list[str]:
    """Compare the number of samples, and the names of the files with their order."""
    digest = hashlib.sha256()
    for group in files.groups:
        digest.update("\0".join((group.prefix, *group.names, "")).encode(errors="surrogatepass"))
    first_samples, first_digest = _of_rank_0([samples, digest.hexdigest()])
    parts = []
    if works and samples != first_samples:
        parts.append(f"has {amount(samples, 'sample')}, but {first_samples} on rank 0")
    has_other_names = works and digest.hexdigest() != first_digest
    if dist.any_process(has_other_names):  # only a message needs the names themselves
        own = dict.fromkeys(name for name, _ in files)
        first = _of_rank_0(own)
        if has_other_names:
            parts += _other_names(first, own)
    return ["; ".join(parts)] if parts else []


def _other_names(first: Mapping[str, None], own: Mapping[str, None]) -> list[str]:
    parts = []
    if lacking := [name for name in first if name not in own]:
        parts.append(f"lacks {amount(len(lacking), 'file')} ({some(lacking)})")
    if further := [name for name in own if name not in first]:
        parts.append(f"has {amount(len(further), 'file')} that rank 0 lacks ({some(further)})")
    if not parts and list(own) != list(first):
        parts.append("lists its files in another order than on rank 0")
    return parts


def _compare_bytes(paths: Mapping[str, str]) -> tuple[list[str], list[str]]:
    """Return the files whose bytes differ, and those of which that is unknown."""
    own = marks_of(paths)
    first = _of_rank_0(own)
    unknown = [name for name in paths if name not in own or name not in first]
    return [name for name, mark in own.items() if first.get(name, mark) != mark], unknown


def _other_content(dataset: Any, files: FileList) -> list[str]:
    """Compare the pixels of some of the files whose bytes differ, and of some whose bytes are unknown."""
    paths = files.sample()
    suspects, unknown = _compare_bytes(paths)
    chosen = [] if dist.is_main() else [*spread(suspects, SAMPLED), *spread(unknown, SAMPLED)]
    asked = {name for names in dist.gather_json(chosen) for name in names if name in paths}
    pixels = _pixel_digests(dataset, {name: paths[name] for name in (asked if dist.is_main() else chosen)})
    first_pixels = _of_rank_0(pixels)

    decoded = [name for name in chosen if name in pixels and name in first_pixels]
    other = {name for name in decoded if pixels[name] != first_pixels[name]}
    other |= set(chosen).intersection(suspects).difference(decoded)  # videos and flow files count by their bytes
    return _content_text(sorted(other), is_complete=files.is_small and len(chosen) == len(suspects) + len(unknown))


def _content_text(names: list[str], *, is_complete: bool) -> list[str]:
    if not names:
        return []
    count = amount(len(names), "file") if is_complete else f"at least {amount(len(names), 'file')}"
    return [f"has {count} with other content than on rank 0 ({some(names)})"]


def _pixel_digests(dataset: Any, paths: Mapping[str, str]) -> dict[str, str]:
    """Return a digest of the pixels of each of these files that is a picture of the set."""
    digests = {}
    for name, path in paths.items():
        if storage := _storage_of(dataset, name, path):
            try:
                digests[name] = pixel_digest(storage, path)
            except (ValueError, OSError):  # on_bad_sample may skip it, on all machines alike
                digests[name] = "damaged"
    return digests


def _storage_of(dataset: Any, name: str, path: str) -> Storage | None:
    """Return the storage that reads a file of a set; None if it is no picture of GT or LQ, such as a video."""
    for part_name, part in parts_of(dataset).items():
        files = known_files(part)
        reader = files.clips.reader if isinstance(files.clips, ClipSet) else files.reader
        prefix = f"{part_name}/" if part_name else ""
        if reader is None or not path or not name.startswith(prefix) or name.startswith(f"{prefix}extra/"):
            continue
        storage = reader.storage if name.startswith(f"{prefix}gt/") else reader.lq_storage
        with contextlib.suppress(ValueError, OSError):  # it is reported as damaged
            header = storage.source(path).header
            if kind_of(path) == "video" or (header and header.frames and os.path.isfile(path)):
                return None
        return storage
    return None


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
