"""Make compressed clips of datasets/open, after prepare.py: python scripts/open_material/encode.py

In training, a codec sees only the five frames of a window, and the first of them is a key frame. Real videos have few
key frames. So this script compresses longer clips. It writes gt, x2 and x4 below datasets/open_encoded, 2.4 MB a clip.
After a stop, the same command continues.
"""

import argparse
import functools
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import cv2
import numpy as np
import torch
from prepare import SHOT_FRAMES
from tqdm import tqdm

from vsr.data.degradations.pipeline import Degradations
from vsr.data.sets.mixed import MixedDataset

FOLDER = Path("datasets/open_encoded")
UNFINISHED = Path("datasets/open_encoded.part")
SCALES = (2, 4)
SIDE = 192  # of GT
SOFT_EVERY = 4  # every fourth clip is blurred, or the network would sharpen soft footage too much
SOFT_SIGMAS = (0.4, 1.1)
# The key frame must be the centre of a window, too. It gets the neighbours that `vsr restore` gives a first frame.
STORED_FRAMES = [4, 3, *range(SHOT_FRAMES)]
CLIPS = {"num_frame": SHOT_FRAMES, "gt_size": SIDE, "cache_data": True}
FOOTAGE = CLIPS | {"type": "VideoRecurrentTrainDataset", "random_reverse": True}
PANS = CLIPS | {
    "type": "PhotoClipRecurrentDataset",
    "speed_range": [0.2, 10],
    "still_prob": 0.2,
    "layer_range": [0, 1],
    "cut_prob": 0.15,
}
SOURCES = [
    FOOTAGE | {"weight": 22, "dataroot_gt": "datasets/open/footage"},
    PANS | {"weight": 70, "dataroot_gt": "datasets/open/photos", "downscale_range": [1, 2]},
    PANS | {"weight": 8, "dataroot_gt": "datasets/open/drawings", "downscale_range": [1, 1.2]},
]
DEGRADATIONS = [
    {"type": "Resize", "mode": ["antialiased", "area", "lanczos"]},
    {"type": "MPEG2", "quantiser": [2, 10], "prob": 0.04},
    {"type": "JPEG", "jpeg_range": [50, 98], "prob": 0.04},
    {"type": "VideoCompression", "crf_range": [14, 37], "prob": 0.95},
]


def softened(frames: np.ndarray, seed: int) -> np.ndarray:
    sigma = np.random.default_rng(seed).uniform(*SOFT_SIGMAS)
    return np.array([[cv2.GaussianBlur(plane, (0, 0), sigma) for plane in frame] for frame in frames])


def compressed(frames: np.ndarray, scale: int, name: str) -> np.ndarray:
    """Return LQ for a clip (t, 3, h, w); its name chooses the degradations."""
    positions = range(len(frames))
    degraded = Degradations(DEGRADATIONS, scale=scale).degrade_whole(
        read=lambda position, _: frames[position],
        frames=[[position] for position in positions],
        size=(SIDE // scale, SIDE // scale),
        clip=name,
        keys=[f"{name}/{position}" for position in positions],
    )
    return np.stack([frame.lq for frame in degraded])


def in_colours_of(copies: list[np.ndarray], truth: np.ndarray, seed: int) -> np.ndarray:
    """Give each frame of GT the mean colour of its compressed copies.

    H.264 brightens these clips by up to a third of a level on average. A network would learn to darken every video.
    """
    pixels = (2, 3)
    colours = np.mean([copy.mean(pixels, keepdims=True) for copy in copies], axis=0)
    shifted = truth + (colours - truth.mean(pixels, keepdims=True))
    dither = np.random.default_rng(seed).random(truth.shape[-2:])  # plain rounding would lose such a small shift
    return (shifted + dither).clip(0, 255).astype(np.uint8)


def save_clip(frames: np.ndarray, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for position, frame in enumerate(frames[STORED_FRAMES]):
        _, png = cv2.imencode(".png", frame[::-1].transpose(1, 2, 0))  # twice as fast as Pillow
        (folder / f"{position:02d}.png").write_bytes(png.tobytes())


@functools.cache
def sources() -> MixedDataset:
    return MixedDataset(datasets=SOURCES, scale=max(SCALES))


def write_clip(number: int, index: int) -> None:
    """Write a sample of the sources as a clip. Its GT moves into place last, and so marks the clip as complete."""
    name = f"{number:04d}"
    truth = sources()[index, number]["gt"].numpy()
    if number % SOFT_EVERY == 0:
        truth = softened(truth, number)
    copies = [compressed(truth, scale, name) for scale in SCALES]
    for scale, copy in zip(SCALES, copies, strict=True):
        save_clip(copy, UNFINISHED / f"x{scale}" / name)
    partial = UNFINISHED / f"{name}.part"
    save_clip(in_colours_of(copies, truth, number), partial)
    partial.rename(UNFINISHED / "gt" / name)


def use_one_thread() -> None:
    torch.set_num_threads(1)
    cv2.setNumThreads(1)


def write_clips(count: int, processes: int) -> None:
    """Write the clips that an earlier call has not completed. They do not depend on the number of processes."""
    rng = np.random.default_rng(0)
    indices = [int(rng.integers(len(sources()))) for _ in range(count)]
    (UNFINISHED / "gt").mkdir(parents=True, exist_ok=True)
    missing = [number for number in range(count) if not (UNFINISHED / "gt" / f"{number:04d}").exists()]
    with ProcessPoolExecutor(processes, multiprocessing.get_context("spawn"), use_one_thread) as pool:
        written = pool.map(write_clip, missing, [indices[number] for number in missing])
        for _ in tqdm(written, initial=count - len(missing), total=count, unit="clip", disable=None):
            pass


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--clips", type=int, default=4000, help="number of clips (%(default)s)")
    parser.add_argument("--processes", type=int, default=2, help="each keeps the material in memory (%(default)s)")
    arguments = parser.parse_args()
    for name, value in vars(arguments).items():
        if value < 1:
            parser.error(f"--{name}: expected 1 or more, got {value}.")
    if FOLDER.exists():
        parser.exit(message=f"{FOLDER} exists. Remove it to compress the clips again.\n")
    if not Path("datasets/open").is_dir():
        parser.error("datasets/open is missing. Run scripts/open_material/prepare.py first.")
    write_clips(arguments.clips, arguments.processes)
    UNFINISHED.rename(FOLDER)
    print(f"wrote {FOLDER}")


if __name__ == "__main__":
    main()
