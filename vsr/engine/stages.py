"""The stages of a recipe: find the weights that a run starts from, or that a test uses.

``check_next_stage`` checks, before the first stage trains, that each stage can load the weights of the one before it.
"""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from torch import nn

from vsr.config import Options, StageOptions, load_options
from vsr.config.dump import flatten, is_within, key_in, to_data
from vsr.config.findings import found, refusing
from vsr.engine.planning.kept_options import kept_values, with_kept
from vsr.engine.planning.reference_batch import samples_a_step
from vsr.engine.planning.scaling import budget_by_fraction
from vsr.engine.records import record_of
from vsr.processes import logs
from vsr.processes.errors import SharedError
from vsr.runs.checkpoints import start_of
from vsr.runs.conflicts import SHARING_A_STEP, described, is_of_length
from vsr.runs.differences import Difference, differences
from vsr.runs.folder import best_weights, is_test, newest_weights, numbered_weights, read_options, run_root
from vsr.runs.record import TRAINING, Record, read_record
from vsr.runs.source import files_of_run
from vsr.runs.status import status_of
from vsr.runs.weights.of_run import run_weights
from vsr.utils.memory import on_meta
from vsr.utils.names import MODELS, OPTIONS
from vsr.weights.build import build_network
from vsr.weights.fill import compare, folded_to_grey
from vsr.weights.trained_with import PARTS_FROM

log = logging.getLogger(__name__)


def starting_weights(options: Options, earlier_stage: Options | None = None) -> str | None:
    """Return the checkpoint in path.pretrain_network_g, or the weights of the stage that it names.

    Args:
        earlier_stage: The options of that stage, if they differ from those in its file.

    Raises:
        FileNotFoundError: The stage has no weights yet.
        ValueError: The stage is not finished, or is this run itself.
    """
    named = options.path.pretrain_network_g
    if not isinstance(named, StageOptions):
        return named
    before = earlier_stage or load_options(named.stage, kind="train")
    if options.train is not None and _models(before) == _models(options):
        raise ValueError(
            f"path.pretrain_network_g.stage: expected the option file of another run than this one "
            f"({options.name}), got {named.stage}. Give them different names."
        )
    find = best_weights if named.weights == "best" else newest_weights
    weights = find(_models(before))
    if weights is None:
        raise FileNotFoundError(
            f"path.pretrain_network_g.stage: expected {named.weights} weights of {named.stage} in {_models(before)}, "
            f"found none. Run that stage first: train.py -opt {named.stage}; or all stages by vsr train --all-stages"
        )
    if shortfall := _shortfall(named, before):
        if named.weights != "best" and "stale_stage" not in options.accept:
            raise ValueError(
                f"path.pretrain_network_g.stage: {shortfall}. Continue that run, or name a checkpoint: "
                f"path.pretrain_network_g={weights}"
            )
        log.info("path.pretrain_network_g.stage: %s. Using its weights so far", shortfall)
    is_test_of_stage = options.train is None and before.train  # a training is refused by ``check_stage``
    if is_test_of_stage and (changes := _changes_of_stage(before, options, ())):
        log.info("%s was not trained as %s says: %s", run_root(before), named.stage, described(changes))
    log.info("path.pretrain_network_g: using %s of the stage %s", weights, named.stage)
    return str(weights)


def check_stage(options: Options, overrides: Sequence[str] | None) -> None:
    """Refuse a new run whose earlier stage is unfinished, or was not trained as its option file says now.

    Args:
        overrides: The --set overrides of this run. The stage may have been trained with some of them. None: unknown, so
            any option of this run may be an override.
    """
    named = options.path.pretrain_network_g
    if not isinstance(named, StageOptions):
        return
    with logs.muted(logging.WARNING):  # ``starting_weights`` logs the same
        before = load_options(named.stage, kind="train")
    root = run_root(before)
    if before.train is None or root == run_root(options) or newest_weights(_models(before)) is None:
        return  # ``starting_weights`` reports these errors
    if shortfall := _shortfall(named, before):
        found("stale_stage", f"path.pretrain_network_g.stage: {shortfall}. Continue that run, or name a checkpoint")
    elif changes := _changes_of_stage(before, options, overrides):
        found(
            "stale_stage",
            f"path.pretrain_network_g.stage: the weights in {root} were not trained as {named.stage} says: "
            f"{described(changes)}. Train both stages by vsr train --all-stages --fresh, which archives their "
            f"folders. Or name the stage as it was trained: path.pretrain_network_g.stage={root / OPTIONS}",
        )


