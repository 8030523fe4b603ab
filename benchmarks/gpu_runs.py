"""Parts of gpu.py that start whole runs: the demo, recipes with their loader, a killed run, and lost processes."""

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import av
import cv2
import torch
from conftest import TINY
from faultkit import run_ranks
from gpu_parts import ROOT, Row, failure
from gpu_training import TRAININGS, build
from kit import assert_same_run, write_frames
from torch.distributed import HashStore
from torch.nn.parallel import DistributedDataParallel

from vsr.processes import dist

# Some of PyTorch's sums on GPUs have a random order unless deterministic algorithms are enabled.
DETERMINISTIC = "import torch\ntorch.use_deterministic_algorithms(True, warn_only=True)\n"
ENDLESS = ("train.total_iter=100000", "logger.save_checkpoint_freq=100000", "val.val_freq=null")
FLAGS = {"vsr": (), "vsr --fast": ("--fast",)}
LOADED_STEPS = 60  # of which the second half counts
LOADED = (
    "path.pretrain_network_g=null", "train.freeze=null", "datasets.val=null", "logger.use_tb_logger=false",
    "accept=[unrectified_views]",  # the two views are frames of a film
)  # fmt: skip
RUN_SECONDS = 240  # of two ranks, their start on a slow machine included
STUCK = """
from datetime import timedelta
import torch
from torch.distributed import HashStore
from vsr.processes import dist
dist._connect(HashStore(), 0, 1, torch.device("cuda", 0), timedelta(seconds=5))
values = torch.ones(1, device="cuda")
dist.mean(values)
torch.cuda._sleep(3 * 10**10)  # cycles, some 20 seconds, in which the next one cannot begin
dist.mean(values)
torch.cuda.synchronize()
"""


def option_file(folder: Path) -> Path:
    """Write the clips and the option file that the tests train on, for 8 steps."""
    for seed, (name, count) in enumerate({"train/a": 6, "train/b": 5, "val/c": 5}.items()):
        write_frames(folder / "clips" / name, count, (32, 48), seed=seed)
    path = folder / "tiny.yml"
    path.write_text(TINY.format(clips=folder / "clips", root=folder), encoding="utf-8")
    return path


def demo(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Time the whole command of the demo, and report its result."""
    settings = ["--fraction", "0.004", "--set", "datasets.val.frames=[127,131]"] if reduced else []
    seconds = {}
    with tempfile.TemporaryDirectory() as name:
        for form, flags in FLAGS.items():
            began = time.perf_counter()
            lines = train(Path(name), "demo/edvr_bunny_x4", *flags, *settings)
            seconds[form] = time.perf_counter() - began
            last = [line for line in lines if "val" in line][-1]
            row: Row = {"what": f"the demo, {form}", "value": seconds[form], "unit": "s"}
            row["more"] = {"PSNR": f"{last['psnr']:.2f} dB", "a step": f"{1000 * steady(lines)['time']:.1f} ms"}
            yield row | ({"ratio": seconds["vsr"] / seconds[form]} if flags else {})


def loaded(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Train recipes with their loader and their whole batch, on small prepared sets of the real frame size."""
    import loader_rates

    steps = 2 if reduced else LOADED_STEPS
    with tempfile.TemporaryDirectory() as name, contextlib.chdir(name):
        with av.open(str(ROOT / "datasets/demo/bigbuckbunny.mp4")) as film:
            for number, frame in enumerate(itertools.islice(film.decode(video=0), 0, None, 20)):
                cv2.imwrite(f"{number}.png", frame.to_ndarray(format="bgr24"))
        loader_rates.write_downloads(Path(name))
        loader_rates.prepare()
        for network in ("NAFSSR-T",) if reduced else TRAININGS:
            training = TRAININGS[network]
            settings = [*training.settings, *LOADED, f"train.total_iter={steps}", f"logger.print_freq={steps // 2}"]
            settings += [f"train.reference_batch={4 if reduced else training.lq[0]}"]
            for form, flags in FLAGS.items():
                row: Row = {"what": f"{network} with its loader, {form}"}
                try:
                    line = steady(train(Path(name), f"train/{training.recipe}", *flags, "--set", *settings))
                except subprocess.CalledProcessError as error:
                    yield row | {"problem": failure(error)}
                    continue
                row |= {"value": line["samples"] / line["time"], "unit": "samples/s", "memory": line["memory"]}
                yield row | {"more": {"waits for data": f"{100 * line['data_time'] / line['time']:.0f} %"}}


def train(folder: Path, recipe: str, *arguments: str) -> list[dict[str, Any]]:
    """Start a new run of a recipe in a folder; return the lines of its log."""
    shutil.rmtree(folder / "experiments", ignore_errors=True)
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), os.environ.get("PYTHONPATH", "")])}
    command = [sys.executable, "-m", "vsr", "train", "-opt", recipe, *arguments]
    subprocess.run(command, cwd=folder, env=environment | visible_gpus(), check=True)
    (log,) = folder.glob("experiments/*/log.jsonl")
    return [json.loads(line) for line in log.read_text(encoding="utf-8").splitlines()]


