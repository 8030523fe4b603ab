"""Test a model on every test set of an option file. Read ``run_test`` from top to bottom: load, evaluate, write."""

import contextlib
import logging
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from vsr.config import Options
from vsr.config.findings import found, refusing
from vsr.config.missing_sets import without_missing_sets
from vsr.config.schema import ValOptions
from vsr.data.inventory import inventories
from vsr.engine.checks.in_order import check_sets
from vsr.engine.evaluation.evaluate import evaluate, save_outputs
from vsr.engine.evaluation.methods import NETWORK, Method, network_of
from vsr.engine.evaluation.restored_frames import find_restored
from vsr.engine.evaluation.restored_names import place_digest, place_name
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.machines.checks import check_data, check_restored, check_start, share_weights
from vsr.engine.machines.folders import check_results_folder
from vsr.engine.machines.run_files import for_test
from vsr.engine.records import record_of
from vsr.engine.run_folder import ResultsFolder
from vsr.engine.stages import run_options
from vsr.engine.test_report import Report, Subject, subject_of
from vsr.models.restoration import RestorationModel
from vsr.models.support.build import build_model
from vsr.models.support.own_forward import describe_unused_forward, forward_differs_on_noise
from vsr.processes import dist, hangs, logs
from vsr.processes.transfer import on_rank_0
from vsr.reports.ema_lag import decay_of_run, log_lagging_average
from vsr.reports.summary import Results
from vsr.reports.tracking.signs_of_life import breaking_silence
from vsr.runs.folder import is_of_run, read_options, root_of
from vsr.runs.record import start_of, write_record
from vsr.runs.source import files_of_run
from vsr.runs.weights.edited_network import check_network
from vsr.runs.weights.find import find_checkpoint
from vsr.runs.weights.tested import advice_on_runs, with_trained_network
from vsr.runs.weights.trained_network import naming_other_network
from vsr.utils.devices import describe_device
from vsr.utils.names import TEST_LOG
from vsr.utils.records import Record
from vsr.weights.published import TABLE

log = logging.getLogger(__name__)

EDITED = "_edited"  # ends the name of a test of a network that computes something else than in its training


@dataclass(frozen=True, kw_only=True)
class Tested:
    """A finished test: its folder, its checkpoint, and the results of each set by the key of its section."""

    folder: Path
    weights: Path
    sets: Mapping[str, Results]


def test(
    options: Options, *, named: bool | None = None, overrides: Sequence[str] = (), keep: bool = False
) -> dict[str, list[Record]]:
    """Test on every section of ``datasets`` except ``train``; option files for training work as well.

    An option file with a section ``train`` tests its run, if that has weights: see ``vsr.runs.weights.of_run``.
    Other files test path.pretrain_network_g.

    Args:
        options: A checked option file.
        named: Whether to test path.pretrain_network_g even if there is a run; None: unless the run started from it.
        overrides: Those that the options were loaded with. They change the network of a run on purpose.
        keep: Test the weights of a run although its network computes something else now, under another name.

    Returns:
        The records of each set, by the key of its section.
    """
    return _records(run_test(options, named=named, overrides=overrides, keep=keep).sets)


@hangs.watching()
def run_test(
    options: Options, *, named: bool | None = None, overrides: Sequence[str] = (), keep: bool = False
) -> Tested:
    """Do what ``test`` describes, and return all results."""
    options = without_missing_sets(options)
    keys = _test_keys(options)
    device = dist.init(options.dist.timeout)
    log.info("testing on %s", describe_device(device, dist.world_size()))
    accepted = check_start(options, "test", keep=keep)
    options, weights = _with_weights(options, named, overrides)
    edits = on_rank_0(lambda: list(map(str, check_network(weights, options, keep=keep))))
    if edits:  # the run's true results stay
        options = replace(options, name=options.name.removesuffix(EDITED) + EDITED)

    with (
        refusing(options.accept),
        contextlib.closing(ResultsFolder(options)) as folder,
        breaking_silence(lambda: "the test is still working"),
    ):
        model = build_model(options, device, train=False)
        with naming_other_network(weights, options):
            model.load_pretrained(str(weights))
        check_pooling(options.network_g.type, weights)
        if forward_differs_on_noise(model):
            found("unused_forward", describe_unused_forward(model))
        with _explaining_relative_paths(options, weights):
            test_sets = [LoadedSet(key, options) for key in keys]
        for test_set in test_sets:
            model.check_sample(test_set.first_sample(model), f"datasets.{test_set.key}", train=False)
        subject = replace(subject_of(model, weights), accepted=[*edits, *accepted])
        report = _begin(model, test_sets, subject, folder, keep=keep)

        by_set = {}
        for test_set in test_sets:
            results = _evaluated(network_of(model), test_set, test_sets, report)
            save_outputs(model, test_set, report.output_writer)
            report.add(test_set, results)
            by_set[test_set.key] = results
        report.finish()
        _warn_of_lag(options, weights, subject.step)
        return Tested(folder=folder.root, weights=weights, sets=by_set)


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
    # No network reads LQ here, so it may be GT.
    with refusing(options.accept, harmless=["identical_pairs"]), contextlib.closing(ResultsFolder(options)) as folder:
        if restored.resolve().is_relative_to(folder.root.resolve()):
            raise ValueError(
                f"--restored: expected frames outside {folder.root}, which this test replaces, got {restored}. "
                "Choose another name: --set name=NAME."
            )
        model = build_model(options, device, train=False)
        network_of(model).check_replaceable()
        test_sets = [LoadedSet(key, options) for key in keys]
        frames = find_restored(restored, test_sets, stereo=model.of_pairs)
        test_sets = [test_set for test_set in test_sets if test_set.key in frames]
        subject = Subject(digest=place_digest(restored), frames=frames, restored_by=place_name(restored))
        with contextlib.ExitStack() as opened:
            for each in frames.values():
                opened.callback(each.close)
            report = _begin(model, test_sets, subject, folder)

            by_set = {}
            for test_set in test_sets:
                from_files = Method(NETWORK, model, frames[test_set.key])
                by_set[test_set.key] = _evaluated(from_files, test_set, test_sets, report)
                report.add(test_set, by_set[test_set.key])
            report.finish()
        return _records(by_set)


