"""Check the runs of a sweep before it trains.

Stored runs that differ from what the sweep asks for are refused, kept or archived. If the option file fine-tunes, the
variants inherit its pretrained weights and its low learning rate. ``_check_start`` checks that both suit each variant.
"""

import itertools
import logging
from collections.abc import Collection, Sequence
from pathlib import Path

from vsr.config import OptionError, Options, StageOptions, load_options
from vsr.config.findings import found, refusing
from vsr.engine.checks import check_in_advance
from vsr.engine.planning.reference_batch import batch_factor, samples_a_step, stated_batch
from vsr.engine.run_folder import RunFolder
from vsr.engine.stages import check_stage, starting_weights, without_weights
from vsr.processes import logs
from vsr.runs.conflicts import lines_of
from vsr.runs.differences import Difference
from vsr.runs.own_code import way_to_own_code
from vsr.runs.record import Record, write_record
from vsr.runs.weights.find import find_checkpoint
from vsr.runs.weights.load import read_weights
from vsr.runs.weights.noise_output import attempt
from vsr.tools.comparing.runs import overlaps
from vsr.tools.sweep.sweep_run import SweepRun, numbered, trained_record
from vsr.utils.command import with_flag
from vsr.utils.text import and_more
from vsr.weights.fill import Mismatch, compare, folded_to_grey

log = logging.getLogger(__name__)

WAYS_OUT = (
    "Give the new experiment another name (--set name=NAME), or run the sweep with --fresh, which archives these runs "
    "and trains them again."
)

LEAST_RATE = 1e-4  # the lowest learning rate with which the recipes train from random weights
_FROM_SCRATCH = "path.pretrain_network_g: null, train.optim_g.lr: 2e-4"


def check_runs(
    runs: Sequence[SweepRun],
    *,
    fresh: bool,
    keep: Collection[str] | None = None,
    retrain: Collection[str] = (),
    others: Sequence[SweepRun] = (),
) -> None:
    """Check that the existing folders of runs and their stages hold what the sweep asks for.

    Args:
        fresh: Archive the stored runs that differ from the sweep.
        keep: The variants whose stored runs count although they differ. Empty: all variants. None: no variant.
        retrain: Archive the runs of these variants although they do not differ.
        others: The rest of the sweep, if only some runs are checked. Stages that they need are not retrained.

    Raises:
        ValueError: A stored run differs, and no flag covers it; or a new run would be refused.
    """
    kept = _roots_of(runs, keep) if keep is not None else set()
    needed = {stage.root for run in (*runs, *others) if not run.is_named(retrain) for stage in run.stages}
    again = _roots_of(runs, retrain) - needed if retrain else set()
    differing = [(run, changes) for run in numbered(runs) if run.root not in again and (changes := run.conflicts())]
    stale = [(run, changes) for run, changes in differing if run.root not in kept]
    if stale and not fresh:
        raise ValueError(_refusal(stale))
    for run, changes in differing:
        if run.root in kept:
            _keep(run, changes)

    archived = {run.root for run, _ in stale} | {root for root in again if trained_record(root)}
    new = [run for run in numbered(runs) if run.root in archived or not trained_record(run.root)]
    _check_batches(others or runs, {run.root for run in new})
    for run in new:
        check_in_advance(run.options)
    for run in runs:
        if run.earlier is None and run in new:
            _check_named_stage(run)
            _check_start(run)
    for run in numbered(runs):
        if run.root in archived:
            RunFolder(run.options, fresh=True).close()
            if run.root in again:
                write_record(run.root, Record(options={}, retrained=True))


def check_names(runs: Sequence[SweepRun], flag: str, named: Collection[str] | None) -> None:
    """Raise ValueError unless each name is that of a variant or of a run."""
    for name in named or ():
        if not any(run.is_named([name]) for run in runs):
            known = dict.fromkeys(run.variant for run in runs)
            raise ValueError(f"{flag}: expected one of the variants {and_more(known, 8)}, or a run, got {name}.")


def _roots_of(runs: Sequence[SweepRun], named: Collection[str]) -> set[Path]:
    return {stage.root for run in runs if not named or run.is_named(named) for stage in run.stages}


def _keep(run: SweepRun, changes: Sequence[Difference]) -> None:
    """Record that the stored run counts as the run that the sweep asks for, despite these changes."""
    log.info("--keep: %s counts, although %s", run.root, and_more(changes, 3))
    trained = trained_record(run.root)
    assert trained is not None
    write_record(run.root, trained.keeping(run.asked(trained), changes))


