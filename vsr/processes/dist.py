"""The processes of a run: a single one, or several started by torchrun or srun.

Every function works the same with and without a process group, so that callers need not check.
"""

import contextlib
import datetime
import gc
import importlib
import json
import logging
import math
import os
import re
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

import torch
from torch import Tensor
from torch import distributed as torch_dist
from torch.distributed.distributed_c10d import Store
from torch.distributed.rendezvous import rendezvous

from vsr.processes import hangs
from vsr.processes.heartbeat import Connections, Heartbeat, LostProcessError
from vsr.processes.launcher import is_main as is_main
from vsr.processes.launcher import is_one_of_several
from vsr.processes.launcher import local_world_size as local_world_size
from vsr.processes.launcher import rank as rank
from vsr.processes.launcher import report_to_launcher as report_to_launcher
from vsr.processes.orphans import by_torchrun, die_with_torchrun
from vsr.processes.rendezvous import INTERFACE_VARIABLE, choose_interface, meet
from vsr.utils.devices import VARIABLE, choose_device
from vsr.utils.nvidia import unused_gpu
from vsr.utils.progress import note_progress

log = logging.getLogger(__name__)

Item = TypeVar("Item")

_hosts: torch_dist.ProcessGroup | None = None  # a gloo group for CPU data, beside NCCL; None: use the default group
_heartbeat: Heartbeat | None = None
_has_called = False  # whether this process has attempted the rendezvous
_store: Store | None = None
_timeout = math.inf  # of the process group, in seconds
_alone = False  # see ``alone``

sigterm_received = False  # True if SIGTERM has arrived but was not acted on yet. torchrun stops processes by SIGTERM.
on_loss: Callable[[float], None] | None = None  # see ``Heartbeat``; set it before ``init``

GRACE = 5.0  # seconds within which torchrun stops the remaining processes after one has failed
_NO_TIMEOUT = datetime.timedelta(days=365)

# NCCL raises the same error type for everything. Only the message shows whether a working connection was lost.
_OF_A_LOST_PROCESS = re.compile(r"remote process|ncclRemoteError|aborted|timed? ?out|connection (closed|reset)", re.I)
_OF_A_FIRST_CONNECTION = re.compile(r"socket(Start|Poll)Connect|connection refused|no route to host", re.I)
_NCCL_HANGS = (
    "dist.timeout: expected the first exchange of NCCL to end within this time, but it hangs, although all processes "
    "have met. Set NCCL_DEBUG=INFO to see why. If GPUs of one machine cannot reach each other, try NCCL_P2P_DISABLE=1; "
    "for several machines, name their network interface in NCCL_SOCKET_IFNAME."
)


def init(timeout: float, device: str | torch.device | None = None) -> torch.device:
    """Join the other processes, if torchrun or srun has started any, and return this process's device.

    The device comes from ``choose_device``. NCCL connects NVIDIA and AMD GPUs, gloo CPUs; on other devices a run has a
    single process.

    Args:
        timeout: Seconds to wait for other processes before an error is raised.
        device: The device, as for ``choose_device``; 'cuda' is the GPU of this process's local rank.

    Raises:
        ValueError: This machine has more processes than GPUs, PyTorch cannot use the GPUs, or another process failed
            before the rendezvous.
        TimeoutError: Other processes did not connect.
    """
    hangs.set_timeout(timeout)
    is_chosen = device is not None or bool(os.environ.get(VARIABLE))
    device = _own_device(device)
    if device.type == "cpu" and not is_chosen:
        _check_idle_gpus()
    die_with_torchrun()  # orphaned ranks would keep training, and block the next run
    if is_one_of_several() and not torch_dist.is_initialized():
        # Import this before the group exists. If torch._dynamo imported it later, its default arguments
        # (group=group.WORLD) would hold the group, whose threads would outlive shutdown() and crash the exit.
        importlib.import_module("torch.distributed.nn.functional")
        limit = datetime.timedelta(seconds=timeout)
        store, rank, world_size = meet_others(timeout)
        several_machines = world_size > local_world_size()
        if several_machines:
            choose_interface(store, rank, world_size, os.environ["MASTER_ADDR"])
        try:
            _connect(store, rank, world_size, device, limit)
        except RuntimeError as error:
            if not several_machines or "gloo" not in str(error).lower():
                raise
            used = os.environ.get(INTERFACE_VARIABLE, "the one of this machine's host name")
            raise RuntimeError(
                f"{error}. If no other process has failed, the machines are connected by another network interface "
                f"than {used}: name it in {INTERFACE_VARIABLE}"
            ) from error
        global _store, _timeout
        _store = store
        _timeout = timeout
    return device


