"""Keep what the processes of a test print, so that tests/conftest.py can show it if the test fails.

pytest shows only what a process writes to the test's own output, and not what the test reads from a pipe or a file.
"""

import subprocess
from typing import Any

KEPT = 10_000  # last characters of each output
_printed: dict[int, str] = {}  # by the id of the process
_communicate = subprocess.Popen.communicate


def install() -> None:
    """Remember all that ``communicate`` reads, and so what ``subprocess.run`` captures, also before a timeout."""

    def communicate(process: subprocess.Popen, *arguments: Any, **named: Any) -> Any:
        try:
            outputs = _communicate(process, *arguments, **named)
        except subprocess.TimeoutExpired as timeout:
            remember(process, timeout.stdout, timeout.stderr)
            raise
        remember(process, *outputs)
        return outputs

    subprocess.Popen.communicate = communicate


def remember(process: subprocess.Popen, *outputs: str | bytes | None) -> None:
    """Keep the end of what a process has printed so far."""
    if ends := [_as_text(output[-KEPT:]) for output in outputs if output]:
        _printed[process.pid] = "\n".join([f"$ {process.args}", *ends])


def forget() -> None:
    _printed.clear()


def sections() -> list[tuple[str, str]]:
    """Return a title and a text for each process, as a report of pytest holds them."""
    return [(f"Output of process {pid}", text) for pid, text in _printed.items()]


def _as_text(output: str | bytes) -> str:
    if isinstance(output, str):
        return output
    return "(binary data)" if b"\0" in output else output.decode(errors="backslashreplace")
