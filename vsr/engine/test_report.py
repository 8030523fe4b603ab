"""Create the folder of a test, write each set's values as soon as they exist, and write the report at the end."""

import datetime
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import torch

from vsr import __version__
from vsr.config import Options
from vsr.data.inspect.pairing.report import keeps_first_pixel
from vsr.data.inspect.refusals import check_sets
from vsr.data.inventory import inventories
from vsr.engine.evaluation.definitions import origin_of
from vsr.engine.evaluation.frame_pictures import frame_writer
from vsr.engine.evaluation.methods import input_of, network_of
from vsr.engine.evaluation.restored_frames import RestoredFrames
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.machines.agreement import check_data, share_weights
from vsr.engine.machines.folders import check_results_folder, collect_pictures, pictures_folder
from vsr.engine.records import record_of
from vsr.engine.run_folder import ResultsFolder
from vsr.models.restoration import RestorationModel
from vsr.models.validation.inference_parts import OnFrame
from vsr.processes import dist, logs
from vsr.reports.costs import cost_to_store
from vsr.reports.measured import Cost, budget_note, write_about
from vsr.reports.pages.report import common_baseline, write_report
from vsr.reports.published import (
    format_published,
    match_recipe,
    notes_on_bicubic,
    notes_on_conditions,
    published_fact,
    with_bicubic,
    with_data,
    with_part,
    with_shifted_lq,
)
from vsr.reports.results import Results, decimals_of, format_sets, write_csv, write_sets_csv
from vsr.runs.checkpoints import start_of, step_of, weights_digest
from vsr.runs.folder import root_of
from vsr.runs.record import write_record
from vsr.runs.source import files_of_run
from vsr.utils.devices import device_name
from vsr.utils.names import BEST_WEIGHTS, PICTURES, REPORT, TEST_LOG, TOTALS, values_name
from vsr.utils.records import totals

log = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True)
class Subject:
    """What a test measures: a checkpoint, or the frames of another program.

    Args:
        digest: The digest of the weights, or of the place of the frames.
        step: The step of the weights; None: unknown.
        budget: How their training was shortened or stretched.
        frames: The other program's frames, by the key of each set.
        restored_by: The location of those frames, and whether they are shifted in time; for captions.
        accepted: The differences that --keep has accepted for this test.
    """

    digest: str
    weights: Path | None = None
    step: int | None = None
    cost: Cost | None = None
    budget: str = ""
    frames: Mapping[str, RestoredFrames] = field(default_factory=dict)
    restored_by: str = ""
    accepted: Sequence[str] = ()


def subject_of(model: RestorationModel, weights: Path) -> Subject:
    """Return the subject of a test of a checkpoint, which the model has loaded."""
    step = step_of(weights)
    return Subject(
        digest=weights_digest(model.inference_network.state_dict()),
        weights=weights,
        step=step,
        cost=cost_to_store(model.options.network_g.as_option(), model.network_g),
        budget="" if step is None else budget_note(root_of(weights)),
    )


