"""Train a network on the noisy clips of one folder, for a given processor time."""

import functools
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import torch

import vsr
from benchmarks.noisy_footage.footage import Frames, read_clip
from benchmarks.processor_time import timed_training
from vsr.runs.weights.load import load_network
from vsr.tools.new_recipe.noisy import ON_CPU, SAMPLES, new_network

TIMED_STEPS = 100


class Candidate(NamedTuple):
    """How a training differs from the one that `vsr recipes new --noisy` writes for a CPU.

    Attributes:
        network: Arguments of that MergeNet; with a type, another network.
        sample: The frames of a sample, with its targets.
        intervals: The distances that these frames may have in their clip.
    """

    network: dict[str, Any] = {}  # noqa: RUF012 (never changed)
    sample: int = SAMPLES[0]
    intervals: tuple[int, ...] = (1,)


WRITTEN = "MergeNet"
CANDIDATES = {
    WRITTEN: Candidate(),
    "LKVSR": Candidate({"type": "LKVSR", "num_feat": 32, "num_block": 4, "num_frame": 5, "scale": 1}),
    "a window of 5": Candidate({"num_frame": 5}, sample=7),
    "a window of 9": Candidate({"num_frame": 9}),
    "four targets": Candidate({"num_frame": 7}, sample=11),
    "intervals of 1 to 3": Candidate(intervals=(1, 2, 3)),
    "samples of 5": Candidate(sample=5),
    "without keep_detail": Candidate({"keep_detail": False}),
    "far motion": Candidate({"far_motion": True}),
}


class Run(NamedTuple):
    """One training on the clips of the folder ``noisy``. ``is_measured``: they come from a microscope."""

    candidate: Candidate
    noisy: Path
    seed: int = 0
    is_measured: bool = False

    @property
    def network(self) -> dict[str, Any]:
        if "type" in self.candidate.network:
            return self.candidate.network
        clips = [read_clip(clip) for clip in sorted(self.noisy.iterdir())]
        pairs = np.concatenate([clip[[0, 2]] for clip in clips])
        pictures = torch.from_numpy(pairs).permute(0, 3, 1, 2) / 255
        written = new_network(ON_CPU, pictures, len(clips[0]), [], is_measured=self.is_measured)
        return written.option | self.candidate.network


def option_file(run: Run, steps: int) -> dict[str, Any]:
    train_set = {
        "type": "VideoTrainDataset",
        "dataroot_gt": None,
        "dataroot_lq": str(run.noisy),
        "num_frame": run.candidate.sample,
        "interval_list": list(run.candidate.intervals),
        "gt_size": ON_CPU.crop,
        "batch_size_per_gpu": ON_CPU.batch,
        "cache_data": True,
        "num_worker_per_gpu": 0,  # one process, whose time is counted
    }
    train = {
        "total_iter": steps,
        "optim_g": {"type": "Muon", "lr": ON_CPU.rate, "weight_decay": 0.01},
        "scheduler": {"type": "LinearLR", "total_iter": steps},
        "warmup_iter": steps // 20,
    }
    return {
        "model_type": "NoisyVideoModel",
        "scale": 1,
        "manual_seed": run.seed,
        "network_g": run.network,
        "datasets": {"train": train_set},
        "train": train,
        "logger": {"print_freq": 100, "save_checkpoint_freq": steps, "use_tb_logger": False},
    }


def steps_in(minutes: float, run: Run) -> int:
    """Return how many steps take this processor time, by a short training."""
    seconds = timed_training(option_file(run, TIMED_STEPS)).seconds
    return int(round(60 * minutes * TIMED_STEPS / seconds, -1))


def train(run: Run, steps: int, models: Path) -> float:
    """Put the last weights into the folder ``models``; return the processor seconds of the steps."""
    return timed_training(option_file(run, steps), models).seconds


def denoiser(run: Run, checkpoint: Path) -> Callable[[Frames], Frames]:
    """Return a function that restores a clip as `vsr restore` does."""
    return functools.partial(vsr.restore, load_network(checkpoint, run.network))