def _changes_of_stage(before: Options, options: Options, overrides: Sequence[str] | None) -> list[Difference]:
    """Return how the run of a stage differs from its option file ``before``.

    A difference is ignored if the later run has the same override, such as a data folder from --set.
    """
    trained = read_record(run_root(before))
    before = with_kept(before, kept_values(before, trained.options))
    files = files_of_run(before)
    this_run = to_data(options)
    unlike_this_run = [change.key for change in differences(trained, Record(options=this_run))]
    overridden = list(this_run if overrides is None else map(key_in, overrides))

    def changes_from(asked: Options) -> list[Difference]:
        now = replace(record_of(asked, files, {}), samples=samples_a_step(asked))
        is_long_enough = _is_long_enough(trained, asked)
        changes = []
        for change in differences(trained, now, TRAINING):
            is_shared = is_within(change.key, overridden) and change.key not in unlike_this_run
            keeps_the_steps = change.key in SHARING_A_STEP and trained.samples == now.samples
            is_longer = is_long_enough and is_of_length(change, now, trained)
            if not (is_shared or keeps_the_steps or is_longer or change.part == "samples"):  # processes may differ
                changes.append(change)
        return changes

    return min(changes_from(before), changes_from(with_budget_of(before, options)), key=len)


def _is_long_enough(trained: Record, asked: Options) -> bool:
    """Return whether a run has at least the steps of these options. Hours are not compared: stages divide them."""
    if asked.training.hours is not None:
        return (trained.options.get("train") or {}).get("hours") is not None
    return (trained.steps or 0) >= budget_by_fraction(asked).steps


def with_budget_of(options: Options, last: Options) -> Options:
    """Return the options of an earlier stage with the budget of the last one."""
    if last.train is None:
        return options
    section = replace(options.training, fit_batch=last.train.fit_batch or options.training.fit_batch)
    if last.train.hours is not None or last.train.fraction is not None:
        section = replace(section, hours=last.train.hours, fraction=last.train.fraction)
    return replace(options, train=section)


def is_finished(options: Options) -> bool:
    """Return whether a run has saved and validated its last step, or has stopped early."""
    status = status_of(run_root(options), options)
    return status.finished and newest_weights(_models(options)) is not None


def _shortfall(named: StageOptions, before: Options) -> str:
    """Describe a stage that has not reached the last step that it was started with; '' if it has."""
    status = status_of(run_root(before), before)
    done = max(numbered_weights(_models(before)), default=None)  # a stage needs only weights, not a state
    if done is None or before.train is None or status.stopped_early or done >= (status.last_step or done):
        return ""
    return f"expected {named.stage} to be finished at step {status.last_step}, found step {done}"


def for_test(options: Options, *, named: bool | None = None) -> Options:
    """Return the options with the checkpoint to test or export in path.pretrain_network_g.

    In a file with a section ``train``, that option names the initial weights, so the run's own weights replace them.

    Args:
        named: Keep path.pretrain_network_g even if the run has weights. None: keep it unless the run started from it.

    Raises:
        FileNotFoundError: No checkpoint is named, and the run has no weights.
    """
    path = options.path
    models = _models(options)
    started = run_options(run_root(options))
    start = path.pretrain_network_g
    trained = best_weights(models) or newest_weights(models)
    if isinstance(start, StageOptions) and (named or (options.train is None and not trained)):
        return with_weights(options, str(starting_weights(options)))
    if isinstance(start, str):
        if options.train is None:
            return options
        if not trained:
            log.info("%s has no weights: using path.pretrain_network_g, %s", models, start)
            return options
        other = Path(started.get("path.pretrain_network_g", "")).resolve() != Path(start).resolve()
        if named or (other and (named is None or models.resolve() == Path(start).resolve().parent)):
            return options
    weights = trained_weights(options)
    if options.train is not None:
        options = with_kept(options, kept_values(options, read_options(run_root(options))))
    if start is not None:  # param_key_g and strict_load_g describe the start weights, too
        key = None if path.param_key_g == started.get("path.param_key_g") else path.param_key_g
        more = ", param_key_g and strict_load_g" if key != path.param_key_g or not path.strict_load_g else ""
        log.info("using the run's weights; ignored: path.pretrain_network_g%s. --set names other weights", more)
        path = replace(path, param_key_g=key, strict_load_g=True, bgr_g=None)
    return with_weights(replace(options, path=path), weights)


