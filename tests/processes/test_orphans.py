"""Processes that end with the one that started them, and those that must not."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from kit import ROOT

from vsr.processes.orphans import MARK

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="its processes have no parents to ask for")

# Started as torchrun starts train.py. It writes its process id once it is bound, and would run for a long time.
CHILD = """
import os, sys, time
from vsr.processes import orphans
sys.platform, orphans.POLL = sys.argv[2], 0.05
orphans.die_with_torchrun()
with open(sys.argv[1] + ".new", "w") as file:
    file.write(str(os.getpid()))
os.replace(sys.argv[1] + ".new", sys.argv[1])
time.sleep(60)
"""
# Replaces torchrun: its child processes have the mark in their environment, the launcher itself does not.
LAUNCHER = f"""
import os, subprocess, sys, time
subprocess.Popen(sys.argv[1:], env={{**os.environ, "{MARK}": "run"}})
time.sleep(60)
"""


@pytest.fixture
def note(tmp_path: Path) -> Iterator[Path]:
    path = tmp_path / "pid"
    yield path
    if path.exists() and alive(int(path.read_text())):
        os.kill(int(path.read_text()), signal.SIGKILL)


def alive(pid: int) -> bool:
    try:
        return "\nState:\tZ" not in Path(f"/proc/{pid}/status").read_text(encoding="utf-8")
    except OSError:
        return False


def child_after_its_launcher_is_killed(command: list[str], note: Path, environment: dict[str, str]) -> int:
    launcher = subprocess.Popen(command, env={**os.environ, "PYTHONPATH": str(ROOT), **environment})
    try:
        end = time.monotonic() + 30
        while not note.exists():
            assert time.monotonic() < end
            time.sleep(0.01)
    finally:
        launcher.kill()
        launcher.wait()
    return int(note.read_text())


def ends(pid: int, *, within: float) -> bool:
    end = time.monotonic() + within
    while alive(pid) and time.monotonic() < end:
        time.sleep(0.01)
    return not alive(pid)


@pytest.mark.skipif(sys.platform != "linux", reason="looks at processes in /proc")
@pytest.mark.parametrize("platform", ["linux", "darwin"])
def test_processes_of_torchrun_end_with_it(note: Path, platform: str) -> None:
    python = [sys.executable, "-c"]
    child = [*python, CHILD, str(note), platform]
    assert ends(child_after_its_launcher_is_killed([*python, LAUNCHER, *child], note, {}), within=5)


@pytest.mark.skipif(sys.platform != "linux", reason="looks at processes in /proc")
@pytest.mark.parametrize("environment", [{}, {MARK: "run"}], ids=["without torchrun", "by a script under torchrun"])
def test_a_run_in_the_background_continues(note: Path, environment: dict[str, str]) -> None:
    child = [sys.executable, "-c", CHILD, str(note), "linux"]
    shell = ["sh", "-c", '"$@" & sleep 60', "sh", *child]
    assert not ends(child_after_its_launcher_is_killed(shell, note, environment), within=0.5)
