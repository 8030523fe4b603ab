"""Killing scripts in the middle of their work, and comparing what they leave."""

import contextlib
import functools
import hashlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from forks import Fork
from kit import ROOT


def environment() -> dict[str, str]:
    """Return the environment that scripts are started with: no GPU, one thread."""
    path = os.pathsep.join((str(ROOT), str(ROOT / "tests" / "support")))
    return {**os.environ, "PYTHONPATH": path, "CUDA_VISIBLE_DEVICES": ""}


def run_script(command: Sequence[str], timeout: float = 120) -> subprocess.CompletedProcess[str]:
    """Run a script to its end in a fork of this process, as ``subprocess.run`` does in a new one."""
    process = Fork(command, env=environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    try:
        output, errors = process.communicate(timeout=timeout)
    finally:
        _kill(process)
    return subprocess.CompletedProcess(list(command), process.returncode, output, errors)


def kill_and_repeat(
    command: Sequence[str], target: Path, *, after: int, timeout: float = 300
) -> subprocess.CompletedProcess[str]:
    """Start a script, kill -9 it and all its processes in the middle, and run it again to its end.

    Args:
        command: ``sys.executable``, the script, its arguments.
        target: The folder whose finished outputs are counted (hidden files and vsr.json are none).
        after: Number of outputs that must be there when it is killed; it must write more than these.
        timeout: Seconds for each of the two runs.

    Returns:
        The second run, which must have exited with status 0.
    """
    watch = functools.partial(_die_after_outputs, target, after)
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        process = Fork(command, env=environment(), stdout=output, stderr=output, preexec_fn=watch)
        end = time.monotonic() + timeout
        try:  # the script does not notice what its workers write
            while _outputs(target) < after and process.poll() is None:
                assert time.monotonic() < end, f"no {after} outputs within {timeout} s"
                time.sleep(0.001)
        finally:
            _kill(process)
        output.seek(0)
        assert process.returncode == -signal.SIGKILL, f"it ended before it was killed:\n{output.read()}"
    again = run_script(command, timeout)
    assert again.returncode == 0, again.stdout + again.stderr
    return again


def _die_after_outputs(folder: Path, count: int) -> None:
    """Let this process kill its group at the first file that it opens or renames once ``count`` outputs are there.

    A script without workers can finish within milliseconds, before the test's process gets a core to kill it.
    """

    def check(event: str, _: object) -> None:
        if event in ("open", "os.rename") and _outputs(folder) >= count:
            os.killpg(0, signal.SIGKILL)

    sys.addaudithook(check)


def _kill(process: subprocess.Popen[str]) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def tree(folder: Path) -> dict[str, str]:
    """Return the SHA-256 of every file below a folder, hidden ones too; of a link its goal; of a folder ''."""
    found = {}
    for path in sorted(folder.rglob("*")):
        name = path.relative_to(folder).as_posix()
        if path.is_symlink():
            found[name] = f"-> {os.readlink(path)}"
        elif path.name.endswith(".png.tiles"):  # its first 36 bytes have the inode and the dates of its picture
            found[name] = hashlib.sha256(path.read_bytes()[36:]).hexdigest()
        else:
            found[name] = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else ""
    return found


def _outputs(folder: Path) -> int:
    count = 0
    for _, _, files in os.walk(folder):  # goes on when a folder vanishes
        count += sum(not name.startswith(".") and name != "vsr.json" for name in files)
    return count
