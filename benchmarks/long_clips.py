"""Peak resident memory of ``vsr restore`` and ``vsr test`` for 40 and for 400 frames. Goal: within 5 %.

python benchmarks/long_clips.py                       EDVR and BasicVSR with 64 channels and one block, 160x90
python benchmarks/long_clips.py --networks BasicVSR --commands restore --size 320 180

Each command runs in a process of its own, on Linux or macOS. The number of blocks changes the time, not the growth.
Both compute in float32. In bfloat16, which a CPU with AMX would choose, the peak settles about 10 % above that of 40.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import torch
import yaml
from restore import write_clip

import vsr

NETWORKS = {
    "EDVR": {"type": "EDVR", "num_frame": 3, "num_extract_block": 1, "num_reconstruct_block": 1, "with_tsa": False},
    "BasicVSR": {"type": "BasicVSR", "num_block": 1},
}
# A child inherits the peak of its parent, so a small process stands between this one and the command.
PEAK = (
    "import resource, subprocess, sys; subprocess.run(sys.argv[1:], check=True, stdout=sys.stderr); "
    "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
)


def peak(folder: Path, *arguments: str) -> float:
    """Run ``vsr`` in a folder; return its peak resident memory in MB."""
    command = [sys.executable, "-c", PEAK, sys.executable, "-m", "vsr", *arguments]
    root = {"PYTHONPATH": str(Path(vsr.__file__).parent.parent)}
    done = subprocess.run(command, cwd=folder, env=os.environ | root, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(done.stderr)
    return int(done.stdout) * (1 if sys.platform == "darwin" else 1024) / 1e6


def measure(command: str, network: dict, size: tuple[int, int], frames: int) -> float:
    """Return the peak in MB of 'restore' or 'test' for LQ frames of this width and height."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        torch.manual_seed(0)
        torch.save({"params": vsr.build_network(network).state_dict()}, folder / "net.pth")
        if command == "restore":
            write_clip(folder / "in.mp4", size, frames)
            return peak(folder, "restore", "in.mp4", "out.mp4", "--weights", "net.pth", "--precision", "float32")
        write_clip(folder / "gt.mp4", (4 * size[0], 4 * size[1]), frames)
        options = {
            "name": "long",
            "model_type": "VideoModel",
            "scale": 4,
            "datasets": {"test": {"type": "VideoRecurrentTestDataset", "dataroot_gt": "gt.mp4"}},
            "network_g": network,
            "path": {"pretrain_network_g": "net.pth"},
            "val": {"chunk": 30, "metrics": {"psnr": {"type": "calculate_psnr"}}},
        }
        (folder / "test.yml").write_text(yaml.safe_dump(options), encoding="utf-8")
        return peak(folder, "test", "-opt", "test.yml")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--networks", nargs="+", choices=NETWORKS, default=list(NETWORKS))
    parser.add_argument("--commands", nargs="+", choices=["restore", "test"], default=["restore", "test"])
    parser.add_argument("--size", nargs=2, type=int, default=[160, 90], metavar=("WIDTH", "HEIGHT"))
    given = parser.parse_args()
    for name in given.networks:
        for command in given.commands:
            short, long = (measure(command, NETWORKS[name], tuple(given.size), frames) for frames in (40, 400))
            print(f"{name}, vsr {command}: {short:.0f} MB, {long:.0f} MB: {long / short - 1:+.1%}", flush=True)


if __name__ == "__main__":
    main()
