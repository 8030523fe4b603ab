"""Refuse runs that cannot learn what their options suggest."""

import logging
import math
import re
from collections.abc import Callable, Mapping

import torch
from torch import Tensor

from vsr.config import Options
from vsr.config.findings import found
from vsr.engine.planning.scaling import curve_factor
from vsr.models.restoration import RestorationModel
from vsr.registry import NETWORKS
from vsr.utils.source_files import Files
from vsr.utils.text import and_more
from vsr.weights.build import build_network
from vsr.weights.model_class import replaces

log = logging.getLogger(__name__)

IDLE = 0.01  # share of the full rate, and of the run's steps, below which either hardly counts
SAMPLED_STEPS = 10_000  # at which the learning rate is checked
# The arguments that hold the length of a schedule: in vsr's schedules, then in those of PyTorch and of users.
LENGTHS_OF_SCHEDULES = ("periods", "T_max", "total_iter", "total_iters", "total_steps", "max_iter", "decay_steps")
_WAYS_TO_THE_LOSSES = re.compile(r"""[.'"](losses|criteria|_terms_of_loss)\b""")


def check_rates(model: RestorationModel, start: int, *, is_new: bool) -> None:
    """Refuse steps after ``start`` that lie beyond the end of the schedule, and change nothing or undo its decay."""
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
            elif is_long and name == "T_max" and highest > 2 * model.rate(end + 1):  # a cosine turns round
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
    """Refuse train.losses if a model class has its own ``losses``, and no line of the user's files can reach them."""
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

    Building the network again shows this for every way of loading weights, also in a network's own constructor.
    """
    if model.options.network_g.type not in NETWORKS.names():  # a class written for BasicSR has built its own
        return
    still = {id(p) for group in model.optimizer.param_groups if group.get("lr_mul") == 0 for p in group["params"]}
    chosen = model.freezing.names(start + 1)
    unset = [name for name, value in model.options.network_g.args.items() if value is None]
    unset = [name for name in unset if name.endswith(("_path", "_pretrained"))]
    # What a network freezes itself is meant so, such as a random projection, unless it has an argument for its weights.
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
    """Return those of ``values`` that equal the parameters of a network that is built with this seed."""
    if not values:
        return {}
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(seed)
        built = dict(build_network(options.network_g.as_option()).named_parameters())
    return {name: value for name, value in values.items() if name in built and torch.equal(built[name].cpu(), value)}
