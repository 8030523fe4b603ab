"""``--finish``: start the decay of WarmupStableDecayLR now, with a length proportional to the steps so far.

The request is the empty file FINISH in the run folder. The run answers by writing the step after which it decays into
that file. The run then equals one that was planned with this length from the start.

``answer_request`` and ``FinishRequest`` take options with the numbers of steps of this run.
"""

import logging
import os
import time
from dataclasses import replace
from pathlib import Path

from vsr.config import Options
from vsr.optim.schedules import WarmupStableDecayLR, open_ended
from vsr.processes import dist
from vsr.runs.folder import by_step, run_root
from vsr.utils.files import atomic_write
from vsr.utils.locks import LockedError, NoLocksError, lock_file
from vsr.utils.names import FINISH_REQUEST, LOCK, STATES

log = logging.getLogger(__name__)

POLL = 1.0  # seconds between two checks for the request, since the folder may be on a network drive


def _schedule(options: Options) -> WarmupStableDecayLR | None:
    scheduler = options.training.scheduler
    if scheduler is None:
        return None
    return open_ended(scheduler.as_option())


def end_with_decay(options: Options, last_step: int) -> Options:
    """Return the options of a run whose WarmupStableDecayLR ends with ``last_step``; other runs stay as they are."""
    train = options.training
    if train.scheduler is None or _schedule(options) is None:
        return options
    scheduler = replace(train.scheduler, args={**train.scheduler.args, "total_iter": last_step})
    return replace(options, train=replace(train, total_iter=last_step, scheduler=scheduler))


def request_finish(options: Options) -> bool:
    """Ask a run to begin its decay; return whether another process is training it, and so will do that.

    Raises:
        ValueError: The run has another scheduler, or has not begun.
    """
    if _schedule(options) is None:
        scheduler = options.training.scheduler
        name = scheduler.type if scheduler else "none"
        raise ValueError(
            f"--finish: expected train.scheduler of the type WarmupStableDecayLR, got {name}. To end this run "
            "without a decay, stop it by Ctrl-C: it saves its weights."
        )
    if not dist.is_main():  # another machine may not see the run folder
        return False
    root = run_root(options)
    is_single = os.environ.get("WORLD_SIZE", "1") == "1"  # several processes would find the locks of each other
    is_training = is_single and _is_locked(root)
    if not is_training and not by_step(root / STATES):
        raise ValueError(f"--finish: expected a run that has begun, found no state in {root}. Check the name.")
    (root / FINISH_REQUEST).touch()
    return is_training


def _is_locked(root: Path) -> bool:
    try:
        lock_file(root / LOCK).close()
    except LockedError:
        return True
    except (NoLocksError, FileNotFoundError):
        return False
    return False


def answer_request(options: Options, root: Path, start: int) -> None:
    """Answer a pending request by writing that the decay begins after step ``start``. Call it on rank 0 only."""
    if not _is_open(root):
        return
    schedule = _schedule(options)
    if schedule is None or not 0 < start < schedule.stable_steps(options.training.total_iter):
        drop_open_request(root)
        log.info("--finish: ignored, as the run is not at its constant learning rate")
        return
    with atomic_write(root / FINISH_REQUEST, "w") as file:
        file.write(f"{max(start, options.training.warmup_iter)}\n")  # the warm-up is completed first


def drop_open_request(root: Path) -> None:
    """Remove an unanswered request, as from during the decay, so that it cannot cut the run short if extended."""
    if _is_open(root):
        (root / FINISH_REQUEST).unlink()


def _is_open(root: Path) -> bool:
    return (root / FINISH_REQUEST).is_file() and _stable_steps(root) is None


def _stable_steps(root: Path) -> int | None:
    try:
        return max(1, int((root / FINISH_REQUEST).read_text(encoding="utf-8")))
    except (OSError, ValueError):
        return None


def ended_at(options: Options, root: Path, steps: int) -> int | None:
    """Return the last step that an answered request gives a run of ``steps`` steps; None if it ends no earlier."""
    schedule = _schedule(options)
    stable = _stable_steps(root)
    if schedule is None or stable is None or stable >= schedule.stable_steps(steps):
        return None
    return schedule.total_after(stable)


class FinishRequest:
    """Looks for a new request while a run trains."""

    def __init__(self, options: Options, root: Path) -> None:
        schedule = _schedule(options)
        self._root = root
        self._stable_steps = 0  # another schedule cannot end on request
        if schedule is not None:
            self._stable_steps = schedule.stable_steps(options.training.total_iter)
        self._next_look = 0.0

    def asked(self, step: int) -> bool:
        """Return whether the decay has to begin after ``step``; all processes call it, and get the same answer."""
        if step >= self._stable_steps:
            return False
        found = False
        if dist.is_main() and time.monotonic() >= self._next_look:
            self._next_look = time.monotonic() + POLL
            found = _is_open(self._root)
        return dist.any_process(found)
