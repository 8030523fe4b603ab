"""Measure how fast this machine reads training samples from different kinds of storage."""

import contextlib
import os
import shlex
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import torch

from vsr.config.schema import Component, DatasetOptions, Options
from vsr.data.build import dataset_of
from vsr.data.files.clips import clips_of
from vsr.data.files.index import Row
from vsr.data.files.roots import absolute, list_roots, stem
from vsr.data.files.tile_copies import folder_of_copies
from vsr.data.fingerprint import images_of
from vsr.data.loading.worker_count import worker_count
from vsr.media.images import write_image
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.utils.files import link_or_copy
from vsr.utils.progress import size_text

ROUNDS = 4  # the storages take turns; the fastest round of each counts
MOST_MEMORY = 0.6  # a set is assumed to fit into RAM if it needs less than this share of the free memory
WORTH = 1.3  # minimum speed-up over files for recommending another storage
ENCODINGS = {"lmdb png": ("png", "png"), "lmdb tiles": ("tiles", "raw"), "lmdb raw": ("raw", "raw")}  # for GT and LQ
# Arguments that select from the whole set, and files beside it.
_CHOICE = ("clips", "exclude_clips", "frames", "meta_info_file", "val_partition", "test_mode", "dataroot_flow")


@dataclass(frozen=True)
class Speed:
    """The result for one storage.

    Args:
        storage: disk, lmdb png ...
        seconds: The time per sample, in one process, with everything in the page cache.
        set_bytes: Size of the whole data set, extrapolated.
    """

    storage: str
    seconds: float
    set_bytes: int


@dataclass(frozen=True)
class Comparison:
    speeds: list[Speed]  # for each storage; the first is files
    images: int  # number of images in the whole set; GT and LQ count as one
    measured: int  # number of images in the measured part
    section: DatasetOptions


