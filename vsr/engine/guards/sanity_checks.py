"""Warn of runs that cannot learn what their options suggest, or whose results hide what they have learned."""

import logging
import math
from collections.abc import Callable, Mapping

import torch
from torch import Tensor

from vsr.config import Options
from vsr.engine.planning.scaling import curve_factor
from vsr.models.restoration import RestorationModel
from vsr.registry import NETWORKS
from vsr.utils.text import and_more
from vsr.weights.build import build_network

log = logging.getLogger(__name__)

SAMPLED_STEPS = 10_000  # at which the learning rate is checked
# The arguments that hold the length of a schedule: in vsr's schedules, then in those of PyTorch and of users.
LENGTHS_OF_SCHEDULES = ("periods", "T_max", "total_iter", "total_iters", "total_steps", "max_iter", "decay_steps")


def warn_of_idle_steps(model: RestorationModel, start: int) -> None:
    """Warn if steps after ``start`` cannot change network_g, or lie beyond the end of the schedule."""
    train = model.options.training
    total = train.total_iter
    if start >= total:
        return
    advice = "Extend train.scheduler to train.total_iter"

    idle = steps_at_rate_zero(model.rate, start + 1, total)
    if idle:
        if not train.optim_g.args["lr"]:
            advice = "Raise train.optim_g.lr"
        log.warning("the learning rate is 0 in steps %d to %d: they change no weight. %s", *idle, advice)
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
            log.warning(
                "train.scheduler.%s: the schedule ends at step %d, before train.total_iter (%d); the rate then %s. %s",
                name, end, total, _course(model.rate, end + 1, total), advice,
            )  # fmt: skip
            return


def _course(rate: Callable[[int], float], first: int, last: int) -> str:
    """Describe the learning rate in the steps from ``first`` to ``last``."""
    stride = max(1, (last - first) // SAMPLED_STEPS)
    rates = [rate(step) for step in (*range(first, last, stride), last)]
    if min(rates) == max(rates):
        return f"stays constant at {rates[0]:.3g}"
    if max(rates) > rates[0]:
        return f"rises again, up to {max(rates):.3g}"
    return f"falls further, to {rates[-1]:.3g}"


def steps_at_rate_zero(rate: Callable[[int], float], first: int, last: int) -> tuple[int, int] | None:
    """Return the first and last step of the last stretch at rate 0; a single step before a restart does not count."""
    stride = max(1, (last - first) // SAMPLED_STEPS)
    found = next((s for s in range(last, first - 1, -stride) if rate(s) == 0 == rate(min(s + 1, last))), None)
    if found is None:
        return None
    begin = next((step for step in range(found, first - 1, -1) if rate(step) != 0), first - 1) + 1
    return begin, next((step for step in range(found, last + 1) if rate(step) != 0), last + 1) - 1


def warn_of_random_frozen(model: RestorationModel, start: int) -> None:
    """Warn if parameters that step ``start + 1`` does not train still have their random initial values.

    Building the network again shows this for every way of loading weights, also in a network's own constructor.
    """
    if model.options.network_g.type not in NETWORKS.names():  # a class written for BasicSR has built its own
        return
    still = {id(p) for group in model.optimizer.param_groups if group.get("lr_mul") == 0 for p in group["params"]}
    chosen = model.freezing.names(start + 1)
    frozen: dict[str, Tensor] = {
        name: parameter.detach().cpu()
        for name, parameter in model.network_g.named_parameters()
        if name in chosen or not parameter.requires_grad or id(parameter) in still
    }
    seed = model.options.manual_seed
    initial = _equal_when_built(model.options, seed, frozen)
    constant = _equal_when_built(model.options, seed + 1, initial)
    names = [name for name in initial if name not in constant]
    if names:
        arguments = [name for name, value in model.options.network_g.args.items() if value is None]
        paths = [f"network_g.{name}" for name in arguments if name.endswith(("_path", "_pretrained"))]
        log.warning(
            "%d frozen tensors of network_g are random and untrained, in %s. Load their weights (%s), or do not freeze "
            "them (train.freeze, train.lr_mul)", len(names),
            and_more(dict.fromkeys(name.partition(".")[0] for name in names), 6),
            ", ".join([*paths, "path.pretrain_network_g"]),
        )  # fmt: skip


def _equal_when_built(options: Options, seed: int, values: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Return those of ``values`` that equal the parameters of a network that is built with this seed."""
    if not values:
        return {}
    with torch.random.fork_rng(devices=[]):
        torch.default_generator.manual_seed(seed)
        built = dict(build_network(options.network_g.as_option()).named_parameters())
    return {name: value for name, value in values.items() if name in built and torch.equal(built[name].cpu(), value)}
