"""Run folders as training leaves them, written by hand: a few lines of a log, options, pictures."""

import csv
import json
from collections.abc import Mapping, Sequence
from pathlib import Path

import cv2
import numpy as np

OPTIONS = """\
name: {name}
model_type: VideoModel
datasets: {{train: {{batch_size_per_gpu: 4}}, val: {{name: Set}}}}
train:
  total_iter: 30
  losses: {{pixel: {{type: {loss}}}}}
val: {{metrics: {{psnr: {{type: calculate_psnr, crop_border: 2}}}}}}
"""


def write_run(
    root: Path, psnr: Sequence[float], *, loss: str = "L1Loss", frames: Mapping[str, float] | None = None, grey: int = 0
) -> Path:
    """Write a run that validated every 10 steps; ``frames`` are the values of the newest validation, with pictures."""
    root.mkdir(parents=True)
    (root / "options.yml").write_text(OPTIONS.format(name=root.name, loss=loss), encoding="utf-8")
    lines = []
    for number, value in enumerate(psnr, start=1):
        step = 10 * number
        lines.append({"step": step, "lr": 0.001, "pixel": 1 / step, "total": 1 / step, "time": 3.6, "samples": 8})
        lines.append({"step": step, "val": "Set", "psnr": value})
    (root / "log.jsonl").write_text("".join(f"{json.dumps(line)}\n" for line in lines), encoding="utf-8")
    if frames:
        write_frames(root / "validation", frames)
        for key in frames:
            picture = root / "visualization" / "Set" / str(10 * len(psnr)) / f"{key}.png"
            picture.parent.mkdir(parents=True, exist_ok=True)
            cv2.imwrite(str(picture), np.full((40, 60, 3), grey, np.uint8))
    return root


def write_frames(folder: Path, frames: Mapping[str, float], seconds: float = 0.5) -> None:
    """Write the values of each frame of the set 'Set', as a test or a validation does."""
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "Set.csv").open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(["key", "clip", "frame", "psnr", "bicubic psnr", "fingerprint"])
        for key, value in frames.items():
            writer.writerow([key, *key.rpartition("/")[::2], value, 20.0, "abc"])
    about = {"step": 30, "definitions": {"psnr": "PSNR, RGB, crop 2"}, "higher_is_better": {"psnr": True}}
    about |= {"totals": "clips", "seconds": {"Set": seconds}, "device": "CPU"}
    (folder / "measured.json").write_text(json.dumps(about), encoding="utf-8")
