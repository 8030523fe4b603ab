"""Whether the network waits during a validation: time, launches and memory, beside another version of vsr.

    git worktree add ../vsr-0.4.0 v0.4.0
    python benchmarks/validation.py --other ../vsr-0.4.0 [time] [launches] [memory]

time: a stand-in network sleeps as long as PSNR and SSIM of its 720p frame take, as a CPU does while a GPU works.
launches: the HumanEva recipe of MemoryPrediction on the simulated device. A count is no time.
memory: the peak of a process that measures and saves 20 frames of 720p, and 200.
"""

import argparse
import json
import logging
import os
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from vsr.utils.allocator import SETTINGS as ALLOCATOR

ROOT = Path(__file__).parent.parent
RECIPE = "train/MemoryPrediction/unet_spatial_weight_pixsim_humaneva"
FRAMES = 40
ROUNDS = 3


def write_frames(folder: Path, count: int, width: int, height: int) -> None:
    """Write a smooth random picture, and ``count - 1`` links to it."""
    folder.mkdir(parents=True)
    noise = np.random.default_rng(0).integers(256, size=(height // 8, width // 8, 3), dtype=np.uint8)
    cv2.imwrite(str(folder / "0000.png"), cv2.resize(noise, (width, height)))
    for index in range(1, count):
        os.link(folder / "0000.png", folder / f"{index:04d}.png")


def validation_of(options: Any, device: str = "cpu") -> Any:
    """Return a function that validates once."""
    import torch

    import vsr
    from vsr.engine.evaluation.evaluate import evaluate
    from vsr.engine.evaluation.frame_pictures import frame_writer
    from vsr.engine.evaluation.methods import network_of
    from vsr.engine.evaluation.sets import LoadedSet

    model = vsr.build_model(options, torch.device(device), train=False)
    part = LoadedSet("val", options)
    save = frame_writer(Path("saved"), None, part) if options.val.save_img else None
    return lambda: evaluate(network_of(model), part, save)


def of_720p(count: int, seconds: float, *, save: bool) -> Any:
    """Return the validation of a network that enlarges to 720p, and takes ``seconds`` without using the CPU."""
    import torch

    import vsr

    @vsr.registry.NETWORKS.register
    class Sleeping(torch.nn.Module):
        scale = 4

        def __init__(self) -> None:
            super().__init__()
            self.unused = torch.nn.Parameter(torch.zeros(1))

        def forward(self, x: torch.Tensor) -> torch.Tensor:
            time.sleep(seconds)
            return torch.nn.functional.interpolate(x, scale_factor=4.0)

    write_frames(Path("gt"), count, 1280, 720)
    write_frames(Path("lq"), count, 320, 180)
    section = {"type": "PairedImageDataset", "dataroot_gt": "gt", "dataroot_lq": "lq", "num_worker_per_gpu": 1}
    metrics = {"psnr": {"type": "calculate_psnr"}, "ssim": {"type": "calculate_ssim"}}
    options = {"name": "x", "model_type": "ImageModel", "scale": 4, "network_g": {"type": "Sleeping"}}
    return validation_of(
        vsr.load_options(options | {"datasets": {"val": section}, "val": {"metrics": metrics, "save_img": save}})
    )


def metric_seconds() -> float:
    """Return the time of PSNR and SSIM for one frame of 720p."""
    import vsr

    frames = np.random.default_rng(0).integers(256, size=(2, 720, 1280, 3), dtype=np.uint8)
    metrics = [vsr.metrics.build({"type": name}) for name in ("calculate_psnr", "calculate_ssim")]
    return min(timed(lambda: [metric.measure(*frames) for metric in metrics]) for _ in range(10))


def timed(work: Any) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def launches() -> list[int]:
    """Return the launches of the first validation, which also measures the baselines, and of a later one."""
    sys.path.append(str(ROOT / "tests" / "support"))
    import second_device

    device = second_device.install()
    import vsr

    write_frames(Path("HumanEva/image/S1_Box_1_(C1)"), 800, 64, 64)
    Path("HumanEva/val_list.csv").write_text("clip\nS1/Box_1_(C1)\n", encoding="utf-8")
    changes = {"dataroot": "HumanEva", "samples_per_clip": 128, "num_worker_per_gpu": 0}
    validate = validation_of(vsr.load_options(RECIPE, {"datasets.val": changes}), "cuda")
    found = []
    for _ in range(2):
        with device.counting() as counts:
            validate()
        found.append(counts.launches.total())
    return found


def measure(part: str, number: float) -> Any:
    """Measure one part, in a process of the version under test."""
    logging.disable(logging.WARNING)
    cv2.setNumThreads(1)
    if part == "metrics":
        return metric_seconds()
    if part == "time":
        validate = of_720p(FRAMES, number, save=False)
        return min(timed(validate) for _ in range(ROUNDS))
    if part == "memory":
        of_720p(int(number), 0, save=True)()
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e3
    return launches()


def in_process(version: Path, part: str, number: float = 0) -> Any:
    tuned = ":".join(f"glibc.malloc.{name}={value}" for name, value in ALLOCATOR.items())  # as `vsr test` starts
    environment = os.environ | {"PYTHONPATH": str(version.resolve()), "OMP_NUM_THREADS": "1", "GLIBC_TUNABLES": tuned}
    command = [sys.executable, str(Path(__file__).resolve()), "--measure", part, str(number)]
    with tempfile.TemporaryDirectory() as folder:
        printed = subprocess.run(command, cwd=folder, env=environment, stdout=subprocess.PIPE, check=True).stdout
    return json.loads(printed)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", default=["time", "launches", "memory"])
    parser.add_argument("--other", type=Path, help="the folder of the version to compare with")
    parser.add_argument("--measure", nargs=2, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.measure:
        print(json.dumps(measure(given.measure[0], float(given.measure[1]))), flush=True)
        os._exit(0)  # the simulated device cannot be shut down
    if given.other is None:
        parser.error("--other: expected the folder of another version, got none.")

    versions = (given.other, ROOT)
    if "time" in given.parts:
        seconds = in_process(ROOT, "metrics")
        other, own = (in_process(version, "time", seconds) for version in versions)
        print(f"{FRAMES} frames of {1000 * seconds:.0f} ms: {own:.2f} s against {other:.2f} s, {own / other:.2f}")
    if "launches" in given.parts:
        counts = [in_process(version, "launches") for version in versions]
        for name, other, own in zip(("first", "later"), *counts, strict=True):
            print(f"launches of a {name} validation of 128 samples: {own:,} against {other:,}, {own / other:.3f}")
    if "memory" in given.parts:
        for count in (20, 200):
            other, own = (in_process(version, "memory", count) for version in versions)
            print(f"peak for {count} frames: {own:.0f} MB against {other:.0f} MB")


if __name__ == "__main__":
    main()
