"""Test a model: restore and measure every test set of an option file, and write a report."""

import contextlib
import datetime
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np
import torch

from vsr import __version__
from vsr.config import Options
from vsr.config.missing_sets import without_missing_sets
from vsr.config.published_match import match_recipe
from vsr.config.schema import ValOptions
from vsr.data.pairing.report import keeps_first_pixel, warn_of_faulty_pairs
from vsr.engine.identities import identity_of_test
from vsr.engine.machines.checks import check_data, check_model, check_restored, check_start
from vsr.engine.machines.folders import check_results_folder, collect_pictures, pictures_folder
from vsr.engine.machines.run_files import for_test
from vsr.engine.probing.recording import edits_since_training, record_test
from vsr.engine.run_folder import ResultsFolder
from vsr.engine.stages import run_options
from vsr.engine.validating.checks import check_val_options
from vsr.engine.validating.evaluate import Evaluator, evaluate
from vsr.engine.validating.frame_pictures import frame_writer
from vsr.engine.validating.restored_frames import RestoredFrames, find_restored
from vsr.engine.validating.restored_names import place_digest, place_name
from vsr.models.build import build_model
from vsr.models.restoration import RestorationModel
from vsr.models.restorer import OnFrame
from vsr.processes import dist, hangs, logs
from vsr.reports.checks import remark_on_edits
from vsr.reports.costs import Cost, cost_to_store
from vsr.reports.ema_lag import decay_of_run, warn_of_lagging_average
from vsr.reports.measured import write_about
from vsr.reports.pages.report import common_baseline, pick_examples, write_report
from vsr.reports.published import (
    format_published,
    notes_on_bicubic,
    notes_on_conditions,
    published_fact,
    with_bicubic,
    with_data,
    with_shifted_lq,
)
from vsr.reports.results import decimals_of, format_sets, totals, write_csv, write_sets_csv
from vsr.reports.saved_frames import read_saved, saved_file
from vsr.reports.summary import Example, Results
from vsr.reports.trainings import budget_note
from vsr.runs.checkpoints import step_of
from vsr.runs.folder import is_of_run, root_of
from vsr.runs.identity import write_identity
from vsr.runs.names import BEST_WEIGHTS, PICTURES, REPORT, TEST_LOG, TOTALS, values_name
from vsr.runs.origin import weights_digest
from vsr.runs.probe import CodeEdits
from vsr.utils.devices import describe_device, device_name
from vsr.utils.records import Record
from vsr.weights.find import find_checkpoint
from vsr.weights.published import TABLE
from vsr.weights.tested import advice_on_runs, with_trained_network

log = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True)
class Subject:
    """What a test measures: a checkpoint, or the frames of another program.

    Args:
        digest: The digest of the weights, or of the place of the frames.
        step: The step of the weights; None: unknown.
        budget: How their training was shortened or stretched.
        frames: The other program's, by the key of each set.
        restored_by: The place of the other program's frames, and whether they are shifted in time; for captions.
        edits: What was edited since the training, if the weights are a run's.
    """

    digest: str
    weights: Path | None = None
    step: int | None = None
    cost: Cost | None = None
    budget: str = ""
    frames: Mapping[str, RestoredFrames] = field(default_factory=dict)
    restored_by: str = ""
    edits: CodeEdits = field(default_factory=CodeEdits)


@dataclass(frozen=True, kw_only=True)
class Tested:
    """A finished test: its folder, its checkpoint, and the results of each set by the key of its section."""

    folder: Path
    weights: Path
    sets: Mapping[str, Results]


def test(options: Options, *, named: bool | None = None, overrides: Sequence[str] = ()) -> dict[str, list[Record]]:
    """Test on every section of ``datasets`` except ``train``; option files for training work as well.

    An option file with a section ``train`` tests its run, if that has weights: see ``vsr.weights.of_run``. Other files
    test path.pretrain_network_g.

    Args:
        options: A checked option file.
        named: Whether to test path.pretrain_network_g even if there is a run; None: unless the run started from it.
        overrides: Those that the options were loaded with. They change the network of a run on purpose.

    Returns:
        The records of each set, by the key of its section.
    """
    return _records(run_test(options, named=named, overrides=overrides).sets)