class Report:
    """The files in the folder of a test. Every process calls the methods; rank 0 writes."""

    def __init__(self, model: RestorationModel, subject: Subject, root: Path) -> None:
        self._model = model
        self._subject = subject
        self._root = root
        self._sets: list[LoadedSet] = []
        self._results: list[Results] = []  # on rank 0, with their pictures and origins
        self._published: list[str] = []

    def frame_writer(self, test_set: LoadedSet) -> OnFrame | None:
        """Return the function that saves the restored frames of a set; None: they are not saved."""
        options = self._model.options
        if not _saves(options):
            return None
        return frame_writer(_pictures_of(test_set, self._root), options.val.suffix, test_set)

    def output_writer(self, name: str) -> OnFrame:
        """Return the function that saves further pictures into the folder of this name."""
        return frame_writer(pictures_folder(self._root) / name, self._model.options.val.suffix)

    def show(self, test_set: LoadedSet, results: Results) -> None:
        """Log the table of a set, and what the user should know to read it."""
        log.info("\n%s", results.table())
        if part := test_set.measured_part():
            log.info("datasets.%s: measured %s", test_set.key, part)
        subject = self._subject
        if subject.weights:
            self._published.append(_compare_with_published(self._model, test_set, results))
        elif shift := subject.frames[test_set.key].shift_watch.check(results.name):
            self._subject = replace(subject, restored_by=f"{subject.restored_by} (shifted in time: {shift})")

    def add(self, test_set: LoadedSet, results: Results) -> None:
        """Write the values of a set's frames, once its pictures are saved."""
        collect_pictures(self._root)
        self._model.compare(results.name, results.totals, results.baselines)
        self._sets.append(test_set)
        if not dist.is_main():
            return
        subject = self._subject
        log.debug("data of %s: %s", results.name, test_set.fingerprint)
        write_csv(
            self._root / values_name(results.name), results.records, results.baseline,
            beside=results.beside, fingerprint=test_set.fingerprint, reference=results.reference,
        )  # fmt: skip
        examples = network_of(self._model).examples(test_set, results, _pictures_of(test_set, self._root))
        origin = origin_of(test_set, self._model, subject.digest)
        if subject.frames:
            origin = replace(origin, method="", auto_tile=None)
        self._results.append(replace(results, examples=examples, origin=origin))
        write_about(
            self._root, self._results, device=device_name(self._model.device), step=subject.step, cost=subject.cost,
            checkpoint=subject.weights.name if subject.weights else "",
            restored_by=subject.restored_by, budget=subject.budget,
        )  # fmt: skip

    def finish(self) -> None:
        """Write the totals of all sets, and the page."""
        if dist.is_main():
            self._write_page()
        dist.wait_for_all()  # rank 0 needs minutes for the fingerprint of large sets

    def _write_page(self) -> None:
        model = self._model
        root = self._root
        _write_totals(root / TOTALS, self._results)
        shown = _facts(
            model, self._subject, self._results, {test_set.name: test_set.fingerprint for test_set in self._sets}
        )
        if parts := [f"{each.name}: {part}" for each in self._sets if (part := each.measured_part())]:
            shown["Measured"] = ". ".join(parts)
        if any(self._published):
            shown["Published"] = ". ".join(filter(None, self._published))
        write_report(root / REPORT, title=model.options.name, facts=shown, sets=self._results)
        if self._subject.weights:
            _write_more(model, self._sets, root)
        if _saves(model.options):
            log.info("pictures: %s", root / PICTURES)
        log.info("report: %s", root / REPORT)


def begin_report(
    model: RestorationModel,
    test_sets: Sequence[LoadedSet],
    subject: Subject,
    folder: ResultsFolder,
    *,
    keep: bool = False,
) -> Report:
    """Check that the test can run, and only then let it replace the previous results."""
    options = model.options
    root = folder.root
    for test_set in test_sets:
        network_of(model).check(test_set)
    datasets = {test_set.key: test_set.dataset for test_set in test_sets}
    check_sets(options, datasets)
    data = inventories(datasets)
    accepted = [*subject.accepted, *check_data(data, keep=keep)]
    if subject.weights:
        share_weights(model)
    folder.start(options)
    logs.to_file(root / TEST_LOG)
    check_results_folder(root)
    if dist.is_main():
        record = record_of(options, files_of_run(options), data, of_test=True).overruling(accepted)
        record = replace(record, start=start_of(subject.weights)) if subject.weights else replace(record, source=None)
        write_record(root, record)
    dist.wait_for_all()
    if subject.budget:
        log.info("the training of these weights was %s", subject.budget)
    return Report(model, subject, root)


