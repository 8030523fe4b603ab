"""Dump stack traces of hung processes."""

import faulthandler
import math
import sys
from collections.abc import Iterable, Iterator
from typing import TypeVar

from vsr.processes import dist

SHARE = 0.8  # of dist.timeout: the stacks have to be written before the other processes time out

SPREAD = 0.1  # the processes write one after the other within this share: two at once would mix their lines

ITEM_SHARE = 3  # of dist.timeout, for a validation item: it may be a long clip, and no process waits for it yet

Item = TypeVar("Item")


class HangWatch:
    """Writes the stacks of this process's threads to the screen if it makes no progress for most of ``dist.timeout``.

    With several processes, a hung one makes the others wait until they fail after dist.timeout. Their errors name
    themselves; the stacks show the process that hangs. With a single process nothing is watched.

    Args:
        timeout: ``dist.timeout`` in seconds.
    """

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout if dist.world_size() > 1 and math.isfinite(timeout) else 0.0

    def go(self) -> None:
        """Restart the clock: call before the first step and after each. The wait for data belongs to the next step."""
        self._watch(SHARE * self._timeout, ends=False)

    def each(self, items: Iterable[Item]) -> Iterator[Item]:
        """Yield items; write the stacks and exit if one takes longer than ITEM_SHARE times ``dist.timeout``.

        For work that is unevenly distributed, and after which the processes wait for each other without a time limit
        (``dist.wait_for_all``): nothing else would end a hang there.

        Raises:
            LostProcessError: Another process was lost, so the rest of the items would be in vain.
        """
        try:
            self._watch(ITEM_SHARE * self._timeout, ends=True)
            for item in items:
                dist.check_others()
                yield item
                self._watch(ITEM_SHARE * self._timeout, ends=True)
        finally:
            self.pause()

    def pause(self) -> None:
        """Stop the clock: call before anything that may take longer than dist.timeout."""
        if self._timeout:
            faulthandler.cancel_dump_traceback_later()

    close = pause

    def _watch(self, seconds: float, *, ends: bool) -> None:
        if self._timeout and sys.__stderr__ is not None:
            seconds += SPREAD * self._timeout * dist.rank() / dist.world_size()
            faulthandler.dump_traceback_later(seconds, exit=ends, file=sys.__stderr__)
