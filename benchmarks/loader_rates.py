"""Samples per core-second of five recipes, on sets that are not in RAM, from PNG files and from their tiles.

    python benchmarks/loader_rates.py PHOTOS     a folder of photos; takes some minutes, and needs Linux

The frames are mosaics of the photos, 1280x720. `vsr data prepare` makes miniatures of REDS, GoPro and Flickr1024 of
them, and each recipe reads its set through the training's loader, with one worker.
Batches of 32 are those of one GPU, and batches of 4 those of each of eight.

After each sample its files are dropped from the page cache, so put --folder on a disk. The host of a virtual machine
may still cache them. The rate counts the processor time of the worker and of the main process, with that of the system,
and without the pinning of memory for a GPU. "best" is from the tenth of the batches that other programs
disturbed least. "moved" has the tiles of a set that was copied to another disk: there each file is read, to compare it
with its copy.

Goal: 125 samples of REDS for EDVR, 250 of GoPro and 375 of Flickr1024.
"""

import argparse
import contextlib
import itertools
import multiprocessing
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import torch

ROOT = Path(__file__).parent.parent
sys.path.insert(0, str(ROOT))

from vsr import load_options  # noqa: E402
from vsr.data.build import dataset_of  # noqa: E402
from vsr.data.loading.loader import build_train_loader  # noqa: E402
from vsr.data.loading.sampler import TrainSampler  # noqa: E402
from vsr.interfaces.sets import Wrapper  # noqa: E402

ROWS = (  # the recipe, samples of a batch, batches
    ("EDVR/edvr_m_x4_reds_wotsa", 32, 10),
    ("EDVR/edvr_m_x4_reds_wotsa", 4, 40),
    ("NAFNet/nafnet_w32_gopro", 32, 10),
    ("NAFNet/nafnet_w32_gopro", 4, 40),
    ("NAFSSR/nafssr_t_x4", 32, 10),
    ("NAFSSR/nafssr_t_x4", 4, 40),
    ("FMANet/stage1_reds_x4", 8, 10),
    ("BasicVSR/basicvsrpp_reds", 1, 10),
)
COMMANDS = (
    "reds --root datasets/REDS --allow_incomplete --flow dis",
    "gopro GOPRO_Large --root datasets/GoPro",
    "flickr1024 Flickr1024",
)
HEIGHT, WIDTH = 720, 1280
FRAMES = 30  # of the clip of REDS: a sample of BasicVSR++
BLOCK = 512  # bytes of a unit of ru_inblock


def mosaics(folder: Path) -> Iterator[Any]:
    """Yield frames that are filled with photos at their own resolution, row by row."""
    photos = itertools.cycle([cv2.imread(str(path)) for path in sorted(folder.glob("*.png"))])
    while True:
        rows: list[Any] = []
        while sum(map(len, rows)) < HEIGHT:
            row: list[Any] = []
            while sum(photo.shape[1] for photo in row) < WIDTH:
                row.append(next(photos))
            lowest = min(map(len, row))
            rows.append(np.hstack([photo[:lowest] for photo in row])[:, :WIDTH])
        yield np.vstack(rows)[:HEIGHT]


def write_downloads(photos: Path) -> None:
    """Write the three sets into the current folder, as they are downloaded."""

    def write(name: str, image: Any) -> None:
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(name, image, [cv2.IMWRITE_PNG_COMPRESSION, 3])

    for number, sharp in zip(range(FRAMES), mosaics(photos), strict=False):
        blurred = cv2.blur(sharp, (9, 1))
        write(f"datasets/REDS/train_sharp/001/{number:08d}.png", sharp)
        for kind, frame in (("sharp", sharp), ("blur", blurred)):
            small = cv2.resize(frame, None, fx=1 / 4, fy=1 / 4, interpolation=cv2.INTER_AREA)
            write(f"datasets/REDS/train_{kind}_bicubic/X4/001/{number:08d}.png", small)
            if number < 3:
                write(f"GOPRO_Large/train/clip/{kind}/{number:06d}.png", frame)
        if number < 2:
            write(f"Flickr1024/Train/0001_{'LR'[number]}.png", sharp[:480])