def _compare_with_published(model: RestorationModel, test_set: LoadedSet, results: Results) -> str:
    """Log the published results of the recipe that this test repeats, and return them. Every process calls it."""
    options = model.options
    match = match_recipe(options, test_set.key)
    if match is None or not results.totals:
        return ""
    match = with_part(with_data(match, results), test_set.dataset)
    notes = notes_on_conditions(match, options.val, auto_tile=model.tiling.tile != options.val.tile)
    if match.bicubic and (bicubic := input_of(model, test_set)):
        of_bicubic = totals(bicubic.validate_on(test_set), results.definitions)
        notes += notes_on_bicubic(match.bicubic, of_bicubic)
        match = with_bicubic(match, of_bicubic)
    if match.results and dist.is_main() and keeps_first_pixel(test_set.dataset):
        match = with_shifted_lq(match)
    log.info("\n%s", format_published(results.name, match, results.totals, notes))
    return published_fact(results.name, match, results.totals, notes)


def _write_totals(path: Path, sets: Sequence[Results]) -> None:
    """Log and write one table of the totals of several sets; nothing for a single set."""
    rows = [results.row for results in sets]
    if len(sets) > 1 and any(row.restored for row in rows):
        beside = common_baseline(sets)
        log.info("\n%s", format_sets(rows, sets[0].definitions, beside))
        write_sets_csv(path, rows, beside)


def _write_more(model: RestorationModel, test_sets: Sequence[LoadedSet], root: Path) -> None:
    """Let the model class write additional results; a failure is logged and does not stop the test."""
    try:
        for test_set in test_sets:
            model.write_results(root, test_set.name, test_set.dataset)
    except Exception as error:  # disk errors, and errors in the user's own classes
        name = type(model).__name__
        log.warning("%s: could not write results of %s: %s; the test continues", root, name, error)


def _saves(options: Options) -> bool:
    """Return whether to save restored frames: yes, unless val.save_img is false."""
    return options.val.save_img is not False


def _pictures_of(test_set: LoadedSet, root: Path) -> Path:
    """Return the folder of a set's restored frames."""
    return pictures_folder(root) / test_set.name


def _alone_fact(results: Results) -> str:
    values = ", ".join(f"{name} {value:.{decimals_of([value])}f}" for name, value in results.totals_alone.items())
    return f"{results.name}: {values} with {results.alone_means}"


def _facts(
    model: RestorationModel, subject: Subject, sets: Sequence[Results], fingerprints: Mapping[str, str | None]
) -> dict[str, str]:
    """Return the facts at the top of the report; those that do not apply are left out."""
    found = {"Frames of another program": subject.restored_by}
    if subject.weights is not None and subject.cost is not None:
        chosen = ", chosen by validation while training" if subject.weights.name == BEST_WEIGHTS else ""
        seconds = [f"{results.name}: {results.seconds:.3f} s per frame (restored, measured, saved)" for results in sets]
        processes = "1 process" if dist.world_size() == 1 else f"{dist.world_size()} processes"
        found = {
            "Network": model.options.network_g.type,
            "Parameters": f"{subject.cost.parameters:,}",
            "Checkpoint": f"{subject.weights}{chosen}",
            "Training": subject.budget,
            "Accepted by --keep": "; ".join(subject.accepted),
            "Digest of the weights": subject.digest,
            "Inference": sets[0].origin.inference if sets[0].origin else "",
            "Alone": "; ".join(_alone_fact(results) for results in sets if results.alone is not None),
            "Device": f"{device_name(model.device)}, {processes}",
            "Time": ", ".join(seconds),
        }
    found |= {
        "Scale": f"x{model.options.scale}",
        "Data": ", ".join(f"{name}: {fingerprint}" for name, fingerprint in fingerprints.items() if fingerprint),
        "Versions": f"vsr {__version__}, torch {torch.__version__}",
        "Date": datetime.datetime.now().strftime("%Y-%m-%d %H:%M"),
    }
    return {name: text for name, text in found.items() if text}