def check_repeated_test(file: Path, options: Options) -> None:
    """Log it if ``file`` is the options.yml of a test, and its checkpoint has been replaced since then.

    Raises:
        ValueError: The new weights were trained with other options of network_g, as after --fresh.
    """
    weights = options.path.pretrain_network_g
    if file.name != OPTIONS or not is_test(file.parent) or not isinstance(weights, str):
        return
    earlier = read_record(file.parent)
    if earlier.start is None or run_options(file.parent).get("path.pretrain_network_g") != weights:
        return
    now = start_of(Path(weights))
    if now is None or now.digest == earlier.start.digest:
        return
    changes = differences(earlier.start.run, now.run, TRAINING) if earlier.start.run and now.run else []
    if of_network := [change for change in changes if change.key.startswith("network_g")]:
        raise ValueError(
            f"{file}: expected the weights that this test has measured in {weights}, found those of another network: "
            f"{described(of_network)}. Test a run by the {OPTIONS} in its own folder."
        )
    log.info("%s: %s holds other weights now than this test has measured", file, weights)


def with_weights(options: Options, weights: str) -> Options:
    """Return the options with the tested checkpoint, so that the saved copy repeats the test."""
    return replace(options, path=replace(options.path, pretrain_network_g=weights))


def run_options(root: Path) -> dict[str, str]:
    """Return the options with which a run was last started, as text by key path; empty if they cannot be read."""
    return dict(flatten(read_options(root)))


def trained_weights(options: Options) -> str:
    """Return the weights of the training run of this name, see ``run_weights``.

    Raises:
        FileNotFoundError: The run has no weights.
    """
    weights = run_weights(_models(options))
    if weights is None:
        raise FileNotFoundError(
            f"path.pretrain_network_g: expected a checkpoint to test, or weights of a training run in "
            f"{_models(options)}, found neither. Name a checkpoint, or train first."
        )
    return str(weights)


def _models(options: Options) -> Path:
    return run_root(options) / MODELS


def check_next_stage(earlier: Options, later: Options) -> None:
    """Name the tensors that a stage cannot take from the one before it.

    Raises:
        SharedError: The later stage would refuse the weights, as its path.strict_load_g asks.
    """
    if earlier.network_g == later.network_g:
        return
    before = without_weights(earlier.network_g.as_option())
    network = without_weights(later.network_g.as_option())
    if before is None or network is None:
        return
    mismatch = compare(network, folded_to_grey(network, before.state_dict())[0])
    if not mismatch.exists:
        return

    about = f"--all-stages: {later.name} starts from the weights of {earlier.name}"
    if later.path.strict_load_g or not mismatch.fitting:
        raise SharedError(
            f"{about}: {mismatch.report()} Give both stages the same network_g. If the later stage adds or changes "
            "parts on purpose, set its path.strict_load_g: false."
        )
    if not mismatch.is_next_stage():
        with refusing(later.accept, has_begun=bool(status_of(run_root(later)).step)):
            found("unfitting_weights", f"{about}, but {mismatch.report()} Give both stages the same network_g")
    elif mismatch.unlike:  # the upsampling layers, for another scale
        log.info("%s, but not these, which have another shape: %s", about, ", ".join(mismatch.unlike))


def without_weights(option: Mapping[str, object]) -> nn.Module | None:
    """Build a network on the meta device without pretrained parts; None if that fails, as its stage will report."""
    try:
        with logs.muted(logging.WARNING), on_meta():
            return build_network({key: value for key, value in option.items() if key not in PARTS_FROM})
    except Exception as error:  # the user's code may raise anything
        log.debug("could not build network_g without its memory: %r", error)
        return None
