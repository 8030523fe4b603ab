"""Find how many cores and how much of the machine's memory this process may use. All of vsr asks here.

Both obey the limits that Linux's control groups (cgroups, versions 1 and 2) set for a container or a batch job. Source:
the kernel's admin-guide/cgroup-v2, admin-guide/cgroup-v1/memory and scheduler/sched-bwc.
"""

import contextlib
import math
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from vsr.utils.text import amount

RUNS_AT_ONCE = "VSR_RUNS_AT_ONCE"  # environment variable that a sweep sets for the runs that share its machine


CGROUP_MEMBERSHIP = Path("/proc/self/cgroup")
CGROUP_ROOT = Path("/sys/fs/cgroup")

# Entries of memory.stat that the kernel frees before it kills a process: cached files, and their cached names.
# 'file' and 'cache' would also count shared memory, which it cannot free.
_FREEABLE_V1 = ("total_active_file", "total_inactive_file")
_FREEABLE_V2 = ("active_file", "inactive_file", "slab_reclaimable")


class Cores(NamedTuple):
    """A number of cores, and a phrase for the log that says where it comes from."""

    number: int
    reason: str


def own_cores() -> Cores:
    """Return this process's share of the cores of its machine, container or batch job."""
    processes = processes_here()
    bound = _bound_cores(0)
    pools = [_pool(bound, processes)]
    pools += [Cores(math.ceil(quota), f"a quota of {amount(math.ceil(quota), 'core')}") for quota in processor_quotas()]
    pool = min(pools, key=lambda each: each.number)
    share = max(1, pool.number // processes)
    if bound < share:
        return Cores(bound, f"a binding to {amount(bound, 'core')}")
    if processes == 1:
        return pool
    return Cores(share, f"{pool.reason} for {processes} processes")


def processors() -> int:
    """Return the number of ``own_cores``."""
    return own_cores().number


def processes_here() -> int:
    """Return how many processes share the cores and the memory: those of this run, and of its sweep's other runs."""
    return (_number("LOCAL_WORLD_SIZE") or 1) * (_number(RUNS_AT_ONCE) or 1)


def _pool(bound: int, processes: int) -> Cores:
    """Return the cores available to all ``processes`` together. Each process may be pinned to a subset of them."""
    of_slurm = _number("SLURM_CPUS_ON_NODE")
    if _are_tasks_of_srun():
        of_slurm = of_slurm or processes * _number("SLURM_CPUS_PER_TASK")
        visible = of_slurm or bound
    elif processes > 1:
        visible = bound
        with contextlib.suppress(OSError):  # the launcher may have exited
            visible = max(bound, _bound_cores(os.getppid()))
    else:
        visible = bound
    if 0 < of_slurm <= visible:  # not every cluster confines a job to its cores
        return Cores(of_slurm, f"{amount(of_slurm, 'core')} from SLURM")
    return Cores(visible, amount(visible, "core"))


def _are_tasks_of_srun() -> bool:
    """Return whether srun started each process of the run. Processes started by torchrun share one task's cores."""
    tasks = _number("SLURM_STEP_NUM_TASKS") or _number("SLURM_NTASKS")
    return tasks > 1 and tasks == _number("WORLD_SIZE") and "TORCHELASTIC_RUN_ID" not in os.environ


def _bound_cores(process: int) -> int:
    """Return the number of cores on which a process may run; 0 is this process."""
    if sys.platform == "linux":
        return len(os.sched_getaffinity(process))
    return os.cpu_count() or 1


def _number(variable: str) -> int:
    text = os.environ.get(variable, "")
    return int(text) if text.isdecimal() else 0


def free_host_memory() -> int:
    """Return how many bytes this process can still allocate on the CPU without swapping.

    This is the machine's available memory, or less if a control group (of a container or a batch job) sets a limit:
    above it the system kills the process without an error. Cached files count as free.
    """
    import psutil  # most commands ask only for the cores

    return min([int(psutil.virtual_memory().available), *memory_left(), *_left_of_addresses()])


def _left_of_addresses() -> Iterator[int]:
    """Yield the bytes of address space left under `ulimit -v`, which some batch systems set; nothing if unlimited."""
    import psutil

    if hasattr(psutil, "RLIMIT_AS"):  # Linux and FreeBSD
        process = psutil.Process()
        limit, _ = process.rlimit(psutil.RLIMIT_AS)  # type: ignore[attr-defined]  # on other systems
        if limit != psutil.RLIM_INFINITY:  # type: ignore[attr-defined]
            yield max(0, limit - process.memory_info().vms)


def processor_quotas() -> Iterator[float]:
    """Yield the CPU quota, in cores, of each cgroup of this process that has one."""
    for group in _groups("cpu"):
        words = _words(group / "cpu.max") or _words(group / "cpu.cfs_quota_us") + _words(group / "cpu.cfs_period_us")
        if len(words) == 2 and all(word.isdecimal() for word in words):  # 'max' and -1 mean no quota
            quota, period = map(int, words)
            yield quota / period


def memory_left() -> Iterator[int]:
    """Yield the bytes that are left below each memory limit of the groups. Cached files count as free."""
    for group in _groups("memory"):
        yield from _left(group, "memory.limit_in_bytes", "memory.usage_in_bytes", _FREEABLE_V1)
        yield from _left(group, "memory.max", "memory.current", _FREEABLE_V2)
        # above this limit, the kernel throttles the group
        yield from _left(group, "memory.high", "memory.current", _FREEABLE_V2)


def _left(group: Path, limit_file: str, usage_file: str, freeable: tuple[str, ...]) -> Iterator[int]:
    limit = "".join(_words(group / limit_file))
    if not limit.isdecimal():  # 'max', or no such file
        return
    usage = "".join(_words(group / usage_file))
    words = _words(group / "memory.stat")
    if not (usage.isdecimal() and words):  # some sandboxes do not say how much of the usage is cache
        return
    counts = dict(zip(words[::2], words[1::2], strict=False))
    cached = sum(int(counts.get(name, 0)) for name in freeable)
    yield max(0, int(limit) - int(usage) + cached)


def _groups(controller: str) -> Iterator[Path]:
    """Yield the folders of this process's group and of all groups above it, whose limits also hold.

    Not all exist: a container sees its own group at the top.
    """
    for line in _text(CGROUP_MEMBERSHIP).splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers == "":  # version 2
            tops = {CGROUP_ROOT}
        elif controller in controllers.split(","):
            tops = {CGROUP_ROOT / controller, CGROUP_ROOT / controllers}  # such as 'cpu,cpuacct'
        else:
            continue
        own = Path(path.lstrip("/"))
        for top in tops:
            yield from (top / group for group in (own, *own.parents))


def _words(file: Path) -> list[str]:
    return _text(file).split()


def _text(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8", errors="surrogateescape")
    except OSError:
        return ""
