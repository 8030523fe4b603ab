"""Training samples per core-second of common recipes, beside BasicSR's data sets on the same PNG files.

    python benchmarks/loaders.py --basicsr CHECKOUT   a clone of github.com/XPixelGroup/BasicSR; takes two minutes
    python benchmarks/loaders.py --vsr CHECKOUT       measures another version of vsr
    python benchmarks/loaders.py --only new           the rows whose names contain this

The frames are those of the demo clip, 1280x720. REDS-like files have libpng's adaptive filters, or OpenCV's default;
GoPro-like ones are patches of 512x512 with level 3, as NAFNet's script writes them. The rows "new" read the video
itself, with the sections that `vsr recipes new` writes for a GPU. BasicSR has no data sets for these, or for
RealBasicVSR's degradations.

Each round runs in a forked process with one thread, as a worker does, with all files in the page cache. It counts
processor time up to float32 tensors, which vsr makes on the device in a run. Both sides read the same number of random
crops, in turns, and the fastest round counts.

Claim: 1.5 times BasicSR's rate on PNG files.
"""

import argparse
import importlib
import importlib.util
import itertools
import multiprocessing
import os
import random
import sys
import tempfile
import time
import types
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock

import av
import cv2
import torch

ROOT = Path(__file__).parent.parent
VIDEO = ROOT / "datasets/demo/bigbuckbunny.mp4"
DISTINCT = 15  # frames; BasicSR expects 100 in a clip, so the others are links to them
ROUNDS = 3
FILTERS = {"adaptive": [cv2.IMWRITE_PNG_COMPRESSION, 3], "OpenCV's default": []}

Read = Callable[[int], Any]  # returns the sample of a draw


@dataclass(frozen=True)
class Row:
    name: str
    section: dict[str, Any]
    scale: int
    samples: int  # of a round
    has_peer: bool = False


def write_files(folder: Path) -> None:
    with av.open(str(VIDEO)) as video:
        decoded = itertools.islice(video.decode(video=0), DISTINCT)
        # One thread: a forked process would wait for the converter's other threads forever.
        frames = [frame.reformat(format="bgr24", threads=1).to_ndarray() for frame in decoded]

    def write(path: Path, image: Any, options: list[int]) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(str(path), image, options)

    for number, frame in enumerate(frames):
        small = cv2.resize(frame, (320, 180), interpolation=cv2.INTER_AREA)
        for kind, options in FILTERS.items():
            for side, image in (("gt", frame), ("lq", small)):
                clip = folder / kind / side / "001"
                write(clip / f"{number:08d}.png", image, options)
                for link in range(number + DISTINCT, 100, DISTINCT):
                    os.link(clip / f"{number:08d}.png", clip / f"{link:08d}.png")
        patch = frame[100:612, 400:912]
        write(folder / f"gopro/gt/{number}.png", patch, FILTERS["adaptive"])
        write(folder / f"gopro/lq/{number}.png", cv2.blur(patch, (9, 1)), FILTERS["adaptive"])
    (folder / "clips.txt").write_text("001 100 (720,1280,3)\n")


