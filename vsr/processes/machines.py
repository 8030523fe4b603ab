"""Group the ranks of a run by machine, and name the machines in messages."""

import os
import socket
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from vsr.processes import dist
from vsr.utils.text import and_more


@dataclass(frozen=True)
class Machine:
    """A host, or a container on it, with the ranks that one launcher has started there."""

    host: str
    ranks: Sequence[int]

    def __str__(self) -> str:
        first, last = self.ranks[0], self.ranks[-1]
        if first == last:
            return f"{self.host} (rank {first})"
        if last - first + 1 == len(self.ranks):
            return f"{self.host} (ranks {first} to {last})"
        return f"{self.host} (ranks {and_more(self.ranks, 4)})"


def are_several() -> bool:
    """Return whether the run has processes on more than one machine."""
    return dist.world_size() > dist.local_world_size()


def is_first_here() -> bool:
    """Return whether this is local rank 0, which does the work that is needed once per machine."""
    return dist.is_main() or os.environ.get("LOCAL_RANK", "0") == "0"


def gather(value: Any) -> list[tuple[Machine, Any]]:
    """Return the distinct values of ``value`` on each machine, in rank order. All ranks must call it."""
    groups: list[tuple[str, Any, list[int]]] = []
    for rank, (host, each) in enumerate(dist.gather_json([socket.gethostname(), value])):
        ranks = next((ranks for *known, ranks in groups if known == [host, each]), None)
        if ranks is None:
            groups.append((host, each, [rank]))
        else:
            ranks.append(rank)
    return [(Machine(host, ranks), each) for host, each, ranks in groups]


def named(machines: Iterable[Machine]) -> str:
    """Return the names of the first few machines, for a message."""
    return and_more(list(machines), 4)
