"""Check stored results before a table or a page shows them.

``differences`` and ``caveats`` tell whether the values of several runs can be compared. ``own_test`` and ``results_of``
make sure that a value was measured with the checkpoint for which it is shown.
"""

import logging
import math
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path, PureWindowsPath
from statistics import fmean

from vsr.config.traits import trait_at
from vsr.reports.measured import Measured
from vsr.reports.results import decimals_of
from vsr.runs.conflicts import described, edits_before_test
from vsr.runs.differences import STARTING_WEIGHTS
from vsr.runs.differences import differences as record_differences
from vsr.runs.folder import best_weights, newest_weights
from vsr.runs.record import NO_WEIGHTS, TRAINING, Record
from vsr.runs.weights.of_run import trades_metric_for_texture
from vsr.tools.comparing.comparable import Pairs, of_measurement, of_training, state_other_lengths, telling_pairs
from vsr.tools.comparing.notes import Note, accepted_in_words, aspects, column_title
from vsr.tools.comparing.runs import Run, higher_is_better, read_compared, test_folder
from vsr.utils.names import BEST_WEIGHTS, MODELS
from vsr.utils.provenance import content_mark
from vsr.utils.text import and_more

log = logging.getLogger(__name__)


def differences(runs: Sequence[Run], set_name: str, metric: str) -> list[str]:
    """Return how the runs differ in their training or in the evaluation of a metric on a set.

    Options that the user has varied on purpose are ignored. If the list is empty, the values can be compared.
    """
    pairs = telling_pairs([run for run in runs if run.latest(set_name, metric)])
    return [*of_training(pairs), *of_measurement(pairs, set_name, metric)]


