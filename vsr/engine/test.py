"""Test a model on every test set of an option file. Read ``run_test`` from top to bottom: load, evaluate, write.

``given_weights.py`` finds and loads the weights, ``seen_frames.py`` compares their training data with the test sets,
and ``test_report.py`` writes the results.
"""

import contextlib
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from vsr.config import Options, ValOptions
from vsr.config.findings import refusing
from vsr.config.load import without_missing_sets
from vsr.engine.evaluation.evaluate import evaluate, save_outputs
from vsr.engine.evaluation.methods import NETWORK, Method, network_of
from vsr.engine.evaluation.restored_frames import find_restored, place_digest, place_name
from vsr.engine.evaluation.sets import LoadedSet, check_first_samples
from vsr.engine.given_weights import (
    accepted_edits,
    explaining_relative_paths,
    load_tested_weights,
    tested_weights,
)
from vsr.engine.machines.agreement import check_restored, check_start
from vsr.engine.run_folder import ResultsFolder
from vsr.engine.seen_frames import check_unseen
from vsr.engine.test_report import Report, Subject, begin_report, subject_of
from vsr.models.build import build_model
from vsr.ops import library
from vsr.processes import dist, hangs, logs
from vsr.processes.transfer import on_rank_0
from vsr.reports.results import Results
from vsr.reports.tracking.signs_of_life import breaking_silence
from vsr.runs.checkpoints import checkpoint_digests, step_of
from vsr.runs.folder import is_of_run, numbered_weights, root_of, run_root
from vsr.runs.source import check_loaded_code, files_of_run
from vsr.runs.weights.of_run import OF_STEP, run_weights
from vsr.runs.weights.settings import trained_with
from vsr.utils.devices import describe_device
from vsr.utils.files import same_file
from vsr.utils.hub import WEIGHTS
from vsr.utils.names import LATEST, MODELS, weights_name
from vsr.utils.records import Record

log = logging.getLogger(__name__)

EDITED = "_edited"  # the suffix of a test whose network's output has changed since the training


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
        named: Test path.pretrain_network_g even if the run has weights. None: do so unless the run started from it.
        overrides: The --set overrides of ``options``. Only they may change a run's network on purpose.
        keep: Test a run's weights even if its network's output has changed. The test is then named NAME_edited.

    Returns:
        The records of each set, by the key of its section.
    """
    return _records(run_test(options, named=named, overrides=overrides, keep=keep).sets)


@hangs.watching()
@library.job()
def run_test(
    options: Options, *, named: bool | None = None, overrides: Sequence[str] = (), keep: bool = False
) -> Tested:
    """Do what ``test`` describes, and return all results."""
    options = without_missing_sets(options)
    keys = _test_keys(options)
    device = dist.init(options.dist.timeout)
    log.info("testing on %s", describe_device(device, dist.world_size()))
    accepted = check_start(options, "test", keep=keep)
    options, weights = tested_weights(options, named, overrides)
    edits = accepted_edits(options, weights, keep=keep)
    name = on_rank_0(lambda: _name_of_test(options, weights))
    if name != options.name:
        log.info(
            "this test is named %s, as %s is not the default checkpoint of the run %s", name, weights, options.name
        )
        options = replace(options, name=name)
    if edits:  # do not overwrite the run's true results
        options = replace(options, name=options.name.removesuffix(EDITED) + EDITED)

    with (
        refusing(options.accept),
        contextlib.closing(ResultsFolder(options)) as folder,
        breaking_silence(lambda: "the test is still working"),
    ):
        check_loaded_code(files_of_run(options))
        model = build_model(options, device, train=False)
        load_tested_weights(model, weights)
        with explaining_relative_paths(options, weights):
            test_sets = [LoadedSet(key, options) for key in keys]
        library.announce_parts(sum(len(test_set.dataset) for test_set in test_sets))
        for test_set in test_sets:
            test_set.check_units(trained_with(weights).arrays)
        check_first_samples(model, test_sets)
        check_unseen(options, weights, test_sets)
        subject = replace(subject_of(model, weights), accepted=[*edits, *accepted])
        report = begin_report(model, test_sets, subject, folder, keep=keep)
        results = _measure({test_set: network_of(model) for test_set in test_sets}, report)
        return Tested(folder=folder.root, weights=weights, sets=results)


def _name_of_test(options: Options, weights: Path) -> str:
    """Return the name of a test. If a run has the name of the options, only its default checkpoint keeps that name.

    Another checkpoint of the run gives NAME_step_5000. Weights from elsewhere add their run's or file's name.
    """
    with logs.muted(logging.INFO):  # these may not be the tested weights
        of_run = run_weights(run_root(options) / MODELS)
        of_their_run = run_weights(weights.parent) if is_of_run(weights) else None
    if of_run is None or same_file(of_run, weights):
        return options.name
    digests = checkpoint_digests(weights)
    if digests and digests == checkpoint_digests(of_run):  # a copy, or the file of the best step
        return options.name
    if of_their_run is None:
        return f"{options.name}_{weights.absolute().parent.name if weights.name == WEIGHTS else weights.stem}"

    name = options.name if same_file(of_run.parent, weights.parent) else f"{options.name}_{root_of(weights).name}"
    if same_file(of_their_run, weights):
        return name
    is_latest = weights.name == weights_name(LATEST)
    step = max(numbered_weights(weights.parent), default=None) if is_latest else step_of(weights)
    return f"{name}_{weights.stem}" if step is None else f"{name}{OF_STEP}{step}"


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
            report = begin_report(model, test_sets, subject, folder)
            from_files = {test_set: Method(NETWORK, model, frames[test_set.key]) for test_set in test_sets}
            return _records(_measure(from_files, report))


def _measure(methods: Mapping[LoadedSet, Method], report: Report) -> dict[str, Results]:
    """Restore and measure each set with its method, and write its frames and results; return these by its key."""
    by_set = {}
    for test_set, method in methods.items():
        results = evaluate(method, test_set, report.frame_writer(test_set), among=list(methods))
        assert results is not None, "nothing stops it"
        report.show(test_set, results)
        if method.restore is None:  # only the network has further outputs
            save_outputs(method.model, test_set, report.output_writer)
        report.add(test_set, results)
        by_set[test_set.key] = results
    report.finish()
    return by_set


def _records(sets: Mapping[str, Results]) -> dict[str, list[Record]]:
    return {key: list(results.records) for key, results in sets.items()}


def _test_keys(options: Options) -> list[str]:
    keys = [key for key in options.datasets if key != "train"]
    if not keys:
        raise ValueError("datasets: expected a section to test on (test, test_2 or val ...), found none. Add one.")
    return keys
