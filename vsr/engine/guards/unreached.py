"""Warn of all that the options plan for steps after the end of a run, however the run was shortened."""

import logging
import math
import sys
from collections.abc import Iterator, Mapping
from dataclasses import replace

from vsr.config import Options, TrainOptions
from vsr.engine.planning.scaling import STEP_ARGUMENTS
from vsr.engine.planning.shortening import THAWING_KEYS
from vsr.engine.planning.size_schedule import stages_of
from vsr.optim.schedules import open_ended
from vsr.processes import logs

log = logging.getLogger(__name__)

_ADVICE = "Lower it, or train longer; train.fraction shortens all numbers of steps together"


def warn_of_unreached(options: Options) -> None:
    """Warn at the start of a run; ``options`` has its numbers of steps, after a budget and after --finish."""
    assert options.train is not None
    total = options.train.total_iter
    for text in (*_unreached(options, total), *_unreached_rates(options.train)):
        log.warning("the run ends at step %d: %s. %s", total, text, _ADVICE)
    firsts = [entry.from_step for entry in options.datasets["train"].schedule.values()]
    for first in sorted({first for first in firsts if firsts.count(first) > 1 and first <= total}):
        log.warning("datasets.train.schedule: several stages begin at step %d, so only the last one gets steps", first)
    if late := [step for step in options.val.val_at if step > total]:
        log.warning("val.val_at: ignored %s, after train.total_iter", ", ".join(map(str, late)))


def warn_of_early_stop(options: Options, step: int) -> None:
    """Warn at the end of a run that val.early_stop has finished at ``step``."""
    for text in _unreached(options, step):
        log.warning("the run has stopped early, at step %d: %s. To continue, raise val.early_stop.patience", step, text)


def _unreached(options: Options, last: int) -> Iterator[str]:
    """Describe each phase that does not end, or does not begin, by step ``last``."""
    train = options.train
    assert train is not None
    thawing = {"train.freeze.until": train.freeze.until if train.freeze else None}
    if isinstance(own := (options.extra or {}).get("train"), Mapping):
        thawing |= {f"train.{key}": own.get(key) for key in THAWING_KEYS}
    for key, step in thawing.items():
        if isinstance(step, int | float) and step > last:
            yield f"{key} is {step:.0f}, so the frozen parameters are never trained"

    if late := [step for step in _first_steps(options) if step > last]:
        key = "schedule" if options.datasets["train"].schedule else "iters"
        yield f"it never reaches the stage of datasets.train.{key} from step {', '.join(map(str, late))}"
    if train.warmup_iter > last:
        yield f"train.warmup_iter is {train.warmup_iter}, so the learning rate never reaches its full value"

    if options.network_d is None:
        return
    last_update = last - last % train.net_d_iters
    if last_update <= train.net_d_init_iters:
        yield (
            f"train.net_d_init_iters is {train.net_d_init_iters} and net_d_iters {train.net_d_iters}, so network_g is "
            "never trained"
        )
    if train.r1_reg_weight > 0 and train.net_d_reg_every > last:
        yield f"train.net_d_reg_every is {train.net_d_reg_every}, so the R1 penalty is never applied"


def _first_steps(options: Options) -> list[int]:
    """Return the first step of each stage of datasets.train, also after the run's end."""
    assert options.train is not None
    endless = replace(options, train=replace(options.train, total_iter=sys.maxsize))
    with logs.muted(logging.WARNING):  # the data have logged their limits
        return [stage.first for stage in stages_of(endless)]


def _unreached_rates(train: TrainOptions) -> Iterator[str]:
    """Describe the changes of the learning rate that come after train.total_iter."""
    if train.scheduler is None or open_ended(train.scheduler.as_option()):  # that one ends with the run
        return
    arguments = train.scheduler.args
    factor = train.fraction or 1  # a budget stretches the schedule, and leaves its arguments
    for key in STEP_ARGUMENTS:
        value = arguments.get(key)  # of a user's own schedule it may be anything
        entries = value if isinstance(value, list | tuple) else [value]
        steps = [entry for entry in entries if isinstance(entry, int | float) and math.isfinite(entry)]
        end = round(factor * (sum(steps) if key == "periods" else max(steps, default=0)))
        if end > train.total_iter:
            yield f"train.scheduler.{key} reaches to step {end}, so the rate never completes its curve"