def _own_device(asked: str | torch.device | None) -> torch.device:
    """Return the device of this process, and make a GPU the current one."""
    local_rank = int(os.environ.get("LOCAL_RANK", "0"))
    device = choose_device(asked)
    if device.type in ("xpu", "mps") and is_one_of_several():
        log.warning("several processes compute on the CPU: '%s' supports only one process per run", device.type)
        device = torch.device("cpu")
    if device.type == "cuda" and device.index is None:
        # With srun --gpus-per-task=1 each process sees only its own GPU; torchrun's processes see all.
        if torch.cuda.device_count() == 1 and "SLURM_LOCALID" in os.environ and not by_torchrun():
            local_rank = 0
        if local_rank >= torch.cuda.device_count():
            raise ValueError(
                f"--nproc_per_node: expected at most {torch.cuda.device_count()} processes, one for each visible GPU, "
                f"got local rank {local_rank}. Start fewer, or set CUDA_VISIBLE_DEVICES."
            )
        device = torch.device("cuda", local_rank)
    if device.type == "cuda":
        torch.cuda.set_device(device)
    return device


def _check_idle_gpus() -> None:
    """Warn about a GPU that PyTorch cannot use. With several processes, raise ValueError instead."""
    reason = unused_gpu()
    if reason and is_one_of_several():
        raise ValueError(
            f"expected a GPU for each process, but {reason}. To compute on the CPU instead, set {VARIABLE}=cpu."
        )
    if reason:
        log.warning("computing on the CPU, although there is a GPU: %s", reason)


def meet_others(timeout: float, fault: str = "") -> tuple[Store, int, int]:
    """Meet the other processes, see ``meet``; return the store, the rank and the world size."""
    global _has_called
    _has_called = True
    store, rank, world_size = next(rendezvous("env://", timeout=datetime.timedelta(seconds=timeout)))
    return meet(store, rank, world_size, timeout, fault), rank, world_size


def is_expected() -> bool:
    """Return whether other ranks are still waiting for this process at the rendezvous."""
    return is_one_of_several() and not _has_called and not torch_dist.is_initialized()


def _connect(store: Store, rank: int, world_size: int, device: torch.device, limit: datetime.timedelta) -> None:
    """Create the process groups: one for tensors on the device, and gloo groups for data on the hosts."""
    global _hosts, _heartbeat
    on_gpus = device.type == "cuda"
    # Without device_id, PyTorch takes the GPU of LOCAL_RANK, which a task of srun may not see. With it, NCCL connects
    # at once.
    group: dict[str, Any] = {"backend": "nccl", "device_id": device} if on_gpus else {"backend": "gloo"}
    connections = Connections()
    with hangs.within_timeout(_NCCL_HANGS) if on_gpus else contextlib.nullcontext():
        with connections.recording():
            torch_dist.init_process_group(**group, store=store, rank=rank, world_size=world_size, timeout=limit)
            if on_gpus:
                _hosts = _gloo(limit)
            of_heartbeat = _gloo(limit)
        if connections.can_end:
            # PyTorch's timeouts also count the time in which a job is suspended, or another process compiles. The
            # heartbeat and the hang watchdog replace them.
            hangs.end_exchanges = connections.end
            hangs.has_given_up = False
            for each in filter(None, (torch_dist.group.WORLD, _hosts, of_heartbeat)):
                each.set_timeout(max(limit, _NO_TIMEOUT))
        if on_gpus:  # a broken link between GPUs shows only in a collective call
            mean(torch.ones(1, device=device)).item()
    _heartbeat = Heartbeat(of_heartbeat, limit.total_seconds(), on_loss)


def _gloo(limit: datetime.timedelta) -> torch_dist.ProcessGroup:
    """Create a gloo group of all processes."""
    group: Any = torch_dist.new_group(backend="gloo", timeout=limit)  # never None, since it includes all processes
    return group


def lost_another(error: BaseException) -> bool:
    """Return whether an error only means that another process has exited, or does not answer in time."""
    text = str(error)
    if isinstance(error, LostProcessError) or "gloo/transport" in text:
        return isinstance(error, RuntimeError)
    if not isinstance(error, torch_dist.DistError) or not torch_dist.is_initialized():  # or they never connected
        return False
    if isinstance(error, torch_dist.DistBackendError):
        return bool(_OF_A_LOST_PROCESS.search(text)) and not _OF_A_FIRST_CONNECTION.search(text)
    return True


def check_others() -> None:
    """Raise LostProcessError if another process has exited, or has not answered within dist.timeout. Does not wait."""
    if _heartbeat is not None:
        _heartbeat.check()


def while_others_answer(items: Iterable[Item]) -> Iterator[Item]:
    """Yield the items of this process's share of some work; each one counts as progress.

    Raises:
        LostProcessError: Another process was lost, so the remaining items would be wasted work.
    """
    for item in items:
        check_others()
        note_progress()
        yield item