def compare(options: Options, folder: Path, *, images: int = 60, seconds: float = 2.0) -> Comparison:
    """Copy a part of an option file's training set into each kind of storage, and draw samples from all of them.

    Args:
        options: The options of a training; its data set must have the arguments dataroot_gt, dataroot_lq and
            io_backend.
        folder: An empty folder for the copies, on the disk with the training data.
        images: Approximate number of images to copy: whole clips, at least one.
        seconds: Measuring time per storage.

    Raises:
        ValueError: The file has no training set, or one of another kind; or building the set fails.
        FileNotFoundError: Raised while building the set.
    """
    section = options.datasets.get("train")
    if section is None:
        raise ValueError("datasets: expected a training set, 'train', got none.")
    arguments = section.dataset.args
    build = _builder(section, options)
    whole = build(arguments)
    clips = clips_of(whole)
    rows: list[Row] = []
    with contextlib.suppress(TypeError):  # it does not list its images
        rows = images_of(whole) if "dataroot_gt" in arguments else []
    if not rows:
        raise ValueError(
            f"datasets.train.type: expected a data set of GT and LQ images in two roots, got {section.dataset.type}."
        )
    storage = rows[0].reader.storage
    if options.color == "bands" or storage.is_array(rows[0].files[0]):
        raise ValueError(
            "datasets.train: expected RGB or grey pictures, got arrays or color: bands, for which there is no LMDB to "
            "compare with. Crops are read fastest from .npy files, or with cache_data: true."
        )
    span = int(arguments.get("num_frame", 1)) * max(arguments.get("interval_list") or [1])
    if clips and len(whole) == len(clips.lengths):  # items are whole clips
        span = max(clips.lengths)
    part = _part(rows, images, span)
    has_lq = _copy_part(part, storage, folder, clips.depth if clips else None)
    kept = {key: value for key, value in arguments.items() if key not in (*_CHOICE, "cache_data", "io_backend")}
    kept |= {"val_partition": None} if "val_partition" in arguments else {}  # do not exclude copied clips

    sets: dict[str, Any] = {}
    sizes: dict[str, int] = {}
    roots = {"dataroot_gt": str(folder / "gt"), "dataroot_lq": str(folder / "lq") if has_lq else None}
    sets["disk"] = build(kept | roots)
    sizes["disk"] = _bytes([root for root in roots.values() if root])
    for name, encodings in ENCODINGS.items():
        made: dict[str, str | None] = {"dataroot_lq": None}
        for root, encoding in zip(("gt", "lq") if has_lq else ("gt",), encodings, strict=False):
            target = folder / f"{root}_{encoding}.lmdb"
            if not target.exists():
                make_lmdb(Recipe(str(folder / root), str(target), encoding), verify="none")
            made[f"dataroot_{root}"] = str(target)
        sets[name] = build(kept | made | {"io_backend": {"type": "lmdb"}})
        sizes[name] = _bytes([root for root in made.values() if root])
    fastest = _timed(sets, seconds)
    speeds = [Speed(name, fastest[name], sizes[name] * len(rows) // len(part)) for name in sets]
    return Comparison(speeds, len(rows), len(part), section)


def advice(found: Comparison, *, free_memory: int, cores: int) -> list[str]:
    """Return recommendations from a result of ``compare``, as sentences; ``free_memory`` is in bytes."""
    by_name = {speed.storage: speed for speed in found.speeds}
    disk = by_name["disk"]
    raw = size_text(by_name["lmdb raw"].set_bytes)
    free = size_text(free_memory)
    fitting = {name: speed for name, speed in by_name.items() if speed.set_bytes < MOST_MEMORY * free_memory}
    usable = fitting or {name: speed for name, speed in by_name.items() if name != "lmdb raw"}
    best = min(usable.values(), key=lambda speed: speed.seconds)
    lines = []
    if "lmdb raw" in fitting:
        lines.append(f"The whole set fits into memory even as raw pixels ({raw} of {free}).")
    elif fitting:
        lines.append(
            f"As raw pixels the set ({raw}) does not fit into the memory ({free} free): every "
            "sample would wait for the disk, slower than measured above."
        )
    else:
        lines.append(
            f"No form of the set fits into the memory ({free} free): the disk is the limit; "
            "the speeds above, measured from memory, are upper bounds. Choose the smallest form."
        )
    if best.storage == "lmdb tiles" and _has_tile_copies(found.section):  # the measurement ran without these copies
        lines.append("The set's copies in FOLDER.tiles are read like lmdb tiles: no LMDB is needed.")
    elif disk.seconds / best.seconds < WORTH:
        best = disk
        lines.append("Files are as fast as anything else: no LMDB is needed.")
    else:
        lines.append(f"{best.storage} is {disk.seconds / best.seconds:.1f} times faster than files. Build it with")
        lines.append(f"    {_command(found.section, *ENCODINGS[best.storage])}")
        lines.append("and set io_backend: {type: lmdb} and the dataroots to the .lmdb folders.")
    section = found.section
    batch = section.batch_size_per_gpu
    started = worker_count(section, 0, on_gpu=True)
    workers = max(1, min(started, cores))
    lines.append(
        f"With {best.storage}, {started} workers on {cores} cores prepare a batch of {batch} in "
        f"about {1000 * batch * best.seconds / workers:.0f} ms: training steps that take longer never wait for data."
    )
    return lines


def _has_tile_copies(section: DatasetOptions) -> bool:
    return all(folder_of_copies(absolute(root)).is_dir() for root in list_roots(section.dataset.args["dataroot_gt"]))


def _builder(section: DatasetOptions, options: Options) -> Callable[[Mapping[str, Any]], Any]:
    def build(arguments: Mapping[str, Any]) -> Any:
        component = Component(type=section.dataset.type, args=arguments)
        return dataset_of(options, "train", replace(section, dataset=component))

    return build


def _part(rows: list[Row], count: int, needed: int) -> list[Row]:
    """Return evenly spaced clips with at least ``count`` images in total, each with at least ``needed``."""
    clips: dict[str, list[Row]] = {}
    for row in rows:
        clips.setdefault(os.path.dirname(row.key), []).append(row)
    longest = max(count, needed)
    if len(clips) == 1:
        return rows[:longest]
    part: list[Row] = []
    for name in list(clips)[:: max(1, len(rows) // count)]:
        if len(part) < count:
            part += clips[name][:longest]
    return part


def _copy_part(part: list[Row], storage: Any, folder: Path, depth: int | None) -> bool:
    """Write the images' files, or links to them, to the folders gt and lq; return whether there are LQ files.

    If clips come from several roots, and are identified by their last ``depth`` folders, the root's name is added to
    the first of these folders.
    """
    has_lq = all(row.lq is not None for row in part)
    for row in part:
        for root, path in (("gt", row.gt), ("lq", row.lq if has_lq else None)):
            if path is None:
                continue
            above = os.path.dirname(row.key).split("/")
            first = 1 if depth is None else len(above) - depth + 1
            target = folder / root / "_".join(above[:first]) / "/".join(above[first:]) / os.path.basename(path)
            target.parent.mkdir(parents=True, exist_ok=True)
            if os.path.isfile(path):
                link_or_copy(target, path)
            else:  # the image is in an LMDB
                write_image(f"{stem(str(target))}.png", np.ascontiguousarray(storage.read(path)))
    return has_lq


def _timed(sets: Mapping[str, Any], seconds: float) -> dict[str, float]:
    """Return the seconds per sample of each set in its fastest round. The sets take turns on random samples."""
    threads = torch.get_num_threads(), cv2.getNumThreads()
    torch.set_num_threads(1)  # as in a loader's worker
    cv2.setNumThreads(1)
    try:
        rng = np.random.default_rng(0)
        length = len(next(iter(sets.values())))
        fastest = dict.fromkeys(sets, float("inf"))
        for turn in range(ROUNDS + 1):  # the first round fills the page cache
            for name, dataset in sets.items():
                began = time.perf_counter()
                count = 0
                least = min(length, 50) if turn == 0 else 1
                while count < least or time.perf_counter() - began < seconds / ROUNDS:
                    dataset[count % length if turn == 0 else int(rng.integers(length)), count]
                    count += 1
                if turn > 0:
                    fastest[name] = min(fastest[name], (time.perf_counter() - began) / count)
        return fastest
    finally:
        torch.set_num_threads(threads[0])
        cv2.setNumThreads(threads[1])


def _bytes(roots: list[str]) -> int:
    return sum(file.stat().st_size for root in roots for file in Path(root).rglob("*") if file.is_file())


def _command(section: DatasetOptions, gt: str, lq: str) -> str:
    """Return the command that builds LMDBs from the roots of a set, in these encodings."""
    arguments = section.dataset.args
    encodings = dict[str, str]()
    for name, encoding in (("dataroot_gt", gt), ("dataroot_lq", lq)):
        for root in list_roots(arguments[name]) if arguments.get(name) else ():
            encodings.setdefault(root, encoding)  # stereo patches have the same root for both
    roots = shlex.join(encodings)
    if (arguments.get("io_backend") or {}).get("type") == "lmdb":
        roots = "FOLDERS"  # placeholder for the sources of the current LMDBs
    return f"vsr data lmdb {roots} --encoding {' '.join(encodings.values())}"
