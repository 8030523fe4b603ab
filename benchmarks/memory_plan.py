"""Compare the plan for the memory with what restoring takes, on the simulated GPU and on its host.

    python benchmarks/memory_plan.py [NAME ...]

Frames and memories are about a sixteenth of real ones: 270x480 on 0.5 GB stands for 1080p on 8 GB. The simulated device
has no workspaces and no fragmentation. The exit status is 1 if a row runs out of memory, or exceeds the host's.
"""

import gc
import itertools
import logging
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import torch

sys.path.insert(0, str(Path(__file__).parent))

import gpu_counts
import second_device

import vsr
from vsr.inference import Runner, Settings, Tiling
from vsr.inference.complexity import LiveTensors
from vsr.ops.warp import PAIR_PIXELS
from vsr.utils.memory import free_memory


@dataclass(frozen=True)
class Grid:
    network: dict[str, Any]
    frames: int
    sizes: list[tuple[int, int]]
    cards: list[float]  # GB
    hosts: list[float]
    precision: Any = "float32"
    self_ensemble: bool = False


NAFNET = {"type": "NAFNet", "width": 32, "enc_blk_nums": [1] * 4, "middle_blk_num": 6, "dec_blk_nums": [1] * 4}
EDSR = {"type": "EDSR", "num_feat": 32, "num_block": 1, "upscale": 4}
BASICVSR = {"type": "BasicVSR", "num_block": 0}
GRIDS = {
    "BasicVSR": Grid(BASICVSR, 44, [(270, 480)], [0.5, 0.75, 1.5], [0.3, 1.3]),
    "BasicVSR-float16": Grid(BASICVSR, 44, [(270, 480)], [0.5], [0.5], "float16"),
    "BasicVSR++": Grid({"type": "BasicVSRPlusPlus", "num_blocks": 1}, 24, [(180, 320)], [1.0], [0.5, 2.0]),
    "EDVR": Grid({"type": "EDVR", "num_extract_block": 1, "num_reconstruct_block": 1}, 5, [(272, 480)], [0.5, 2], [1]),
    "NAFNet-float16": Grid(NAFNET, 1, [(360, 640), (720, 1280)], [0.5, 2.0], [1.0], "float16"),
    "EDSR-self-ensemble": Grid(EDSR, 1, [(540, 960)], [0.2, 0.6], [0.1, 1.0], self_ensemble=True),
}


class Frames:
    def __init__(self, count: int, size: tuple[int, int]) -> None:
        self.count = count
        self.size = size

    def __len__(self) -> int:
        return self.count

    def read(self, first: int, stop: int) -> Iterator[torch.Tensor]:
        return (torch.empty(3, *self.size, dtype=torch.uint8, device="cuda") for _ in range(first, stop))


class Lines(logging.Handler):
    """Keeps the planner's lines. The peak of the device starts again with the plan, after the trials."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(record.getMessage())
        torch.cuda.reset_peak_memory_stats()


def measure(device: Any, grid: Grid, size: tuple[int, int], card: float, host: float) -> tuple[str, bool]:
    gc.collect()
    device.capacity = 2**50
    network = vsr.build_network(grid.network).cuda()
    weights = device.allocated
    device.capacity = weights + int(card * 1e9)
    settings = Settings(tiling=Tiling(shrink=True), precision=grid.precision, self_ensemble=grid.self_ensemble)
    runner = Runner(network, settings)
    planner = runner._planner
    log = Lines()
    with (
        mock.patch.object(logging.getLogger("vsr.inference.plan"), "handlers", [log]),
        mock.patch("vsr.inference.plan.free_memory", lambda on: free_memory(on) if on.type == "cuda" else host * 1e9),
        mock.patch.object(planner, "_log_plan", wraps=planner._log_plan) as log_plan,
        LiveTensors(torch.device("cpu")) as on_host,
    ):
        for _ in runner.segment(Frames(grid.frames, size), 0, grid.frames):
            pass
    [decision] = planner._decisions.values()
    need = planner._need(log_plan.call_args.args[1], decision.estimate)
    way = re.sub(r".*restoring them |: about.*", "", log.lines[0])
    line = (
        f"{size[1]}x{size[0]}: device {(device.peak - weights) / 1e9:.2f} GB, planned {need.device / 1e9:.2f}, free "
        f"{card}; host {on_host.peak / 1e9:.2f}, planned {need.host / 1e9:.2f}, free {host}; {way}"
    )
    ran_out = any("not enough memory" in text for text in log.lines)
    return line, not ran_out and on_host.peak <= host * 1e9


def main() -> int:
    if reason := second_device.misfit():
        sys.exit(reason)
    planner_log = logging.getLogger("vsr.inference.plan")
    planner_log.setLevel(logging.INFO)
    planner_log.propagate = False
    PAIR_PIXELS["cuda"] //= 16  # the batches of optical flow shrink with the frames and the cards
    device = gpu_counts.Shapes().device
    missed = 0
    for name in sys.argv[1:] or GRIDS:
        grid = GRIDS[name]
        for size, card, host in itertools.product(grid.sizes, grid.cards, grid.hosts):
            line, holds = measure(device, grid, size, card, host)
            print("ok  " if holds else "over", name, line, flush=True)
            missed += not holds
    return int(missed > 0)


if __name__ == "__main__":
    second_device.leave(main())