def unranked_columns(runs: Sequence[Run], columns: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return the columns, each a set and a metric, whose values cannot be compared because of ``differences``."""
    # Columns that have values from the same runs share one call of ``telling_pairs``.
    by_runs: dict[tuple[int, ...], list[tuple[str, str]]] = {}
    for column in columns:
        numbers = tuple(number for number, run in enumerate(runs) if run.latest(*column))
        by_runs.setdefault(numbers, []).append(column)
    found = []
    for numbers, shared in by_runs.items():
        pairs = telling_pairs([runs[number] for number in numbers])
        if of_training(pairs):
            found += shared
        else:
            found += [column for column in shared if of_measurement(pairs, *column)]
    return found


def ranked(
    runs: Sequence[Run], set_name: str, metric: str
) -> tuple[list[tuple[float, int | None] | None], float | None, int]:
    """Return each run's best value and step (see ``Run.best``), the best of all runs, and the decimals to print.

    The overall best is None if it is unknown whether higher is better, or if the runs cannot be compared.
    """
    found = [run.best(set_name, metric) for run in runs]
    values = [value for value, _ in filter(None, found)]
    higher = higher_is_better(runs, metric)
    best = None
    if higher is not None and not differences(runs, set_name, metric):
        choose = max if higher else min
        best = choose(filter(math.isfinite, values), default=None)
    return found, best, decimals_of(values)


def caveats(runs: Sequence[Run], metrics: Iterable[tuple[str, str]], *, compare: bool = True) -> list[Note]:
    """Return a note for each reason to doubt the values of these sets and metrics.

    Args:
        compare: Also report how the runs differ. ``compare_variants`` reports that itself, for each row.
    """
    pairs = telling_pairs(runs) if compare else []
    notes = _other_training(pairs)
    for set_name, metric in metrics:
        notes += _of_column(runs, pairs, set_name, metric)
    notes += _outdated_tests(runs)
    notes += _early_stops(runs)
    notes += _head_start(runs)
    notes += _budgets(runs)
    notes += _of_code(runs)
    return list(dict.fromkeys(notes))


def _other_training(pairs: Pairs) -> list[Note]:
    found = of_training(pairs)
    if not found:
        return []
    text = f"not comparable, the runs differ in {', '.join(found)}"
    printed = f"the runs are not directly comparable, as they differ in their {aspects(found)}"
    if state_other_lengths(pairs):
        return [Note(text, printed, kind="other_length")]
    return [Note(text, printed)]


def _of_column(runs: Sequence[Run], pairs: Pairs, set_name: str, metric: str) -> Iterator[Note]:
    """Yield a note if the pairs measured a metric in different ways, and one for each run whose values are in doubt."""
    found = of_measurement(pairs, set_name, metric)
    if found:
        text = f"{metric} on {set_name}: not comparable, the runs differ in {', '.join(found)}"
        yield Note(text, f"{column_title(set_name, metric)} was measured in different ways, and is not comparable")
    for run in runs:
        part = run.latest(set_name, metric)
        if part and part.origin is None:
            yield Note(f"{run.name}: unchecked, as its values have no record of the weights that made them")
        since = run.redefined_at(set_name, metric)
        if since:
            yield Note(f"{run.name}: {metric} on {set_name} was measured in another way before step {since}")


def _outdated_tests(runs: Sequence[Run]) -> Iterator[Note]:
    """Yield a note for each test of a best checkpoint that the training has overwritten since the test."""
    for test in runs:
        tested = Path(test.option("path.pretrain_network_g") or "")
        measured = _measured_digests(part for part in test.measured.values() if part.checkpoint)
        if not measured or tested.name != BEST_WEIGHTS:
            continue
        present = _digests([tested], test)
        if present and measured.isdisjoint(present):
            text = f"{test.name}: outdated, as {tested.name} has changed since this test"
            yield Note(text, "the tested weights are not the final best ones", (test.name,))


def _early_stops(runs: Sequence[Run]) -> list[Note]:
    stopped = [run for run in runs if run.trained.stopped_at]
    if not stopped:
        return []
    stops = ", ".join(f"{run.name} at step {run.trained.stopped_at:,}" for run in stopped)
    names = tuple(run.name for run in stopped)
    return [Note(f"val.early_stop has ended {stops}", "training was stopped early", names)]


def _head_start(runs: Sequence[Run]) -> list[Note]:
    """Return a note if some runs have started from trained weights, and others from random ones."""
    starts = {run.name: run.trained.record.start for run in runs}
    digests = {name: start.digest for name, start in starts.items() if start}
    pretrained = tuple(name for name, digest in digests.items() if digest != NO_WEIGHTS)
    if len(pretrained) in (0, len(digests)):
        return []
    clause = "training started from pretrained instead of random weights"
    return [Note(f"{and_more(pretrained, 3)}: {clause}", clause, pretrained)]


def below_baseline(runs: Sequence[Run]) -> list[str]:
    """Return a line for each variant and set on which the network does worse than its unprocessed input."""
    gains: dict[tuple[str, str, str, str], list[float]] = {}
    for run in runs:
        variant = run.membership.variant if run.membership else run.name
        for set_name, part in run.measured.items():
            directed = (name for name in part.totals if higher_is_better(runs, name) is not None)
            metric = next((name for name in directed if name in part.baseline), None)
            if metric is None:
                continue
            gain = part.totals[metric] - part.baseline[metric]
            if not higher_is_better(runs, metric):
                gain = -gain
            gains.setdefault((variant, part.beside, metric, set_name), []).append(gain)
    return [
        f"{variant}: worse than {beside} by {-fmean(of_seeds):.4g} in {metric} on {set_name}"
        for (variant, beside, metric, set_name), of_seeds in gains.items()
        if fmean(of_seeds) < 0
    ]


def _of_code(runs: Sequence[Run]) -> list[Note]:
    """Return notes on edited or unrecorded code, on accepted findings, and on different versions of vsr."""
    sources = [run.trained.record.source or {} for run in runs]
    has_own_code = any(not label.startswith("vsr.") for source in sources for label in source)
    names: dict[Note, list[str]] = {}
    for run in runs:
        for remark in _remarks(run, among_own_code=has_own_code):
            names.setdefault(remark, []).append(run.name)
    notes = [Note(f"{and_more(each, 3)}: {remark}", remark.printed, tuple(each)) for remark, each in names.items()]
    versions = {run.trained.record.version for run in runs if run.trained.record.options}
    if len(versions) > 1:
        text = f"trained with several versions of vsr: {', '.join(sorted(v or 'unknown' for v in versions))}"
        notes.append(Note(text, "the runs used different versions of the training software"))
    return notes


def _remarks(run: Run, *, among_own_code: bool) -> Iterator[Note]:
    """Yield the notes of ``_of_code`` for one run, without its name."""
    trained = run.trained.record
    if run.is_test:
        yield from _changes_since_training(run)

    accepted = dict.fromkeys(trained.accepted)
    if not run.is_of_edited_network:  # an edited network gets its own note
        accepted |= dict.fromkeys(run.record.overruled)
    if accepted:
        text = f"counted by --keep, although {and_more(accepted, 3)}"
        yield Note(text, "the results were obtained with another version of the code or the settings")
    elif trained.source is None and among_own_code and not run.restored_by:
        yield Note("code unchecked, as the run has no record of the code that trained it")

    findings = dict.fromkeys([*trained.options.get("accept", ()), *run.options.get("accept", ())])
    if findings:
        yield Note(f"accepts {', '.join(findings)}", accepted_in_words(findings))
    if trained.retrained:
        text = "trained again by --retrain, in place of an earlier run"
        yield Note(text, "training was repeated, and the earlier result discarded")


def _changes_since_training(test: Run) -> Iterator[Note]:
    """Yield a note if the code has changed between training and test, and a note if the network's arguments have."""
    if test.is_of_edited_network:
        text = "edited: not the results of the run, as its network computed something else. Tested by --keep"
        yield Note(text, "the tested network differs from the trained one")
    elif edits := edits_before_test(test.record, test.trained.record):
        text = f"{and_more(edits, 3)} between the training and the test"
        yield Note(text, "the implementation changed between training and testing")
    arguments = _other_arguments(test)
    if arguments:
        yield Note(f"since the training, {arguments}", "the network had other settings in the test than in training")


def _budgets(runs: Sequence[Run]) -> list[Note]:
    """Return a note for each way in which runs were shortened or stretched."""
    names: dict[str, list[str]] = {}
    for run in runs:
        if run.budget_note:
            names.setdefault(run.budget_note, []).append(run.name)
    notes = []
    for budget, each in names.items():
        which = "all runs" if len(each) == len(runs) > 1 else ", ".join(each)
        without_options = re.sub(r" \(.*?\)(?=, and |$)", "", budget)
        notes.append(Note(f"{which}: training {budget}", f"training was {without_options}", tuple(each)))
    return notes


def sources(runs: Sequence[Run]) -> list[str]:
    """Return one line per run: which checkpoint was measured, and with which options of inference, such as tiles."""
    lines = []
    for run in runs:
        part = next(iter(run.measured.values()), None)
        if run.restored_by:
            lines.append(f"{run.name}: frames of another program, from {run.restored_by}")
        elif part and part.origin:
            step = "" if part.step is None else f"step {part.step}"
            facts = (part.checkpoint or "validation", step, f"digest {part.origin.weights}", part.origin.inference)
            lines.append(f"{run.name}: {', '.join(filter(None, facts))}")
    return lines


def own_test(run: Run) -> Run | None:
    """Return the test of a training run, if that test measured its best or its newest checkpoint; else None."""
    test = _stored_test(run)
    if test is None:
        return None
    models = run.root / MODELS
    best = None if trades_metric_for_texture(run.options, None) else best_weights(models)
    files = [path for path in (best, newest_weights(models)) if path]
    digests = _digests(files, test)
    if not files:  # the folder has only logs, and no checkpoints
        digests = _measured_digests(part for _, part in run.validations)
    if _tests(test, run, digests, [path.name for path in files] or None):
        return replace(
            test, trained_by=run, membership=run.membership, budget_note=run.budget_note, is_method=run.is_method
        )
    log.info("%s: ignored, as it measured other weights than those that %s hands out", test.root, run.root)
    return None


def results_of(run: Run, weights: Path, digest: str, step: int | None) -> Run:
    """Return the run with only the results of one checkpoint, taken from its test or else from its validation.

    Args:
        digest: The hash of the weights that are loaded from the checkpoint.
        step: The step at which this run saved the checkpoint; None if the checkpoint is not from this run.
    """
    names = [] if step is None else [weights.name]
    for tested_step in dict.fromkeys([step, None]):  # the test of this step, then the run's regular test
        test = _stored_test(run, tested_step)
        if test is None:
            continue
        if _tests(test, run, {digest}, names):
            return test
        log.info("%s: ignored, as it measured other weights than %s", test.root, weights)
    found = [*run.validations, *run.measured.items()]  # the newest validation has the values of the baseline, too
    own = {name: part for name, part in found if step is not None and _is_of_weights(part, digest, step)}
    return replace(run, measured=own, validation={}, course={})


def _stored_test(run: Run, step: int | None = None) -> Run | None:
    """Return the test of a run, or of one of its steps. Return None if it has no results of the network as trained."""
    folder = test_folder(run, step)
    if folder is None:
        return None
    test = read_compared(folder, run.name)
    if not test.measured:
        return None
    if test.is_of_edited_network:
        log.info("%s: ignored, as the code of the network was edited between the training and this test", test.root)
        return None
    # Until vsr 0.5, a test that changed network_g by --set wrote into the folder of the run's regular test.
    if test.options.get("train") and (tried := _other_arguments(test)):
        log.info("%s: ignored, as it is a trial: %s", test.root, tried)
        return None
    return test


def _other_arguments(test: Run) -> str:
    """Describe the arguments of network_g that differ between a test and its training; '' if none does."""
    trained = replace(test.trained.record, kept=())
    if not trained.options:
        return ""
    changes = record_differences(trained, Record(options=test.options), TRAINING)
    of_network = [each for each in changes if each.key.startswith("network_g.") and each.key != "network_g.type"]
    stated = [each for each in of_network if None not in (each.before, each.now)]
    return described([each for each in stated if not trait_at(each.key, test.options).locates])


def _is_of_weights(part: Measured, digest: str, step: int) -> bool:
    if part.origin is None:
        return part.step == step
    return part.origin.weights == digest


def _tests(test: Run, run: Run, digests: Collection[str], names: Collection[str] | None) -> bool:
    """Return whether a test measured one of a run's checkpoints.

    The test's stored hashes must be among ``digests``. If the test has stored no hash, its checkpoint must lie in the
    run's folder and have one of the ``names``. If ``names`` is None, any name is allowed.
    """
    measured = _measured_digests(test.measured.values())
    if measured:
        return measured.issubset(digests)
    tested = PureWindowsPath(test.option("path.pretrain_network_g") or "")  # PureWindowsPath splits at both / and \
    if not tested.name:
        return True
    return tested.parts[-3:-1] == (run.root.resolve().name, MODELS) and (names is None or tested.name in names)


def _measured_digests(parts: Iterable[Measured]) -> set[str]:
    """Return the digests of the weights with which these sets were measured, as far as they are recorded."""
    return {part.origin.weights for part in parts if part.origin}


def _digests(checkpoints: Sequence[Path], test: Run) -> set[str]:
    """Return the digests of the weights in checkpoints.

    If the test has read one of these files, return the hashes that the test has stored, without loading any checkpoint.
    """
    files = [path for path in checkpoints if path.is_file()]
    if test.record.paths.get(STARTING_WEIGHTS, "") in map(content_mark, files):
        return _measured_digests(test.measured.values())
    if not files:
        return set()
    from vsr.runs.checkpoints import checkpoint_digests  # it imports PyTorch

    return {digest for path in files for digest in checkpoint_digests(path)}
