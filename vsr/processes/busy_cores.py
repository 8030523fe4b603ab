"""Let PyTorch's threads sleep between two operators while other programs take some of their cores.

By default, OpenMP threads spin-wait, which is fastest on free cores. On a shared core, a spinning thread blocks the
thread that it waits for, and two threads are several times slower than one. GNU OpenMP reads OMP_WAIT_POLICY only at
startup. But it stops spinning while it has more threads than cores (see GOMP_SPINCOUNT in its manual), so this module
adds idle threads while the cores are busy. The computing threads stay the same, and so do all results.
"""

import contextlib
import os
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

import psutil
import torch

from vsr.utils.resources import processors

PAUSE = 0.25  # seconds between two checks
LACKING = 0.3  # the cores are busy if more than this fraction of a core is missing; background services use less


@contextlib.contextmanager
def sharing_cores() -> Iterator[None]:
    """Monitor the CPU load in this block, unless the user has set OMP_WAIT_POLICY or GOMP_SPINCOUNT."""
    is_stated = "OMP_WAIT_POLICY" in os.environ or "GOMP_SPINCOUNT" in os.environ
    threads = torch.get_num_threads()
    if sys.platform != "linux" or threads == 1 or is_stated:
        yield
        return
    ended = threading.Event()
    watch = threading.Thread(
        target=_watch, args=(threads, os.sched_getaffinity(0), ended), name="busy cores", daemon=True
    )
    watch.start()
    try:
        yield
    finally:
        ended.set()
        watch.join()


def _watch(threads: int, cores: set[int], ended: threading.Event) -> None:
    share = processors()
    looks = (min(available, share) < threads - LACKING for available in _available_cores(cores, ended))
    for is_busy in looks:
        if is_busy:
            with _idle_teams(len(cores) // (threads - 1)):  # then there are more threads than cores
                while next(looks, False):
                    pass


def _available_cores(cores: set[int], ended: threading.Event) -> Iterator[float]:
    """Yield the number of cores that were idle or used by this process, averaged over each PAUSE."""
    began, before = time.monotonic(), _idle_and_own_seconds(cores)
    while not ended.wait(PAUSE):
        now, seconds = time.monotonic(), _idle_and_own_seconds(cores)
        yield (seconds - before) / (now - began)
        began, before = now, seconds


def _idle_and_own_seconds(cores: set[int]) -> float:
    of_cores: list[Any] = psutil.cpu_times(percpu=True)
    if max(cores) < len(of_cores):  # otherwise this is a container that lists only its own cores
        of_cores = [of_cores[core] for core in cores]
    return float(sum(times.idle + times.iowait for times in of_cores)) + time.process_time()


@contextlib.contextmanager
def _idle_teams(count: int) -> Iterator[None]:
    """Add sleeping threads to OpenMP in this block. It keeps a team for each thread that has run a parallel loop."""
    released = threading.Event()

    def keep_team() -> None:
        torch.ones(1 << 17)  # large enough to be filled in parallel
        released.wait()

    keepers = [threading.Thread(target=keep_team, daemon=True) for _ in range(count)]
    for keeper in keepers:
        keeper.start()
    try:
        yield
    finally:
        released.set()
        for keeper in keepers:
            keeper.join()
