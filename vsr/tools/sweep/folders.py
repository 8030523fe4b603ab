"""Find the folder of each run of a sweep, by the stored run in the folder, and only then by the folder's name."""

import difflib
import itertools
import logging
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from vsr.config import StageOptions
from vsr.config.dump import is_within, override
from vsr.engine.planning.reference_batch import samples_a_step
from vsr.reports.file_names import is_archived
from vsr.runs.differences import STARTING_WEIGHTS, differences
from vsr.runs.folder import has_started, is_test
from vsr.runs.membership import read_membership
from vsr.runs.record import Record
from vsr.tools.sweep.sweep_run import STAGE_FILE, SweepRun, trained_record
from vsr.utils.files import UnknownFormatError
from vsr.utils.names import OPTIONS

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class _Stored:
    """A folder with a trained run. ``variant`` is its variant in the last sweep that used it, or else its name."""

    root: Path
    record: Record
    variant: str
    is_of_sweep: bool


def in_their_folders(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Return the runs, and their stages, with the names of the folders that hold them. Nothing is written.

    A run that is not stored anywhere keeps its name, unless the folder of that name holds another run of the sweep.
    """
    wanted = list({stage.root: stage for run in runs for stage in run.stages}.values())
    roots = {run.root: run.root for run in wanted if trained_record(run.root) and _fits_its_folder(run)}
    lacking = [run for run in wanted if run.root not in roots]
    stated_names = {run.stated_name for run in runs if run.stated_name}
    stored = _stored_runs({run.root.parent for run in lacking}, without=roots)

    for run in lacking:
        fitting = [each for each in stored if _may_take(run, each, stated_names) and _holds(each, run)]
        if fitting:
            found = max(fitting, key=lambda each: difflib.SequenceMatcher(a=each.variant, b=run.root.name).ratio())
            stored.remove(found)
            roots[run.root] = found.root
            log.info("%s: is the run in %s", run.options.name, found.root)
    for run in lacking:
        if run.root not in roots:
            roots[run.root] = _free_root(run.root, taken=set(roots.values()))
    return [_moved(run, roots) for run in runs]


def _stored_runs(parents: Collection[Path], without: Collection[Path]) -> list[_Stored]:
    found = []
    for root in sorted(root for parent in parents for root in parent.glob("*")):
        if root in without or is_archived(root):
            continue
        try:
            record = trained_record(root) if has_started(root) and not is_test(root) else None
        except (OSError, ValueError, UnknownFormatError) as error:  # a colleague's folder, or a damaged one
            log.debug("%s: skipped, as it cannot be read: %s", root, error)
            continue
        if record and record.options:
            membership = read_membership(root)
            variant = membership.variant if membership else root.name
            found.append(_Stored(root, record, variant, is_of_sweep=membership is not None))
    return found


def _may_take(run: SweepRun, stored: _Stored, stated_names: Collection[str]) -> bool:
    """Return whether a run may adopt a stored folder, provided that the folder holds the same experiment."""
    if stored.root.parent != run.root.parent:
        return False
    owners = [name for name in stated_names if re.fullmatch(rf"{re.escape(name)}(_[^=]+=.*)?", stored.variant)]
    if owners and not _is_stage_folder(stored):  # named variants keep their own runs
        return max(owners, key=len) == run.stated_name
    if stored.record.source is not None or _is_same_variant(run, stored):
        return True
    # Without a record of the code, only a chosen name could reveal an edit. So adopt only generated names.
    return run.stated_name is None and "=" in stored.variant


def _is_stage_folder(stored: _Stored) -> bool:
    return not stored.is_of_sweep and re.search(r"_stage\d+(_\d+)?$", stored.variant) is not None


def _is_same_variant(run: SweepRun, stored: _Stored) -> bool:
    return run.membership is not None and run.membership.variant == stored.variant


def _holds(stored: _Stored, run: SweepRun) -> bool:
    """Return whether a folder of another name holds the run.

    The sweep may train its own runs longer, and may validate the runs of any sweep again. Other runs must be equal.
    """
    varied = (run.membership.varied if run.membership else None) or ()
    is_own = _is_same_variant(run, stored)
    newest = stored.record.versions[0]
    for change in differences(newest, run.stated):  # first the cheap checks, without network and data
        if change.affects == "place" or change.key.startswith(STARTING_WEIGHTS):
            continue
        is_harmless = change.affects in ("speed", "logs")
        is_harmless |= change.affects == "measurement" and (stored.is_of_sweep or _is_stage_folder(stored))
        is_harmless |= change.affects in ("length", "result") and is_own  # ``conflicts`` checks "result" below
        if not is_harmless or (is_within(change.key, varied) and not is_own):
            return False
    if not is_own and stored.record.samples not in (None, samples_a_step(run.options)):
        return False  # it was trained by several processes
    return _fits_its_folder(_renamed(run, stored.root.name))


def _fits_its_folder(run: SweepRun) -> bool:
    trained = trained_record(run.root)
    return trained is None or not run.keeping(trained.options).conflicts()


def _free_root(root: Path, taken: Collection[Path]) -> Path:
    if root not in taken:
        return root
    numbered = (root.with_name(f"{root.name}_{number}") for number in itertools.count(2))
    return next(other for other in numbered if other not in taken and trained_record(other) is None)


def _renamed(run: SweepRun, name: str) -> SweepRun:
    if name == run.options.name:
        return run
    return replace(run, options=replace(run.options, name=name), arguments=run.arguments_with(override("name", name)))


def _moved(run: SweepRun, roots: dict[Path, Path]) -> SweepRun:
    """Return a run renamed to its folder in ``roots``, with its starting weights from its earlier stage's folder."""
    root = roots[run.root]
    moved = run if root == run.root else _renamed(run, root.name)
    named = run.options.path.pretrain_network_g
    if run.earlier is None or not isinstance(named, StageOptions):
        return moved
    earlier = _moved(run.earlier, roots)
    if "--set" not in earlier.arguments:  # this stage is the unchanged run of its option file
        return replace(moved, earlier=earlier)
    stage_file = (earlier.root / OPTIONS).as_posix()
    path = replace(run.options.path, pretrain_network_g=replace(named, stage=stage_file))
    arguments = moved.arguments_with(override(STAGE_FILE, stage_file))
    return replace(moved, options=replace(moved.options, path=path), arguments=arguments, earlier=earlier)
