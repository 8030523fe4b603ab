"""Detect leaks of memory, files, threads and processes in long runs."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, fields
from pathlib import Path
from statistics import median

import numpy as np

from vsr.config import Options
from vsr.media.images import write_image

WARM_UP = 0.25  # share of the steps in which memory pools fill, workers start, and the first validations run
WINDOWS = 20  # number of parts into which the other steps are divided
LIMITS = {"memory": 4.0, "workers": 4.0, "files": 1.0, "threads": 1.0, "children": 1.0}
UNITS = {"memory": "MB", "workers": "MB"}

MADE_UP = """\
name: soak
model_type: VideoModel
scale: 4
datasets:
  train: {{type: VideoTrainDataset, dataroot_gt: {root}/train, num_frame: 3, gt_size: 32, batch_size_per_gpu: 2}}
  val: {{type: VideoTestDataset, dataroot_gt: {root}/val, num_frame: 3}}
network_g:
  {{type: EDVR, num_feat: 8, num_frame: 3, deformable_groups: 2, num_extract_block: 1, num_reconstruct_block: 1}}
train:
  total_iter: 2000
  losses: {{pixel: {{type: CharbonnierLoss}}}}
  optim_g: {{type: Adam, lr: 1e-3}}
  ema_decay: 0.99
val: {{compare_bicubic: true, metrics: {{psnr: {{type: calculate_psnr}}, ssim: {{type: calculate_ssim}}}}}}
"""


@dataclass(frozen=True)
class Use:
    """Resources of one process of a run at one moment; each field but ``step`` is a row of the table."""

    step: int
    memory: float  # MB, resident
    files: int  # open descriptors: files, sockets, pipes
    threads: int
    children: int  # the loader's workers
    workers: float  # MB, the sum of their resident memory; shared pages count for each


@dataclass(frozen=True)
class Trend:
    """Change of one resource of one process after the warm-up."""

    process: int
    quantity: str
    first: float  # minimum of the first window
    last: float  # minimum of the last window
    growth: float  # over all windows: slope of the fitted line times the number of windows

    @property
    def flat(self) -> bool:
        return self.growth < LIMITS[self.quantity]


def write_made_up_run(folder: Path) -> Path:
    """Write two small clips of noise and an option file that trains on them; return the file."""
    for clip, seed in (("train/a", 0), ("train/b", 1), ("val/c", 2)):
        rng = np.random.default_rng(seed)
        (folder / clip).mkdir(parents=True)
        for frame in range(5):
            write_image(folder / clip / f"{frame:04d}.png", rng.integers(0, 256, (64, 96, 3), dtype=np.uint8))
    path = folder / "soak.yml"
    path.write_text(MADE_UP.format(root=folder), encoding="utf-8")
    return path


def overrides(options: Options, steps: int, workers: int | None, folder: Path) -> list[str]:
    """Return overrides that make an option file train so many steps, and validate and save twenty times."""
    every = max(1, steps // 20)
    changes = [
        f"path.experiments_root={folder}", f"train.total_iter={steps}", "train.scale_iterations=false",
        f"val.val_freq={every}", f"logger.save_checkpoint_freq={every}", f"logger.print_freq={max(1, steps // 200)}",
        "val.early_stop=null", f"accept=[{', '.join([*options.accept, 'never_thawed'])}]",  # the weights are discarded
    ]  # fmt: skip
    if workers is not None:
        changes += [f"datasets.{key}.num_worker_per_gpu={workers}" for key in options.datasets]
    return changes


def watch(arguments: Sequence[str], train_script: Path, log_file: Path, ranks: int, output: Path) -> list[list[Use]]:
    """Train, and sample the resources of the run's processes from outside.

    Args:
        arguments: The arguments of train.py.
        train_script: train.py.
        log_file: The run's log.jsonl, from which the current step is read.
        ranks: Training processes, started by torchrun if there are several.
        output: File for the output of the run.

    Returns:
        The samples of each training process, in order.

    Raises:
        RuntimeError: The run failed; the message contains its last lines.
    """
    command = [sys.executable]
    if ranks > 1:
        command += ["-m", "torch.distributed.run", "--standalone", f"--nproc_per_node={ranks}"]
    with output.open("wb") as file:
        process = subprocess.Popen(
            [*command, str(train_script), *arguments], stdout=file, stderr=subprocess.STDOUT, start_new_session=True
        )
    found: dict[int, list[Use]] = {}
    try:
        while process.poll() is None:
            time.sleep(0.1)
            step = _last_step(log_file)
            for pid in [process.pid] if ranks == 1 else _children(process.pid):
                with contextlib.suppress(OSError, KeyError):  # the process has just exited
                    if step:
                        found.setdefault(pid, []).append(read_use(pid, step))
    finally:
        with contextlib.suppress(ProcessLookupError):
            if sys.platform != "win32":  # no /proc there either
                os.killpg(process.pid, signal.SIGKILL)
        process.wait()
    if process.returncode:
        lines = output.read_text(encoding="utf-8", errors="replace").splitlines()
        raise RuntimeError("\n".join([*lines[-20:], f"the run exited with status {process.returncode}"]))
    return list(found.values())


def read_use(pid: int, step: int) -> Use:
    """Read the resources of a process from /proc."""
    status, children, workers = _status(pid), _children(pid), 0.0
    for child in children:
        with contextlib.suppress(OSError, KeyError):
            workers += _resident(_status(child))
    return Use(
        step=step, memory=_resident(status), files=len(os.listdir(f"/proc/{pid}/fd")),
        threads=int(status["Threads"]), children=len(children), workers=workers,
    )  # fmt: skip


def trends(process: int, uses: Sequence[Use]) -> list[Trend]:
    """Fit a line to each resource of a process after the warm-up.

    Each window of steps is represented by its minimum, because a validation or a checkpoint uses more only briefly,
    while a leak persists. The slope is the median over all pairs of windows (Theil-Sen), so that one unusual window
    does not matter. A resource is flat if it grows by less than LIMITS over all windows. The limit for files, threads
    and processes is 1, which detects a leak of one per validation or checkpoint. The limit for memory is 4 MB, because
    the allocators' pools vary by that much.

    Raises:
        ValueError: Too few samples.
    """
    total = max(use.step for use in uses)
    windows: dict[int, list[Use]] = {}
    for use in uses:
        place = (use.step / total - WARM_UP) / (1 - WARM_UP)
        if 0 <= place < 1:  # after the last step the process is shutting down
            windows.setdefault(int(place * WINDOWS), []).append(use)
    if len(windows) < WINDOWS // 2:
        raise ValueError(f"--steps: expected samples in {WINDOWS // 2} windows or more, got {len(windows)}. Raise it.")
    numbers = sorted(windows)
    found = []
    for name in (field.name for field in fields(Use) if field.name != "step"):
        least = {number: min(getattr(use, name) for use in windows[number]) for number in numbers}
        slopes = [(least[b] - least[a]) / (b - a) for i, a in enumerate(numbers) for b in numbers[i + 1 :]]
        growth = median(slopes) * (numbers[-1] - numbers[0])
        found.append(Trend(process, name, least[numbers[0]], least[numbers[-1]], growth))
    return found


def table(found: Sequence[Trend], steps: int) -> Iterator[str]:
    measured = steps * (1 - WARM_UP)
    yield f"| process | | first, least | last, least | grows by | a step | flat below | |\n{'|---' * 8}|"
    for trend in found:
        unit = f", {UNITS[trend.quantity]}" if trend.quantity in UNITS else ""
        yield (
            f"| {trend.process} | {trend.quantity}{unit} | {trend.first:.1f} | {trend.last:.1f} | {trend.growth:.2f} "
            f"| {trend.growth / measured:.5f} | {LIMITS[trend.quantity]:g} | {'flat' if trend.flat else 'GROWS'} |"
        )


def _last_step(log_file: Path) -> int:
    """Return the step in the last complete line; 0 without any."""
    with contextlib.suppress(OSError):
        with log_file.open("rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - 8192))
            lines = file.read().decode(errors="replace").split("\n")[:-1]
        for line in reversed(lines):
            with contextlib.suppress(ValueError, KeyError):
                return int(json.loads(line)["step"])
    return 0


def _status(pid: int) -> dict[str, str]:
    return dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())


def _resident(status: dict[str, str]) -> float:
    return int(status["VmRSS"].split()[0]) / 1e3  # missing if the process has exited


def _children(pid: int) -> list[int]:
    found: list[int] = []
    for path in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):
            found += map(int, path.read_text().split())
    return found
