"""Read a few samples for a probe, make them small, and record the files that they come from."""

import contextlib
import hashlib
import os
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

import numpy as np
from torch import Tensor

from vsr.data.fingerprint import SAMPLED, decoded_files, fingerprint, spread
from vsr.data.inventory import files_of, inventory, unpacked
from vsr.data.sample import as_tensor, to_float
from vsr.engine.identities import data_record
from vsr.interfaces import size_factor
from vsr.runs.data_record import DataRecord
from vsr.runs.origin import DIGITS, digest_of
from vsr.runs.probe import PIXELS, Reading, sketch
from vsr.utils.seeds import seeded

Sample = dict[str, Any]

DRAWS = 8  # training samples in a probe: an augmentation of every second sample almost surely occurs
OPENED = 512  # files of a set of which a part is read
READ_BYTES = 2**26  # from all of these
BLOCKS = 16  # parts of a large file


def training_samples(dataset: Any, count: int = DRAWS) -> list[Sample]:
    """Return samples from all over a training set."""
    indices = list(spread(range(len(dataset)), count))
    with seeded(0):  # a user's data set may draw from the global random numbers
        return [dict(dataset[indices[draw % len(indices)], draw]) for draw in range(count)]


def sample_readings(samples: Iterable[Mapping[str, Any]], label: str = "") -> dict[str, Reading]:
    """Return a reading for each entry of the samples that has numbers."""
    entries: dict[str, list[Tensor]] = {}
    for sample in samples:
        for name, value in sample.items():
            if isinstance(value, Tensor | np.ndarray):
                entries.setdefault(name, []).append(to_float(as_tensor(value)).nan_to_num(0, 0, 0))
    return {f"{label}{name}": sketch(values, PIXELS) for name, values in entries.items()}


def small(sample: Mapping[str, Any], side: int, scale: int, frames: int | None = None) -> Sample:
    """Return the top left corner of a sample, with LQ of at most this side; of a whole clip at most ``frames``."""
    size = tuple(sample["lq"].shape[-2:])
    cropped = dict(sample)
    for name, value in sample.items():
        if factor := scale if name == "gt" else size_factor(value, size, scale):  # GT may have a few more pixels
            cropped[name] = value[..., : min(side, size[0]) * factor, : min(side, size[1]) * factor]

    # Other entries, such as flows, may count the frames in another way.
    has_only_frames = {name for name, value in sample.items() if np.ndim(value) > 1} <= {"lq", "gt"}
    if frames and has_only_frames and all(sample[name].dim() == 4 for name in ("lq", "gt") if name in sample):
        cropped |= {name: cropped[name][:frames] for name in ("lq", "gt", "frames") if name in sample}
    return cropped


def record_of(dataset: Any, known: DataRecord | None = None) -> DataRecord:
    """Return the record of a set's files. Images are decoded only if their bytes are not those of ``known``."""
    files = inventory(dataset)
    record = replace(data_record(files), blocks=_blocks(dataset))
    if known and known.blocks and record.has_same_bytes(known):
        return known
    decoded = decoded_files(dataset)
    return replace(
        record,
        pixels=fingerprint(dataset) or "",
        decoded_sizes=digest_of([os.path.getsize(path) for path in decoded if os.path.isfile(path)]),
        all_decoded=len(unpacked(files)[1]) <= len(decoded) and record.samples <= SAMPLED,
    )


def stamp_of(dataset: Any, record: DataRecord, *, train: bool) -> str:
    """Return a digest that changes with the data. For a set that lists no files, it is that of some samples."""
    if record.blocks or record.pixels:
        return digest_of([record.names, record.blocks or record.pixels])
    samples = training_samples(dataset) if train else evaluation_samples(dataset)
    return digest_of([record.samples, [each.values for each in sample_readings(samples).values()]])


def evaluation_samples(dataset: Any) -> Iterable[Sample]:
    """Yield samples from all over a validation or test set that lists no files, one at a time."""
    for index in spread(range(len(dataset)), DRAWS):
        with seeded(0):
            sample = dict(dataset[index])
        yield sample


def _blocks(dataset: Any) -> str:
    """Return a digest of a sample of a set's bytes, of a small set all; '' if it lists no separate files.

    It shows arrays that were made again with the same names and sizes.
    """
    paths = [path for _, path in spread(sorted(files_of(dataset)), OPENED) if os.path.isfile(path)]
    digest = hashlib.sha256()
    for path in paths:
        length = READ_BYTES // len(paths) // BLOCKS
        with contextlib.suppress(OSError), open(path, "rb") as file:
            size = os.path.getsize(path)
            for start in range(0, size, max(length, size // BLOCKS)):
                file.seek(start)
                digest.update(file.read(length))
    return digest.hexdigest()[:DIGITS] if paths else ""