def steady(lines: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the last line of a log that is about training steps."""
    return [line for line in lines if "val" not in line][-1]


def visible_gpus() -> dict[str, str]:
    """Return the variable that shows runs the GPUs of this process; the tests' runs see none by default."""
    every = ",".join(map(str, range(torch.cuda.device_count())))
    return {"CUDA_VISIBLE_DEVICES": os.environ.get("CUDA_VISIBLE_DEVICES", every)}


def resume(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Kill a run in its sixth step and start it again: its states, losses and validations are those of a whole run."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "deterministic.py").write_text(DETERMINISTIC, encoding="utf-8")
        os.environ["PYTHONPATH"] = os.pathsep.join([name, os.environ.get("PYTHONPATH", "")])
        environment = {**visible_gpus(), "CUBLAS_WORKSPACE_CONFIG": ":4096:8"}
        command = ["train.py", "-opt", str(option_file(folder)), "--set", "imports=[tiny_networks, deterministic]"]
        ended = [
            run_ranks(1, *command, "name=whole", environment=environment),
            run_ranks(1, *command, environment=environment, kill={0: 6}),
            run_ranks(1, *command, environment=environment),
        ]
        print(*(run.output for run in ended), sep="\n", flush=True)
        row: Row = {"what": "8 steps, killed in the sixth and continued", "value": "equal bit for bit"}
        try:
            assert [run.status for run in ended] == [0, -9, 0], f"exit statuses {[run.status for run in ended]}"
            assert_same_run(folder / "experiments" / "whole", folder / "experiments" / "tiny", 8)
        except AssertionError as error:
            row["problem"] = failure(error)
        yield row


def ranks(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Train as one rank of a process group; lose one of two ranks, by kill -9 and by one that hangs."""
    backend = "NCCL" if device.type == "cuda" else "gloo"
    row: Row = {"what": f"{backend}, one rank: a step through DistributedDataParallel", "value": "as without"}
    try:
        one_rank(device)
    except (AssertionError, RuntimeError) as error:
        row["problem"] = failure(error)
    yield row
    if device.type == "cuda":
        yield stuck_collective()
    several = torch.cuda.device_count() > 1
    where = "two ranks, NCCL" if several else "two ranks, gloo on the CPU"  # NCCL wants a GPU for each
    environment = visible_gpus() if several else {}
    with tempfile.TemporaryDirectory() as name:
        command = ["train.py", "-opt", str(option_file(Path(name))), "--set", *ENDLESS]
        yield lose(f"{where}: one is killed", r"Signal 9 \(SIGKILL\)", command, environment, kill={1: 5})
        command += ["name=hangs", "dist.timeout=10"]  # seconds; then the stack of the one that hangs is printed
        yield lose(f"{where}: one hangs", r'faultkit\.py", line \d+ in reach', command, environment, hang={1: 5})


def one_rank(device: torch.device) -> None:
    """Take a training step alone, and the same one with gradients exchanged by a process group of one."""
    norms = []
    model, batch = build("NAFNet", device, reduced=True)
    norms.append(model.train_step([batch], 1)["grad_norm"])
    dist._connect(HashStore(), 0, 1, device, timedelta(seconds=60))
    try:
        model, _ = build("NAFNet", device, reduced=True)
        model.parallel = DistributedDataParallel(model.network_g, device_ids=[0] if device.type == "cuda" else None)
        norms.append(dist.mean(model.train_step([batch], 1)["grad_norm"]))
        dist.barrier()
        assert dist.gather_json({"rank": 0}) == [{"rank": 0}]
        torch.testing.assert_close(*norms, rtol=1e-3, atol=0)
    finally:
        dist.shutdown()


def stuck_collective() -> Row:
    """Let the GPU be busy for longer than the group's timeout: NCCL's watchdog ends the process."""
    row: Row = {"what": "NCCL, one rank: a collective that hangs for longer than dist.timeout", "unit": "s"}
    began = time.perf_counter()
    command, environment = [sys.executable, "-c", STUCK], {**os.environ, "PYTHONPATH": str(ROOT)}
    try:
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    except subprocess.TimeoutExpired:
        return row | {"problem": "the process did not end within 60 s"}
    print(done.stdout, done.stderr, flush=True)
    row["value"] = time.perf_counter() - began
    return row if done.returncode else row | {"problem": "nothing ended the process before the collective was done"}


def lose(what: str, named: str, command: list[str], environment: dict[str, str], **fault: dict[int, int]) -> Row:
    """Run two ranks of which one fails: the run ends with an error that names it, and leaves no process."""
    row: Row = {"what": what, "unit": "s to the end of the run"}
    try:
        ended = run_ranks(2, *command, environment=environment, timeout=RUN_SECONDS, **fault)
    except subprocess.TimeoutExpired:
        return row | {"problem": f"the run did not end within {RUN_SECONDS} s"}
    print(ended.output, flush=True)
    row["value"], found = ended.seconds, re.search(named, ended.output)
    if ended.status == 0 or ended.left or not found:
        said = "named" if found else "not named"
        row["problem"] = f"exit status {ended.status}, {len(ended.left)} processes left, the cause {said}"
    return row