def rows(folder: Path) -> list[Row]:
    import yaml

    from vsr import load_options
    from vsr.tools.new_recipe.tasks import degradations_for

    def pairs(kind: str) -> dict[str, Any]:
        return {"dataroot_gt": str(folder / kind / "gt"), "dataroot_lq": str(folder / kind / "lq"), "gt_size": 256}

    found = []
    for kind in FILTERS:
        reds = {**pairs(kind), "meta_info_file": str(folder / "clips.txt")}
        found.append(Row(f"REDS, EDVR, {kind}", {"type": "REDSDataset", "num_frame": 5, **reds}, 4, 24, True))
        found.append(
            Row(f"REDS, BasicVSR, {kind}", {"type": "REDSRecurrentDataset", "num_frame": 15, **reds}, 4, 8, True)
        )
    found.append(Row("GoPro, NAFNet", {"type": "PairedImageDataset", **pairs("gopro")}, 1, 48, True))
    recipe = load_options(ROOT / "options/train/RealBasicVSR/realbasicvsr_wogan_reds.yml").datasets["train"]
    real = {"type": "REDSRecurrentDataset", "dataroot_gt": str(folder / "adaptive/gt"), "gt_size": 256, "num_frame": 30}
    found.append(
        Row("RealBasicVSR", {**real, "degradations": [stage.as_option() for stage in recipe.degradations]}, 4, 2)
    )
    for task, scale, frames in (("x4", 4, 5), ("x4", 4, 15), ("denoise", 1, 5), ("deblur", 1, 5), ("decompress", 1, 5)):
        section = {
            "type": "VideoTrainDataset" if frames == 5 else "VideoRecurrentTrainDataset",
            "dataroot_gt": str(VIDEO),
            "frames": [0, 29],
            "num_frame": frames,
            "gt_size": 256,
            "degradations": [yaml.safe_load(stage) for stage in degradations_for(task, video=True)],
        }
        found.append(Row(f"new, {task}, {frames} frames", section, scale, 90 // frames))
    return found


def of_vsr(row: Row) -> Read:
    from vsr.data import to_device
    from vsr.registry import DATASETS
    from vsr.utils import allocator

    dataset = DATASETS.build(row.section, scale=row.scale)

    def read(draw: int) -> Any:
        if draw == 0 and hasattr(allocator, "keep_freed_memory"):  # as in vsr's workers
            allocator.keep_freed_memory()
        return to_device(dataset[7 * draw % len(dataset), draw])

    return read


def of_basicsr(row: Row, checkout: Path) -> Read:
    # Import only the data sets, which call nothing of torchvision with these options.
    for package in ("basicsr", "basicsr.data"):
        sys.modules.setdefault(package, types.ModuleType(package)).__path__ = [
            str(checkout / package.replace(".", "/"))
        ]
    if "torchvision" not in sys.modules and importlib.util.find_spec("torchvision") is None:
        for name in ("", ".utils", ".transforms", ".transforms.functional"):
            sys.modules[f"torchvision{name}"] = MagicMock()
    module = "paired_image_dataset" if row.section["type"] == "PairedImageDataset" else "reds_dataset"
    options = {
        **row.section, "scale": row.scale, "phase": "train", "io_backend": {"type": "disk"}, "dataroot_flow": None,
        "val_partition": "REDS4", "test_mode": False, "interval_list": [1], "random_reverse": False,
        "use_hflip": True, "use_rot": True,
    }  # fmt: skip
    dataset = getattr(importlib.import_module(f"basicsr.data.{module}"), row.section["type"])(options)
    return lambda draw: dataset[7 * draw % len(dataset)]


def seconds_a_sample(read: Read, samples: int) -> float:
    context = multiprocessing.get_context("fork")
    result = context.Value("d", 0.0)

    def work() -> None:
        random.seed(0)
        read(0)
        began = time.process_time()
        for draw in range(1, samples + 1):
            read(draw)
        result.value = (time.process_time() - began) / samples

    process = context.Process(target=work)
    process.start()
    process.join()
    if process.exitcode:
        raise SystemExit(process.exitcode)
    return float(result.value)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--basicsr", type=Path, help="a checkout of BasicSR")
    parser.add_argument("--vsr", type=Path, default=ROOT, help="the checkout of vsr to measure; default: this one")
    parser.add_argument("--only", default="", help="a part of the names of the rows")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    arguments = parser.parse_args()
    sys.path.insert(0, str(arguments.vsr))
    cv2.setNumThreads(0)
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as folder:
        os.environ["VSR_CACHE"] = os.path.join(folder, "cache")
        write_files(Path(folder))
        print("| samples per core-second | vsr | BasicSR | ratio |\n|---|---|---|---|")
        for row in rows(Path(folder)):
            if arguments.only not in row.name:
                continue
            sides = [of_vsr(row)]
            if row.has_peer and arguments.basicsr:
                sides.append(of_basicsr(row, arguments.basicsr))
            rounds = [[seconds_a_sample(read, row.samples) for read in sides] for _ in range(arguments.rounds)]
            ours, *peer = (1 / min(times) for times in zip(*rounds, strict=True))
            beside = f"{peer[0]:.1f} | {ours / peer[0]:.2f}" if peer else "- | -"
            print(f"| {row.name} | {ours:.2f} | {beside} |", flush=True)


if __name__ == "__main__":
    main()
