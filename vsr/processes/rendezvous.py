"""The rendezvous of a run's processes, and the choice of the network interface that connects their machines.

``meet`` ignores the data of earlier attempts. torchrun keeps one store across restarts (pytorch/pytorch#135712),
including the addresses of processes that no longer exist. A process that starts early would read those, and fail to
connect.

``choose_interface`` overrules gloo's default, the address of the machine's host name. On Debian and Ubuntu that is
127.0.1.1, which other machines cannot reach.
"""

import contextlib
import datetime
import ipaddress
import logging
import os
import socket
import sys
import time
import uuid
from collections.abc import Iterator

import psutil
from torch.distributed.distributed_c10d import PrefixStore, Store

from vsr.processes.errors import SharedError

log = logging.getLogger(__name__)

_POLL = 0.02  # seconds

INTERFACE_VARIABLE = "GLOO_SOCKET_IFNAME"  # read by gloo; a value set by the user is kept


class StartError(SharedError):
    """A process has failed before the processes met.

    Args:
        faults: The error of each rank; '' if it has none.
        hosts: The machine of each rank.
    """

    def __init__(self, faults: list[str], hosts: list[str]) -> None:
        first = next(rank for rank, fault in enumerate(faults) if fault)
        super().__init__(f"{hosts[first]} (rank {first}) could not start: {faults[first]}")
        self.faults = faults


def meet(store: Store, rank: int, world_size: int, timeout: float, fault: str = "") -> Store:
    """Wait for the other processes, and return a part of ``store`` that only this attempt uses.

    Each rank writes a new random token. Rank 0 replies with its own token and all tokens that it reads, which may be
    stale. A rank that finds its token in the reply confirms with rank 0's token. Rank 0 repeats until all confirm.

    Args:
        timeout: The timeout, in seconds.
        fault: This process's startup error, if it joins only to report that error.

    Raises:
        TimeoutError: Not all processes arrived in time.
        StartError: A process has reported a startup error.
    """
    word = uuid.uuid4().hex
    waited = 0.0
    others = range(1, world_size)
    if rank == 0:
        while missing := [other for other in others if _read(store, f"heard/{other}") != word]:
            calls = [_read(store, f"call/{other}") for other in others]
            store.set("answer", " ".join([word, *calls]))
            waited = _pause(waited, _names(missing, world_size), timeout)
    else:
        store.set(f"call/{rank}", word)
        while word not in (answer := _read(store, "answer").split(" ")):
            waited = _pause(waited, "process 0", timeout)
        word = answer[0]
        store.set(f"heard/{rank}", word)
    attempt = PrefixStore(word, store)
    _exchange_faults(attempt, rank, world_size, timeout, fault)
    return attempt


def _exchange_faults(store: Store, rank: int, world_size: int, timeout: float, fault: str) -> None:
    report = f"{socket.gethostname()}\n{fault}"
    store.set(f"fault/{rank}", report.encode(errors="replace").decode())  # a path in it may not be UTF-8
    waited = 0.0
    while missing := [other for other in range(world_size) if not store.check([f"fault/{other}"])]:
        # Rank 0 waits for all, so it is not the cause while another is missing.
        awaited = missing if missing == [0] else [other for other in missing if other != 0]
        waited = _pause(waited, _names(awaited, world_size), timeout)
    reports = [store.get(f"fault/{other}").decode().partition("\n") for other in range(world_size)]
    faults = [text for _, _, text in reports]
    if not any(faults):
        return
    store.set(f"read/{rank}", "")
    if rank == 0:  # rank 0 may host the store, so it must exit last
        store.wait([f"read/{other}" for other in range(world_size)], datetime.timedelta(seconds=timeout))
    raise StartError(faults, [host for host, _, _ in reports])


def _names(ranks: list[int], world_size: int) -> str:
    return f"process {', '.join(map(str, ranks))} of {world_size}"


def _read(store: Store, key: str) -> str:
    """Return the value of a key, or '' if it is missing. ``store.get`` alone would block on a missing key."""
    return store.get(key).decode() if store.check([key]) else ""


def _pause(waited: float, missing: str, timeout: float) -> float:
    """Pause, and return the sum of all pauses. A clock would also count the time in which the job is suspended."""
    if waited > timeout:
        raise TimeoutError(
            f"dist.timeout: expected {missing} to connect within {timeout:g} s, but it did not. See its own output; "
            "if it starts slowly, raise dist.timeout."
        )
    time.sleep(_POLL)
    return waited + _POLL


def choose_interface(store: Store, rank: int, world_size: int, master: str) -> None:
    """Set $GLOO_SOCKET_IFNAME to the interface that leads to the other machines, unless it is set or none is found.

    All ranks must call it. On the machine of ``master``, the route to ``master`` may be the loopback interface. The
    ranks there use the interface that leads to any other rank.

    Args:
        master: MASTER_ADDR, a host name or an address.
    """
    own = address_towards(master)
    store.set(f"address/{rank}", own)
    if os.environ.get(INTERFACE_VARIABLE):
        return
    if not leaves_the_machine(own):
        addresses = (store.get(f"address/{other}").decode() for other in range(world_size))
        own = address_towards(next(filter(leaves_the_machine, addresses), ""))
    interface = next((name for name, address in addresses_here() if address == own), None)
    if interface and leaves_the_machine(own):
        os.environ[INTERFACE_VARIABLE] = interface
        log.info(
            "gloo connects the machines through %s (%s); %s selects another interface",
            interface,
            own,
            INTERFACE_VARIABLE,
        )


def address_towards(host: str) -> str:
    """Return this machine's address on the route to a host; '' without a route. Nothing is sent."""
    if not host:
        return ""
    with contextlib.suppress(OSError):
        for family, kind, protocol, _, address in socket.getaddrinfo(host, 9, type=socket.SOCK_DGRAM):
            with contextlib.suppress(OSError), socket.socket(family, kind, protocol) as asked:
                asked.connect(address)  # for UDP this only looks up the routing table
                return str(asked.getsockname()[0])
    return ""


def leaves_the_machine(address: str) -> bool:
    """Return whether other machines can reach an address: it is not empty, and not a loopback address."""
    return bool(address) and not ipaddress.ip_address(address.partition("%")[0]).is_loopback


def addresses_here() -> Iterator[tuple[str, str]]:
    """Yield the name and the address of each network interface; on Linux, where gloo knows them by these names."""
    if sys.platform != "linux":
        return
    for name, addresses in psutil.net_if_addrs().items():
        for entry in addresses:
            if entry.family in (socket.AF_INET, socket.AF_INET6):
                yield name, entry.address.partition("%")[0]
