"""Share the segments of a job among processes by file locks, on one machine or on several with a shared folder."""

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from filelock import FileLock, Timeout

SECONDS_BETWEEN_LOOKS = 1.0  # interval for checking the segments of other processes


def claim_segments(
    segments: Sequence[range], has: Callable[[range], bool], folder: Path, *, wait: bool
) -> Iterator[range]:
    """Yield each missing segment that no other process works on; it stays locked until the next one is requested.

    Args:
        has: Returns whether a segment is complete, whichever process wrote it.
        folder: The folder for the locks. It may be removed once all segments are complete.
        wait: Wait for the segments of other processes, and take over those of a killed one; False: skip them.
    """
    while True:
        busy = []
        for segment in (segment for segment in segments if not has(segment)):
            try:
                lock = FileLock(folder / f"{segment.start:08d}.lock").acquire(timeout=0)
            except (Timeout, FileNotFoundError, FileExistsError):  # the last two: the folder is being removed
                busy.append(segment)
                continue
            with lock:
                if not has(segment):
                    yield segment
        if not (wait and busy):
            return
        segments = busy
        time.sleep(SECONDS_BETWEEN_LOOKS)
