"""The checks of a run at its start and at its end. Each only reads, and raises or logs.

``check_first_step`` and ``check_result`` call the checks in the same order on all ranks. They refuse a run that cannot
learn as its options intend, and log the events that the options schedule after the run's last step.
``check_in_advance`` needs only the options, so it can check a later stage or a run of a sweep.

The checks of the data are ``OF_THE_DATA`` in ``vsr/data/inspect/refusals.py``, which `vsr data check` uses, too.
"""

import logging
import math
import re
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

import torch
from torch import Tensor

from vsr.config import Options
from vsr.config.findings import RefusalError, found, refusing
from vsr.config.steps import step_options
from vsr.data.inventory import compare_inventories
from vsr.data.loading.bad_samples import with_advice_on_bad_files
from vsr.engine.building import BuiltRun
from vsr.engine.evaluation.definitions import restores_itself
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.planning.reference_batch import check_stated_batch
from vsr.engine.planning.scaling import budget_by_fraction, curve_factor, scaled
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.run_folder import RunFolder
from vsr.engine.validating.validation import Validation
from vsr.models.restoration import RestorationModel
from vsr.models.step.criteria import check_parameters
from vsr.optim.schedules import open_ended
from vsr.processes import dist, logs
from vsr.processes.transfer import on_rank_0
from vsr.registry import NETWORKS
from vsr.runs.source import check_loaded_code
from vsr.runs.validations import read_state_or_empty
from vsr.utils.source_files import Files
from vsr.utils.text import and_more
from vsr.weights.build import build_network
from vsr.weights.model_class import replaces

log = logging.getLogger(__name__)

IDLE = 0.01  # a learning rate or a number of steps below this fraction of the full value is negligible
SAMPLED_STEPS = 10_000  # the learning rate is checked at about this many steps
# The arguments that hold the length of a schedule: in vsr's schedules, then in those of PyTorch and of users.
LENGTHS_OF_SCHEDULES = ("periods", "T_max", "total_iter", "total_iters", "total_steps", "max_iter", "decay_steps")
_WAYS_TO_THE_LOSSES = re.compile(r"""[.'"](losses|criteria|_terms_of_loss)\b""")

_ADVICE = "Lower it, or train longer; train.fraction shortens all numbers of steps together"
_SCHEDULER = "train.scheduler."
# Every option that counts steps gets a log line. These have a specific wording, and _WITH_OWN_RULE a separate check.
_CONSEQUENCES = {
    "train.freeze.until": "the frozen parameters are never trained",
    "train.warmup_iter": "the learning rate never reaches its full value",
}
# The options that set when frozen parameters start to train, with their names in messages. A fork reads the last two.
_THAWS = {
    "train.freeze.until": "train.freeze.until (tsa_iter, fix_flow)",
    "extra.train.tsa_iter": "train.tsa_iter",
    "extra.train.fix_flow": "train.fix_flow",
}
_WITH_OWN_RULE = (_SCHEDULER, "datasets.train.schedule.", "datasets.train.iters.", "train.net_d_init_iters")


def check_first_step(run: BuiltRun) -> None:
    """Check a run after its initial or resumed weights are loaded. For a finished run, check only its sets."""
    plan = run.plan
    model = run.model
    has_steps = plan.start < plan.last_step
    if has_steps:
        resumed = run.folder.resumed
        is_longer = bool(resumed and resumed[1].steps != plan.last_step)
        check_loaded_code(run.folder.files)
        check_rates(model, plan.start, is_new=is_longer)
        check_parameters(model.criteria)
        check_losses_are_read(model, run.folder.files)
        on_rank_0(lambda: check_frozen(model, plan.start))
        is_cut = plan.budget.ended_at is not None  # --finish must always end a run
        check_thawing(model.options, steps_before=resumed[1].steps if resumed and not is_cut else None)
        log_unreached(model.options)
    with with_advice_on_bad_files():
        check_validation(model, run.val_sets, run.folder, is_finished=not has_steps)


