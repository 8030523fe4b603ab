"""The end of a run: decide whether and how the loop ends, check the result, and complete the run folder."""

import enum
import logging

from vsr.engine import checkpoint
from vsr.engine.building import BuiltRun
from vsr.engine.checks import check_result
from vsr.engine.guards.diverged import FaultWatch
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.planning.early_finish import FinishRequest, drop_open_request
from vsr.engine.run_folder import RunFolder
from vsr.engine.same_run import end_record
from vsr.engine.saver import Saver
from vsr.engine.validating.validation import Validation
from vsr.processes import dist

log = logging.getLogger(__name__)


class Outcome(enum.Enum):
    """How the loop has ended."""

    FINISHED = enum.auto()  # at the last step, by val.early_stop, or by a callback
    STOPPED = enum.auto()  # by Ctrl-C, another signal, or the error of a callback; the same command continues
    RESTART = enum.auto()  # the run is planned again from its newest state: after a roll-back, or for --finish


class Ending:
    """Decides when the training loop ends. All ranks call its methods, and get the same results."""

    def __init__(
        self, run: BuiltRun, stop: StopRequest, validation: Validation, faults: FaultWatch, saver: Saver
    ) -> None:
        self.run = run
        self.plan = run.plan
        self.stop = stop
        self.validation = validation
        self.faults = faults
        self.saver = saver
        self.finish_request = FinishRequest(run.plan.options, run.folder.root)

    def after(self, step: int) -> Outcome | None:
        """Return how the loop ends after ``step``, and save the state that it ends with; None: it continues."""
        outcome = self._due(step)
        if outcome is None:
            return None
        self._save_last_state(step)
        # A signal during the save overrides the outcome, and so does a roll-back after non-finite weights.
        return self._interruption() or outcome

    def conclude(self, outcome: Outcome, step: int) -> Outcome:
        """After the loop, check and record a finished run. Return ``outcome``, unless a signal has come."""
        self.validation.callback.raise_error()  # now that the state is saved
        if outcome is Outcome.FINISHED:
            if self.validation.stopped_at:  # the planned last step was already checked before its save
                self.faults.check_updated(step)
            check_result(self.run, self.validation, step)
            end_record(self.run, step)
        if self.stop.asked():  # also during these last measurements
            self.stop.leave(self.run.folder.root, step)
            return Outcome.STOPPED
        return outcome

    def _due(self, step: int) -> Outcome | None:
        interruption = self._interruption()
        if interruption is not None:
            return interruption
        if step >= self.plan.last_step or self.validation.stopped_at:
            return Outcome.FINISHED
        if step > self.plan.start and self.finish_request.asked(step):  # the final decay needs a step before it
            return Outcome.RESTART
        return None

    def _interruption(self) -> Outcome | None:
        if self.stop.asked() or self.validation.callback.error is not None:
            return Outcome.STOPPED
        if self.faults.has_rolled_back:
            return Outcome.RESTART
        return None

    def _save_last_state(self, step: int) -> None:
        has_new_weights = step > self.plan.start and not self.saver.has_saved(step)
        if not has_new_weights or self.faults.has_rolled_back:
            return
        rolled_back = self.faults.check_weights(step)
        if not rolled_back:
            self.saver.save(step, last=True)


def finish(folder: RunFolder, step: int) -> None:
    """Copy the last weights to net_g_latest.pth after a run has ended with ``step``, and log the end."""
    if dist.is_main():
        folder.write_options()
        checkpoint.name_latest(folder, step)
        drop_open_request(folder.root)
    log.info("finished: %d steps. Weights, logs and states: %s", step, folder.root)
