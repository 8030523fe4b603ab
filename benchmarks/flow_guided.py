"""What ``network_g.flow_guided`` gains over no alignment in short runs, and how exact its flow is.

python benchmarks/flow_guided.py flow                       the flow alone, against LKVSR's; seconds
python benchmarks/flow_guided.py study --seeds 0 1 2        the memory study's option file
python benchmarks/flow_guided.py pans                       the same network on faster pans, with cuts in the test
python benchmarks/flow_guided.py edvr_m                     EDVR-M's channels and blocks, 300 steps on those pans

Run it from the root of the clone. All frames have noise of 20 levels. A clip of pans has three frames of 32 x 32 LQ
pixels, so its end frames have a neighbour twice as far; 'pans_5' moves by up to 5 LQ pixels a frame along each axis.
In 'cuts' each frame is from another place. Finished runs in experiments/ are kept.
Goals: +0.6 dB in the study, +0.5 dB on pans_5.
"""

import argparse
import statistics
import sys
import time
from collections.abc import Iterable
from pathlib import Path

import numpy as np
import torch
from torch import Tensor

import vsr
from vsr.archs.lkvsr import LKVSR
from vsr.archs.matching_flow import matching_flow
from vsr.data import degrade
from vsr.engine.train import train
from vsr.runs.folder import read_log

STUDIES = Path(__file__).parents[1] / "examples" / "studies"
sys.path.insert(0, str(STUDIES))
from material import photos_by_part, save, write_material  # noqa: E402

PANS = Path("datasets/pans")
SCALE, SIDE = 4, 128  # the side is that of GT
TESTS = {"pans_5": 5, "pans_10": 10, "still": 0, "cuts": None}  # LQ pixels a frame
NOISY = "[{type: Resize}, {type: Noise, noise_range: [20, 20], gaussian_noise_prob: 1, gray_noise_prob: 0}]"
VARIANTS = {
    "not_aligned": [],
    "pcd": ["network_g.with_pcd=true"],
    "guided": ["network_g.with_pcd=true", "network_g.flow_guided=true"],
}
EDVR_M = [
    "network_g.num_feat=64", "network_g.deformable_groups=8", "network_g.num_extract_block=5",
    "network_g.num_reconstruct_block=10", "datasets.train.gt_size=64", "train.optim_g.lr=4e-3",
    "train.total_iter=300", "train.scheduler.total_iter=300",
]  # fmt: skip


def pan(photo: np.ndarray, step: np.ndarray, side: int, rng: np.random.Generator) -> list[np.ndarray]:
    """Return three square frames of a camera that moves by ``step`` (y, x) GT pixels a frame."""
    middle = rng.integers(abs(step), np.array(photo.shape[:2]) - side - abs(step) + 1)
    return [photo[y : y + side, x : x + side] for y, x in (middle - step, middle, middle + step)]


def write_pans(folder: Path, photos: list[np.ndarray], count: int, speed: int | None) -> None:
    """Write clips that move by up to ``speed`` LQ pixels along each axis; None: a cut after each frame."""
    rng = np.random.default_rng(0)
    for number in range(count):
        photo = photos[number % len(photos)]
        if speed is None:
            frames = [pan(photos[(number + i) % len(photos)], np.zeros(2, int), SIDE, rng)[0] for i in range(3)]
        else:
            frames = pan(photo, rng.integers(-SCALE * speed, SCALE * speed + 1, 2), SIDE, rng)
        for position, frame in enumerate(frames):
            save(folder / f"{number:03d}/{position}.png", frame)


def on_pans(part: str, tests: Iterable[str] = TESTS) -> list[str]:
    """Write the pans, and return the overrides that train on them and test on these sets of ``part``."""
    photos = {name: list(each.values()) for name, each in photos_by_part().items()}
    if not (PANS / part).exists():
        write_pans(PANS / "train", photos["train"], 480, TESTS["pans_5"])
        for name, speed in TESTS.items():
            write_pans(PANS / part / name, photos[part], 24, speed)
    overrides = [f"datasets.train.dataroot_gt={PANS}/train", "datasets.train.gt_size=96"]
    for number, name in enumerate(tests, 1):
        key = "val" if number == 1 else f"val_{number}"
        source = f"name: {name}, type: VideoTestDataset, dataroot_gt: {PANS / part / name}"
        overrides.append(f"datasets.{key}={{{source}, degradations: {NOISY}, num_frame: 3, num_worker_per_gpu: 0}}")
    return overrides


