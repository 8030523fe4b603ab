"""A process that makes no progress ends, wherever it hangs. One that is only slow continues."""

import os
import re
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from kit import ROOT, run, still_running
from two_machines import TEST, TRAIN, VSR, Machine, project, started, succeed, two_copies

pytestmark = [pytest.mark.slow, pytest.mark.fault]

HANGING = """
import time
from vsr.registry import NETWORKS
from tiny_networks import WindowNet
from vsr.processes import dist


@NETWORKS.register
class Sleeper(WindowNet):
    calls = 0

    def forward(self, x):
        if self.training:
            self.calls += 1
            if self.calls == 3 and dist.rank() == 1:
                time.sleep(1000)
        return super().forward(x)
"""


def test_the_stack_of_the_process_that_hangs_is_shown_and_all_end(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sleeper.py").write_text(HANGING)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    arguments = ["imports=[tiny_networks, sleeper]", "network_g.type=Sleeper", "dist.timeout=8"]
    status, output = run("train.py", "-opt", str(tiny), "--set", *arguments, world=2, timeout=120)
    assert status != 0
    assert re.search(r'sleeper\.py", line \d+ in forward', output), output
    assert not still_running(str(tiny), seconds=10)


# ---- the watch alone, in a program without torch ------------------------------------------------

WATCHED = """
import os, pathlib, subprocess, sys, threading, time
from vsr.processes import hangs
from vsr.utils.progress import Progress

hangs.LONGEST_PAUSE = 0.01

def work():
{work}

with hangs.watching(is_command=True):
    hangs.set_timeout(0.3)
    work()
"""
HANGS = {
    "deadlock": "threading.Event().wait()",
    "endless loop": "while True: pass",
    "polling": "while not threading.Event().wait(0.01): now = time.monotonic()",
    "idle child": "subprocess.run(['cat'], stdin=os.pipe()[0])",
    "beside a path that is half made": "path = object.__new__(pathlib.PurePosixPath)\nthreading.Event().wait()",
}
SLOW = {
    "numbers": "for number in range(20): time.sleep(0.1)",
    "second pass": "for epoch in 'ab':\n    for number in range(12): time.sleep(0.1)",
    "records": "for sample in [{'path': f'{i}.png'} for i in range(20)]: time.sleep(0.1)",
    "beside a path that is half made": (
        "path = object.__new__(pathlib.PurePosixPath)\nfor number in range(20): time.sleep(0.1)"
    ),
    "another thread": (
        "scan = Progress('scan', 20)\n"
        "reader = threading.Thread(target=lambda: [scan.step() or time.sleep(0.1) for _ in range(20)])\n"
        "reader.start(), reader.join()"
    ),
    "compiler": "subprocess.run([sys.executable, '-c', 'import time\\nwhile time.process_time() < 1.5: pass'])",
    "debugger": (
        "keys, keyboard = os.pipe()\n"
        "threading.Timer(2, os.write, (keyboard, b'c\\n')).start()\n"
        "import pdb\n"
        "pdb.Pdb(stdin=open(keys), stdout=open(os.devnull, 'w')).set_trace()"
    ),
    "suspended": "subprocess.run(['sh', '-c', 'kill -STOP $PPID; sleep 2; kill -CONT $PPID']), time.sleep(0.1)",
}


def watched(work: str, *, processes: int = 1, **streams: int) -> subprocess.CompletedProcess[str]:
    code = WATCHED.format(work="    " + work.replace("\n", "\n    "))
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "WORLD_SIZE": str(processes)}
    streams = {"stdin": subprocess.DEVNULL, "stderr": subprocess.PIPE, **streams}
    return subprocess.run([sys.executable, "-c", code], env=environment, text=True, timeout=60, check=False, **streams)


@pytest.mark.parametrize("kind", HANGS)
def test_a_hang_ends_with_its_stack_and_the_option(kind: str) -> None:
    ended = watched(HANGS[kind])
    assert ended.returncode == 1
    assert re.search(r"in work\n.*error: dist\.timeout: expected progress within 3 x 0\.3 s", ended.stderr, re.DOTALL)


