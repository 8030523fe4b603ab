"""Find how many cores this process may use. All of vsr asks here."""

import contextlib
import math
import os
import sys
from typing import NamedTuple

from vsr.utils.control_groups import processor_quotas
from vsr.utils.text import amount

RUNS_AT_ONCE = "VSR_RUNS_AT_ONCE"  # environment variable that a sweep sets for the runs that share its machine


class Cores(NamedTuple):
    """A number of cores, and a phrase for the log that says where it comes from."""

    number: int
    reason: str


def own_cores() -> Cores:
    """Return the share of this process in the cores that its machine, container or batch job gives to all."""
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
    """Return the cores of all those processes together. Each may be bound to its own part of them."""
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
    """Return whether srun has started each process of the run. Those of torchrun share the cores of one task."""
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
