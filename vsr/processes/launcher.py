"""Read the rank and world size from the environment of torchrun or SLURM's srun, and report failures to torchrun.

``adopt_srun`` sets torchrun's variables from those of srun, so that all other code reads only torchrun's. It calls no
program and no shell: SLURM_NODELIST is untrusted text. This file does not import torch.
"""

import contextlib
import json
import logging
import os
import re
import sys
import time
from collections.abc import Mapping
from pathlib import Path, PurePath

import psutil

log = logging.getLogger(__name__)

_HOST = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
_RANGES = re.compile(r"\[([0-9]+)[0-9,-]*\]")  # with the first number as a group
_SHELLS = frozenset({"sh", "bash", "zsh", "csh", "tcsh", "ksh", "dash", "fish", "tmux", "screen"})
_FIRST_SPECIAL_STEP = 0xFFFFFFF0  # SLURM numbers the shell of salloc, a login by ssh and the batch script from here


def is_one_of_several() -> bool:
    """Return whether a launcher has started this process beside others, also within ``alone`` and ``hidden``."""
    return int(os.environ.get("WORLD_SIZE", "1")) > 1


def continue_alone() -> bool:
    """Turn rank 0 into a single process before the rendezvous. Return whether this is rank 0; other ranks must exit."""
    is_first = is_main()
    if is_first and is_one_of_several():
        os.environ.update(WORLD_SIZE="1", LOCAL_WORLD_SIZE="1")
    return is_first


def rank() -> int:
    """Return this process's rank: from the process group if there is one, otherwise from $RANK."""
    groups = sys.modules.get("torch.distributed")  # without this module there is no group
    return int(groups.get_rank() if groups and groups.is_initialized() else os.environ.get("RANK", "0"))


def is_main() -> bool:
    return rank() == 0


def local_world_size() -> int:
    """Number of the run's processes on this machine, from torchrun's environment."""
    return int(os.environ.get("LOCAL_WORLD_SIZE", "1"))


def report_to_launcher(text: str) -> None:
    """Write the reason of this process's failure to the file in which torchrun looks for the root cause."""
    path = os.environ.get("TORCHELASTIC_ERROR_FILE")
    if path is None:
        return
    reason = {"message": {"message": text, "extraInfo": {"timestamp": str(int(time.time()))}}}
    with contextlib.suppress(OSError):  # a full disk must not hide the original error
        Path(path).write_text(json.dumps(reason), encoding="utf-8")


def adopt_srun() -> bool:
    """Set torchrun's variables (RANK, WORLD_SIZE, LOCAL_RANK, MASTER_ADDR ...) from srun's environment.

    Does nothing if torchrun's variables exist, nor in the batch script itself or in an interactive shell, for which
    SLURM also sets the variables of a first task.

    Returns:
        Whether this process is one of several started by srun.

    Raises:
        ValueError: A SLURM variable has an invalid value.
    """
    found = srun_variables(os.environ)
    os.environ.update(found)
    return bool(found)


