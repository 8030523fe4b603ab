"""Train a network on the noisy clips of one folder, for a given processor time."""

from pathlib import Path
from typing import Any, NamedTuple

import vsr
from benchmarks.noisy_footage.footage import CLEAN, Frames
from benchmarks.processor_time import timed_training
from vsr.interfaces import spec_of
from vsr.runs.weights.load import load_network
from vsr.weights.build import build_network

TIMED_STEPS = 100


class Candidate(NamedTuple):
    """A network with its settings. ``targets`` are the frames of a sample that the network does not see."""

    network: dict[str, Any]
    rate: float = 3e-3
    batch: int = 4
    crop: int = 48
    targets: int = 4

    @property
    def window(self) -> int:
        return spec_of(build_network(self.network)).num_frame or 1


def lkvsr(num_feat: int, num_block: int, num_frame: int = 5) -> dict[str, Any]:
    return {"type": "LKVSR", "num_feat": num_feat, "num_block": num_block, "num_frame": num_frame, "scale": 1}


EDVR = {"type": "EDVR", "num_feat": 16, "num_frame": 5, "deformable_groups": 2, "num_extract_block": 1}
EDVR |= {"num_reconstruct_block": 2, "hr_in": True, "with_predeblur": True, "with_tsa": False, "flow_guided": True}
CANDIDATES = {
    "LKVSR 16x3": Candidate(lkvsr(16, 3)),
    "LKVSR 32x4": Candidate(lkvsr(32, 4)),
    "LKVSR 32x4, rate 1e-3": Candidate(lkvsr(32, 4), rate=1e-3),
    "LKVSR 32x4, two targets": Candidate(lkvsr(32, 4), targets=2),
    "LKVSR 32x4, three frames": Candidate(lkvsr(32, 4, num_frame=3)),
    "LKVSR 32x8": Candidate(lkvsr(32, 8)),
    "EDVR": Candidate(EDVR, batch=2, crop=64),
    "QuickDeblur": Candidate({"type": "QuickDeblur", "num_feat": 48, "num_block": 4}, rate=2e-3, batch=2, crop=64),
    "LKVSR 32x4, rate 2e-3": Candidate(lkvsr(32, 4), rate=2e-3),
    "LKVSR 32x8, rate 2e-3": Candidate(lkvsr(32, 8), rate=2e-3),
}
WRITTEN = "LKVSR 32x4"  # by `vsr recipes new --noisy` on a CPU


def candidate_for(frames: int) -> Candidate:
    """Return the written network for a clip; one for three frames if the clip is shorter than a sample."""
    written = CANDIDATES[WRITTEN]
    if frames >= written.window + written.targets:
        return written
    return written._replace(network=written.network | {"num_frame": 3}, targets=2)


class Run(NamedTuple):
    """One training. With ``clean_targets`` it is the usual one, on the same noisy frames and their GT."""

    candidate: Candidate
    noisy: Path
    seed: int = 0
    clean_targets: bool = False


def option_file(run: Run, steps: int) -> dict[str, Any]:
    candidate = run.candidate
    train_set = {
        "type": "VideoTrainDataset",
        "dataroot_gt": None,
        "dataroot_lq": str(run.noisy),
        "num_frame": candidate.window + candidate.targets,
        "gt_size": candidate.crop,
        "batch_size_per_gpu": candidate.batch,
        "cache_data": True,
        "num_worker_per_gpu": 0,  # one process, whose time is counted
    }
    train = {
        "total_iter": steps,
        "optim_g": {"type": "Muon", "lr": candidate.rate, "weight_decay": 0.01},
        "scheduler": {"type": "LinearLR", "total_iter": steps},
        "warmup_iter": steps // 20,
    }
    if run.clean_targets:
        train_set |= {"dataroot_gt": str(run.noisy.with_name(CLEAN)), "num_frame": candidate.window}
        train["losses"] = {"pixel": {"type": "MSELoss"}}
    return {
        "model_type": "VideoModel" if run.clean_targets else "NoisyVideoModel",
        "scale": 1,
        "manual_seed": run.seed,
        "network_g": candidate.network,
        "datasets": {"train": train_set},
        "train": train,
        "logger": {"print_freq": 100, "save_checkpoint_freq": steps // 5, "use_tb_logger": False},
    }


def steps_in(minutes: float, run: Run) -> int:
    """Return how many steps take this processor time, by a short training."""
    seconds = timed_training(option_file(run, TIMED_STEPS)).seconds
    return int(round(60 * minutes * TIMED_STEPS / seconds, -1))


def train(run: Run, steps: int, models: Path) -> float:
    """Put five checkpoints into the folder ``models``; return the processor seconds of the steps."""
    return timed_training(option_file(run, steps), models).seconds


def denoised(run: Run, checkpoint: Path, frames: Frames) -> Frames:
    """Restore a clip as `vsr restore` does."""
    return vsr.restore(load_network(checkpoint, run.candidate.network), frames)
