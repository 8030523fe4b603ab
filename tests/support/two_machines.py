"""Two machines on the loopback interface: each has its own torchrun, and its own folder with a copy of a project."""

import contextlib
import functools
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import child_output
import psutil
import torch
from forks import Fork
from kit import ROOT, write_frames

# A file 'in_step_N', 'in_validation' or 'in_save' in a machine's folder holds what happens to it there, once.
LAB = """
import os, pathlib, signal, time
import torch
from torch import nn
from vsr.engine import checkpoint
from vsr.engine.machines import folders
from vsr.models.restoration import RestorationModel
from vsr.processes import dist
from vsr.registry import NETWORKS

folders.LATENESS = float(os.environ.get("LATENESS", 0.2))


def reach(place):
    file = pathlib.Path(f"in_{place}")
    if os.environ["LOCAL_RANK"] == "0" and file.exists():
        action = file.read_text()
        file.unlink()
        if action == "lost":  # as without power or link, no connection is closed
            os.kill(os.getppid(), signal.SIGSTOP)
            os.kill(os.getpid(), signal.SIGSTOP)
        elif action == "taken back":
            os.kill(os.getppid(), signal.SIGTERM)
            while not dist.sigterm_received:
                time.sleep(0.01)
        elif action == "stop":
            os.kill(os.getpid(), signal.SIGTERM)
        else:
            time.sleep(float(action))


train_step, save = RestorationModel.train_step, checkpoint.save
RestorationModel.train_step = lambda self, batches, step: reach(f"step_{step}") or train_step(self, batches, step)
checkpoint.save = lambda *arguments, **named: reach("save") or save(*arguments, **named)


@NETWORKS.register
class Net(nn.Module):
    has_trained = False

    def __init__(self):
        super().__init__()
        self.body = nn.Sequential(nn.Conv2d(3, 8, 3, padding=1), nn.ReLU(), nn.Conv2d(8, 3, 1))

    def forward(self, x):
        Net.has_trained |= self.training and torch.is_grad_enabled()
        if Net.has_trained and not self.training:
            reach("validation")
        x = nn.functional.interpolate(x, scale_factor=2.0)
        return x + self.body(x)
"""
OPTIONS = """
name: run
model_type: ImageModel
scale: 2
imports: [lab]
datasets:
  train: {type: PairedImageDataset, dataroot_gt: train, gt_size: 16, batch_size_per_gpu: 1, num_worker_per_gpu: 0}
  val: {name: V, type: PairedImageDataset, dataroot_gt: val, num_worker_per_gpu: 0}
network_g: {type: Net}
train: {total_iter: 8, ema_decay: 0.5, optim_g: {type: Adam, lr: 1.0e-2}, losses: {pixel: {type: L1Loss}}}
val: {metrics: {psnr: {type: calculate_psnr, crop_border: 0}}}
logger: {use_tb_logger: false, print_freq: 1}
dist: {timeout: 60}
"""
VSR = ("-m", "vsr")
TRAIN = ("train", "-opt", "x.yml")
TEST = ("test", "-opt", "x.yml")


class Ended(NamedTuple):
    status: int
    output: str


def project(folder: Path) -> Path:
    write_frames(folder / "train", 4, (32, 32), seed=0)
    write_frames(folder / "val", 4, (32, 32), seed=1)
    (folder / "lab.py").write_text(LAB, encoding="utf-8")
    (folder / "x.yml").write_text(OPTIONS, encoding="utf-8")
    return folder


def two_copies(folder: Path, *, shared: bool = True) -> tuple[Path, Path]:
    first, second = project(folder / "a"), project(folder / "b")
    for name in ("experiments", "results") if shared else ():
        (first / name).mkdir()
        (second / name).symlink_to(first / name, target_is_directory=True)
    return first, second


def edit(file: Path, old: str, new: str) -> None:
    text = file.read_text(encoding="utf-8")
    assert old in text, f"{file} lacks {old!r}"
    file.write_text(text.replace(old, new), encoding="utf-8")


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


class Machine:
    """``python WORDS`` in a folder, whose output goes to a file there."""

    def __init__(self, folder: Path, words: Sequence[str], **environment: str) -> None:
        self._file = folder / f"output_{time.monotonic_ns()}"
        is_new = torch.cuda.is_available() or "NEW_PYTHON" in environment  # a fork keeps the modules of the tests
        new = functools.partial(subprocess.Popen, start_new_session=True) if is_new else Fork
        environment = {
            **os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), str(folder)]),
            "CUDA_VISIBLE_DEVICES": "", "GLOO_SOCKET_IFNAME": "lo", **environment,
        }  # fmt: skip
        with self._file.open("w", encoding="utf-8") as file:
            self.process = new(
                [sys.executable, *words],
                cwd=folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
            )

    @property
    def output(self) -> str:
        return self._file.read_text(encoding="utf-8")

    def end(self) -> Ended:
        try:
            return Ended(self.process.wait(120), self.output)
        finally:
            child_output.remember(self.process, self.output)

    def kill(self) -> None:
        with contextlib.suppress(OSError, UnicodeError):  # the test may have removed the folder
            child_output.remember(self.process, self.output)
        if self.process.poll() is None:
            for process in psutil.Process(self.process.pid).children(recursive=True):
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.kill()
            self.process.send_signal(signal.SIGKILL)
            self.process.wait()


def torchrun(folder: Path, options: Sequence[str], arguments: Sequence[str], **environment: str) -> Machine:
    words = ["-m", "torch.distributed.run", "--nproc_per_node=1", "--local-addr=127.0.0.1", *options]
    return Machine(folder, [*words, *arguments], **environment)


@contextlib.contextmanager
def started(
    folders: Sequence[Path],
    *arguments: str,
    second: Sequence[str] = (),
    by_srun: bool = False,
    program: Sequence[str] = VSR,
    **environment: str,
) -> Iterator[list[Machine]]:
    """Start vsr in each folder, with ranks in this order; ``second``: more arguments for the second machine."""
    port, machines = free_port(), []
    try:
        for rank, folder in enumerate(folders):
            own = [*program, *arguments, *(second if rank == 1 else ())]
            if by_srun:
                task = {
                    "SLURM_JOB_ID": "1", "SLURM_STEP_ID": "0", "SLURM_NTASKS": str(len(folders)),
                    "SLURM_TASKS_PER_NODE": f"1(x{len(folders)})",
                    "SLURM_PROCID": str(rank), "SLURM_NODEID": str(rank), "SLURM_LOCALID": "0",
                    "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port),
                }  # fmt: skip
                machines.append(Machine(folder, own, **task, **environment))
            else:
                options = ["--nnodes=2", f"--node-rank={rank}", "--master-addr=127.0.0.1", f"--master-port={port}"]
                machines.append(torchrun(folder, options, own, **environment))
        yield machines
    finally:
        for machine in machines:
            machine.kill()


def run(folders: Sequence[Path], *arguments: str, **named: object) -> list[Ended]:
    with started(folders, *arguments, **named) as machines:
        return [machine.end() for machine in machines]


def succeed(folders: Sequence[Path], *arguments: str, **named: object) -> str:
    """Run vsr to status 0 on all machines; return the output of the first."""
    ended = run(folders, *arguments, **named)
    assert not any(each.status for each in ended), "".join(each.output for each in ended)
    return ended[0].output


def wait_for(condition: Callable[[], object], machine: Machine) -> None:
    end = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < end, machine.output
        assert machine.process.poll() is None or condition(), machine.output
        time.sleep(0.02)