def _refusal(stale: Sequence[tuple[SweepRun, Sequence[Difference]]]) -> str:
    by_cause: dict[str, list[str]] = {}
    for run, changes in stale:
        cause = and_more(changes, 3) + lines_of(changes, run.root, run.present.files(run.options), " " * 6)
        by_cause.setdefault(cause, []).append(str(run.root))
    lines = "".join(f"\n  {and_more(roots, 3)}:\n    {cause}" for cause, roots in by_cause.items())
    return (
        f"expected the runs that this sweep asks for, got {len(stale)} that were trained in another way:{lines}\n"
        f"{WAYS_OUT}{next(filter(None, (way_to_own_code(run.root, changes) for run, changes in stale)), '')}\n"
        f"To count them all the same, which tables then say: {with_flag('--keep')}"
    )


def _check_batches(runs: Sequence[SweepRun], new: Collection[Path]) -> None:
    """Refuse variants whose different batch sizes would give the same total batch size, if one of them is new."""
    for one, other in itertools.combinations(runs, 2):
        pair = (one.options, other.options)
        stated = {(stated_batch(options), options.training.reference_batch) for options in pair}
        taken = {(samples_a_step(options), batch_factor(options)) for options in pair}
        # A larger network may need a smaller batch to fit into memory. The same total is then intended.
        is_same_network = one.options.network_g == other.options.network_g
        if len(stated) > len(taken) and is_same_network and (one.root in new or other.root in new):
            with refusing(other.options.accept), logs.muted(logging.WARNING):
                found(
                    "other_batch",
                    f"{one.options.name} and {other.options.name}: expected different batches, as their options state, "
                    f"got {samples_a_step(one.options)} samples per step in both. train.reference_batch is the total, "
                    "and batch_size_per_gpu only divides it. To compare batch sizes, vary batch_size_per_gpu and add "
                    "--set train.reference_batch=null",
                )


def _check_named_stage(run: SweepRun) -> None:
    """Raise ValueError once, before any run starts, if the earlier stage in the option file cannot be used."""
    if not isinstance(run.options.path.pretrain_network_g, StageOptions):
        return
    try:
        with logs.muted(logging.WARNING), refusing(run.options.accept):  # the run logs this again
            starting_weights(run.options)
            check_stage(run.options, run.arguments[3:])
    except (FileNotFoundError, ValueError) as error:
        raise ValueError(f"{error}\nOr let the sweep train the stages of each run: vsr sweep --all-stages") from error


def _check_start(run: SweepRun) -> None:
    """Raise ValueError before any run starts if the inherited weights or learning rate do not suit a new run."""
    try:
        with logs.muted(logging.WARNING):
            inherited = load_options(run.arguments[1])
    except OptionError:  # the file is valid only with the variants' overrides
        return
    weights = inherited.path.pretrain_network_g
    options = run.options
    if not isinstance(weights, str) or inherited.train is None:
        return

    # The user may have put an own network into the option file itself.
    is_other_network = bool(options.imports) or options.network_g != inherited.network_g
    may_not_fit = is_other_network and options.path.pretrain_network_g == weights
    mismatch = attempt(lambda: _mismatch(options, weights)) if may_not_fit else None
    if mismatch and mismatch.exists and (options.path.strict_load_g or not mismatch.fitting):
        in_part = "\nTo load the parts that fit, add path.strict_load_g: false." if mismatch.fitting else ""
        raise ValueError(
            f"{run.variant}: expected a network that fits {weights}, the starting weights of the option file, got "
            f"{options.network_g.type} with other tensors. To train it from scratch, give the variant "
            f"{{{_FROM_SCRATCH}}}; for a fair comparison, give that to all{_flag_for_all(run)}{in_part}"
        )

    rate = options.training.optim_g.args["lr"]
    if options.path.pretrain_network_g is None and rate == inherited.train.optim_g.args["lr"] < LEAST_RATE:
        with refusing(options.accept):
            found(
                "fine_tuning_rate",
                f"{run.variant}: would train from random weights at {rate:g}, the rate at which the option file "
                f"fine-tunes {weights}. Give the variant {{{_FROM_SCRATCH}}}",
            )


def _flag_for_all(run: SweepRun) -> str:
    """Return the end of the error's advice. It omits --set if the sweep file varies one of these options."""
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