def trained(name: str, overrides: list[str]) -> dict[str, float]:
    """Train the memory study's file with these changes; return the last PSNR of each set."""
    overrides = [f"name={name}", "val.val_freq=1000", *overrides]
    began = time.process_time()
    train(vsr.load_options(STUDIES / "memory" / "options.yml", overrides))
    log = read_log(Path("experiments") / name / "log.jsonl")
    psnr = {entry["val"]: entry["psnr"] for entry in log if "val" in entry}
    print(f"{name}: {time.process_time() - began:.0f} s of processor time, {psnr}", flush=True)
    return psnr


def compare(arguments: argparse.Namespace) -> None:
    """Print the mean PSNR of each variant on each set, and its gain over the first variant."""
    if arguments.task == "study":
        write_material()
        overrides = [f"datasets.val.dataroot_gt=datasets/studies/clips/{arguments.part}"]
    elif arguments.task == "pans":
        overrides = on_pans(arguments.part)
    else:
        overrides = on_pans(arguments.part, ["pans_5"]) + EDVR_M
    results = {
        variant: [
            trained(
                f"{arguments.task}_{arguments.part}_{variant}_{seed}",
                [*overrides, *VARIANTS[variant], f"manual_seed={seed}"],
            )
            for seed in arguments.seeds
        ]
        for variant in arguments.variants
    }
    for name in results[arguments.variants[0]][0]:
        means = {variant: statistics.mean(run[name] for run in runs) for variant, runs in results.items()}
        first = means[arguments.variants[0]]
        print(
            f"{name:8}", *(f"{variant} {mean:.2f} ({mean - first:+.2f})" for variant, mean in means.items()), sep="  "
        )


def noisy_lq(frames: list[np.ndarray], rng: np.random.Generator) -> Tensor:
    """Return the frames (t, 3, h, w), reduced, with noise of 20 levels."""
    small = np.stack([degrade(frame.copy(), [{"type": "Resize"}], scale=SCALE)["lq"] for frame in frames])
    noisy = (small + rng.normal(0, 20, small.shape)).clip(0, 255) / 255
    return torch.from_numpy(noisy).float().permute(0, 3, 1, 2)


def flow_errors(part: str) -> None:
    """Print the mean end-point error of both flows, in LQ pixels, by the side of the crop and the length of the pan."""
    photos = list(photos_by_part()[part].values())
    rng = np.random.default_rng(0)
    lkvsr = LKVSR(num_frame=3)
    print("side  motion  LKVSR  matching")
    for side, length in ((16, 2), (16, 5), (24, 2), (24, 5), (24, 10), (32, 5), (32, 10), (32, 14)):
        angles = rng.uniform(0, 2 * np.pi, 48)
        steps = np.rint(SCALE * length * np.stack((np.sin(angles), np.cos(angles)), 1)).astype(int)
        clips = [pan(photos[i % len(photos)], step, SCALE * side, rng) for i, step in enumerate(steps)]
        x = torch.stack([noisy_lq(clip, rng) for clip in clips])
        true = torch.from_numpy(steps / SCALE).flip(1)[..., None, None]  # from the middle frame to the first
        pyramid = [level.unflatten(0, x.shape[:2]) for level in lkvsr.extract(x.flatten(0, 1))]
        flows = lkvsr.flows(pyramid[1:])[::2], matching_flow(x[:, 1], x[:, 0])
        print(f"{side:4}  {length:6}", *(f"{(flow - true).norm(dim=1).mean():6.2f}" for flow in flows))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("task", choices=("flow", "study", "pans", "edvr_m"))
    parser.add_argument("--variants", nargs="+", choices=VARIANTS, default=["not_aligned", "guided"])
    parser.add_argument("--seeds", nargs="+", type=int, default=[0])
    parser.add_argument("--part", choices=("test", "tune"), default="test", help="the photos to measure on")
    arguments = parser.parse_args()
    if arguments.task == "flow":
        flow_errors(arguments.part)
    else:
        compare(arguments)


if __name__ == "__main__":
    main()
