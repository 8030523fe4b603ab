"""Refuse or log what the options plan for steps after the end of a run, however the run was shortened."""

import logging
import math
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace

from vsr.config import Options
from vsr.config.findings import found
from vsr.config.steps import step_options
from vsr.engine.planning.scaling import curve_factor
from vsr.engine.planning.size_schedule import phases_of
from vsr.optim.schedules import open_ended
from vsr.processes import logs

log = logging.getLogger(__name__)

_ADVICE = "Lower it, or train longer; train.fraction shortens all numbers of steps together"
_SCHEDULER = "train.scheduler."
# Each option that counts steps gets a line. These only have better words than the general ones, or a rule below.
_CONSEQUENCES = {
    "train.freeze.until": "the frozen parameters are never trained",
    "train.warmup_iter": "the learning rate never reaches its full value",
}
# The options that hold the step of thawing, as files spell them. A class of a fork reads the last two itself.
_THAWS = {
    "train.freeze.until": "train.freeze.until (tsa_iter, fix_flow)",
    "extra.train.tsa_iter": "train.tsa_iter",
    "extra.train.fix_flow": "train.fix_flow",
}
_WITH_OWN_RULE = (_SCHEDULER, "datasets.train.schedule.", "datasets.train.iters.", "train.net_d_init_iters")


def check_thawing(options: Options, *, steps_before: int | None = None) -> None:
    """Refuse parameters that wait for a step after the last one; ``options`` has the numbers of steps of the run.

    Args:
        steps_before: The length with which a run has begun. If that had the step, this start is to blame.
    """
    last = options.training.total_iter
    if last == 1:  # a trial that has no room for two phases, however its steps are scaled
        return
    for setting in step_options(options):
        if setting.key in _THAWS and setting.value > last:
            found(
                "never_thawed",
                f"{_THAWS[setting.key]}: expected a step up to the last one, {last}, got {setting.value}, so the run "
                "would never train the frozen parameters. Shorten the recipe by --fraction instead of "
                "train.total_iter, lower this step, or remove the freezing",
                is_new=setting.value <= (steps_before or 0),
            )


def log_unreached(options: Options) -> None:
    """Log them at the start of a run; ``options`` has its numbers of steps, after a budget and after --finish."""
    total = options.training.total_iter
    for text in (*_unreached(options, total), *_unreached_rates(options)):
        log.info("the run ends at step %d: %s. %s", total, text, _ADVICE)

    firsts = [entry.from_step for entry in options.datasets["train"].schedule.values()]
    for first in sorted({first for first in firsts if firsts.count(first) > 1 and first <= total}):
        log.info("datasets.train.schedule: several phases begin at step %d, so only the last one gets steps", first)

    late = [step for step in options.val.val_at if step > total]
    if late:
        log.info("val.val_at: ignored %s, after train.total_iter", ", ".join(map(str, late)))


def log_early_stop(options: Options, step: int) -> None:
    """Log them at the end of a run that val.early_stop has finished at ``step``."""
    for text in _unreached(options, step):
        log.info("the run has stopped early, at step %d: %s. To continue, raise val.early_stop.patience", step, text)


def _unreached(options: Options, last: int) -> Iterator[str]:
    """Describe each phase that does not end, or does not begin, by step ``last``."""
    yield from _unreached_options(options, last)
    yield from _unreached_phases(options, last)
    if options.network_d is not None:
        yield from _unreached_updates(options, last)


def _unreached_options(options: Options, last: int) -> Iterator[str]:
    """Describe the options, also those of users' classes, that change the training after step ``last``."""
    for setting in step_options(options):
        is_moment = setting.trait.steps not in ("interval", "fixed")
        changes_training = setting.trait.affects in ("rates", "result")
        if is_moment and changes_training and setting.value > last and not setting.key.startswith(_WITH_OWN_RULE):
            consequence = _CONSEQUENCES.get(setting.key, "what is planned for that step never happens")
            key = setting.key.removeprefix("extra.")  # as the file of a fork spells it
            yield f"{key} is {setting.value:.0f}, so {consequence}"


def _unreached_phases(options: Options, last: int) -> Iterator[str]:
    endless = replace(options, train=replace(options.training, total_iter=sys.maxsize))
    with logs.muted(logging.WARNING):  # the data have logged their limits
        late = [str(phase.first) for phase in phases_of(endless) if phase.first > last]
    if not late:
        return
    key = "iters"
    if options.datasets["train"].schedule:
        key = "schedule"
    yield f"it never reaches the phase of datasets.train.{key} from step {', '.join(late)}"


def _unreached_updates(options: Options, last: int) -> Iterator[str]:
    """Describe the updates of a GAN that have no step until ``last``."""
    train = options.training
    last_update = last - last % train.net_d_iters
    if last_update <= train.net_d_init_iters:
        yield (
            f"train.net_d_init_iters is {train.net_d_init_iters} and net_d_iters {train.net_d_iters}, so network_g is "
            "never trained"
        )
    if train.r1_reg_weight > 0 and train.net_d_reg_every > last:
        yield f"train.net_d_reg_every is {train.net_d_reg_every}, so the R1 penalty is never applied"


def _unreached_rates(options: Options) -> Iterator[str]:
    """Describe the changes of the learning rate that come after train.total_iter."""
    train = options.training
    if train.scheduler is None or open_ended(train.scheduler.as_option()):  # that one ends with the run
        return
    steps_by_argument = defaultdict(list)
    for setting in step_options(options):
        is_moment = setting.trait.steps not in ("interval", "fixed")
        if setting.key.startswith(_SCHEDULER) and is_moment and math.isfinite(setting.value):
            steps_by_argument[setting.path[2]].append(setting.value)

    for name, steps in steps_by_argument.items():
        end = max(steps)
        if name == "periods":  # they follow each other
            end = sum(steps)
        end = round(end * curve_factor(train))
        if end > train.total_iter:
            yield f"{_SCHEDULER}{name} reaches to step {end}, so the rate never completes its curve"