class NotInMemory(Wrapper):
    """A data set that drops the files of each sample from the page cache, and reports what its worker spends."""

    def __init__(self, dataset: Any, batch_size: int) -> None:
        super().__init__(dataset)
        self.costs = multiprocessing.get_context("fork").SimpleQueue()  # seconds and bytes so far, before each batch
        self._batch_size = batch_size
        self._opened: set[str] = set()
        self._dropping = 0.0  # seconds, which do not count
        self._samples = 0

    def __getitem__(self, item: Any) -> Any:
        if self._samples == 0:
            sys.addaudithook(lambda event, arguments: event == "open" and self._opened.add(arguments[0]))
        began = time.process_time()
        if self._samples % self._batch_size == 0:
            self.costs.put((began - self._dropping, BLOCK * resource.getrusage(resource.RUSAGE_SELF).ru_inblock))
        drop([path for path in self._opened if "datasets" in str(path)])
        self._opened.clear()
        self._dropping += time.process_time() - began
        self._samples += 1
        return self.dataset[item]


def drop(files: Iterable[str | Path]) -> None:
    """Drop files from the page cache."""
    for path in files:
        with contextlib.suppress(FileNotFoundError), open(path, "rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(recipe: str, batch_size: int, batches: int) -> str:
    """Return the cells of a row."""
    options = load_options(ROOT / f"options/train/{recipe}.yml")
    section = replace(options.datasets["train"], num_worker_per_gpu=1, worker_start_method="fork")
    dataset = NotInMemory(dataset_of(options, "train"), batch_size)
    drop(path for path in Path("datasets").rglob("*") if path.is_file())
    sampler = TrainSampler(length=len(dataset), batch_size=batch_size)
    with contextlib.closing(build_train_loader(dataset, section, sampler, pin_memory=False)) as loader:
        marks = [(*dataset.costs.get(), time.process_time()) for _ in itertools.islice(loader, batches + 2)]
    worker, read_bytes, main = np.diff(marks[1:], axis=0).T  # of each batch but the first
    rates = [batch_size / (np.quantile(worker, share) + np.quantile(main, share)) for share in (0.1, 0.5)]
    megabytes = read_bytes.mean() / batch_size / 1e6
    return f"{rates[0]:.0f} | {rates[1]:.0f} | {megabytes:.2f} | {1000 * np.median(main):.1f}"


def prepare(*flags: str) -> None:
    for command in COMMANDS:
        arguments = [sys.executable, "-m", "vsr", "data", "prepare", *command.split(), "--workers", "0", *flags]
        subprocess.run(arguments, check=True, capture_output=True, env=os.environ | {"PYTHONPATH": str(ROOT)})


def touch_pictures() -> None:
    for path in Path("datasets").rglob("*.png"):
        path.touch()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("photos", type=Path, help="a folder of PNG files")
    parser.add_argument("--folder", help="where to put the sets; a temporary one that is removed again")
    given = parser.parse_args()
    photos = given.photos.resolve()
    cv2.setNumThreads(0)
    torch.set_num_threads(1)
    forms = {"PNG": lambda: prepare("--no_tiles"), "tiles": prepare, "moved": touch_pictures}
    print("| recipe | batch | form | samples per core-second, best | median | MB read a sample | main, ms a batch |")
    print("|---|---:|---|---:|---:|---:|---:|")
    with tempfile.TemporaryDirectory(dir=given.folder) as folder:
        os.chdir(folder)
        write_downloads(photos)
        for form, make in forms.items():
            make()
            os.sync()  # what is not on the disk yet cannot be dropped
            for recipe, batch_size, batches in ROWS:
                print(f"| {recipe} | {batch_size} | {form} | {measure(recipe, batch_size, batches)} |", flush=True)


if __name__ == "__main__":
    main()
