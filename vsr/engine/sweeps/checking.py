"""Check the stored runs of a sweep before it trains: record what counts, and refuse, keep or archive the rest."""

import contextlib
import logging
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from vsr.config import StageOptions
from vsr.engine.probing.measuring import measuring_changes
from vsr.engine.probing.recording import expire_validations
from vsr.engine.run_folder import RunFolder
from vsr.engine.stages import starting_weights
from vsr.engine.sweeps.sweep_run import Comparison, SweepRun, numbered, trained_identity
from vsr.processes import logs
from vsr.runs import names
from vsr.runs.checks import Checks, last_good_sources, read_checks, write_checks
from vsr.runs.code import changed_lines, edited_definitions, edited_files, read_sources
from vsr.runs.identity import read_identity, write_identity, write_measuring
from vsr.runs.origin import digest_of
from vsr.runs.probe import CodeEdits, Probe
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

WAYS_OUT = (
    "Undo the change, or run the sweep with --fresh, which archives these runs and trains them again. If you know that "
    "the change does not matter, --keep counts them, and tables say so. --set name=NAME trains into other folders."
)
UNEXPLAINED = (
    "\n    No imported file has changed. So vsr, a library or a file that the code reads has, or a set lists its "
    "samples in another order."
)


def check_runs(
    runs: Sequence[SweepRun],
    *,
    fresh: bool,
    keep: Collection[str] | None = None,
    retrain: Collection[str] = (),
    others: Sequence[SweepRun] = (),
) -> None:
    """Check that the existing folders of runs and their stages hold what the sweep asks for, and record the result.

    Args:
        fresh: Archive those that do not.
        keep: Count the runs of these variants although they differ; empty: of all variants; None: of none.
        retrain: Archive the runs of these variants although they do not differ.
        others: The rest of the sweep, if only some runs are checked. Stages that they need are not retrained.

    Raises:
        ValueError: Some hold other runs, and no flag covers them; or a run needs a stage that nothing trains.
    """
    kept = _roots_of(runs, keep) if keep is not None else set()
    needed = {stage.root for run in (*runs, *others) if not run.is_named(retrain) for stage in run.stages}
    again = _roots_of(runs, retrain) - needed if retrain else set()
    stale = []
    for run in numbered(runs):
        comparison = None if run.root in again else run.compare()
        if comparison is None:
            continue
        if comparison.conflicts and run.root not in kept:
            stale.append((run, comparison))
        record(run, comparison, keep=run.root in kept)
    chosen = {run.root for run in numbered(runs)}
    for run in others:  # a table may follow without another sweep
        if run.root not in chosen and run.finished() and (comparison := run.compare()):
            record(run, comparison)
    if not fresh:
        _refuse([(run, comparison) for run, comparison in stale if not _resumes(run, comparison)])
        stale = []

    archived = {run.root for run, _ in stale} | {root for root in again if trained_identity(root)}
    for run in runs:
        if run.earlier is None and (run.root in archived or not trained_identity(run.root)):
            _check_named_stage(run)
    for run in numbered(runs):
        if run.root in archived:
            RunFolder(run.options, fresh=True).close()
            if run.root in again:
                write_checks(run.root, Checks(retrained=True))


def check_names(runs: Sequence[SweepRun], flag: str, named: Collection[str] | None) -> None:
    """Raise ValueError unless each name is that of a variant or of a run."""
    for name in named or ():
        if not any(run.is_named([name]) for run in runs):
            known = dict.fromkeys(run.membership.variant if run.membership else run.root.name for run in runs)
            raise ValueError(f"{flag}: expected one of the variants {and_more(known, 8)}, or a run, got {name}.")


def _roots_of(runs: Sequence[SweepRun], named: Collection[str]) -> set[Path]:
    return {stage.root for run in runs if not named or run.is_named(named) for stage in run.stages}


def record(run: SweepRun, comparison: Comparison, *, keep: bool = False) -> None:
    """Store the result of a comparison in the run folder: tables read it, and the next sweep need not repeat it."""
    checks = read_checks(run.root)
    with _unless_read_only(run):
        if comparison.conflicts and not keep:
            refused = tuple(str(change) for change in comparison.conflicts if change.of_code)
            now = replace(checks, refused=refused, refused_code=digest_of(comparison.asked.code) if refused else "")
            if now != checks:
                write_checks(run.root, now)
            return
        overruled = list(map(str, comparison.conflicts))
        if overruled:
            log.warning("--keep: %s counts, although %s", run.root, and_more(overruled, 3))
        if overruled or comparison.is_new:
            write_checks(run.root, checks.accepting(comparison.restated(), overruled), run.present.sources(run.options))
        elif checks.refused:
            write_checks(run.root, replace(checks, refused=(), refused_code=""))
        results = [folder for folder in (run.root / names.VALIDATION, run.results) if _has_results(folder)]
        for folder in results:
            of_test = folder == run.results
            if not (run.outdated_test() if of_test else run.outdated_measurement()):
                record_measuring(run, of_test=of_test)


