"""Training samples per second for each way of storing the frames.

    python benchmarks/data.py                    creates 1.5 GB of frames in a temporary folder; takes a few minutes
    python benchmarks/data.py --video FILE.mp4   uses the frames of a video, 1280x720, instead of generated ones

Sizes as in REDS: GT 1280x720, LQ 320x180; a sample is 5 LQ crops of 64x64 and the centre frame's GT crop of 256x256,
as float32. One process, one thread, random order. "RAM" is `cache_data: true`. "videos" are H.264 files, which vsr
decodes once into its cache, without compression for a set of this size; the last lines give the speed of decoding.

Warm: everything is read before the first timing; the storages alternate in rounds of about 60 ms, CPU time, the fastest
round counts. Cold: a storage's files are dropped from the page cache (posix_fadvise), then one sample of each clip is
read; wall time, median of the rounds; '-' if the pages stay in memory (tmpfs), which mincore shows. The host of a
virtual machine may still cache them. Cold is the speed of the first epoch, and of all epochs of sets above memory size.

Claims: tiles are at least 5 times as fast as a plain loader of the same PNG files, with no more bytes; raw 40 times;
vsr on PNG files as fast as the plain loader.
"""

import argparse
import ctypes
import gc
import mmap
import os
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import av
import cv2
import numpy as np
import torch

ROOT = Path(__file__).parent.parent
sys.path.insert(0, str(ROOT))

from vsr.data.files.storage import DiskStorage  # noqa: E402
from vsr.media.reader import read_pictures  # noqa: E402
from vsr.registry import DATASETS  # noqa: E402
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb  # noqa: E402

SECONDS = 0.06  # of a round
COLD_TURNS = 5
STILL_WARM = 0.05  # largest share of a cold storage's bytes in the page cache
STORAGES = {
    "png": ("png", "png"),
    "tiles": ("tiles", "raw"),
    "tiles, LQ too": ("tiles", "tiles"),
    "raw": ("raw", "raw"),
}