@hangs.watching()
def run_test(options: Options, *, named: bool | None = None, overrides: Sequence[str] = ()) -> Tested:
    """Do what ``test`` describes, and return all results."""
    options = without_missing_sets(options)
    keys = _test_keys(options)
    device = dist.init(options.dist.timeout)
    log.info("testing on %s", describe_device(device, dist.world_size()))
    check_start(options, "test")
    try:
        options = for_test(options, named=named)
        weights = find_checkpoint(str(options.path.pretrain_network_g))
    except FileNotFoundError as error:
        if advice := advice_on_runs(options):
            raise FileNotFoundError(f"{str(error).rstrip('.')}.{advice}") from error
        raise
    options = with_trained_network(options, weights, overrides)
    with contextlib.closing(ResultsFolder(options)) as folder:
        model = build_model(options, device, train=False)
        model.load_pretrained(str(weights))
        warn_of_other_pooling(options.network_g.type, Path(weights))
        edits = edits_since_training(Path(weights), options) if dist.is_main() else CodeEdits()
        dist.wait_for_all()
        test_sets = [Evaluator(key, options) for key in keys]
        for test_set in test_sets:
            model.check_sample(test_set.first_sample(model), f"datasets.{test_set.key}", train=False)
        subject = replace(_of_weights(model, Path(weights)), edits=edits)
        measured = _test(model, test_sets, subject, folder)
        _warn_of_lag(options, Path(weights), subject.step)
        return Tested(folder=folder.root, weights=weights, sets=measured)


def _records(sets: Mapping[str, Results]) -> dict[str, list[Record]]:
    return {key: list(results.records) for key, results in sets.items()}


@hangs.watching()
def measure_restored(options: Options, restored: Path) -> dict[str, list[Record]]:
    """Measure frames that another program has restored, with the sets and metrics of an option file.

    Args:
        options: The options of the test. Their network is not run, and needs no weights.
        restored: A folder or a video, see ``find_restored``.

    Returns:
        The records of each set that ``restored`` has, by the key of its section.
    """
    if options.val.compare_alone:
        raise ValueError(
            "val.compare_alone: expected false with --restored, which runs no network, got true. "
            "Add --set val.compare_alone=false."
        )
    keys = _test_keys(options)
    device = dist.init(options.dist.timeout)
    check_start(options, "test --restored")
    check_restored(restored)
    # The stored options must not name weights or methods that had no part in these frames.
    val = replace(options.val, self_ensemble=False, flip_seq=False, tile=ValOptions().tile, save_img=True)
    options = replace(options, val=val, path=replace(options.path, pretrain_network_g=None))
    with contextlib.closing(ResultsFolder(options)) as folder:
        if restored.resolve().is_relative_to(folder.root.resolve()):
            raise ValueError(
                f"--restored: expected frames outside {folder.root}, which this test replaces, got {restored}. "
                "Choose another name: --set name=NAME."
            )
        model = build_model(options, device, train=False)
        if model.validates_itself:
            raise ValueError(
                f"--restored: expected a model class of vsr, got {options.model_type}, which runs its own validation. "
                "Use an option file with ImageModel, VideoModel or StereoModel."
            )
        test_sets = [Evaluator(key, options) for key in keys]
        frames = find_restored(restored, test_sets, stereo=model.of_pairs)
        subject = Subject(digest=place_digest(restored), frames=frames, restored_by=place_name(restored))
        try:
            return _records(_test(model, [part for part in test_sets if part.key in frames], subject, folder))
        finally:
            for each in frames.values():
                each.close()


def _test_keys(options: Options) -> list[str]:
    keys = [key for key in options.datasets if key != "train"]
    if not keys:
        raise ValueError("datasets: expected a section to test on (test, test_2 or val ...), found none. Add one.")
    return keys


def _of_weights(model: RestorationModel, weights: Path) -> Subject:
    step = step_of(weights)
    return Subject(
        digest=weights_digest(model.inference_network.state_dict()),
        weights=weights,
        step=step,
        cost=cost_to_store(model.options.network_g.as_option(), model.network_g),
        budget="" if step is None else budget_note(root_of(weights)),
    )