@pytest.mark.skipif(sys.platform == "win32", reason="needs signals")
@pytest.mark.parametrize("kind", SLOW)
def test_slow_work_continues(kind: str) -> None:
    ended = watched(SLOW[kind])
    assert (ended.returncode, ended.stderr) == (0, "")


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux's C library")
def test_a_call_that_holds_the_lock_of_python_ends_with_its_stack_and_the_option(tmp_path: Path) -> None:
    file = tmp_path / "train.log"
    file.touch()
    start = f"hangs.LONGEST_LOCK = 1\nhangs.log_file = pathlib.Path({str(file)!r})\nhangs.set_timeout(0.3)\n"
    deadlock = "import ctypes\nlock = bytes(64)\nfor _ in 'ab': ctypes.PyDLL(None).pthread_mutex_lock(lock)"
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGVTALRM})  # as a parent does that is watched itself
    ended = watched(start + deadlock)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    assert ended.returncode == -signal.SIGKILL
    assert re.search(r"in work\n.*error: dist\.timeout: expected progress within 3 x 0\.3 s", ended.stderr, re.DOTALL)
    assert re.search(r"in work\n.*error: dist\.timeout", file.read_text(), re.DOTALL)


@pytest.mark.skipif(sys.platform == "win32", reason="needs signals")
def test_a_suspension_is_no_call_that_holds_the_lock() -> None:
    suspended = SLOW["suspended"].replace("sleep 2", "sleep 3")
    ended = watched(f"hangs.LONGEST_LOCK = 1\nhangs.set_timeout(0.3)\n{suspended}")
    assert (ended.returncode, ended.stderr) == (0, "")


def test_a_first_exchange_gets_one_timeout_and_its_own_reason() -> None:
    ended = watched(f"hangs.EXIT_AFTER = 1000\nwith hangs.within_timeout('the link'): {HANGS['deadlock']}", processes=2)
    assert ended.returncode == 1
    assert re.search(r"in work\n.*error: the link", ended.stderr, re.DOTALL)


def test_the_log_file_gets_the_reason_from_any_rank(tmp_path: Path) -> None:
    file = tmp_path / "train.log"
    file.write_text("earlier\n")
    assert watched(f"hangs.log_file = pathlib.Path({str(file)!r})\n{HANGS['deadlock']}", processes=2).returncode == 1
    assert re.match(r"earlier\n.*in work\n.*error: dist\.timeout: expected progress", file.read_text(), re.DOTALL)


def test_a_hang_ends_although_stderr_blocks() -> None:
    unread, stderr = os.pipe()
    assert watched("hangs.REPORT_TIME = 0.1\nos.write(2, bytes(10**7))", stderr=stderr).returncode == 1
    os.close(unread)
    os.close(stderr)


@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo terminal")
def test_a_single_process_in_a_terminal_may_wait_in_a_debugger() -> None:
    keyboard, terminal = os.openpty()
    assert watched("time.sleep(2)", stdin=terminal).returncode == 0
    os.close(keyboard)
    os.close(terminal)


# ---- pauses and long work of several processes --------------------------------------------------

PAUSED = """
import os, pathlib, signal, time, torch
from vsr.processes import dist, hangs

with hangs.watching():
    import torch._dynamo  # DDP needs it, and it may take longer than the timeout
    pathlib.Path(f"ready{dist.rank()}").touch()
    while not (os.path.exists("ready0") and os.path.exists("ready1")):
        time.sleep(0.01)
    dist.init(3, "cpu")
    network = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(2, 2))
    if dist.rank() == 1:  # rank 0 waits for its gradients meanwhile
        pathlib.Path("waiting").touch()
        for kernel in range(10**6):
            time.sleep(0.05)
            if kernel > 80 and os.path.exists("continued"):
                break
    network(torch.ones(2)).sum().backward()
    dist.wait_for_all()
    dist.shutdown()
"""


