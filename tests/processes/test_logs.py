"""Output on screens that lack characters, and from forked processes."""

import io
import os
import signal
import sys
import threading

import pytest
from faultkit import in_child
from tqdm import tqdm

from vsr.processes import logs


def test_a_screen_of_windows_that_lacks_a_character_shows_a_question_mark(monkeypatch: pytest.MonkeyPatch) -> None:
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", logs._Stream(io.TextIOWrapper(written, encoding="cp1252", newline="")))
    sys.stdout.write("Fr\u00fchling \u2192 \u590f\n")
    sys.stdout.flush()
    assert written.getvalue() == b"Fr\xfchling ? ?\n"


@pytest.mark.posix
def test_a_worker_that_is_killed_while_it_logs_does_not_block_its_parent() -> None:
    def worker() -> None:
        with tqdm.get_lock():
            os.kill(os.getpid(), signal.SIGKILL)

    def parent() -> None:
        logs.setup()
        logs.log.info("before")
        assert in_child(worker) == -signal.SIGKILL
        logs.log.info("after")

    assert in_child(parent, timeout=20) == 0


@pytest.mark.posix
def test_a_worker_can_log_if_a_thread_of_its_parent_was_logging_at_the_fork() -> None:
    def parent() -> None:
        logs.setup()
        thread = threading.Thread(target=tqdm.get_lock().acquire)
        thread.start()
        thread.join()
        assert in_child(lambda: logs.log.info("from the worker"), timeout=10) == 0

    assert in_child(parent, timeout=20) == 0
