"""Send values and pictures to a tracker from a separate thread."""

import contextlib
import logging
import queue
import threading
from collections.abc import Callable, Mapping

from vsr.media.images import Frame
from vsr.reports.tracking.tracker_clients import Client
from vsr.utils.logins import without_logins

log = logging.getLogger(__name__)

WAITING = 1000  # queued entries per tracker; more are dropped
PATIENCE = 60.0  # seconds that the end of a run waits for queued entries


class Sender:
    """Sends entries to a tracker's client from a separate thread; stops at the first error, which is logged.

    Args:
        name: The name of the tracker, as in ``logger``.
        connect: Starts or continues the run in the tracker.
        patience: Seconds that ``close`` waits.
    """

    def __init__(self, name: str, connect: Callable[[], Client], *, patience: float = PATIENCE) -> None:
        self.name, self._connect, self._patience = name, connect, patience
        self._entries: queue.Queue[Callable[[Client], None] | None] = queue.Queue(WAITING)
        self._ended = threading.Event()
        self._warned_of_loss = False
        self._thread = threading.Thread(target=self._send_all, name=name, daemon=True)
        self._thread.start()

    def scalars(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve."""
        self._put(lambda client: client.log(values, step))

    def image(self, tag: str, image: Frame, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB."""
        self._put(lambda client: client.image(tag, image, step))

    def close(self) -> None:
        """Wait for queued entries, for at most ``patience`` seconds."""
        with contextlib.suppress(queue.Full):
            self._entries.put(None, timeout=0 if self._ended.is_set() else self._patience)
        self._thread.join(self._patience)
        if self._thread.is_alive():
            self._ended.set()
            log.warning("logger.%s: some values were not sent within %g s; the run ends", self.name, self._patience)

    def _put(self, entry: Callable[[Client], None]) -> None:
        if self._ended.is_set():
            return
        try:
            self._entries.put_nowait(entry)
        except queue.Full:
            if not self._warned_of_loss:
                self._warned_of_loss = True
                log.warning("logger.%s: the tracker is too slow; some values are dropped", self.name)

    def _send_all(self) -> None:
        try:
            client = self._connect()
            while (entry := self._entries.get()) is not None:
                entry(client)
            client.finish()
        except Exception as error:  # missing package, key or server, or a failure: each client raises its own kinds
            if not self._ended.is_set():
                reason = (without_logins(str(error)) or type(error).__name__).splitlines()[0].rstrip(".")
                log.warning("logger.%s: disabled after an error: %s. log.jsonl has all values, too", self.name, reason)
        finally:
            self._ended.set()