@pytest.mark.skipif(sys.platform == "win32", reason="needs signals")
def test_a_job_survives_a_suspension_and_one_process_that_works_for_long(tmp_path: Path) -> None:
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = str(free.getsockname()[1])
    shared = {**os.environ, "PYTHONPATH": str(ROOT), "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": port}
    shared |= {"WORLD_SIZE": "2", "LOCAL_WORLD_SIZE": "2"}
    command = [sys.executable, "-c", PAUSED]
    ranks = [subprocess.Popen(command, cwd=tmp_path, env={**shared, "RANK": rank}) for rank in "01"]
    try:
        while not (tmp_path / "waiting").exists():
            assert [rank.poll() for rank in ranks] == [None, None]
            time.sleep(0.01)
        for rank in reversed(ranks):
            rank.send_signal(signal.SIGSTOP)
            os.waitpid(rank.pid, os.WUNTRACED)
            time.sleep(0.4)  # so rank 0 stops while it waits for an answer
        time.sleep(4)  # longer than the timeout
        for rank in ranks:
            rank.send_signal(signal.SIGCONT)
        (tmp_path / "continued").touch()
        assert [rank.wait(120) for rank in ranks] == [0, 0]
    finally:
        for rank in ranks:
            rank.kill()
            rank.wait()


# ---- every point of a job -----------------------------------------------------------------------

BLOCK = "import sys, threading\nblock = threading.Event().wait\n"
PLACES = {
    "import": "block()",
    "constructor": "Net.__init__ = lambda self: block()",
    "scan": "sys.addaudithook(lambda event, given: event == 'os.scandir' and 'val' in str(given[0]) and block())",
    "step": "RestorationModel.train_step = lambda *_: block()",
    "validation": "reach = lambda place: place == 'validation' and block()",
    "save": "checkpoint.save = lambda *_, **__: block()",
    "exit": "threading.Thread(target=lambda: block()).start()",
}


def add_to_lab(folder: Path, code: str) -> None:
    with (folder / "lab.py").open("a", encoding="utf-8") as file:
        file.write(f"{BLOCK}{code}\n")


@pytest.mark.parametrize(
    "place", [place if place == "exit" else pytest.param(place, marks=pytest.mark.long) for place in PLACES]
)
def test_a_job_ends_if_all_its_machines_hang(tmp_path: Path, place: str) -> None:
    machines = two_copies(tmp_path)
    for folder in machines:
        add_to_lab(folder, PLACES[place])
    with started(machines, *TRAIN, "--set", "dist.timeout=4", by_srun=True, NEW_PYTHON="1") as both:
        ended = [machine.end() for machine in both]
    assert [each.status for each in ended] == [1, 1]
    assert re.search(r"in wait\n.*lab\.py|in _shutdown", ended[0].output, re.DOTALL)
    for each in ended:
        assert "dist.timeout" in each.output, each.output


SLOW_SCAN = """
from vsr.data.sets.paired_image import PairedImageDataset

files = [f"{i}.png" for i in range(20 * os.path.exists("slow"))]
length = PairedImageDataset.__len__

def scan(dataset):
    while files:
        file = files.pop()
        time.sleep(1)
    return length(dataset)

PairedImageDataset.__len__ = scan
"""


@pytest.mark.long
def test_a_scan_that_is_slow_on_one_machine_continues(tmp_path: Path) -> None:
    machines = _, second = two_copies(tmp_path)
    for folder in machines:
        add_to_lab(folder, SLOW_SCAN)
    (second / "slow").touch()
    succeed(machines, *TRAIN, "--set", "dist.timeout=4", by_srun=True)


def test_a_single_process_of_a_batch_job_ends(tmp_path: Path) -> None:
    add_to_lab(project(tmp_path), PLACES["import"])
    machine = Machine(tmp_path, [*VSR, *TEST, "--set", "dist.timeout=0.5"])
    try:
        assert machine.end().status == 1
    finally:
        machine.kill()
    assert re.search(r'lab\.py", line \d+ in <module>.*error: dist\.timeout', machine.output, re.DOTALL)