def _warn_of_lag(options: Options, weights: Path, step: int | None) -> None:
    if step is not None and options.val.weights == "ema" and options.path.param_key_g != "params":
        root = root_of(weights)
        decay = decay_of_run(root, float(run_options(root).get("train.ema_decay", 0)))
        warn_of_lagging_average(decay, step, "this test has measured")


def _test(
    model: RestorationModel, test_sets: Sequence[Evaluator], subject: Subject, folder: ResultsFolder
) -> dict[str, Results]:
    """Measure every set, and write its results before the next one starts."""
    options = model.options
    root = folder.root
    for test_set in test_sets:
        check_val_options(test_set, model)
        test_set.check_memory(model)
    check_data({part.key: part.dataset for part in test_sets})
    if subject.weights:
        check_model(model)
    folder.start(options)  # the test can run now; until here the previous results stay in place
    logs.to_file(root / TEST_LOG)
    check_results_folder(root)
    if dist.is_main():
        write_identity(root, identity_of_test(model, subject.weights))
        if subject.weights and is_of_run(subject.weights):  # before any result, which it may have to disown
            keys = [part.key for part in test_sets]
            record_test(root, options, keys, subject.edits)
    dist.wait_for_all()
    warn_of_faulty_pairs({part.key: part.dataset for part in test_sets})
    if subject.budget:
        log.info("the training of these weights was %s", subject.budget)

    def save(part: Evaluator) -> OnFrame | None:
        return frame_writer(pictures_of(part, root), options.val.suffix, part) if saves(options) else None

    def other_frames(part: Evaluator) -> RestoredFrames:
        return subject.frames[part.key]

    measured: dict[str, Results] = {}
    reports: list[Results] = []
    fingerprints: dict[str, str | None] = {}
    published: list[str] = []
    for part, results in evaluate(model, test_sets, save, restore=other_frames if subject.frames else None):
        measured[part.key] = results
        log.info("\n%s", results.table())
        if subject.frames and (shift := subject.frames[part.key].shift_watch.warn(results.name)):
            subject = replace(subject, restored_by=f"{subject.restored_by} (shifted in time: {shift})")
        if not subject.frames:
            published.append(_compare_with_published(model, part, results))
            part.save_outputs(model, lambda name: frame_writer(pictures_folder(root) / name, options.val.suffix))
        collect_pictures(root)
        model.compare(results.name, results.totals, results.baselines)
        if dist.is_main():
            fingerprints[results.name] = part.fingerprint
            reports.append(_write_set(model, part, results, subject, root))
            write_about(
                root, reports, device=device_name(model.device), step=subject.step, cost=subject.cost,
                checkpoint=subject.weights.name if subject.weights else "",
                restored_by=subject.restored_by, budget=subject.budget,
            )  # fmt: skip
    if dist.is_main():
        write_totals(root / TOTALS, reports)
        shown = _facts(model, subject, reports, fingerprints)
        if any(published):
            shown["Published"] = ". ".join(filter(None, published))
        write_report(root / REPORT, title=options.name, facts=shown, sets=reports)
        if not subject.frames:
            write_more(model, test_sets, root)
        if saves(options):
            log.info("pictures: %s", root / PICTURES)
        log.info("report: %s", root / REPORT)
    dist.wait_for_all()  # rank 0 needs minutes for the fingerprint of large sets
    return measured


def _compare_with_published(model: RestorationModel, part: Evaluator, results: Results) -> str:
    """Log the published results of the recipe that this test repeats, and return them. Every process calls it."""
    options = model.options
    match = match_recipe(options, part.key)
    if match is None or not results.totals:
        return ""
    match = with_data(match, results)
    notes = notes_on_conditions(match, options.val, auto_tile=model.tiling.tile != options.val.tile)
    if match.bicubic:
        of_bicubic = totals(part.measure_input(model), results.definitions)
        notes += notes_on_bicubic(match.bicubic, of_bicubic)
        match = with_bicubic(match, of_bicubic)
    if match.results and dist.is_main() and keeps_first_pixel(part.dataset):
        match = with_shifted_lq(match)
    log.info("\n%s", format_published(results.name, match, results.totals, notes))
    return published_fact(results.name, match, results.totals, notes)