def _records(sets: Mapping[str, Results]) -> dict[str, list[Record]]:
    return {key: list(results.records) for key, results in sets.items()}


def _test_keys(options: Options) -> list[str]:
    keys = [key for key in options.datasets if key != "train"]
    if not keys:
        raise ValueError("datasets: expected a section to test on (test, test_2 or val ...), found none. Add one.")
    return keys


def _with_weights(options: Options, named: bool | None, overrides: Sequence[str]) -> tuple[Options, Path]:
    """Return the checkpoint to test, after the options with it and with its network."""
    try:
        options = for_test(options, named=named)
        weights = find_checkpoint(str(options.path.pretrain_network_g))
    except FileNotFoundError as error:
        if advice := advice_on_runs(options):
            raise FileNotFoundError(f"{str(error).rstrip('.')}.{advice}") from error
        raise
    return with_trained_network(options, weights, overrides), weights


@contextlib.contextmanager
def _explaining_relative_paths(options: Options, weights: Path) -> Iterator[None]:
    """If this block misses data that the run of the weights names by a relative path, add what to do to the error."""
    try:
        yield
    except FileNotFoundError as error:
        of_run = read_options(root_of(weights)).get("datasets") if is_of_run(weights) else None
        for key, section in options.datasets.items():
            stored = (of_run or {}).get(key) or {}
            for name, value in section.dataset.args.items():
                if stored.get(name) == value and _misses_relative_path(error, value):
                    raise FileNotFoundError(
                        f"{error} This path is relative to the directory in which the run was trained. Work from "
                        f"there, or name the data: --set datasets.{key}.{name}=PATH"
                    ) from error
        raise


def _misses_relative_path(error: FileNotFoundError, value: object) -> bool:
    """Return whether an error names a relative path that is the value of an option, or an entry of it."""
    paths = [each for each in (value if isinstance(value, list) else [value]) if isinstance(each, str)]
    missing = [path for path in paths if f"'{path}'" in str(error) and not os.path.exists(path)]
    return any(not os.path.isabs(os.path.expanduser(path)) for path in missing)


def _begin(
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


def _evaluated(method: Method, test_set: LoadedSet, test_sets: Sequence[LoadedSet], report: Report) -> Results:
    """Measure a set, save its frames, and show its table."""
    results = evaluate(method, test_set, report.frame_writer(test_set), among=test_sets)
    assert results is not None, "nothing stops it"
    report.show(test_set, results)
    return results


def _warn_of_lag(options: Options, weights: Path, step: int | None) -> None:
    if step is not None and options.val.weights == "ema" and options.path.param_key_g != "params":
        root = root_of(weights)
        decay = decay_of_run(root, float(run_options(root).get("train.ema_decay", 0)))
        log_lagging_average(decay, step, "this test has measured")


def check_pooling(network: str, weights: Path) -> None:
    """Refuse weights that belong to a network with local pooling, such as NAFNetLocal, if NAFNet is tested.

    The two have the same tensors, so nothing else shows the mistake. On GoPro, whose images are larger than the
    training crops, plain NAFNet is 0.6 dB worse.
    """
    trained = next((entry.measured_as for entry in TABLE.values() if Path(entry.file).name == weights.name), "")
    trained = run_options(weights.parent.parent).get("network_g.type", trained)
    if trained == f"{network}Local":
        found(
            "other_pooling",
            f"network_g.type: {weights} was trained or published as {trained}, but is tested as {network}, which "
            f"averages over whole images: that lowers the values on large ones. Set network_g.type: {trained}",
        )
