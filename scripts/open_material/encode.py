"""Make compressed clips of datasets/open, after prepare.py: python scripts/open_material/encode.py

In training, a codec sees only the five frames of a window, and the first of them is a key frame. Real videos have few
key frames. So this script compresses longer clips. It writes gt, x2 and x4 below datasets/open_encoded, 2 MB a clip.
"""

import argparse
import shutil
from pathlib import Path

import cv2
import numpy as np
from PIL import Image
from prepare import SHOT_FRAMES, save

from vsr.data.degradations.pipeline import Degradations
from vsr.data.sets.mixed import MixedDataset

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
    for position, frame in enumerate(frames[STORED_FRAMES]):
        save(Image.fromarray(frame.transpose(1, 2, 0)), folder / f"{position:02d}.png")


def write_clips(folder: Path, count: int) -> None:
    sources = MixedDataset(datasets=SOURCES, scale=max(SCALES))
    rng = np.random.default_rng(0)
    for number in range(count):
        name = f"{number:04d}"
        index = int(rng.integers(len(sources)))
        truth = sources[index, number]["gt"].numpy()
        if number % SOFT_EVERY == 0:
            truth = softened(truth, number)
        copies = [compressed(truth, scale, name) for scale in SCALES]
        for scale, copy in zip(SCALES, copies, strict=True):
            save_clip(copy, folder / f"x{scale}" / name)
        save_clip(in_colours_of(copies, truth, number), folder / "gt" / name)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--clips", type=int, default=4000, help="number of clips (%(default)s)")
    count = parser.parse_args().clips
    if count < 1:
        parser.error(f"--clips: expected 1 or more, got {count}.")
    folder, unfinished = Path("datasets/open_encoded"), Path("datasets/open_encoded.part")
    if folder.exists():
        parser.exit(message=f"{folder} exists. Remove it to compress the clips again.\n")
    if not Path("datasets/open").is_dir():
        parser.error("datasets/open is missing. Run scripts/open_material/prepare.py first.")
    shutil.rmtree(unfinished, ignore_errors=True)
    write_clips(unfinished, count)
    unfinished.rename(folder)
    print(f"wrote {folder}")


if __name__ == "__main__":
    main()
