"""Check the variants of a fine-tuning, which inherit its weights and its low rate although they may suit neither."""

import logging

from vsr.config import OptionError, Options, load_options
from vsr.config.findings import found, refusing
from vsr.engine.planning.stage_shapes import without_weights
from vsr.processes import logs
from vsr.runs.weights.find import find_checkpoint
from vsr.runs.weights.load import read_weights
from vsr.runs.weights.noise_output import attempt
from vsr.tools.comparing.runs import overlaps
from vsr.tools.sweep.sweep_run import SweepRun
from vsr.weights.grey import folded_to_grey
from vsr.weights.mismatch import Mismatch, compare

LEAST_RATE = 1e-4  # with which recipes train from random weights
_FROM_SCRATCH = "path.pretrain_network_g: null, train.optim_g.lr: 2e-4"


def check_start(run: SweepRun) -> None:
    """Raise ValueError now, and not in each run, if a new run cannot use what it inherits from the option file."""
    try:
        with logs.muted(logging.WARNING):
            inherited = load_options(run.arguments[1])
    except OptionError:  # only the variants complete the file
        return
    weights = inherited.path.pretrain_network_g
    options = run.options
    if not isinstance(weights, str) or inherited.train is None:
        return
    variant = run.membership.variant if run.membership else options.name

    # The user may have put an own network into the option file itself.
    is_other_network = bool(options.imports) or options.network_g != inherited.network_g
    may_not_fit = is_other_network and options.path.pretrain_network_g == weights
    mismatch = attempt(lambda: _mismatch(options, weights)) if may_not_fit else None
    if mismatch and mismatch.exists and (options.path.strict_load_g or not mismatch.fitting):
        in_part = "\nTo load the parts that fit, add path.strict_load_g: false." if mismatch.fitting else ""
        raise ValueError(
            f"{variant}: expected a network that fits {weights}, the starting weights of the option file, got "
            f"{options.network_g.type} with other tensors. To train it from scratch, give the variant "
            f"{{{_FROM_SCRATCH}}}; for a fair comparison, give that to all{_flag_for_all(run)}{in_part}"
        )

    rate = options.training.optim_g.args["lr"]
    if options.path.pretrain_network_g is None and rate == inherited.train.optim_g.args["lr"] < LEAST_RATE:
        with refusing(options.accept):
            found(
                "fine_tuning_rate",
                f"{variant}: would train from random weights at {rate:g}, the rate at which the option file "
                f"fine-tunes {weights}. Give the variant {{{_FROM_SCRATCH}}}",
            )


def _flag_for_all(run: SweepRun) -> str:
    """Return the end of the remedy; --set takes no option that the sweep file varies."""
    varied = (run.membership and run.membership.varied) or ()
    if overlaps("path.pretrain_network_g", varied) or overlaps("train.optim_g.lr", varied):
        return "."
    return ": --set path.pretrain_network_g=null train.optim_g.lr=2e-4"


def _mismatch(options: Options, source: str) -> Mismatch | None:
    network = without_weights(options.network_g.as_option())
    if network is None:
        return None
    weights = read_weights(find_checkpoint(source), options.path.param_key_g, foreign_bgr=options.path.bgr_g)
    return compare(network, folded_to_grey(network, weights)[0])