def wait_for_root_cause() -> None:
    """Wait a moment before exiting, if this process fails only because another one did.

    Otherwise torchrun would often see both exits at once, and report the wrong one as the root cause.
    """
    if by_torchrun() and not sigterm_received:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        time.sleep(GRACE)


def shutdown() -> None:
    """Leave the process group, if there is one."""
    global _hosts, _heartbeat, _store, _timeout, _has_called
    if _heartbeat is not None:
        _heartbeat.close()
    _hosts = _heartbeat = _store = None
    hangs.end_exchanges = None
    _has_called = False
    _timeout = math.inf
    if torch_dist.is_initialized():
        torch_dist.destroy_process_group()
        gc.collect()  # DDP refers to the group in cycles; the group's threads only stop with its last reference


def agree(key: str, proposal: str) -> str:
    """Return the first value that any rank proposed for ``key``. It does not block, and not all ranks need call it."""
    return proposal if _store is None else _store.compare_set(key, "", proposal).decode()


@contextlib.contextmanager
def alone() -> Iterator[None]:
    """Act as a single process in this block. vsr makes no collective calls, so a failure blocks no other rank."""
    global _alone
    before = _alone
    _alone = True
    try:
        yield
    finally:
        _alone = before


@contextlib.contextmanager
def hidden() -> Iterator[None]:
    """Hide the process group from torch.distributed in this block, which only this process runs.

    Unlike ``alone``, this also covers the user's code, where an ``all_reduce`` would wait forever for the other ranks.
    """
    members = torch_dist.GroupMember
    group, members.WORLD = members.WORLD, None
    try:
        yield
    finally:
        members.WORLD = group


def _together() -> bool:
    return torch_dist.is_initialized() and not _alone


def world_size() -> int:
    return torch_dist.get_world_size() if _together() else 1


def barrier() -> None:
    """Wait until every process has called this."""
    if _together():
        # Without device_ids NCCL guesses the GPU, incorrectly if ranks and GPUs are numbered differently.
        nccl = torch_dist.get_backend() == "nccl"
        torch_dist.barrier(device_ids=[torch.cuda.current_device()] if nccl else None)


def wait_for_all() -> None:
    """Wait until every process has called this, as long as all of them are alive.

    Use it after work that may take one rank much longer than another. If that rank hangs, ``hangs`` ends it.

    Raises:
        LostProcessError: Another process has exited, or has not answered within dist.timeout.
    """
    if _heartbeat is not None and not _alone:
        _heartbeat.wait_for_all()


def patience() -> float:
    """Return how many seconds the other processes wait for this one before they fail; infinite for a single process."""
    return _timeout


def any_process(value: bool) -> bool:
    """Return whether ``value`` is true on any process; exchanged between hosts, without waiting for a GPU."""
    if not _together():
        return value
    flag = torch.tensor([int(value)], dtype=torch.int32)
    torch_dist.all_reduce(flag, torch_dist.ReduceOp.MAX, group=_hosts)
    return bool(flag)


def mean(values: Tensor) -> Tensor:
    """Return the mean of ``values`` (any shape, one device per process) over the processes."""
    if not _together():
        return values
    total = values.clone()
    torch_dist.all_reduce(total)
    return total / world_size()


def host_group() -> torch_dist.ProcessGroup | None:
    """Return the group for data on the hosts; None: the default group."""
    return _hosts


def host_data_device() -> str:
    """Return the device for tensors of ``host_group``: 'cpu', or 'cuda' if the user's own group has only NCCL."""
    return "cuda" if _hosts is None and torch_dist.get_backend() == "nccl" else "cpu"


def gather_json(value: Any) -> list[Any]:
    """Return every process's ``value``, in rank order, on every process.

    The values are sent as JSON text in tensors: unlike pickled objects they cannot run code. Floats
    are exact, including infinite values and NaN.
    """
    if not _together():
        return [value]
    device = "cuda" if torch_dist.get_backend() == "nccl" else "cpu"
    text = torch.frombuffer(bytearray(json.dumps(value).encode()), dtype=torch.uint8).to(device)
    sizes = [torch.zeros(1, dtype=torch.int64, device=device) for _ in range(world_size())]
    torch_dist.all_gather(sizes, torch.tensor([text.numel()], device=device))
    padded = torch.zeros(int(max(sizes)), dtype=torch.uint8, device=device)
    padded[: text.numel()] = text
    parts = [torch.empty_like(padded) for _ in sizes]
    torch_dist.all_gather(parts, padded)
    return [json.loads(part[: int(size)].cpu().numpy().tobytes()) for part, size in zip(parts, sizes, strict=True)]


def broadcast_json(value: Any) -> Any:
    """Return rank 0's ``value`` on every process."""
    return gather_json(value if is_main() else None)[0]
