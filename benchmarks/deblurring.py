"""What deblurring weights gain on each kind of blur.

python benchmarks/deblurring.py experiments/mine --clips experiments/default_network/davis/test

Each folder in --clips has the frames of a sharp clip; benchmarks/default_network.py writes such folders. A line has
another direction in each clip, and is the same in all its frames. Gains are in dB of RGB above the input: the mean of
the clips, and the worst one.
"""

import argparse
import statistics
from pathlib import Path

import cv2
import numpy as np

import vsr
from vsr.data import degrade
from vsr.media.images import read_image


def line(length: int, gamma: float = 2.2) -> dict:
    return {"type": "MotionBlur", "length": [length, length], "bend": 0, "shake": [0, 0], "gamma": gamma}


BLURS = {
    "line of 9 pixels": [line(9)],
    "line of 15 pixels": [line(15)],
    "line of 9 pixels, not in linear light": [line(9, gamma=1)],
    "line of 15 pixels, not in linear light": [line(15, gamma=1)],
    "line of 9 pixels, then H.264 at CRF 23": [line(9), {"type": "VideoCompression", "crf_range": [23, 23]}],
    "another curved path in each frame": [{"type": "MotionBlur", "shake": [1, 1]}],
    "Gaussian of 1.5 pixels": [{"type": "GaussianBlur", "sigma": [1.5, 1.5]}],
}


def gain(network: object, clip: np.ndarray, stages: list[dict], seed: int) -> float:
    blurred = degrade(clip, stages, seed=seed)["lq"]
    frames = zip(vsr.restore(network, blurred), blurred, clip, strict=True)
    return statistics.fmean(cv2.PSNR(restored, gt) - cv2.PSNR(lq, gt) for restored, lq, gt in frames)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("weights", nargs="+")
    parser.add_argument("--clips", type=Path, required=True)
    given = parser.parse_args()
    networks = [vsr.load_network(weights) for weights in given.weights]
    folders = sorted(given.clips.iterdir())
    clips = [np.stack([read_image(file) for file in sorted(folder.iterdir())]) for folder in folders]
    print(f"| blur | {' | '.join(given.weights)} |\n|---|{'---:|' * len(networks)}")
    for name, stages in BLURS.items():
        cells = []
        for network in networks:
            gains = [gain(network, clip, stages, seed) for seed, clip in enumerate(clips)]
            cells.append(f"{statistics.fmean(gains):+.2f}; {min(gains):+.2f}")
        print(f"| {name} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