def srun_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that ``adopt_srun`` sets; existing values of MASTER_ADDR and MASTER_PORT are kept."""
    if "SLURM_PROCID" not in environment or "RANK" in environment or "WORLD_SIZE" in environment:
        return {}
    # Prefer the step's task count. In a shell opened by salloc, SLURM_NTASKS counts the tasks of the whole job.
    tasks = _number(environment, "SLURM_STEP_NUM_TASKS", _number(environment, "SLURM_NTASKS", 1))
    rank = _number(environment, "SLURM_PROCID")
    if tasks == 1:
        return {}
    if not _is_regular_step(environment):
        log.warning(
            "SLURM_NTASKS is %d, but this process was not started by srun: it runs alone. Put srun in front", tasks
        )
        return {}
    if rank == 0 and _in_interactive_shell(environment):
        log.warning(
            "SLURM_NTASKS is %d, but only this task has the shell of srun --pty: the process runs alone. "
            "For several GPUs start it with torchrun", tasks,
        )  # fmt: skip
        return {}
    if rank >= tasks:
        raise ValueError(f"SLURM_PROCID: expected less than SLURM_NTASKS, {tasks}, got {rank}.")
    node = _number(environment, "SLURM_NODEID", 0)
    per_node = environment.get("SLURM_STEP_TASKS_PER_NODE") or environment.get("SLURM_TASKS_PER_NODE") or "1"
    return {
        "RANK": str(rank),
        "WORLD_SIZE": str(tasks),
        "LOCAL_RANK": str(_number(environment, "SLURM_LOCALID", 0)),
        "LOCAL_WORLD_SIZE": str(_tasks_of(node, per_node)),
        "MASTER_ADDR": environment.get("MASTER_ADDR") or _first_host(environment),
        "MASTER_PORT": environment.get("MASTER_PORT") or str(_port(environment)),
    }


def _is_regular_step(environment: Mapping[str, str]) -> bool:
    """Return whether srun has started the tasks, unlike a batch script or the shell that salloc opens."""
    step = environment.get("SLURM_STEP_ID")
    if step is None:
        return "SLURM_JOB_ID" not in environment
    if re.fullmatch("-[0-9]+", step):  # some versions print the special numbers with a sign
        return False
    return _number(environment, "SLURM_STEP_ID") < _FIRST_SPECIAL_STEP


def _in_interactive_shell(environment: Mapping[str, str]) -> bool:
    """Return whether the task is the shell of ``srun --pty bash``, whose other tasks have ended.

    SLURM_PTY_PORT alone does not show that: ``srun --pty python ...`` sets it too, and an srun that is typed into
    such a shell passes it on to its own tasks.
    """
    if "SLURM_PTY_PORT" not in environment:
        return False
    try:
        program, *arguments = psutil.Process(int(environment["SLURM_TASK_PID"])).cmdline()
    except (KeyError, ValueError, psutil.Error):  # in a container, guess: a shell is usually a job's first step
        return environment.get("SLURM_STEP_ID") == "0"
    runs_a_script = any(not argument.startswith("-") for argument in arguments)
    return PurePath(program).name.lstrip("-") in _SHELLS and not runs_a_script


def _first_host(environment: Mapping[str, str]) -> str:
    """Return the first host of the step or the job: 'node01' of 'node[01-03,7],gpu-a[1-2]b'."""
    for name in ("SLURM_STEP_NODELIST", "SLURM_NODELIST", "SLURM_JOB_NODELIST"):
        if nodes := environment.get(name):
            host = _RANGES.sub(r"\1", nodes).partition(",")[0]
            if not _HOST.fullmatch(host):
                raise ValueError(
                    f"{name}: expected names of hosts, as in node[01-03,7],gpu-a[1-2]b, got {nodes[:100]!r}. "
                    "It comes from SLURM; unset it, or correct it."
                )
            return host
    raise ValueError("SLURM_NODELIST: expected the names of the nodes, found none. Set MASTER_ADDR to the first one.")


def _tasks_of(node: int, tasks: str) -> int:
    """Return how many tasks run on a node, from SLURM's '4(x2),3': 4, 4 and 3."""
    before = 0
    for part in tasks.split(","):
        match = re.fullmatch(r"([0-9]{1,9})(?:\(x([0-9]{1,9})\))?", part)
        if match is None:
            raise ValueError(f"SLURM_TASKS_PER_NODE: expected numbers such as 4(x2),3, got {tasks[:100]!r}.")
        before += int(match[2] or 1)
        if node < before:
            return int(match[1])
    raise ValueError(f"SLURM_NODEID: expected a node of SLURM_TASKS_PER_NODE {tasks[:100]!r}, got {node}.")


def _port(environment: Mapping[str, str]) -> int:
    """Return a port on which all tasks of a step agree, below those that the system assigns automatically."""
    job, step = (_number(environment, name, 0) for name in ("SLURM_JOB_ID", "SLURM_STEP_ID"))
    return 15000 + (31 * job + step) % 15000


def _number(environment: Mapping[str, str], name: str, absent: int | None = None) -> int:
    given = environment.get(name, "" if absent is None else str(absent))
    if not re.fullmatch("[0-9]{1,10}", given):
        raise ValueError(f"{name}: expected a number of 0 or more, got {given[:100]!r}.")
    return int(given)
