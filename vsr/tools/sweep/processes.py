"""Find free GPUs, start a sweep's runs as processes on them, and stop the processes with the sweep."""

import contextlib
import logging
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import IO

import torch

from vsr.engine.guards.stopping import StopRequest
from vsr.processes.orphans import stop_with_parent
from vsr.utils.devices import VARIABLE
from vsr.utils.nvidia import query_gpus
from vsr.utils.resources import RUNS_AT_ONCE

log = logging.getLogger(__name__)

LAST_LINES = 12  # of the output of a failed run
POLL = 0.1  # seconds between checks of the processes
ASK_AGAIN = 30.0  # seconds between two queries of a busy GPU
# Errors of the GPU itself. A run that is too large for it ends with PyTorch's "CUDA out of memory" instead.
_FAULT_OF_GPU = re.compile(
    r"CUDA error: (out of memory|unknown error|initialization error)|busy or unavailable|uncorrectable (ECC|NVLink)"
)

VISIBLE = "CUDA_VISIBLE_DEVICES"
IDLE_BYTES = 1.5 * 2**30  # a GPU is idle if less is in use; a desktop and the query take about this much
FULL_BELOW = 0.25  # a GPU is full if at most this share of its memory is free
QUERY_SECONDS = 120  # for a process that imports torch and asks one GPU
_QUERY = "import torch; print(*torch.cuda.mem_get_info(0))"
_TAKEN = re.compile("out of memory|busy or unavailable")  # errors of a GPU without room for another CUDA context


@dataclass(frozen=True)
class Ended:
    """A run whose process has exited, with the last lines of its output and its warnings."""

    label: str
    gpu: str | None
    status: int
    output: str = ""
    warnings: Sequence[str] = ()

    @property
    def error(self) -> str:
        """The first line of the message with which it has failed; '' if it has none."""
        found = re.search(r" error: (.*)", self.output)
        return found[1] if found and self.status else ""


@dataclass(frozen=True)
class _Active:
    label: str
    gpu: str | None
    process: subprocess.Popen[bytes]
    output: IO[str]


class RunProcesses:
    """Starts runs as processes, and forwards stop signals to them. ``close`` stops all runs that are still active.

    ``start`` and ``wait`` raise KeyboardInterrupt after any signal that would stop a run.

    Args:
        at_once: The most runs that will be active together. They divide the cores and the memory.
    """

    def __init__(self, at_once: int = 1) -> None:
        self.active: list[_Active] = []
        self._at_once = at_once
        self._stop = StopRequest()
        self._files = contextlib.ExitStack()

    def start(self, label: str, command: Sequence[str], gpu: str | None = None) -> None:
        """Start a run that sees only ``gpu``, if one is given. Its output is kept instead of shown."""
        self._check_signals()
        output = self._files.enter_context(tempfile.TemporaryFile("w+", errors="replace"))  # noqa: SIM115
        environment = None if gpu is None else {**os.environ, VISIBLE: gpu, RUNS_AT_ONCE: str(self._at_once)}
        process = subprocess.Popen(
            command, env=environment, stdout=output, stderr=output, preexec_fn=stop_with_parent()
        )
        self.active.append(_Active(label, gpu, process, output))

    def wait(self, seconds: float = float("inf")) -> list[Ended]:
        """Return the runs that have ended, as soon as there is one; empty after ``seconds``."""
        end = time.monotonic() + seconds
        while True:
            ended = [run for run in self.active if run.process.poll() is not None]
            self._check_signals()
            if ended or time.monotonic() >= end:
                return [self._collect(run) for run in ended]
            time.sleep(POLL)

    def _collect(self, run: _Active) -> Ended:
        self.active.remove(run)
        with run.output:
            run.output.seek(0)
            text = run.output.read()
        last_lines = "\n".join(text.splitlines()[-LAST_LINES:])
        return Ended(run.label, run.gpu, run.process.returncode, last_lines, re.findall(r" warning: (.*)", text))

    def _check_signals(self) -> None:
        if self._stop.here():
            raise KeyboardInterrupt

    def close(self) -> None:
        """Ask the active runs to stop, and wait while they save their training states. A second Ctrl-C kills them."""
        try:
            if sys.platform != "win32":  # on Windows, terminate() kills, and the console signals the runs anyway
                for run in self.active:
                    run.process.terminate()
            for run in self.active:
                run.process.wait()
        finally:
            for run in self.active:
                run.process.kill()
            self._files.close()
            self._stop.close()


def run_on_gpus(
    commands: Mapping[str, Sequence[str]],
    gpus: Sequence[str],
    is_ready: Callable[[str], bool] = lambda _: True,
) -> Generator[Ended, None, None]:
    """Run commands, by their labels, each on a GPU that has room at that moment; yield them as they end.

    A command waits until ``is_ready`` accepts its label. It is dropped if it is still not ready when all other commands
    have ended.
    """
    waiting = list(commands)
    usable = list(gpus)
    has_logged_wait = False
    with contextlib.closing(RunProcesses(at_once=min(len(gpus), len(commands)))) as processes:
        while (ready := list(filter(is_ready, waiting))) or processes.active:
            chosen = _choose(usable, {run.gpu for run in processes.active}) if ready else []
            for label, gpu in zip(ready, chosen, strict=False):
                waiting.remove(label)
                log.info("%s, on GPU %s", label, gpu)
                processes.start(label, commands[label], gpu)
            if not processes.active and not has_logged_wait:
                log.info("no GPU has room (%s); the sweep asks again every %g s", ", ".join(usable), ASK_AGAIN)
            has_logged_wait = not processes.active

            for ended in processes.wait(ASK_AGAIN):
                if len(usable) > 1 and _gpu_is_faulty(ended):
                    log.warning("GPU %s: has failed although it is free; it gets no further run", ended.gpu)
                    usable = [gpu for gpu in usable if gpu != ended.gpu]
                yield ended