def _write_set(model: RestorationModel, part: Evaluator, results: Results, subject: Subject, root: Path) -> Results:
    """Write the values of a set's frames; return its results with pictures and origin, for the report."""
    if part.fingerprint:  # users' own sets may name no files
        log.debug("data of %s: %s", results.name, part.fingerprint)
    write_table(root / values_name(results.name), results, part.fingerprint)
    examples = [] if model.validates_itself else examples_of(part, model, results, pictures_of(part, root))
    origin = part.origin(model, subject.digest)
    if subject.frames:
        origin = replace(origin, method="", auto_tile=None)
    return replace(results, examples=examples, origin=origin)


def write_table(path: Path, results: Results, data: str | None) -> None:
    """Write the values of every frame of a set; ``data`` is the fingerprint of its files."""
    write_csv(
        path, results.records, results.baseline, beside=results.beside, fingerprint=data, reference=results.reference
    )


def write_totals(path: Path, sets: Sequence[Results]) -> None:
    """Log and write one table of the totals of several sets; nothing for a single set."""
    rows = [results.row for results in sets]
    if len(sets) > 1 and any(row.restored for row in rows):
        beside = common_baseline(sets)
        log.info("\n%s", format_sets(rows, sets[0].definitions, beside))
        write_sets_csv(path, rows, beside)


def write_more(model: RestorationModel, test_sets: Sequence[Evaluator], root: Path) -> None:
    """Let the model class write additional results; a failure is logged and does not stop the test."""
    try:
        for part in test_sets:
            model.write_results(root, part.name, part.dataset)
    except Exception as error:  # disk errors, and errors in the user's own classes
        name = type(model).__name__
        log.warning("%s: could not write results of %s: %s; the test continues", root, name, error)


def warn_of_other_pooling(network: str, weights: Path) -> None:
    """Warn if the weights belong to a network with local pooling, such as NAFNetLocal, but NAFNet is tested.

    The two have the same tensors, so nothing else shows the mistake. On GoPro, whose images are larger than the
    training crops, plain NAFNet is 0.6 dB worse.
    """
    trained = next((entry.measured_as for entry in TABLE.values() if Path(entry.file).name == weights.name), "")
    trained = run_options(weights.parent.parent).get("network_g.type", trained)
    if trained == f"{network}Local":
        log.warning(
            "network_g.type: %s was trained or published as %s, but is tested as %s, which averages over whole images: "
            "expect lower values on images larger than the training crops. Set network_g.type: %s",
            weights, trained, network, trained,
        )  # fmt: skip


def saves(options: Options) -> bool:
    """Return whether to save restored frames: yes, unless val.save_img is false."""
    return options.val.save_img is not False


def pictures_of(part: Evaluator, root: Path) -> Path:
    """Return the folder of a set's restored frames."""
    return pictures_folder(root) / part.name


def examples_of(part: Evaluator, model: RestorationModel, results: Results, pictures: Path) -> list[Example]:
    """Return the pictures of a set's best, median and worst frame by the first metric.

    Saved frames are read back; frames that were not saved, which is rare, are restored again.
    """
    values = {record.key: record.metrics for record in results.records}
    first = next(iter(results.definitions), None)
    if not first:
        return []
    examples = []
    for label, key in pick_examples(results.records, first, results.higher_is_better[first]):
        restored = _read_saved(pictures, part, key)
        before, after, target = part.pictures(model, key, restored)
        examples.append(Example(label=label, key=key, metrics=values[key], before=before, after=after, target=target))
    return examples


def _read_saved(pictures: Path, part: Evaluator, key: str) -> np.ndarray | None:
    """Return a saved frame, or both views of a saved pair as six channels; None if it was not saved."""
    for names in ([key], [f"{key}_L", f"{key}_R"]):
        files = [file for name in names if (file := saved_file(pictures, part.options.val.suffix, name))]
        if len(files) == len(names):
            return np.concatenate([read_saved(file, part.results_reading) for file in files], axis=2)
    return None


def facts(
    model: RestorationModel, weights: str, sets: Sequence[Results], data: Mapping[str, str | None]
) -> dict[str, str]:
    """Return the facts at the top of the report on a checkpoint."""
    return _facts(model, _of_weights(model, Path(weights)), sets, data)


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
            "Code": remark_on_edits(subject.edits),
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
