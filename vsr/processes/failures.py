"""Handle the failure of one rank: notify the ranks that wait for it, and do not wait for a lost rank."""

import logging
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from vsr.processes import dist, hangs
from vsr.processes.rendezvous import StartError

log = logging.getLogger(__name__)

Result = TypeVar("Result")

MEETING_TIME = 15.0  # seconds that a rank which failed at startup waits for the other ranks, to report its error
LAST_SHARE = 2  # after losing another rank, a process has this many times dist.timeout to save and exit


class MachineLeftError(RuntimeError):
    """A signal to another machine has stopped the run. Its state is saved, and it has to be started again."""


def within(seconds: float, call: Callable[[], Result]) -> Result | None:
    """Return the result of a call to torch.distributed's store, or None if it fails or exceeds ``seconds``.

    The store's own timeout does not apply if the link to its machine is cut. So the call runs in a daemon thread,
    which is abandoned in that case.
    """
    results = []

    def attempt() -> None:
        try:
            results.append(call())
        except (OSError, RuntimeError, ValueError) as error:
            log.debug("the store of the processes does not answer: %s", error)

    thread = threading.Thread(target=attempt, name="store", daemon=True)
    thread.start()
    thread.join(seconds)
    return results[0] if results else None


def announce(fault: str) -> list[str]:
    """Send this rank's startup error to the other ranks, which would otherwise wait until dist.timeout.

    Returns:
        The faults of the lower ranks, '' for each one that has none; empty if the processes did not meet.
    """

    def meet() -> list[str]:
        try:
            dist.meet_others(MEETING_TIME, fault)
        except StartError as error:
            return error.faults[: dist.rank()]
        return []

    return within(MEETING_TIME, meet) or []


def exit_if_stuck(timeout: float) -> None:
    """Start a timer that exits if this process still runs long after another rank was lost; for ``dist.on_loss``.

    The process may be blocked forever, for example on a network folder that the lost machine served.
    """

    def wait_and_exit() -> None:
        seconds = LAST_SHARE * timeout
        time.sleep(seconds)
        if dist.on_loss is None:  # the command has returned
            return
        hangs.exit_now(
            f"another process of the run was lost {seconds:g} s ago ({LAST_SHARE} x dist.timeout), and this one is "
            "still blocked"
        )

    threading.Thread(target=wait_and_exit, name="last exit", daemon=True).start()
