"""The training loop: read ``_train`` from top to bottom.

``starting.py`` has all that comes before the first step, and ``ending.py`` all that comes after the last one.
"""

import gc
import time
from collections.abc import Callable, Sequence
from contextlib import closing

from vsr.config import Options
from vsr.data.loading.bad_samples import BadSamples
from vsr.engine.building import BuiltRun, Launch
from vsr.engine.ending import Ending, Outcome, finish
from vsr.engine.finished import step_without_state, validate_from_weights
from vsr.engine.guards.diverged import FaultWatch
from vsr.engine.guards.memory import memory_advice
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.saver import Saver
from vsr.engine.starting import open_run, start_run
from vsr.engine.validating.callback import Callback, CallbackFunction
from vsr.engine.validating.validation import Validation
from vsr.engine.watch import Watch
from vsr.models.step.showing import logging_to
from vsr.models.subclass_checks import as_scalars
from vsr.reports.tracking.log import TrainLog
from vsr.reports.tracking.signs_of_life import breaking_silence
from vsr.utils.names import BAD_SAMPLES
from vsr.weights.model_class import replaces

__all__ = ["Outcome", "train"]


def train(
    options: Options,
    *,
    fresh: bool = False,
    keep: bool = False,
    began: float | None = None,
    earlier_stage: Options | None = None,
    overrides: Sequence[str] | None = None,
    callback: CallbackFunction | None = None,
    trial: str = "",
    watch: Callable[[BuiltRun, TrainLog], Watch] = Watch,
) -> Outcome:
    """Train with these options; if a run of that name was interrupted, continue it.

    Args:
        options: A checked option file with a ``train`` section.
        fresh: Start over; the earlier run's folder is archived.
        keep: Resume the run of that name even if it was trained with other options, code or data; see docs/resume.md.
        began: ``time.monotonic()`` from which train.hours count; None: now.
        earlier_stage: The options of the stage that path.pretrain_network_g names, if they differ from its option file.
        overrides: The --set overrides of ``options``. The earlier stage may have used them, too. None: unknown.
        callback: Called after each validation, see ``vsr.train``.
        trial: The flag of a trial run, such as '--debug'. The run replaces the previous trial with that flag; see
            ``debugging.py``.
        watch: Builds the ``Watch``, whose hooks run during and after each training step.

    Returns:
        FINISHED, or STOPPED after a signal.

    Raises:
        KeyboardInterrupt: After Ctrl-C, when the state is saved.
        MachineLeftError: After a signal to the torchrun of another machine, when the state is saved.
    """
    if not isinstance(options, Options):
        raise TypeError(f"options: expected the result of vsr.load_options, got {options!r}. Call vsr.train instead.")
    began = began or time.monotonic()
    with open_run(options, fresh=fresh, keep=keep, trial=trial) as (options, folder, device):
        launch = Launch(
            device=device, keep=keep, began=began, earlier_stage=earlier_stage, overrides=overrides, callback=callback
        )
        if (step := step_without_state(options, folder)) is not None:  # finished, and has no state: only validate
            validate_from_weights(options, folder, launch, step)
            return Outcome.FINISHED
        while True:
            outcome = _train(start_run(options, folder, launch), launch, watch)
            if outcome is not Outcome.RESTART:
                return outcome
            gc.collect()  # free the model before the next one is built


def _train(run: BuiltRun, launch: Launch, watch_of: Callable[[BuiltRun, TrainLog], Watch]) -> Outcome:
    """Take steps until something ends the loop: train, log, check, save, validate. Return how it has ended."""
    plan = run.plan
    model = run.model
    folder = run.folder
    options = plan.options
    step = plan.start
    has_users_step = replaces(model, "train_step")
    with (
        StopRequest() as stop,
        closing(BadSamples(folder.root / BAD_SAMPLES, options.datasets["train"].max_bad_samples)) as bad_samples,
        closing(TrainLog(options.logger, folder.root, step, plan.last_step)) as progress,
        logging_to(model, progress),
        breaking_silence(progress.signs_of_life.what_is_going_on),
        closing(watch_of(run, progress)) as watch,
        closing(run.data.steps(model, bad_samples, progress)) as steps,
        Saver(run) as saver,
    ):
        faults = FaultWatch(model, folder, run.data.read_again)
        validation = Validation(options, model, run.val_sets, folder, progress, stop, Callback(launch.callback))
        ending = Ending(run, stop, validation, faults, saver)
        validation.catch_up(step, keep=launch.keep)
        if faults.needs_state(step):
            saver.save(step, last=False)

        while (outcome := ending.after(step)) is None:
            step, batches = next(steps)
            with memory_advice(model, batches, step), watch.during(step, batches):
                terms = model.train_step(batches, step)  # in vsr/models/restoration.py
            if has_users_step:
                terms = as_scalars(terms, model)
            model.check_step(step, plan.start)

            keys = [key for batch in batches for key in batch["key"]]
            rate = model.rate(step)
            logged = progress.step(step, terms, rate=rate, keys=keys, groups=model.optimizer.param_groups)
            saves = plan.saves_after(step)
            if faults.rolled_back(step, batches, terms, logged=logged, saves=saves):
                continue  # these weights are neither saved nor validated

            if saves:  # before validation, so that a run killed while validating loses nothing
                saver.save(step, last=step == plan.last_step)
            saver.completed(step)

            if validation.due(step) and not stop.asked():  # the next start catches up on a skipped validation
                validation.run(step)
            if saves or validation.stopped_at:
                validation.write_more("last", step)  # the model class's own files, if it has any
            watch.after(step, terms)

        steps.close()  # the workers free their memory
        outcome = ending.conclude(outcome, step)
    if outcome is Outcome.FINISHED:  # after the log has closed its progress bar
        finish(folder, step)
    return outcome
