"""Compare weights for videos on whole frames of real clips, through the files that ``vsr restore`` reads and writes.

    python benchmarks/default_weights.py clips/ builtin_live_x4 basicvsr_reds4 --pictures out/

Each folder in the folder holds the GT frames of a clip. LQ is their bicubic reduction by four. The inputs are these
frames as they are, as H.264 at two rates, and at CRF 23 after noise or sharpening. Gains are in dB of RGB over Lanczos.
"""

import argparse
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import cv2
import numpy as np
from footage import compressed, frame_gains, resized
from PIL import Image

import vsr

SCALE = 4
NOISE = 5  # standard deviation, in levels of 255
CRFS = {"CRF 23": 23, "CRF 30": 30, "noisy": 23, "sharpened": 23}
INPUTS = (*CRFS, "clean")


def read(folder: Path, count: int) -> np.ndarray:
    files = sorted(file for file in folder.iterdir() if file.suffix in (".png", ".jpg"))
    return np.stack([Image.open(file).convert("RGB") for file in files[:count]])


def as_recorded(frames: np.ndarray, kind: str) -> np.ndarray:
    """Return frames (t, h, w, 3) with what a camera adds before it encodes them."""
    values = frames.astype(np.float32)
    if kind == "noisy":
        values += np.random.default_rng(0).normal(0, NOISE, frames.shape)
    if kind == "sharpened":
        values += values - np.stack([cv2.GaussianBlur(frame, (0, 0), 0.7) for frame in values])
    return values.round().clip(0, 255).astype(np.uint8)


def write_input(small: np.ndarray, kind: str, folder: Path) -> tuple[Path, np.ndarray]:
    """Return the path of an input, and the frames that it holds."""
    if kind in CRFS:
        return folder / "in.mp4", compressed(as_recorded(small, kind), CRFS[kind], folder / "in.mp4")
    (folder / "in").mkdir()
    for number, frame in enumerate(small):
        Image.fromarray(frame).save(folder / "in" / f"{number:04}.png")
    return folder / "in", small


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clips", type=Path)
    parser.add_argument("weights", nargs="+", help="names or files, for x4")
    parser.add_argument("--frames", type=int, default=20)
    parser.add_argument("--exact", action="store_true", help="measure the networks alone, without mixing or fading")
    parser.add_argument("--pictures", type=Path, help="folder for each middle frame: GT, Lanczos, and the columns")
    arguments = parser.parse_args()
    seconds = dict.fromkeys(arguments.weights, 0.0)
    print(f"| input | clip | {' | '.join(arguments.weights)} |\n{'|---' * (2 + len(seconds))}|")
    for kind in INPUTS:
        gains = defaultdict(list)
        for clip in sorted(arguments.clips.iterdir()):
            truth = read(clip, arguments.frames)
            height, width = (side // (2 * SCALE) * 2 * SCALE for side in truth.shape[1:3])  # H.264 needs even sides
            truth = truth[:, :height, :width]
            with tempfile.TemporaryDirectory() as folder:
                source, small = write_input(resized(truth, 1 / SCALE, Image.Resampling.BICUBIC), kind, Path(folder))
                results = [truth, resized(small, SCALE, Image.Resampling.LANCZOS)]
                for number, weights in enumerate(arguments.weights):
                    begun = time.process_time()
                    vsr.restore(weights, source, f"{folder}/{number}/%04d.png", exact=arguments.exact)
                    seconds[weights] += time.process_time() - begun
                    results.append(read(Path(folder, str(number)), len(truth)))
                    gains[weights].append(frame_gains(results[-1], results[1], truth).mean())
            print(f"| {kind} | {clip.name} | {' | '.join(f'{each[-1]:+.2f}' for each in gains.values())} |", flush=True)
            if arguments.pictures:
                arguments.pictures.mkdir(parents=True, exist_ok=True)
                row = np.hstack([frames[len(truth) // 2] for frames in results])
                Image.fromarray(row).save(arguments.pictures / f"{clip.name} {kind}.png")
        print(f"| {kind} | mean | {' | '.join(f'{np.mean(each):+.2f}' for each in gains.values())} |", flush=True)
    print("\nprocessor time: " + ", ".join(f"{weights} {total:.0f} s" for weights, total in seconds.items()))


if __name__ == "__main__":
    main()
