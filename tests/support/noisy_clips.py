"""A drifting texture with white noise, and an option file that trains NoisyVideoModel on it."""

from pathlib import Path

import cv2
import numpy as np
import torch

SIGMA = 0.05  # of the noise
OPTIONS = """
name: run
model_type: NoisyVideoModel
scale: 1
network_g: {type: LKVSR, num_feat: 8, num_block: 1, num_frame: 3, scale: 1}
datasets:
  train: {type: VideoTrainDataset, dataroot_lq: FOLDER/noisy, frames: [0, 6], num_frame: 5, gt_size: 32,
          dataroot_gt: null, batch_size_per_gpu: 2, num_worker_per_gpu: 0, cache_data: true}
  val: {type: VideoTestDataset, dataroot_lq: FOLDER/noisy, frames: [7, 11], num_frame: 5, num_worker_per_gpu: 0}
train: {total_iter: 2, optim_g: {type: Adam, lr: 1e-2}}
logger: {use_tb_logger: false, print_freq: 1}
path: {experiments_root: FOLDER/experiments, results_root: FOLDER/results}
"""


def scene(frames, shift=(0, 0), *, side=64, seed=0):
    """Return clean frames (t, 3, side, side). The camera moves by ``shift`` (x, y) pixels from frame to frame."""
    whole = side + frames * max(shift)
    coarse = np.random.default_rng(seed).uniform(0.2, 0.8, (whole // 6, whole // 6, 3)).astype(np.float32)
    texture = torch.from_numpy(cv2.resize(coarse, (whole, whole), interpolation=cv2.INTER_CUBIC)).permute(2, 0, 1)
    right, down = shift
    return torch.stack([texture[:, t * down :, t * right :][:, :side, :side] for t in range(frames)])


def with_noise(frames, sigma=SIGMA, *, seed=0):
    return frames + sigma * torch.randn(frames.shape, generator=torch.Generator().manual_seed(seed))


def write_run(folder: Path, *, shift=(1, 0), sigma=SIGMA) -> Path:
    """Write 12 clean and noisy frames, and the option file; return its path."""
    clean = scene(12, shift, side=32)
    for name, frames in {"clean": clean, "noisy": with_noise(clean, sigma)}.items():
        (folder / name / "a").mkdir(parents=True)
        for number, frame in enumerate((255 * frames).round().clamp(0, 255).byte()):
            cv2.imwrite(str(folder / name / "a" / f"{number:02d}.png"), frame.permute(1, 2, 0).numpy())
    file = folder / "run.yml"
    file.write_text(OPTIONS.replace("FOLDER", folder.as_posix()), encoding="utf-8")
    return file