def _has_results(folder: Path) -> bool:
    return (folder / names.MEASURED).is_file()


def _measuring(run: SweepRun, *, of_test: bool) -> tuple[Probe | None, Probe]:
    """Return the stored and the present probe of a run's test, or of its validations."""
    stored = read_identity(run.results if of_test else run.root).measuring
    return stored, run.present.measuring(run.options, run.measured_keys(of_test=of_test), stored)


def record_measuring(run: SweepRun, *, of_test: bool, is_new: bool = False) -> None:
    """Store the present probe with results that still hold, or that are new, if they were measured with its text."""
    stored, now = _measuring(run, of_test=of_test)
    if is_new and (stored is None or stored.basis.code != now.basis.code):
        return
    if now.data and (stored is None or now.basis != stored.basis):
        with _unless_read_only(run):
            write_measuring(run.results if of_test else run.root / names.VALIDATION, now)


def probe_before(run: SweepRun, *, of_test: bool) -> None:
    """Take the probes of a training or a test before it starts: it must be the last to write the user's files."""
    stored, now = _measuring(run, of_test=of_test)
    if of_test:  # its folder is made anew
        return
    with _unless_read_only(run):
        if not run.finished() and (planned := run.present.planned(run.options, run.root)).data:
            run.root.mkdir(parents=True, exist_ok=True)
            write_identity(run.root, planned, names.PLANNED)
        results = run.root / names.VALIDATION
        is_kept = bool(read_checks(run.root).overruled)
        if stored and _has_results(results) and measuring_changes(stored, now, is_kept=is_kept):
            with contextlib.suppress(ValueError):  # then the run validates again anyway
                expire_validations(run.root)
        elif now.data and not _has_results(results):
            write_measuring(results, replace(now, edits=CodeEdits()))


@contextlib.contextmanager
def _unless_read_only(run: SweepRun) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        log.warning("%s: could not record its check, so tables do not know of it: %s", run.root, error)


def _resumes(run: SweepRun, comparison: Comparison) -> bool:
    """Return whether an unfinished run continues after an edit that cannot be checked: people mend a crash."""
    if run.finished() or not all(change.is_unchecked for change in comparison.conflicts):
        return False
    log.warning("%s: continues, but will count only with --keep: %s", run.root, comparison.conflicts[0])
    return True


def _refuse(stale: Sequence[tuple[SweepRun, Comparison]]) -> None:
    by_cause: dict[str, list[str]] = {}
    for run, comparison in stale:
        cause = and_more(comparison.conflicts, 3)
        if any(change.of_code for change in comparison.conflicts):
            cause += changed_lines(last_good_sources(run.root), run.present.sources(run.options), " " * 6) or (
                UNEXPLAINED if (run.root / names.SOURCE).is_dir() else ""
            )
        by_cause.setdefault(cause, []).append(str(run.root))
    if by_cause:
        lines = "".join(f"\n  {and_more(roots, 3)}:\n    {cause}" for cause, roots in by_cause.items())
        has_copies = all((run.root / names.SOURCE).is_dir() for run, _ in stale)
        copies = f" Each run has a copy of your files in {names.SOURCE}/." if has_copies else ""
        raise ValueError(
            f"expected the runs that this sweep asks for, got {len(stale)} that were trained in another way:{lines}\n"
            f"{WAYS_OUT}{copies}"
        )


def unchecked_files(run: SweepRun) -> list[str]:
    """Return the files that were edited since a sweep has last checked the run."""
    trained = trained_identity(run.root)
    if trained is None:
        return []
    versions = read_checks(run.root).versions(trained)
    code = run.present.code(run.options)
    sources = run.present.sources(run.options)
    if not edited_files(read_sources(run.root / names.SOURCE), sources) and trained.code == code:
        return []
    files = edited_files(last_good_sources(run.root), sources)
    if any(version.code in (code, None) for version in versions):  # which leaves out vsr's own networks
        return [name for name in files if name.startswith("vsr/")]
    return files or edited_definitions(versions[0].code or {}, code, same_options=True)


def _check_named_stage(run: SweepRun) -> None:
    """Raise ValueError now, and not in each run, if the stage that the option file names cannot be taken."""
    if not isinstance(run.options.path.pretrain_network_g, StageOptions):
        return
    try:
        with logs.muted(logging.WARNING):  # the run logs this again
            starting_weights(run.options)
    except (FileNotFoundError, ValueError) as error:
        raise ValueError(f"{error}\nOr let the sweep train the stages of each run: vsr sweep --all-stages") from error