def check_validation(
    model: RestorationModel, sets: Sequence[LoadedSet], folder: RunFolder, *, is_finished: bool
) -> None:
    """Check samples of each validation set, and restore and measure one, so that errors show before training starts.

    Args:
        model: The model, with the weights that the run continues from.
        folder: The folder of the run. A set whose files an earlier validation has read is not read again.
        is_finished: The run has no steps left.
    """
    if model.options.val.compare_alone and set(model.options.datasets) == {"train"}:
        raise ValueError("val.compare_alone: expected a validation set, got none. Add datasets.val, or remove this.")
    network = network_of(model)
    for val_set in sets:
        network.check(val_set)
    if is_finished:
        # Only a trial shows which methods a user's ``restore`` applies, and so whether the stored results still hold.
        if restores_itself(model):
            for val_set in sets:
                network.try_out(val_set)
        return
    state = read_state_or_empty(folder.root)
    for val_set in sets:
        files = folder.data.get(val_set.key)
        validated = state.files.get(val_set.name)
        if not files or not validated or compare_inventories(validated, files):
            network.check_samples(val_set)
        dist.wait_for_all()
        network.try_out(val_set)


def check_result(run: BuiltRun, validation: Validation, step: int) -> None:
    """Check a run that has finished with ``step``."""
    if run.folder.trial:  # nobody uses its weights
        return
    options = run.plan.options
    validation.compare_with_input()
    validation.compare_with_start()
    if step < run.plan.last_step:
        log_early_stop(options, step)


def check_in_advance(options: Options) -> None:
    """Raise the errors that a run would raise at its start, before the runs ahead of it use up time."""
    try:
        with refusing(options.accept), logs.muted(logging.WARNING):  # the run logs what it accepts
            check_stated_batch(options)
            check_thawing(scaled(options, budget_by_fraction(options)))
    except RefusalError as error:
        raise RefusalError(f"{options.name}: {error}") from error


# ---------------------------------------------------------------- runs that cannot learn


