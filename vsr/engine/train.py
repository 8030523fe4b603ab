"""The training run. Read ``_train`` from top to bottom."""

import gc
import logging
import time
from contextlib import ExitStack, closing

from vsr.config import Options
from vsr.config.dialects.forks import check_left_out
from vsr.config.findings import refusing
from vsr.config.missing_sets import without_missing_sets
from vsr.data.loading.bad_samples import BadSamples
from vsr.engine import checkpoint
from vsr.engine.checks.in_order import End, check_result
from vsr.engine.finished import as_finished
from vsr.engine.guards.diverged import FaultWatch
from vsr.engine.guards.memory import memory_advice
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.machines.checks import check_start
from vsr.engine.machines.folders import check_run_folder
from vsr.engine.machines.restarts import starts_over
from vsr.engine.outcome import Ending, Outcome
from vsr.engine.planning.early_finish import FinishRequest, drop_open_request
from vsr.engine.planning.plan import Launch
from vsr.engine.rescue import EmergencyCheckpoint
from vsr.engine.run_folder import RunFolder
from vsr.engine.same_run import end_record
from vsr.engine.starting import StartedRun, start_run
from vsr.engine.validating.callback import Callback, CallbackFunction
from vsr.engine.validating.from_weights import validate_from_weights
from vsr.engine.validating.validation import Validation
from vsr.models.support.algorithms import deterministic
from vsr.models.support.own_code import as_scalars, replaces
from vsr.models.support.showing import logging_to
from vsr.processes import dist, hangs, logs
from vsr.processes.transfer import on_rank_0
from vsr.reports.tracking.log import TrainLog
from vsr.reports.tracking.signs_of_life import breaking_silence
from vsr.runs.status import status_of
from vsr.utils.devices import describe_device
from vsr.utils.names import BAD_SAMPLES, TRAIN_LOG

__all__ = ["Outcome", "train"]

log = logging.getLogger(__name__)


def train(
    options: Options,
    *,
    fresh: bool = False,
    keep: bool = False,
    began: float | None = None,
    earlier_stage: Options | None = None,
    callback: CallbackFunction | None = None,
) -> Outcome:
    """Train with these options; if a run of that name was interrupted, continue it.

    Args:
        options: A checked option file with a ``train`` section.
        fresh: Start over; the earlier run's folder is archived.
        keep: Go on with the run of that name although it was trained in another way; see docs/same-run.md.
        began: ``time.monotonic()`` from which train.hours count; None: now.
        earlier_stage: The options of the stage in path.pretrain_network_g, if they differ from those in its file.
        callback: Called after each validation, see ``vsr.train``.

    Returns:
        FINISHED, or STOPPED after a signal.

    Raises:
        KeyboardInterrupt: After Ctrl-C, when the state is saved.
        MachineLeftError: After a signal to the torchrun of another machine, when the state is saved.
    """
    if not isinstance(options, Options):
        raise TypeError(f"options: expected the result of vsr.load_options, got {options!r}. Call vsr.train instead.")
    began = began or time.monotonic()
    with hangs.watching(), ExitStack() as opened:
        options = without_missing_sets(options)
        is_deterministic = options.training.deterministic  # options without that section fail before a folder is made
        device = dist.init(options.dist.timeout)
        log.info("training on %s", describe_device(device, dist.world_size()))
        launch = Launch(device=device, keep=keep, began=began, earlier_stage=earlier_stage, callback=callback)
        accepted = check_start(options, "train", keep=keep)
        fresh = starts_over(options.name, fresh=fresh)
        folder = opened.enter_context(closing(RunFolder(options, fresh=fresh)))
        opened.enter_context(deterministic(is_deterministic))
        logs.to_file(folder.root / TRAIN_LOG)
        log.info("run folder: %s", folder.root)
        check_run_folder(folder, fresh=fresh)
        folder.accepted = accepted
        options = as_finished(options, keep=keep)
        opened.enter_context(refusing(options.accept, has_begun=on_rank_0(lambda: bool(status_of(folder.root).step))))
        check_left_out(options)
        if validate_from_weights(options, folder, launch):
            return Outcome.FINISHED
        while True:
            outcome = _train(start_run(options, folder, launch), folder, launch)
            if outcome is not Outcome.RESTART:
                return outcome
            gc.collect()  # free the model before the next one is built


def _train(run: StartedRun, folder: RunFolder, launch: Launch) -> Outcome:
    """Take steps until something ends the loop: train, log, check, save, validate. Return how it has ended."""
    plan = run.plan
    model = run.model
    data = run.data
    options = plan.options
    step = plan.start
    with (
        StopRequest() as stop,
        closing(BadSamples(folder.root / BAD_SAMPLES, options.datasets["train"].max_bad_samples)) as bad_samples,
        closing(TrainLog(options.logger, folder.root, step, plan.last_step)) as progress,
        logging_to(model, progress),
        breaking_silence(progress.signs_of_life.what_is_going_on),
        closing(data.steps(model, bad_samples, progress)) as steps,
        EmergencyCheckpoint(checkpoint.Saver(folder, model, plan.stated), step, data.draw_after) as checkpoints,
    ):
        faults = FaultWatch(model, folder, data.read_again)
        validation = Validation(options, model, run.val_sets, folder, progress, stop, Callback(launch.callback))
        ending = Ending(plan, stop, FinishRequest(options, folder.root), validation, faults, checkpoints)
        validation.catch_up(step, keep=launch.keep)
        if faults.needs_state(step):
            checkpoints.save(step, last=False)

        while (outcome := ending.after(step)) is None:
            step, batches = next(steps)
            with memory_advice(model, batches, step):
                terms = model.train_step(batches, step)  # in vsr/models/restoration.py
            if replaces(model, "train_step"):
                terms = as_scalars(terms, model)
            model.check_step(step, plan.start)

            keys = [key for batch in batches for key in batch["key"]]
            rate = model.rate(step)
            logged = progress.step(step, terms, rate=rate, keys=keys, groups=model.optimizer.param_groups)
            saves = plan.saves_after(step)
            if faults.rolled_back(step, batches, terms, logged=logged, saves=saves):
                continue  # these weights are neither saved nor validated

            if saves:  # before validation, so that a run killed while validating loses nothing
                checkpoints.save(step, last=step == plan.last_step)
            checkpoints.completed(step)

            if validation.due(step) and not stop.asked():  # the next start repeats a validation that was left out
                validation.run(step)
            if saves or validation.stopped_at:
                validation.with_state(step)

        steps.close()  # the workers free their memory
        validation.callback.raise_error()  # now that the state is saved
        if outcome is Outcome.FINISHED:
            check_result(End(plan=plan, step=step, validation=validation, train_set=data.dataset))
            end_record(model, folder, data.remaining[-1].sample, step)
        if stop.asked():  # also during these last measurements
            stop.leave(folder.root, step)
            return Outcome.STOPPED
    if outcome is Outcome.FINISHED:  # after the log has closed its progress bar
        _finish(folder, step)
    return outcome


def _finish(folder: RunFolder, step: int) -> None:
    """Name the last weights of a run that has ended with ``step``, and log its end."""
    if dist.is_main():
        folder.write_options()
        checkpoint.name_latest(folder, step)
        drop_open_request(folder.root)
    log.info("finished: %d steps. Weights, logs and states: %s", step, folder.root)
