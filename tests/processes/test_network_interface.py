"""The interface that gloo is given: found from the system's tables, nothing is sent. Other machines are made up."""

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from torch.distributed import HashStore

from vsr.processes import rendezvous

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="interfaces are listed on Linux alone")


def test_the_way_to_this_machine_is_its_loopback_interface() -> None:
    assert rendezvous.address_towards("127.0.0.1") == "127.0.0.1"
    assert rendezvous.address_towards("") == ""
    assert ("lo", "127.0.0.1") in set(rendezvous.addresses_here())


def chosen(monkeypatch: pytest.MonkeyPatch, ways: list[dict[str, str]], named: str = "") -> dict[int, str]:
    """Let processes with these ways, {host: own address towards it}, choose together; return what each one has set."""
    found: dict[int, str] = {}
    store = HashStore()
    here = [
        ("lo", "127.0.0.1"),
        ("docker0", "172.17.0.1"),
        ("ib0", "10.0.0.1"),
        ("ib0", "10.0.0.2"),
        ("eth0", "fd00::1"),
    ]
    for rank in reversed(range(len(ways))):  # one environment: one after the other, rank 0 when all have written
        with monkeypatch.context() as patch:
            patch.setenv(rendezvous.INTERFACE_VARIABLE, named)
            patch.setattr(rendezvous, "address_towards", lambda host, own=ways[rank]: own.get(host, ""))
            patch.setattr(rendezvous, "addresses_here", lambda: iter(here))
            rendezvous.choose_interface(store, rank, len(ways), "node1")
            found[rank] = rendezvous.os.environ[rendezvous.INTERFACE_VARIABLE]
    return found


def test_machines_use_the_interface_with_a_route_to_the_first_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    assert chosen(monkeypatch, [{"node1": "10.0.0.1"}, {"node1": "10.0.0.2"}]) == {0: "ib0", 1: "ib0"}
    assert chosen(monkeypatch, [{"node1": "fd00::1"}, {"node1": "fd00::1"}]) == {0: "eth0", 1: "eth0"}


def test_a_first_machine_with_a_loopback_name_uses_the_route_to_another(monkeypatch: pytest.MonkeyPatch) -> None:
    """Debian's /etc/hosts gives a machine's own name the address 127.0.1.1."""
    first = {"node1": "127.0.0.1", "10.0.0.2": "10.0.0.1"}
    assert chosen(monkeypatch, [first, {"node1": "10.0.0.2"}]) == {0: "ib0", 1: "ib0"}


def test_an_interface_set_by_the_user_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    assert chosen(monkeypatch, [{"node1": "10.0.0.1"}, {}], named="eth7") == {0: "eth7", 1: "eth7"}


@pytest.mark.parametrize("own", ["127.0.0.1", "", "192.0.2.1"], ids=["one machine", "no way", "no such interface"])
def test_without_a_route_gloo_uses_its_default(monkeypatch: pytest.MonkeyPatch, own: str) -> None:
    assert chosen(monkeypatch, [{"node1": own}]) == {0: ""}


def test_all_processes_can_look_up_the_interface_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(rendezvous.INTERFACE_VARIABLE, "")
    monkeypatch.setattr(rendezvous, "address_towards", lambda _: "127.0.0.1")
    store = HashStore()
    with ThreadPoolExecutor(4) as pool:
        for done in [pool.submit(rendezvous.choose_interface, store, rank, 4, "localhost") for rank in range(4)]:
            done.result(timeout=10)
