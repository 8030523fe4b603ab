"""Train the examples of docs/worked-examples.md briefly; as a script under torchrun, in two processes."""

import gc
import os
import shutil
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
from kit import ROOT, write_frames
from runs_in_parts import interrupted

from vsr.config import load_options
from vsr.engine.train import train
from vsr.processes import dist

FOLDER = ROOT / "examples" / "extending"
STEPS = 3
NAMES = ("without_gt", "truncated", "distilling", "all_in_one", "adapting")
_SMALLER = {"truncated": ("datasets.train.num_frame=3", "truncation.frames=2")}


def prepare(folder: Path) -> None:
    """Copy the examples into a folder, with the data that they name."""
    shutil.copytree(FOLDER, folder, dirs_exist_ok=True)
    for seed, part in enumerate(("train", "val")):
        for kind in ("photos", "noisy", "blurred"):
            write_frames(folder / kind / part, 3, (32, 32), seed=10 * seed)
        for file in (folder / "noisy" / part).iterdir():
            noise = np.random.default_rng(seed).normal(0, 10, (32, 32, 3))
            cv2.imwrite(str(file), (cv2.imread(str(file)) + noise).clip(0, 255).astype(np.uint8))
        for file in (folder / "blurred" / part).iterdir():
            cv2.imwrite(str(file), cv2.blur(cv2.imread(str(file)), (3, 3)))
        write_frames(folder / "clips" / part / "a", 4 if part == "train" else 2, (64, 64), seed=20 + seed)


def options_of(example: str, *overrides: str):
    sets = ("train", "val_noise", "val_blur") if example == "all_in_one" else ("train", "val")
    brief = [f"train.total_iter={STEPS}", "val.val_freq=2", "logger.print_freq=1", "logger.save_checkpoint_freq=1"]
    brief += ["logger.use_tb_logger=false", *(f"datasets.{key}.num_worker_per_gpu=0" for key in sets)]
    return load_options(f"{example}.yml", [*brief, *_SMALLER.get(example, ()), *overrides])


def train_whole_and_in_parts(example: str) -> None:
    """Train the runs 'whole', in one go, and 'parts', interrupted and resumed, in experiments/EXAMPLE."""
    if example == "distilling":
        train(options_of("teacher"))
    root = f"path.experiments_root=experiments/{example}"
    train(options_of(example, root, "name=whole"))
    parts = options_of(example, root, "name=parts")
    interrupted(pytest.MonkeyPatch(), parts, before=2)
    gc.collect()  # the traceback held what a new process would not have
    train(parts)


if __name__ == "__main__":
    os.chdir(sys.argv[1])
    sys.path.insert(0, sys.argv[1])
    for name in NAMES:
        train_whole_and_in_parts(name)
    dist.shutdown()
