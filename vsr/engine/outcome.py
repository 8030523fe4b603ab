"""Decide whether and how the training loop ends."""

import enum
from dataclasses import dataclass

from vsr.engine.guards.diverged import FaultWatch
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.planning.early_finish import FinishRequest
from vsr.engine.planning.plan import RunPlan
from vsr.engine.rescue import EmergencyCheckpoint
from vsr.engine.validating.validation import Validation


class Outcome(enum.Enum):
    """How the loop has ended."""

    FINISHED = enum.auto()  # at the last step, by val.early_stop, or by a callback
    STOPPED = enum.auto()  # by Ctrl-C, another signal, or the error of a callback; the same command continues
    RESTART = enum.auto()  # the run is planned again from its newest state: after a roll-back, or for --finish


@dataclass(frozen=True)
class Ending:
    """All that can end the loop. Every process asks ``after``, and gets the same answer."""

    plan: RunPlan
    stop: StopRequest
    finish_request: FinishRequest
    validation: Validation
    faults: FaultWatch
    checkpoints: EmergencyCheckpoint

    def after(self, step: int) -> Outcome | None:
        """Return how the loop ends after ``step``, and save the state that it ends with; None: it continues."""
        outcome = self._due(step)
        if outcome is None:
            return None
        self._save_last_state(step)
        # Both can overrule the outcome: a signal that came during the save, and weights that proved not to be finite.
        return self._interruption() or outcome

    def _due(self, step: int) -> Outcome | None:
        interruption = self._interruption()
        if interruption is not None:
            return interruption
        if step >= self.plan.last_step or self.validation.stopped_at:
            return Outcome.FINISHED
        if step > self.plan.start and self.finish_request.asked(step):  # a decay needs a step before it
            return Outcome.RESTART
        return None

    def _interruption(self) -> Outcome | None:
        if self.stop.asked() or self.validation.callback.error is not None:
            return Outcome.STOPPED
        if self.faults.has_rolled_back:
            return Outcome.RESTART
        return None

    def _save_last_state(self, step: int) -> None:
        has_new_weights = step > self.plan.start and not self.checkpoints.has_saved(step)
        if not has_new_weights or self.faults.has_rolled_back:
            return
        rolled_back = self.faults.check_weights(step)
        if not rolled_back:
            self.checkpoints.save(step, last=True)
