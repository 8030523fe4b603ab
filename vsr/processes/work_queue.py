"""Share the parts of a job among processes by file locks, on one machine or on several with a shared folder."""

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from filelock import FileLock, Timeout

SECONDS_BETWEEN_LOOKS = 1.0  # interval for checking the parts of other processes


def claim_parts(parts: Sequence[range], has: Callable[[range], bool], folder: Path, *, wait: bool) -> Iterator[range]:
    """Yield each missing part that no other process works on; it stays locked until the next one is requested.

    Args:
        has: Returns whether a part is complete, whichever process wrote it.
        folder: For the locks. It may be removed once all parts are complete.
        wait: Wait for the parts of other processes, and take over those of a killed one; False: skip them.
    """
    while True:
        busy = []
        for part in (part for part in parts if not has(part)):
            try:
                lock = FileLock(folder / f"{part.start:08d}.lock").acquire(timeout=0)
            except (Timeout, FileNotFoundError, FileExistsError):  # or the folder is being removed
                busy.append(part)
                continue
            with lock:
                if not has(part):
                    yield part
        if not (wait and busy):
            return
        parts = busy
        time.sleep(SECONDS_BETWEEN_LOOKS)
