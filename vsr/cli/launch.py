"""Shared code of ``vsr train`` and ``vsr test``: options, errors, processes."""

import argparse
import contextlib
import ctypes
import logging
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from vsr.cli.main import START_AGAIN
from vsr.config import Options, load_options
from vsr.processes import dist, failures, hangs, launcher, logs, machines
from vsr.processes.errors import SharedError, plain_text, users_error, users_traceback, where_traceback_is

log = logging.getLogger(__name__)

# Seconds that the other ranks wait while one reports an error. The launcher kills all ranks as soon as one exits.
HEAD_START = 1.0


@dataclass
class Outcome:
    """The exit status of a command; 0 unless something fails."""

    status: int = 0


@contextlib.contextmanager
def reporting(*, resumes: bool = True) -> Iterator[Outcome]:
    """Wrap a training or a test. An error in it is logged, reported to the other ranks, and sets the exit status.

    Args:
        resumes: Whether the same command continues after Ctrl-C.
    """
    outcome = Outcome()
    dist.on_loss = failures.exit_if_stuck
    try:
        yield outcome
        dist.shutdown()
    except KeyboardInterrupt:
        log.error("stopped. The same command %s", "continues from the last state" if resumes else "starts again")
        outcome.status = 130
    except Exception as error:
        outcome.status = _report_at_start(error) if dist.is_expected() else _report(error)
    finally:
        dist.on_loss = None


def print_folder(given: argparse.Namespace, flag: str) -> int:
    """Print only the run folder to stdout."""
    from vsr.runs.folder import run_root

    with _only_on_stderr():
        try:
            root = run_root(as_trial(load(given), flag))
            dist.shutdown()
        except Exception as error:
            return _report(error)
    sys.stdout.write(f"{root}\n")
    sys.stdout.flush()
    return 0


@contextlib.contextmanager
def _only_on_stderr() -> Iterator[None]:
    """Redirect stdout to stderr in this block, for Python, C code and child processes."""
    shown, kept = sys.stdout, -1
    with contextlib.suppress(OSError, ValueError):  # there may be no stdout
        shown.flush()
        kept = os.dup(1)
        os.dup2(2, 1)
    sys.stdout = sys.stderr
    try:
        yield
    finally:
        sys.stdout = shown
        if kept >= 0:
            if os.name == "posix":
                ctypes.CDLL(None).fflush(None)  # buffered output of C code
            os.dup2(kept, 1)
            os.close(kept)


def load(given: argparse.Namespace, read: Callable[[str, Sequence[str]], Options] | None = None) -> Options:
    """Load the option file for training, or by ``read(file, overrides)``; log which arguments are ignored."""
    logs.setup()
    if launcher.adopt_srun():
        logs.setup()  # again, now that the rank is known
    _explain(given)
    return read(given.opt, given.overrides) if read else load_options(given.opt, given.overrides, kind="train")


def _report_at_start(error: BaseException) -> int:
    """Like ``_report``, before the process group exists. If several ranks have the same error, only one logs it."""
    text = plain_text(error) or type(error).__name__
    if dist.is_main():
        status = _report(error)
        failures.announce(text)
        return status
    dist.report_to_launcher(text)
    if text not in failures.announce(text):
        return _report(error)
    time.sleep(HEAD_START)
    return 1


def _report(error: BaseException) -> int:
    """Log the error that stopped train.py or test.py, and return the exit status; call in the except block.

    Do not call ``dist.shutdown`` afterwards: NCCL waits in it for all processes, including a failed one.
    """
    if not dist.lost_another(error) and (own := users_error(error)):
        dist.report_to_launcher(f"{type(own).__name__}: {plain_text(own)}")
        log.error("%s", users_traceback(own))
        log.debug("whole traceback of the error above", exc_info=error)
        return 1
    if not isinstance(error, ValueError | OSError | RuntimeError | ImportError):
        dist.report_to_launcher(f"{type(error).__name__}: {error}")
        log.error("internal error; please report it with this traceback", exc_info=error)
        return 1
    if dist.lost_another(error):
        reason = str(error).strip()[-500:]  # NCCL's reason is at the end; it may be the only one
        if hangs.has_given_up:
            reason = "timed out waiting for it"
        log.error(
            "another process of the run has ended, or does not answer within dist.timeout; see its own message. "
            "Error here: %s",
            reason,
        )
        log.debug("the traceback of it", exc_info=error)
        dist.wait_for_root_cause()
        if not dist.sigterm_received:  # the failed rank is on another machine, or torchrun would have sent SIGTERM
            cause = "another process has ended, or does not answer within dist.timeout"
            dist.report_to_launcher(f"{cause}: {reason}")
        return 1
    dist.report_to_launcher(plain_text(error))
    if isinstance(error, failures.MachineLeftError):
        if machines.is_first_here():
            log.error("%s", error)
        return START_AGAIN
    if isinstance(error, SharedError) and not dist.is_main():
        if machines.is_first_here():
            log.error("stopped with an error that rank 0 reports")
        time.sleep(HEAD_START)
        return 1
    if isinstance(error, RuntimeError) and not dist.is_main():  # only rank 0 has a log file
        log.error("error: %s", plain_text(error), exc_info=error)
        return 1
    log.error("error: %s%s", plain_text(error), where_traceback_is(error, logs.file_in_use()))
    log.debug("traceback of the error above", exc_info=error)
    return 1


def as_trial(options: Options, flag: str) -> Options:
    """Return the options with the run renamed for a trial flag, as to debug_NAME for '--debug'. '' changes nothing."""
    if not flag:
        return options
    from vsr.engine.debugging import renamed

    return renamed(options, flag)


def _explain(given: argparse.Namespace) -> None:
    """Log in one line which of the launch arguments have no effect."""
    is_given = {
        "--launcher": given.launcher is not None,
        "--local_rank": given.local_rank is not None,
        "--auto_resume": given.auto_resume,
    }
    ignored = [flag for flag in is_given if is_given[flag]]
    if ignored:
        log.info("ignored: %s (the environment sets the processes, and runs always resume)", ", ".join(ignored))
    one_task = given.launcher == "slurm" and "SLURM_PROCID" in os.environ  # srun has started a single process
    if given.launcher in ("pytorch", "slurm") and "WORLD_SIZE" not in os.environ and not one_task:
        log.warning(
            "--launcher %s: does not start processes, so this one runs alone. For several, start the command with %s",
            given.launcher, "srun" if given.launcher == "slurm" else "torchrun",
        )  # fmt: skip
