"""Clips for the tests to train on; running whole trainings, and comparing what they leave."""

import contextlib
import functools
import json
import os
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any
from unittest import mock

import cv2
import numpy as np
import torch
from differences import describe_differences
from forks import Fork
from torch import Tensor

import vsr.registry

ROOT = Path(__file__).parents[2]
_MARK = "VSR_TEST_RUN"  # in the environment of what a test starts, and so of what that starts
_marks: dict[int, str] = {}


def start(command: Sequence[str], **arguments: Any) -> subprocess.Popen[str]:
    """Start Python in a new session, by a fork where that works; its errors join its output."""
    # Forks of a process that has looked for GPUs and found one can neither use it nor overlook it.
    new = functools.partial(subprocess.Popen, start_new_session=True)
    popen = new if torch.cuda.is_available() or not hasattr(os, "fork") else Fork
    return popen(command, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, **arguments)


def launch(
    script: str, *arguments: str, world: int = 1, torchrun: Sequence[str] = (),
    environment: Mapping[str, str] | None = None,
) -> subprocess.Popen[str]:  # fmt: skip
    """Start train.py or test.py in a fork and a new session; ``world`` > 1: under torchrun, with options for it."""
    command = [sys.executable]
    if world > 1:
        command += ["-m", "torch.distributed.run", "--standalone", f"--nproc_per_node={world}", *torchrun]
    paths = (str(ROOT), str(ROOT / "tests"), str(ROOT / "tests" / "support"), os.environ.get("PYTHONPATH", ""))
    mark = uuid.uuid4().hex
    process = start(
        [*command, str(ROOT / script), *arguments],
        env={
            **os.environ,
            "PYTHONPATH": os.pathsep.join(paths),
            "CUDA_VISIBLE_DEVICES": "",
            **(environment or {}),
            _MARK: mark,
        },
        cwd=ROOT,
    )
    _marks[process.pid] = mark
    return process


def run(script: str, *arguments: str, world: int = 1, timeout: float = 180) -> tuple[int, str]:
    """Run train.py or test.py to its end; return the exit status and what it printed."""
    process = launch(script, *arguments, world=world)
    try:
        output, _ = process.communicate(timeout=timeout)
    finally:
        kill(process)
    return process.returncode, output


def kill(process: subprocess.Popen[str]) -> None:
    """Kill -9 the process and all that it started."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    for pid in members(process):  # torchrun's processes have groups of their own
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    process.wait()


def members(process: subprocess.Popen[str]) -> list[int]:
    """Return what is left of the processes that ``launch`` started: of its session, or with its mark as environment."""
    found, mark = [], f"{_MARK}={_marks[process.pid]}".encode()
    for path in Path("/proc").glob("[0-9]*/environ"):
        with contextlib.suppress(OSError):
            if os.getsid(int(path.parent.name)) == process.pid or mark in path.read_bytes().split(b"\0"):
                found.append(int(path.parent.name))
    return found


def still_running(argument: str, *, seconds: float) -> list[str]:
    """Return the processes with this argument on their command line that are there for so long."""
    end = time.monotonic() + seconds
    while True:
        found = []
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                command = path.read_bytes().split(b"\0")
                if argument.encode() in command:
                    found.append(b" ".join(command).decode())
        if not found or time.monotonic() > end:
            return found
        time.sleep(0.1)


def wait_for_steps(root: Path, count: int, process: subprocess.Popen[str], timeout: float = 120) -> None:
    """Return once log.jsonl in the run folder contains ``count`` steps."""
    end = time.monotonic() + timeout
    while time.monotonic() < end:
        if len(history(root)) >= count:
            return
        if process.poll() is not None:
            raise AssertionError(f"the run ended before step {count}:\n{process.communicate()[0]}")
        time.sleep(0.02)
    kill(process)
    raise AssertionError(f"no {count} steps within {timeout} s:\n{process.communicate()[0]}")


def history(root: Path) -> dict[int, dict[str, Any]]:
    """Return each step's last line of log.jsonl, without the times; a cut last line is passed over."""
    steps = {}
    path = root / "log.jsonl"
    for line in path.read_text(encoding="utf-8").splitlines() if path.exists() else []:
        try:
            entry = json.loads(line)
        except ValueError:
            continue
        if "val" not in entry:
            steps[entry["step"]] = {k: v for k, v in entry.items() if k not in ("time", "data_time", "memory")}
    return steps


def logged_steps(root: Path) -> list[int]:
    """Return the steps of log.jsonl in the order in which they were taken, the repeated ones too."""
    lines = (root / "log.jsonl").read_text(encoding="utf-8").splitlines()
    return [entry["step"] for entry in map(json.loads, lines) if "val" not in entry]


