"""Read the limits that Linux's control groups (cgroups, versions 1 and 2) set for a container or a batch job.

Source: the kernel's admin-guide/cgroup-v2, admin-guide/cgroup-v1/memory and scheduler/sched-bwc.
"""

from collections.abc import Iterator
from pathlib import Path

MEMBERSHIP = Path("/proc/self/cgroup")
ROOT = Path("/sys/fs/cgroup")

# Entries of memory.stat that the kernel frees before it kills a process: cached files, and their cached names.
# 'file' and 'cache' would also count shared memory, which it cannot free.
_FREEABLE_V1 = ("total_active_file", "total_inactive_file")
_FREEABLE_V2 = ("active_file", "inactive_file", "slab_reclaimable")


def processor_quotas() -> Iterator[float]:
    """Yield, for each group with a quota, the number of cores whose time its processes get together."""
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
        yield from _left(group, "memory.high", "memory.current", _FREEABLE_V2)  # above it, a group nearly stands still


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
    for line in _text(MEMBERSHIP).splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers == "":  # version 2
            tops = {ROOT}
        elif controller in controllers.split(","):
            tops = {ROOT / controller, ROOT / controllers}  # such as 'cpu,cpuacct'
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
