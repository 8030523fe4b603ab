"""Compare weights of one scale on compressed live action.

    python benchmarks/live_action.py clips/ builtin_x2 builtin_live_x2 other.onnx --pictures out/

The folder holds videos, or folders of frames. GT is the first 30 frames, halved to hide their compression. LQ is its
bicubic reduction, encoded whole by libx264 at four rates. The networks get a square from the middle. An ONNX model
must take single pictures, and must not come first.

Gains are in dB of RGB over Lanczos. Flicker is the RMS change of the error from frame to frame, as a multiple of that
of Lanczos. The shift is the largest change of a channel's mean in the flat areas of LQ, in levels of 255.
"""

import argparse
import functools
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
import torch
from footage import as_bytes, film, flicker_of, frame_gains, middle, resized
from PIL import Image

import vsr
from vsr.data.degradations.video_compression import through

CRFS = (18, 23, 28, 35)
FRAMES = 30
SIDE = 192  # of the square, in pixels of GT
FLAT_SHARE = 0.2  # of the pixels count as flat


class Score(NamedTuple):
    gain: float
    worst_frame: float
    flicker: float
    shift: float


def truth_of(clip: Path) -> np.ndarray:
    if clip.is_dir():
        frames = np.stack([Image.open(file).convert("RGB") for file in sorted(clip.iterdir())[:FRAMES]])
    else:
        frames = film(str(clip), FRAMES)
    height, width = (side // 16 * 16 for side in frames.shape[1:3])
    return resized(frames[:, :height, :width], 1 / 2, Image.Resampling.BICUBIC)


def restorer(weights: str) -> Callable[[np.ndarray], np.ndarray]:
    if not weights.endswith(".onnx"):
        return functools.partial(vsr.restore, vsr.load_network(weights))
    import onnxruntime

    settings = onnxruntime.SessionOptions()
    settings.intra_op_num_threads = torch.get_num_threads()
    session = onnxruntime.InferenceSession(weights, settings)

    def restore(frames: np.ndarray) -> np.ndarray:
        pictures = frames.transpose(0, 3, 1, 2) / np.float32(255)
        results = [session.run(None, {session.get_inputs()[0].name: picture[None]})[0] for picture in pictures]
        return as_bytes(torch.from_numpy(np.concatenate(results)))

    return restore


def score(restored: np.ndarray, plain: np.ndarray, truth: np.ndarray) -> Score:
    """Compare restored frames (t, h, w, 3) with those of Lanczos."""
    gains = frame_gains(restored, plain, truth)
    contrast = np.stack([cv2.morphologyEx(frame, cv2.MORPH_GRADIENT, np.ones((9, 9))).max(2) for frame in plain])
    is_flat = contrast <= np.quantile(contrast, FLAT_SHARE)
    shift = np.abs((restored.astype(np.float32) - plain)[is_flat].mean(0)).max()
    return Score(gains.mean(), gains.min(), flicker_of(restored, plain, truth), shift)


def print_summary(weights: str, scores: list[Score], clips: list[Path]) -> None:
    gain, worst_frame, flicker, shift = np.array(scores).T.reshape(-1, len(clips), len(CRFS))
    print(f"{weights}: gain {gain.mean():.3f}; worst clip {gain.min():.2f}, worst frame {worst_frame.min():.2f}")
    print("  by CRF:", ", ".join(f"{crf}: {mean:.2f}" for crf, mean in zip(CRFS, gain.mean(0), strict=True)))
    print("  by clip:", ", ".join(f"{clip.stem} {mean:.2f}" for clip, mean in zip(clips, gain.mean(1), strict=True)))
    print(f"  flicker {flicker.mean():.3f}, at most {flicker.max():.3f}")
    print(f"  shift {shift.mean():.2f}, at most {shift.max():.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clips", type=Path)
    parser.add_argument("weights", nargs="+", help="names, checkpoints, run folders or ONNX models")
    parser.add_argument("--pictures", type=Path, help="folder for each middle frame: Lanczos, the weights, and GT")
    arguments = parser.parse_args()
    scale = vsr.load_network(arguments.weights[0]).scale
    restorers = {weights: restorer(weights) for weights in arguments.weights}
    scores: dict[str, list[Score]] = {weights: [] for weights in restorers}
    clips = sorted(arguments.clips.iterdir())
    for clip in clips:
        whole = truth_of(clip)
        reduced = list(resized(whole, 1 / scale, Image.Resampling.BICUBIC))
        for crf in CRFS:
            decoded = through("libx264", reduced, {"crf": str(crf)}, stage=clip.name)
            truth, small = middle(whole, np.stack(decoded).astype(np.uint8), SIDE // scale)
            plain = resized(small, scale, Image.Resampling.LANCZOS)
            results = {weights: restore(small) for weights, restore in restorers.items()}
            for weights, restored in results.items():
                scores[weights].append(score(restored, plain, truth))
            if arguments.pictures:
                arguments.pictures.mkdir(parents=True, exist_ok=True)
                row = np.hstack([frames[len(frames) // 2] for frames in (plain, *results.values(), truth)])
                Image.fromarray(row).save(arguments.pictures / f"{clip.stem}_{crf}.png")
    for weights, of_weights in scores.items():
        print_summary(weights, of_weights, clips)


if __name__ == "__main__":
    main()