def made_frame(rng: np.random.Generator) -> Any:
    """A frame (720, 1280, 3) of blurred noise and grain; its PNG has 1.4 MB, REDS's have 1.15."""
    frame = np.zeros((720, 1280, 3), np.float32)
    for size, strength in ((4, 10), (16, 30), (64, 50)):
        coarse = rng.standard_normal((720 // size + 2, 1280 // size + 2, 3)).astype(np.float32)
        frame += strength * cv2.resize(coarse, (1280, 720), interpolation=cv2.INTER_CUBIC)
    frame += 0.5 * rng.standard_normal((720, 1280, 1)).astype(np.float32)
    return np.clip(frame + 128, 0, 255).astype(np.uint8)


def write_frames(folder: Path, clips: int, frames: int, video: str | None) -> None:
    """Write PNGs with OpenCV's defaults, which are the fastest to read; LQ is reduced by area averaging."""
    rng, pictures = np.random.default_rng(0), read_pictures(Path(video)) if video else None
    for clip in range(clips):
        for root in ("gt", "lq"):
            (folder / root / f"{clip:03d}").mkdir(parents=True)
        for number in range(frames):
            frame = made_frame(rng) if pictures is None else next(pictures, None)
            if frame is None or frame.shape != (720, 1280, 3):
                raise SystemExit(f"--video: expected {clips * frames} frames of 1280x720")
            cv2.imwrite(str(folder / "gt" / f"{clip:03d}" / f"{number:08d}.png"), frame)
            small = cv2.resize(frame, (320, 180), interpolation=cv2.INTER_AREA)
            cv2.imwrite(str(folder / "lq" / f"{clip:03d}" / f"{number:08d}.png"), small)


def write_videos(frames: Path, videos: Path) -> None:
    """Encode each folder of frames as an H.264 file."""
    videos.mkdir()
    for clip in frames.iterdir():
        pictures = [cv2.imread(str(path)) for path in sorted(clip.iterdir())]
        with av.open(str(videos / f"{clip.name}.mp4"), "w") as out:
            stream = out.add_stream("libx264", rate=25, options={"crf": "16", "preset": "veryfast"})
            stream.codec_context.height, stream.codec_context.width = pictures[0].shape[:2]
            for picture in pictures:
                out.mux(stream.encode(av.VideoFrame.from_ndarray(picture, format="bgr24")))
            out.mux(stream.encode(None))


def decoding(folder: Path) -> dict[str, float]:
    """Return the seconds for decoding all GT frames in their order, by source; the least of three turns."""

    def with_opencv(path: Path) -> None:
        capture = cv2.VideoCapture(str(path))
        while capture.read()[0]:
            pass

    readers = {
        "PNG files": ("gt/*/*.png", lambda path: cv2.imread(str(path))),
        "videos, OpenCV": ("gt_videos/*", with_opencv),
        "videos, vsr": ("gt_videos/*", lambda path: sum(1 for _ in read_pictures(path))),
    }
    least = dict.fromkeys(readers, float("inf"))
    for name, (pattern, read) in 3 * list(readers.items()):
        for path in folder.glob(pattern):
            path.touch()  # vsr keeps the headers of unchanged videos
        began = time.process_time()
        for path in folder.glob(pattern):
            read(path)
        least[name] = min(least[name], time.process_time() - began)
    return least


class PlainLoader:
    """A plain loader of PNG files: decode whole frames, crop, flip, convert to float."""

    def __init__(self, folder: Path, frames: int) -> None:
        self.folder, self.frames = folder, frames

    def __getitem__(self, item: tuple[int, int]) -> tuple[torch.Tensor, torch.Tensor]:
        index, draw = item
        rng = np.random.default_rng((draw, index))
        clip, centre = index // self.frames, min(max(index % self.frames, 2), self.frames - 3)
        top, left = int(rng.integers(180 - 63)), int(rng.integers(320 - 63))
        flips = rng.random(3) < 0.5
        lq = [
            self.frame("lq", clip, centre + i)[top : top + 64, left : left + 64].astype(np.float32) / 255
            for i in range(-2, 3)
        ]
        gt = self.frame("gt", clip, centre)[4 * top : 4 * top + 256, 4 * left : 4 * left + 256].astype(np.float32) / 255
        tensors = []
        for image in (*lq, gt):
            image = image[:, ::-1] if flips[0] else image
            image = image[::-1] if flips[1] else image
            image = image.transpose(1, 0, 2) if flips[2] else image
            rgb = cv2.cvtColor(np.ascontiguousarray(image), cv2.COLOR_BGR2RGB)
            tensors.append(torch.from_numpy(np.ascontiguousarray(rgb.transpose(2, 0, 1))))
        return torch.stack(tensors[:-1]), tensors[-1]

    def frame(self, root: str, clip: int, number: int) -> Any:
        data = (self.folder / root / f"{clip:03d}" / f"{number:08d}.png").read_bytes()
        return cv2.imdecode(np.frombuffer(data, np.uint8), cv2.IMREAD_COLOR)


def floats(dataset: Any) -> Callable[[tuple[int, int]], Any]:
    def sample(item: tuple[int, int]) -> Any:
        found = dataset[item]
        return found["lq"].float().div_(255), found["gt"].float().div_(255)

    return sample


def drop(files: list[Path]) -> float:
    """Ask the system to drop files from the page cache; return the share of their bytes that stays."""
    kept = total = 0
    libc = ctypes.CDLL(None)
    for path in files:
        with path.open("rb") as file:
            length = os.fstat(file.fileno()).st_size
            os.fsync(file.fileno())  # data not yet on disk are not dropped
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            pages = (ctypes.c_ubyte * -(-length // mmap.PAGESIZE))()
            with mmap.mmap(
                file.fileno(), length, prot=mmap.PROT_READ | mmap.PROT_WRITE, flags=mmap.MAP_PRIVATE
            ) as view:
                start = ctypes.c_char.from_buffer(view)
                libc.mincore(ctypes.c_void_p(ctypes.addressof(start)), ctypes.c_size_t(length), pages)
                del start
            kept, total = kept + sum(page & 1 for page in pages), total + len(pages)
    return kept / max(1, total)


def cold_seconds(build: Callable[[], Any], files: list[Path], clips: int, frames: int) -> float | None:
    """Return the wall time of a sample that is not in the page cache; None if it cannot be dropped."""
    rng, times = np.random.default_rng(2), []
    for turn in range(COLD_TURNS):
        gc.collect()  # no array may keep an LMDB open: mapped pages are not dropped
        if drop(files) > STILL_WARM:
            return None
        get = build()
        began = time.perf_counter()
        for clip in range(clips):
            get((clip * frames + int(rng.integers(frames)), turn))
        times.append((time.perf_counter() - began) / clips)
        del get
    return statistics.median(times)


def _text(seconds: float | None) -> str:
    return "-" if seconds is None else f"{1000 * seconds:.2f}"


def size(path: Path) -> int:
    return sum(file.stat().st_size for file in path.rglob("*") if file.is_file())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--clips", type=int, default=10)
    parser.add_argument("--frames", type=int, default=12, help="of a clip")
    parser.add_argument("--turns", type=int, default=60)
    parser.add_argument("--video", help="a file with clips x frames frames of 1280x720")
    parser.add_argument("--folder", help="where to put the frames; a temporary one that is removed again")
    given = parser.parse_args()
    cv2.setNumThreads(1)
    torch.set_num_threads(1)
    folder = Path(tempfile.mkdtemp(prefix="vsr-bench-", dir=given.folder))
    try:
        measure(folder, given)
    finally:
        shutil.rmtree(folder)


def measure(folder: Path, given: argparse.Namespace) -> None:
    write_frames(folder, given.clips, given.frames, given.video)
    common = {"type": "VideoTrainDataset", "scale": 4, "num_frame": 5, "gt_size": 256}
    roots = {"plain": (folder / "gt", folder / "lq"), "disk": (folder / "gt", folder / "lq")}
    for name, encodings in STORAGES.items():
        roots[name] = (folder / f"gt_{encodings[0]}.lmdb", folder / f"lq_{encodings[1]}.lmdb")
        for root, target, encoding in zip(("gt", "lq"), roots[name], encodings, strict=True):
            if not target.exists():
                make_lmdb(Recipe(str(folder / root), str(target), encoding), verify="none")
    roots["raw, uint8 out"] = roots["raw"]
    roots["RAM"], roots["videos"] = roots["disk"], (folder / "gt_videos", folder / "lq_videos")
    for frames, videos in zip(roots["disk"], roots["videos"], strict=True):
        write_videos(frames, videos)
    os.environ["VSR_CACHE"] = str(folder / "cache")  # for the decoded frames of the videos

    def build(name: str) -> Callable[[tuple[int, int]], Any]:
        if name == "plain":
            return PlainLoader(folder, given.frames).__getitem__
        gt, lq = map(str, roots[name])
        dataset = DATASETS.build({**common, "dataroot_gt": gt, "dataroot_lq": lq, "cache_data": name == "RAM"})
        return dataset.__getitem__ if name == "raw, uint8 out" else floats(dataset)

    def files(name: str) -> list[Path]:
        return [path for root in roots[name] for path in root.rglob("*") if path.is_file()]

    stored = [name for name in roots if name not in ("RAM", "videos")]  # these two read from their caches
    cold = {name: cold_seconds(partial(build, name), files(name), given.clips, given.frames) for name in stored}
    gets = {name: build(name) for name in roots}
    gt_bytes, lq_bytes = ({name: size(both[i]) for name, both in roots.items()} for i in (0, 1))
    for file in folder.rglob("*"):  # warm: everything is in the page cache
        if file.is_file():
            file.read_bytes()
    for image in DiskStorage().images(str(folder / "gt"), "gt")[:1]:  # and OpenCV is initialised
        DiskStorage().read(str(folder / "gt" / image))
    total = given.clips * given.frames
    rng, draw = np.random.default_rng(1), 0
    fastest = dict.fromkeys(gets, float("inf"))
    count = dict.fromkeys(gets, 1)  # samples per round
    for turn in range(given.turns + 3):
        for name, get in gets.items():
            # clip after clip, so that no storage can reuse a frame that it has just decoded
            draws = range(draw, draw + count[name])
            items = [(d % given.clips * given.frames + int(rng.integers(given.frames)), d) for d in draws]
            draw += len(items)
            began = time.process_time()
            for item in items:
                get(item)
            fastest[name] = min(fastest[name], (time.process_time() - began) / len(items))
            if turn < 3:  # the first rounds only determine the number of samples per round
                count[name], fastest[name] = max(1, round(SECONDS / fastest[name])), float("inf")
    print(f"{total} frames, warm, shuffled, one thread, processor time, best of {given.turns} turns")
    print(
        "| storage | GT, MB a frame | GT + LQ, of plain | warm, ms a sample | times plain | cold, ms a sample |\n"
        "|---|---|---|---|---|---|"
    )
    whole = gt_bytes["plain"] + lq_bytes["plain"]
    for name, seconds in fastest.items():
        print(
            f"| {name} | {gt_bytes[name] / total / 1e6:.3f} | {(gt_bytes[name] + lq_bytes[name]) / whole:.2f} "
            f"| {1000 * seconds:.2f} | {fastest['plain'] / seconds:.1f} "
            f"| {_text(cold.get(name))} |"
        )
    for name, seconds in decoding(folder).items():
        print(f"decoding whole frames from {name}: {1000 * seconds / total:.2f} ms a frame")


if __name__ == "__main__":
    main()