def _choose(usable: Sequence[str], ours: set[str | None]) -> list[str]:
    """Return the GPUs on which a run can start now. ``ours`` are the GPUs that already have a run of this sweep."""
    answers = ask_gpus([name for name in usable if name not in ours])
    idle = [gpu.name for gpu in answers if gpu.is_idle]
    if idle or ours:
        return idle
    if not answers:  # waiting would not help, and the run reports what is wrong
        return [usable[0]]
    with_room = [gpu for gpu in answers if not gpu.is_full]
    return [max(with_room, key=lambda gpu: gpu.free).name] if with_room else []


def _gpu_is_faulty(ended: Ended) -> bool:
    """Return whether a run has failed because of a GPU that still looks idle, and so would get the next run."""
    if not (ended.status and ended.gpu and _FAULT_OF_GPU.search(ended.output)):
        return False
    return all(gpu.is_idle for gpu in ask_gpus([ended.gpu]))


@dataclass(frozen=True)
class Gpu:
    """A GPU's value of CUDA_VISIBLE_DEVICES, and its memory in bytes. Both sizes are 0 if it is too full to query."""

    name: str
    free: int
    total: int

    @property
    def is_full(self) -> bool:
        """Whether too little memory is free to try a run."""
        return self.free <= FULL_BELOW * self.total

    @property
    def is_idle(self) -> bool:
        """Whether no other job uses it."""
        return self.total - self.free < IDLE_BYTES and not self.is_full


def gpu_names() -> list[str]:
    """Return a value of CUDA_VISIBLE_DEVICES for each GPU that runs may use; [] if VSR_DEVICE sets another device."""
    count = torch.cuda.device_count() if os.environ.get(VARIABLE, "cuda") in ("", "cuda") else 0
    if not count:
        return []
    if visible := os.environ.get(VISIBLE):
        return [name.strip() for name in visible.split(",")][:count]
    rows = _rows_of_nvidia_smi()
    if len(rows) == count and not _is_numbered_alike(rows):
        return [row["uuid"] for row in rows]
    return [str(number) for number in range(count)]


def ask_gpus(names: Sequence[str]) -> list[Gpu]:
    """Return the current free and total memory of these GPUs. A GPU that cannot be queried is omitted.

    nvidia-smi is tried first, because it needs no CUDA context, which would take memory from the jobs on the GPU.
    """
    rows = _rows_of_nvidia_smi()
    found = [_from_nvidia_smi(name, rows) or _from_torch(name) for name in names]
    return [gpu for gpu in found if gpu is not None]


def _rows_of_nvidia_smi() -> list[dict[str, str]]:
    if torch.version.hip:
        return []
    return query_gpus("index", "uuid", "name", "memory.used", "memory.total")


def _is_numbered_alike(rows: Sequence[dict[str, str]]) -> bool:
    """Return whether CUDA numbers the GPUs as nvidia-smi does. By default, CUDA puts the fastest model first."""
    return os.environ.get("CUDA_DEVICE_ORDER") == "PCI_BUS_ID" or len({row["name"] for row in rows}) == 1


def _from_nvidia_smi(name: str, rows: Sequence[dict[str, str]]) -> Gpu | None:
    """Return None if the rows lack the GPU or its memory, as for a part of a GPU (MIG)."""
    if name.isdecimal():
        matching = [row for row in rows if row["index"] == name and _is_numbered_alike(rows)]
    else:
        matching = [row for row in rows if row["uuid"].startswith(name)]
    if len(matching) != 1:
        return None
    used, total = matching[0]["memory.used"], matching[0]["memory.total"]  # MiB
    if not (used.isdecimal() and total.isdecimal()):
        return None
    return Gpu(name, free=(int(total) - int(used)) * 2**20, total=int(total) * 2**20)


def _from_torch(name: str) -> Gpu | None:
    """Query the GPU in a subprocess that sees only this GPU, so that the CUDA context is freed when it exits."""
    environment = {**os.environ, VISIBLE: name}
    try:
        done = subprocess.run(
            [sys.executable, "-c", _QUERY], env=environment, capture_output=True, text=True, timeout=QUERY_SECONDS
        )
    except subprocess.TimeoutExpired:
        log.warning("GPU %s: did not report its memory in %d s", name, QUERY_SECONDS)
        return None
    if answer := re.search(r"^(\d+) (\d+)$", done.stdout, re.MULTILINE):
        return Gpu(name, free=int(answer[1]), total=int(answer[2]))
    if _TAKEN.search(done.stderr):
        return Gpu(name, free=0, total=0)
    log.warning("GPU %s: did not report its memory: %s", name, done.stderr.strip().rpartition("\n")[2])
    return None