def validations(root: Path) -> dict[tuple[int, str], dict[str, Any]]:
    """Return each validation's last line of log.jsonl, by step and set."""
    entries = map(json.loads, (root / "log.jsonl").read_text(encoding="utf-8").splitlines())
    return {(entry["step"], entry["val"]): entry for entry in entries if "val" in entry}


def tensors(value: Any, prefix: str = "") -> dict[str, Tensor]:
    """Flatten a nested state into its tensors and numbers, by path."""
    if isinstance(value, Tensor):
        return {prefix: value}
    if isinstance(value, dict):
        items = list(value.items())
    elif isinstance(value, list | tuple):
        items = list(enumerate(value))
    else:
        return {prefix: torch.tensor(value)} if isinstance(value, int | float) else {}
    return {k: v for key, item in items for k, v in tensors(item, f"{prefix}.{key}").items()}


def final_state(root: Path, step: int) -> dict[str, Tensor]:
    """Return all tensors and numbers of a run's training state."""
    state = torch.load(root / "training_states" / f"{step}.state", weights_only=True)
    of_the_plan = ("options", "identity", "budget")
    return tensors({key: value for key, value in state.items() if key not in of_the_plan})


def assert_same_run(first: Path, second: Path, step: int) -> None:
    """Weights, average, optimiser, losses, learning rates, sample keys and validations are equal bit for bit."""
    readers = {  # the log is first, as it shows from which step on the runs differ
        "log, by step": history,
        "validations, by step and set": validations,
        f"training state of step {step}": functools.partial(final_state, step=step),
    }
    found = {part: describe_differences(read(second), read(first)) for part, read in readers.items()}
    lines = [f"{part}: {text}" for part, text in found.items() if text]
    if lines:
        raise AssertionError("\n".join([f"the run {second.name} is not the same as {first.name}", *lines]))
    assert validations(first), f"the run {first.name} has no validation"
    assert sorted(history(first)) == list(range(1, step + 1))


def write_frames(
    folder: Path, count: int, size: tuple[int, int], *, seed: int, suffix: str = ".png", name: str = "{:04d}",
    first: int = 0,
) -> None:  # fmt: skip
    """Write ``count`` frames of a smooth random texture that drifts by a pixel a frame, numbered from ``first``."""
    height, width = size
    folder.mkdir(parents=True, exist_ok=True)
    noise = np.random.default_rng(seed).integers(0, 256, (height // 4 + 8, width // 4 + 8, 3), dtype=np.uint8)
    texture = cv2.resize(noise, (width + count, height + count), interpolation=cv2.INTER_CUBIC)
    for i in range(count):
        cv2.imwrite(str(folder / f"{name.format(i + first)}{suffix}"), texture[i : i + height, i : i + width])


def forget(package: str) -> None:
    """Unregister and unload the classes of a package that a test has imported."""
    for registry in [table for table in vars(vsr.registry).values() if isinstance(table, vsr.registry.Registry)]:
        for name in [name for name, entry in registry._entries.items() if entry.__module__.startswith(package)]:
            registry.remove(name)
    for name in [name for name in sys.modules if name.startswith(package)]:
        del sys.modules[name]


def run_in_processes(code: str, number: int, folder: Path) -> None:
    """Run a script under torchrun with ``folder``/done as its argument; fail with what it said unless all end well."""
    script = folder / "script.py"
    script.write_text(code, encoding="utf-8")
    status, output = run(str(script), str(folder / "done"), world=number, timeout=120)
    assert status == 0, output


def build_on_meta(option: dict[str, Any]) -> Any:
    """Build a network without memory for its weights.

    Draws of weights, and the norms in the pass that sizes local pooling, are skipped: they are slow on the meta device,
    and change no shape.
    """

    def same(tensor: Tensor, *_: Any, **__: Any) -> Tensor:
        return tensor

    draws = dict.fromkeys(("uniform_", "normal_", "trunc_normal_", "kaiming_uniform_", "kaiming_normal_"), same)
    with torch.device("meta"), mock.patch.multiple(torch.nn.init, **draws), mock.patch("torch.layer_norm", same):
        return vsr.build_network(option)


def save_as_vsr(entries: dict[str, Any], path: str | Path) -> None:
    """Save a checkpoint in the form that shows vsr as its writer, and so RGB as its order of colours."""
    with open(path, "wb") as file:
        torch.save({name: dict(weights) for name, weights in entries.items()}, file)