def check_rates(model: RestorationModel, start: int, *, is_new: bool) -> None:
    """Refuse a run whose steps after ``start`` outlast the schedule, at a learning rate near 0 or rising again."""
    train = model.options.training
    total = train.total_iter
    if not train.optim_g.args["lr"]:
        log.info("train.optim_g.lr is 0, so no step changes a weight")
        return
    advice = (
        "Remove the length from train.scheduler, so that it follows train.total_iter. Or set train.total_iter to that "
        "length, and stretch both by --fraction"
    )
    if idle := steps_at_rate_zero(model.rate, start + 1, total):
        text = f"the learning rate is 0 in steps {idle[0]} to {idle[1]}: they change no weight. {advice}"
        found("idle_steps", text, is_new=is_new)
        return

    arguments = train.scheduler.args if train.scheduler else {}
    for name in LENGTHS_OF_SCHEDULES:
        length = arguments.get(name)
        if isinstance(length, list | tuple):
            length = sum(length)
        if not isinstance(length, int | float) or not 0 < length < math.inf:
            continue
        end = round(length * curve_factor(train))
        if end < total:
            stride = max(1, (total - end) // SAMPLED_STEPS)
            highest = max(map(model.rate, (*range(end + 1, total, stride), total)))
            text = f"train.scheduler.{name}: the schedule ends at step {end}, before train.total_iter ({total})"
            is_long = total - end > IDLE * total
            if is_long and highest < IDLE * train.optim_g.args["lr"]:
                found("idle_steps", f"{text}; the rate then stays at {highest:.3g} or less. {advice}", is_new=is_new)
            elif is_long and name == "T_max" and highest > 2 * model.rate(end + 1):  # a cosine rises after T_max
                found(
                    "idle_steps",
                    f"{text}; the rate then rises again, and is up to {highest:.3g}. {advice}",
                    is_new=is_new,
                )
            else:
                log.info("%s; the rate then is up to %.3g", text, highest)
            return


def steps_at_rate_zero(rate: Callable[[int], float], first: int, last: int) -> tuple[int, int] | None:
    """Return the first and last step of the last stretch at rate 0; a single step before a restart does not count."""
    stride = max(1, (last - first) // SAMPLED_STEPS)
    zero = next((s for s in range(last, first - 1, -stride) if rate(s) == 0 == rate(min(s + 1, last))), None)
    if zero is None:
        return None
    begin = next((step for step in range(zero, first - 1, -1) if rate(step) != 0), first - 1) + 1
    return begin, next((step for step in range(zero, last + 1) if rate(step) != 0), last + 1) - 1


def check_losses_are_read(model: RestorationModel, files: Files) -> None:
    """Refuse train.losses if the model class overrides ``losses``, and the user's code never refers to them."""
    if not model.criteria or not replaces(model, "losses"):
        return
    users_code = "\n".join(text for name, text in files.items() if not name.startswith("vsr/"))
    if not _WAYS_TO_THE_LOSSES.search(users_code):
        found(
            "unapplied_option",
            f"train.losses: {', '.join(model.criteria)} would not be computed, as {type(model).__name__}.losses "
            "replaces them. Add the terms of super().losses(outputs, batch, step) there, or set train.losses: null",
        )


def check_frozen(model: RestorationModel, start: int) -> None:
    """Refuse parameters that step ``start + 1`` does not train, and that still have their random initial values.

    They are found by building the network again with the same seed, which works however the weights were loaded.
    """
    if model.options.network_g.type not in NETWORKS.names():  # a class written for BasicSR has built its own
        return
    still = {id(p) for group in model.optimizer.param_groups if group.get("lr_mul") == 0 for p in group["params"]}
    chosen = model.freezing.names(start + 1)
    unset = [name for name, value in model.options.network_g.args.items() if value is None]
    unset = [name for name in unset if name.endswith(("_path", "_pretrained"))]
    # A part that the network freezes itself may be random on purpose, unless it has an argument like spynet_path.
    unloaded = tuple(name.rpartition("_")[0] for name in unset)
    frozen: dict[str, Tensor] = {
        name: parameter.detach().cpu()
        for name, parameter in model.network_g.named_parameters()
        if name in chosen or id(parameter) in still or (not parameter.requires_grad and name.startswith(unloaded))
    }
    # An earlier stage with the same seed may have left some of its tensors as they were.
    frozen = {name: value for name, value in frozen.items() if name not in model.freezing.loaded}
    seed = model.options.manual_seed
    initial = _equal_when_built(model.options, seed, frozen)
    constant = _equal_when_built(model.options, seed + 1, initial)
    names = [name for name in initial if name not in constant]
    if names:
        paths = [f"network_g.{name}" for name in unset]
        parts = and_more(dict.fromkeys(name.partition(".")[0] for name in names), 6)
        found(
            "random_frozen",
            f"{len(names)} frozen tensors of network_g are random and untrained, in {parts}. Load their weights "
            f"({', '.join([*paths, 'path.pretrain_network_g'])}), or do not freeze them (train.freeze, train.lr_mul)",
        )


def _equal_when_built(options: Options, seed: int, values: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Return the entries of ``values`` that equal the parameters of a network that is built with this seed."""
    if not values:
        return {}
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(seed)
        built = dict(build_network(options.network_g.as_option()).named_parameters())
    return {name: value for name, value in values.items() if name in built and torch.equal(built[name].cpu(), value)}


# ---------------------------------------------------------------- steps that a run does not reach


def check_thawing(options: Options, *, steps_before: int | None = None) -> None:
    """Refuse a run that would unfreeze parameters only after its last step. ``options`` has the scaled step numbers.

    Args:
        steps_before: The length with which a resumed run began. If that length reached the unfreezing step, the user
            has shortened the run since, and it is refused although it has begun.
    """
    last = options.training.total_iter
    if last == 1:  # a single step cannot hold two phases, however the steps are scaled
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
    """At the start of a run, log what its options plan for steps after the last one, such as the end of a warm-up.

    ``options`` has the numbers of steps of this run, after --fraction, --hours and --finish.
    """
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
    """Log what the options had planned for later steps, if val.early_stop has finished the run at ``step``."""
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
    with logs.muted(logging.WARNING):  # the data set has already logged its warnings
        late = [str(phase.first) for phase in phases_of(endless) if phase.first > last]
    if late:
        key = "schedule" if options.datasets["train"].schedule else "iters"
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
    if train.scheduler is None or open_ended(train.scheduler.as_option()):  # an open-ended one ends with the run
        return
    steps_by_argument = defaultdict(list)
    for setting in step_options(options):
        is_moment = setting.trait.steps not in ("interval", "fixed")
        if setting.key.startswith(_SCHEDULER) and is_moment and math.isfinite(setting.value):
            steps_by_argument[setting.path[2]].append(setting.value)

    for name, steps in steps_by_argument.items():
        end = max(steps)
        if name == "periods":  # periods are consecutive, so they add up
            end = sum(steps)
        end = round(end * curve_factor(train))
        if end > train.total_iter:
            yield f"{_SCHEDULER}{name} reaches to step {end}, so the rate never completes its curve"
